// The section about the right to a key of a directory bucket: follows its tree, goes back through what has happened, and asks for
// the right. The address says which key is open: #own-BUCKET/KEY.

import { whileInSight } from './ask.js';
import { element, facts, make, setText, show } from './dom.js';
import { count, moment } from './format.js';
import { pictureAfter, pictureNow, stepsOf } from './history.js';
import { otherPages } from './nodes.js';
import { acquire, keysInUse, release, view } from './rights.js';
import { parse, Scenario } from './scenario.js';
import { Tree } from './tree.js';
/** @import { Cluster } from './cluster.js' */
/** @import { Directory, ScenarioPage, Step } from './types.js' */

const LOOK_MS = 333;
const SLOWEST_MS = 5000;
const PLAY_MS = 700;
const LISTED = 100;
const OFFER_MS = 3000;

const tree = new Tree(element('tree'));
/** @type {Cluster | null} */
let cluster = null;
/** @type {{ bucket: string, key: string } | null} */
let chosen = null; // null: none, or a trace
/** @type {Directory | null} */
let report = null; // what is shown: the newest, or the one that is gone through
/** @type {Step[]} */
let steps = [];
/** @type {number | null} */
let at = null; // the step that is shown; null: how it is now
let inSight = false;
let asking = false;
let pause = LOOK_MS;
/** @type {number | null} */
let timer = null;
/** @type {number | null} */
let player = null;
/** @type {{ key: string, controller: AbortController } | null} */
let request = null; // the button's, which waits
/** @type {AbortController | null} */
let script = null; // the controller of the scenario that runs
let refusal = ''; // of what a button has asked for last
/** @type {Map<string, { epoch: number, held: boolean }>} */
const rights = new Map(); // by address of the key: the leases that this page was given

// ---- words ----

// The machine, and the group if that machine has several.
/** @param {number} group */
function nameOfGroup(group) {
  const { machine } = report.vertices.find((vertex) => vertex.group === group) || {};
  if (!machine) return 'group ' + group;
  return report.vertices.filter((vertex) => vertex.machine === machine).length === 1 ? machine : `${machine} (group ${group})`;
}

/** @param {Step} step */
function sentence(step) {
  const to = nameOfGroup(step.to);
  if (step.kind === 'gets') return `${to} has the lease, epoch ${step.epoch}`;
  if (step.kind === 'moves') return `the lease goes from ${nameOfGroup(step.from)} to ${to}`;
  return step.kind === 'asks' ? `${nameOfGroup(step.from)} asks ${to}` : `${nameOfGroup(step.from)} passes the request of ${nameOfGroup(step.by)} on to ${to}`;
}

function stateNow() {
  const silent = report.vertices.filter((vertex) => !vertex.answered).map((vertex) => vertex.group);
  switch (report.state) {
    case 'unused': return 'Nobody has used this key yet.';
    case 'held': return `${report.owner} has the lease.`;
    case 'free': return `Free: ${report.owner} had the lease last, and hands it over on request.`;
    case 'moving': return 'The lease is on its way.';
    default: {
      const missing = report.missing.length > 0 ? ` Missing: ${report.missing.join(', ')}.` : '';
      return `Unavailable: the lease may be in a group of replicas that has lost its majority: ${silent.join(', ')}.` + missing;
    }
  }
}

function factsNow() {
  const missing = report.vertices.filter((vertex) => !vertex.answered);
  return facts([
    ['Epoch', report.epoch > 0 ? String(report.epoch) : 'none: no client holds the key'],
    ['Time left', report.epoch > 0 ? (report.ttl_ms / 1000).toFixed(1) + ' s' : null],
    ['Queue', report.queue.join(', ') || 'empty'],
    ['Groups not answering', missing.map((vertex) => vertex.group).join(', ') || null],
    ['Repairs', count(report.repairs) + (report.repairing ? ', one is under way' : '')],
    ['Protocol', [...new Set([report.protocol, report.policy])].filter(Boolean).join(', ') + (report.tree ? ' on ' + report.tree : '')]]);
}

// ---- showing ----

/** @param {string | null} text */
function complain(text) {
  element('own-trouble').hidden = text === null;
  setText(element('own-trouble'), text || '');
}

function mine() {
  if (refusal !== '') return refusal;
  if (request !== null) return `This page waits for the lease on ${request.key}.`;
  const right = chosen === null ? undefined : rights.get(nameOf(chosen));
  if (!right) return '';
  return right.held ? `This page has the lease, epoch ${right.epoch}.` : `This page had epoch ${right.epoch}, and has the lease no longer.`;
}

function showMine() {
  element('own-request').hidden = chosen === null;
  element('own-ask').disabled = request !== null;
  element('own-release').disabled = request === null && (chosen === null || !rights.has(nameOf(chosen)));
  setText(element('own-release'), request === null ? 'Release' : 'Stop waiting');
  setText(element('own-mine'), mine());
}

function showAll() {
  if (report === null || cluster === null) return;
  if (element('own-view').hidden) {
    element('own-view').hidden = false;
    element('ownership').scrollIntoView();
  }
  const last = at === null ? steps.length - 1 : at;
  const picture = at === null ? pictureNow(report, steps) : pictureAfter(report, steps, at);
  tree.update(picture, cluster);
  const state = at === null ? stateNow() : `Step ${at + 1} of ${steps.length}: ${sentence(steps[at])}.`;
  setText(element('own-state'), state);
  element('tree').setAttribute('aria-label', [state, ...picture.vertices.map((vertex) => `${nameOfGroup(vertex.group)}, group ${vertex.group}, ` +
    (vertex.link === vertex.group ? 'ends the queue' : vertex.link === 0 ? 'has no link' : 'would ask ' + nameOfGroup(vertex.link)))].join(' '));
  show(element('own-facts'), at === null ? factsNow() : []);
  show(element('own-history'), steps.slice(Math.max(0, last + 1 - LISTED), last + 1).reverse().map((step) =>
    make('li', {}, make('time', {}, moment(step.at)), ' ', sentence(step))));
  element('own-replay').hidden = steps.length === 0;
  element('own-step').max = String(steps.length - 1);
  element('own-step').value = String(last);
  element('own-step').setAttribute('aria-valuetext', state);
  element('own-back').disabled = last <= 0;
  element('own-forward').disabled = element('own-now').disabled = at === null;
  setText(element('own-play'), player === null ? 'Play' : 'Pause');
  showMine();
}

/** @param {Directory} fresh */
function take(fresh) {
  report = fresh;
  steps = stepsOf(fresh);
}

// ---- following: one question at a time, and none while nobody looks ----

// The first answer brings the section into sight.
const isSeen = () => chosen !== null && (inSight || report === null) && !document.hidden;

async function look() {
  if (asking || !isSeen()) return;
  asking = true;
  const asked = chosen;
  const right = rights.get(nameOf(asked));
  try {
    const fresh = await view(asked.bucket, asked.key);
    if (right && fresh.state !== 'unavailable') right.held = fresh.epoch === right.epoch;
    pause = LOOK_MS;
    if (asked === chosen) {
      if (at === null) take(fresh);
      complain(null);
      element('own-view').classList.remove('old');
      showAll();
    }
  } catch (error) {
    pause = Math.min(pause * 2, SLOWEST_MS);
    if (asked === chosen) {
      complain(error.message);
      element('own-view').classList.toggle('old', at === null);
    }
  }
  asking = false;
  lookIn(asked === chosen ? pause : 0);
}

/** @param {number} ms */
function lookIn(ms) {
  clearTimeout(timer);
  timer = setTimeout(look, ms);
}

/** @param {typeof chosen} choice */
const nameOf = ({ bucket, key }) => `#own-${encodeURIComponent(bucket)}/${encodeURIComponent(key)}`;

/** @param {typeof chosen} next */
function choose(next) {
  goTo(null);
  chosen = next;
  report = null;
  steps = [];
  refusal = '';
  pause = LOOK_MS;
  element('own-view').hidden = true;
  element('own-view').classList.remove('old');
  complain(null);
  lookIn(0);
}

function onAddress() {
  const found = /^#own-([^/]+)\/(.*)$/.exec(location.hash);
  if (found === null) return;
  try {
    const [bucket, key] = found.slice(1).map(decodeURIComponent);
    offerBuckets(bucket);
    element('own-key').value = key;
    choose({ bucket, key });
  } catch { /* somebody has typed it */ }
}

// ---- what there is to choose from ----

// The directory buckets, and the one that is wanted even if it is none: the node will say so.
/** @param {string} wanted */
function offerBuckets(wanted) {
  const known = (cluster?.status.buckets ?? []).filter((bucket) => bucket.mode === 'directory').map((bucket) => bucket.name);
  const names = [...new Set([...known, wanted])].filter(Boolean);
  show(element('own-bucket'), names.map((name) => make('option', { value: name }, name)));
  if (wanted && element('own-bucket').value !== wanted) element('own-bucket').value = wanted;
  element('own-choice').hidden = names.length === 0;
  element('own-none').hidden = names.length > 0;
}

async function offerKeys() {
  const bucket = element('own-bucket').value;
  const typed = element('own-key').value;
  const prefix = bucket === chosen?.bucket && typed === chosen.key ? '' : typed;
  let offer;
  try {
    const { keys, more } = bucket === '' ? { keys: [], more: false } : await keysInUse(bucket, prefix);
    offer = [keys.length > 0 ? 'In use: ' : bucket === '' ? '' : `No key ${prefix === '' ? 'of this bucket' : 'that begins so'} is in use.`,
      keys.map(({ key, label }) => [make('a', { href: nameOf({ bucket, key }) }, label || '(the empty key)'), ' ']),
      more ? 'and more: type how the key begins.' : null];
  } catch (error) {
    offer = `The keys cannot be listed: ${error.message}.`;
  }
  if (bucket === element('own-bucket').value && typed === element('own-key').value) show(element('own-keys'), make('p', {}, offer).childNodes);
  return OFFER_MS;
}

// ---- going through what has happened ----

function stop() {
  clearInterval(player);
  player = null;
}

// null: to how it is now.
/** @param {number | null} step */
function goTo(step) {
  if (step === null) stop();
  at = step === null || steps.length === 0 ? null : Math.max(0, Math.min(steps.length - 1, step));
  showAll();
}

function forward() {
  goTo(at === null || at === steps.length - 1 ? null : at + 1);
}

function play() {
  if (player !== null) {
    stop();
    showAll();
    return;
  }
  player = setInterval(forward, PLAY_MS);
  goTo(at === null ? 0 : at);
}

async function openTrace() {
  const [file] = element('own-trace').files;
  if (!file) return;
  choose(null);
  try {
    take(JSON.parse(await file.text()));
    goTo(0);
  } catch {
    report = null;
    complain(`${file.name} is not a trace: make one with duramen sim --scenario directory --trace FILE.`);
  }
  element('own-trace').value = '';
}

// ---- the right itself ----

/** @param {Event} event */
async function onRequest(event) {
  event.preventDefault();
  const { bucket, key } = chosen;
  const name = nameOf(chosen);
  const [hold, wait] = [element('own-hold'), element('own-wait')].map((input) => Math.round(Number(input.value) * 1000));
  const controller = new AbortController();
  request = { key, controller };
  refusal = '';
  showMine();
  try {
    const { epoch } = await acquire(bucket, key, hold, wait, controller.signal);
    rights.set(name, { epoch, held: true });
  } catch (error) {
    if (!controller.signal.aborted) refusal = error.message;
  }
  request = null;
  showMine();
}

async function onRelease() {
  if (request !== null) {
    request.controller.abort();
    return;
  }
  const name = nameOf(chosen);
  const { epoch } = rights.get(name);
  rights.delete(name);
  refusal = '';
  try {
    await release(chosen.bucket, chosen.key, epoch);
  } catch (error) {
    refusal = error.message;
  }
  showMine();
}

// ---- scenarios ----

/** @param {string} text */
const say = (text) => element('own-log').append(make('li', {}, text));

/** @param {Event} event */
async function onScript(event) {
  event.preventDefault();
  if (script !== null) {
    script.abort();
    return;
  }
  element('own-log').replaceChildren();
  const bucket = element('own-bucket').value;
  /** @type {ScenarioPage} */
  const page = { bucket, say, node: () => cluster.status.node, member: (name) => cluster.byName.get(name),
    look: (key) => { location.hash = nameOf({ bucket, key }); } };
  script = new AbortController();
  setText(element('own-run'), 'Stop');
  try {
    await new Scenario(page, script.signal).run(parse(element('own-lines').value));
  } catch (error) {
    say(error.message);
  }
  script = null;
  setText(element('own-run'), 'Run');
}

// ---- the page ----

// There is news of the cluster.
/** @param {Cluster} news */
export function showOwnership(news) {
  cluster = news;
  offerBuckets(element('own-bucket').value);
  const pages = otherPages(cluster, chosen === null ? '' : nameOf(chosen));
  show(element('own-pages'), make('span', {}, pages.length > 0 ? ': ' : null, pages).childNodes);
  if (element('own-view').hidden) showAll();
}

element('own-choice').addEventListener('submit', (event) => {
  event.preventDefault();
  const name = nameOf({ bucket: element('own-bucket').value, key: element('own-key').value });
  if (location.hash === name) onAddress();
  else location.hash = name;
});
element('own-choice').addEventListener('input', offerKeys);
whileInSight(element('own-choice'), offerKeys);
element('own-trace').addEventListener('change', openTrace);
element('own-request').addEventListener('submit', onRequest);
element('own-release').addEventListener('click', onRelease);
element('own-script').addEventListener('submit', onScript);
element('own-back').addEventListener('click', () => goTo((at === null ? steps.length - 1 : at) - 1));
element('own-forward').addEventListener('click', forward);
element('own-play').addEventListener('click', play);
element('own-now').addEventListener('click', () => goTo(null));
element('own-step').addEventListener('input', () => goTo(Number(element('own-step').value)));
window.addEventListener('hashchange', onAddress);
document.addEventListener('visibilitychange', () => lookIn(0));
new IntersectionObserver(([entry]) => {
  inSight = entry.isIntersecting;
  lookIn(0);
}).observe(element('ownership'));
new ResizeObserver(showAll).observe(element('tree'));
onAddress();

// Slow commands, hot keys and busy clients of all nodes (/activity). The nodes sample their commands only while they are asked, so
// they are asked only while somebody looks.

import { ask, sentenceOf, whileInSight } from './ask.js';
import { keyOf } from './binary.js';
import { element, make, setState, show, table } from './dom.js';
import { age, clock, micros, short, some } from './format.js';
import { otherPages } from './nodes.js';
import { run } from './resp.js';
import { nameOf, openKey } from './value.js';
/** @import { Cluster } from './cluster.js' */
/** @import { Activity, Rates } from './types.js' */

const LOOK_MS = 2000;
const COMMANDS_NAMED = 3;
const SHOWN = 10;
const SLOW_SHOWN = 32;
const CONNECTIONS_SHOWN = 500;

/** @type {Cluster | null} */
let cluster = null;
/** @type {Activity['keys']} */
let hotKeys = [];

/** @param {string} name @param {string} sentence @param {Element[]} rows */
function showList(name, sentence, rows) {
  setState(`${name}-state`, sentence);
  element(`${name}-table`).hidden = rows.length === 0;
  show(element(`${name}-rows`), rows);
}

/** @param {string} command */
const forbidden = (command) => `Your user may not see them: that needs permission for ${command}.`;
/** @param {number} rate */
const rateCell = (rate) => make('td', { class: 'number' }, rate > 0 && rate < 1 ? '<1' : short(rate));
/** @param {Rates} one @param {Rates} other */
const byRate = (one, other) => other.per_second - one.per_second;

/** @param {Activity[]} nodes */
function whyNoneIsSlow(nodes) {
  const thresholds = nodes.map((node) => node.slow_threshold_us).filter((one) => one !== null);
  if (thresholds.length === 0) return 'The slow log is turned off.';
  const longest = nodes.flatMap((node) => node.commands).sort((one, other) => other.max_us - one.max_us)
    .filter((one, index, all) => all.findIndex(({ name }) => name === one.name) === index).slice(0, COMMANDS_NAMED)
    .map((one) => `${one.name.toUpperCase().replace('|', ' ')} (${micros(one.max_us)})`);
  return `No command kept a node busy for ${micros(Math.max(...thresholds))} or more in the last 10 minutes.` +
    (longest.length > 0 ? ` The longest of the last seconds: ${longest.join(', ')}.` : '');
}

/** @param {Activity[]} nodes */
function showSlow(nodes) {
  if (nodes[0].slow === null) return showList('slow', forbidden('SLOWLOG GET on all keys'), []);
  const slow = nodes.flatMap(({ node, slow }) => slow.map((one) => ({ ...one, node }))).sort((one, other) => other.duration_us - one.duration_us);
  return showList('slow', slow.length > 0 ? 'In the last 10 minutes, the slowest first.' : whyNoneIsSlow(nodes), slow.slice(0, SLOW_SHOWN).map((one) => make('tr', {},
    make('td', {}, clock(one.at_ms)), make('td', { class: 'number' }, micros(one.duration_us)),
    make('td', { class: 'words' }, make('code', {}, one.command), make('span', { class: 'soft' }, `${[one.name, one.address].filter(Boolean).join(', ')} on ${one.node}`)))));
}

/** @param {Activity[]} nodes */
function showHot(nodes) {
  if (nodes[0].keys === null) return showList('hot', forbidden('MONITOR on all keys'), []);
  /** @type {Map<string, Activity['keys'][0]>} */
  const sums = new Map();
  for (const one of nodes.flatMap((node) => node.keys)) {
    const name = JSON.stringify([one.bucket, one.key, one.key_base64]), sum = sums.get(name);
    sums.set(name, sum ? { ...one, per_second: sum.per_second + one.per_second, writes_per_second: sum.writes_per_second + one.writes_per_second } : one);
  }
  hotKeys = [...sums.values()].sort(byRate).slice(0, SHOWN);
  // to read a key of a directory bucket moves its lease
  const leased = (cluster?.status.buckets ?? []).filter((bucket) => bucket.mode === 'directory').map((bucket) => bucket.name);
  return showList('hot', hotKeys.length > 0 ? 'Sampled in the last 5 seconds.' : 'No key was used in the last seconds.', hotKeys.map((one, index) => {
    const name = make('code', {}, nameOf(keyOf(one)));
    return make('tr', {}, make('th', { scope: 'row', class: 'words' }, leased.includes(one.bucket) ? name : make('button', { class: 'link', value: index }, name),
      one.bucket === '0' ? null : make('span', { class: 'soft' }, 'bucket ' + one.bucket)), rateCell(one.per_second), rateCell(one.writes_per_second));
  }));
}

/** @param {Activity[]} nodes */
function showClients(nodes) {
  element('connections').hidden = nodes[0].clients === null;
  if (nodes[0].clients === null) return showList('client', forbidden('CLIENT LIST'), []);
  const clients = nodes.flatMap(({ node, clients }) => clients.map((one) => ({ ...one, node }))).sort(byRate).slice(0, SHOWN);
  return showList('client', clients.length > 0 ? 'The busiest of the last 5 seconds.' : 'No client sent a command in the last seconds.', clients.map((one) => make('tr', {},
    make('th', { scope: 'row', class: 'words' }, one.name || one.address,
      make('span', { class: 'soft' }, `${[one.name && one.address, one.user, one.protocol.toUpperCase()].filter(Boolean).join(', ')} on ${one.node}`)),
    rateCell(one.per_second), rateCell(one.writes_per_second))));
}

async function listConnections() {
  const lines = String(await run('0', 'CLIENT', 'LIST')).split('\n').filter(Boolean), pages = otherPages(cluster, '#activity');
  const rows = lines.slice(0, CONNECTIONS_SHOWN).map((line) => {
    const client = Object.fromEntries(line.split(' ').map((pair) => pair.split(/=(.*)/s)));
    return make('tr', {}, make('th', { scope: 'row', class: 'words' }, client.name || client.addr,
      make('span', { class: 'soft' }, [client.name && client.addr, client.user, client['lib-name'], 'id ' + client.id].filter(Boolean).join(', '))),
    make('td', { class: 'words' }, make('code', {}, client.cmd)), make('td', { class: 'number' }, age(Number(client.idle))));
  });
  return [make('p', { class: 'soft' }, `${cluster.status.node} had ${some(lines.length, 'Redis connection')} at ${clock(Date.now())}.`,
    lines.length > rows.length ? ` The oldest ${rows.length} are shown.` : null, pages.length > 0 ? [' The other nodes list their own: ', pages, '.'] : null),
  ...(rows.length > 0 ? [table(['Client', 'Last command', 'Idle'], rows)] : [])];
}

// There is news of the cluster.
/** @param {Cluster} news */
export function followActivity(news) {
  cluster = news;
}

element('hot-rows').addEventListener('click', (event) => {
  const hot = hotKeys[Number(/** @type {Element} */ (event.target).closest('button')?.value)];
  if (hot) openKey({ bucket: hot.bucket, key: keyOf(hot) });
});
element('connections').addEventListener('toggle', async () => {
  if (!element('connections').hasAttribute('open')) return;
  element('connection-list').replaceChildren(...await listConnections().catch((error) => [make('p', { class: 'trouble' }, sentenceOf(error))]));
});
whileInSight(element('activity'), async () => {
  try {
    /** @type {{ nodes: Activity[] }} */
    const { nodes } = await ask('/activity?nodes=all');
    const silent = (cluster?.members ?? []).map(({ name }) => name).filter((name) => !nodes.some(({ node }) => node === name));
    setState('activity-state', silent.length > 0 ? `These lists lack ${silent.join(', ')}, which sent no report.` : '', true);
    for (const showOne of [showSlow, showHot, showClients]) showOne(nodes);
  } catch (error) {
    setState('activity-state', sentenceOf(error), true);
    for (const name of ['slow', 'hot', 'client']) showList(name, '', []);
  }
  return LOOK_MS;
});

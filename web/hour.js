// The last hour as the node remembers it (/history): charts, the verdicts that there have been, and events.

import { ask } from './ask.js';
import { Chart, runsOf } from './charts.js';
import { draw, element, make, setText, show } from './dom.js';
import { bytes, clock, micros, short } from './format.js';
import { kindOf, withCode } from './verdict.js';
/** @import { Cluster } from './cluster.js' */
/** @import { Axis, Hour, LogEvent, Sample } from './types.js' */

const HOUR_MS = 3600000;
const SHORTEST_MS = 120000; // the axis grows with what is known, from here to an hour
/** @type {Record<string, string>} */
const LEVELS = { warning: 'Warning', error: 'Error' };

/** @param {(number | null | undefined)[]} values */
const known = (values) => values.filter((value) => typeof value === 'number');
/** @param {(number | null | undefined)[]} values */
const most = (values) => (known(values).length > 0 ? Math.max(...known(values)) : null);
/** @param {(number | null | undefined)[]} values */
const least = (values) => (known(values).length > 0 ? Math.min(...known(values)) : null);
/** @param {Sample} sample @param {'disk_free' | 'memory_bytes'} field */
const each = (sample, field) => Object.values(sample.members).map((member) => member[field]);

const charts = [
  new Chart('commands', short, (sample) => sample.commands_per_second),
  new Chart('answer', micros, (sample) => sample.p99_us || null),
  new Chart('disk', bytes, (sample) => least(each(sample, 'disk_free'))),
  new Chart('memory', bytes, (sample) => most(each(sample, 'memory_bytes')) || null),
  new Chart('moved', (rate) => bytes(rate) + '/s', (sample) => sample.move_bytes_per_second)];

/** @type {Sample[]} */
let samples = [];
/** @type {LogEvent[]} */
let events = [];
let stepMs = 5000;
let ahead = 0; // of the node's clock, against the browser's
/** @type {number | null} */
let since = null; // up to when all is known; null: nothing can be built on
let askedAt = -Infinity;
/** @type {string | null} */
let trouble = null;

export const nodeClock = () => Date.now() + ahead;

// What the page has seen stays, also if the node has forgotten it in a restart.
/**
 * @template {{ at_ms: number }} Timed
 * @param {Timed[]} old
 * @param {Timed[]} fresh
 * @param {number | null} from
 * @param {number} now
 */
function merged(old, fresh, from, now) {
  const until = from === null ? (fresh[0]?.at_ms ?? now) - 1 : from;
  return [...old.filter((one) => one.at_ms <= until), ...fresh].filter((one) => one.at_ms > now - HOUR_MS);
}

async function look() {
  const from = since;
  askedAt = Infinity;
  try {
    /** @type {Hour} */
    const told = await ask(from === null ? '/history' : '/history?since_ms=' + from);
    ahead = told.now_ms - Date.now();
    stepMs = told.step_seconds * 1000;
    samples = merged(samples, told.samples, from, told.now_ms);
    events = merged(events, told.events, from, told.now_ms);
    since = from > told.now_ms ? null : told.samples.at(-1)?.at_ms ?? from;
    trouble = null;
  } catch (error) {
    trouble = error.message;
  }
  askedAt = performance.now();
}

// The present, in the shape of a sample.
/** @param {Cluster} cluster @param {number} now @returns {Sample} */
function present(cluster, now) {
  const heard = cluster.members.filter((member) => member.load);
  return { at_ms: now, state: cluster.status.verdict.state, commands_per_second: cluster.commandsASecond(),
    p99_us: most(heard.map((member) => member.load.p99_us)), move_bytes_per_second: cluster.status.moves_total.rate,
    members: Object.fromEntries(heard.map((member) => [member.name, member.load])) };
}

// The worse the verdict, the higher its bar: colour only repeats that.
/** @param {Sample[]} all @param {Axis} axis */
function showVerdicts(all, axis) {
  /** @type {Record<string, number>} */
  const heights = { ok: 3, degraded: 7, 'no-writes': 12, unknown: 0 };
  const bars = runsOf(all, axis, (sample) => sample.state).flatMap((run) => run.slice(1).map((sample, index) =>
    ({ kind: kindOf(sample.state), from: axis.share(run[index].at_ms), to: axis.share(sample.at_ms) })));
  show(element('c-verdicts'), Object.entries(heights).map(([kind, height]) => draw('path', { class: kind,
    d: bars.filter((one) => one.kind === kind).map(({ from, to }) => `M${(from * 1000).toFixed(1)} 12v-${height}H${(to * 1000).toFixed(1)}V12Z`).join('') })));
  show(element('v-verdicts'), [...new Set(all.map((sample) => sample.state))].sort((a, b) => heights[kindOf(a)] - heights[kindOf(b)]).map((state) =>
    make('li', {}, draw('svg', { viewBox: '0 0 12 12', 'aria-hidden': 'true' },
      draw('path', { class: kindOf(state), d: `M0 12v-${heights[kindOf(state)]}H12V12Z` })), state)));
}

// A verdict says by itself how bad it is.
/** @param {LogEvent} event */
function eventRow({ at_ms: at, level, text }) {
  const [verdict] = /^(DEGRADED|NO WRITES): /.exec(text) ?? [''];
  const word = verdict || (level in LEVELS ? LEVELS[level] + ': ' : null);
  return make('li', { class: level }, make('time', {}, clock(at)), make('span', {}, word && make('strong', {}, word), withCode(text.slice(verdict.length))));
}

function showEvents() {
  setText(element('event-state'), trouble !== null ? `Newer events cannot be read: ${trouble}.` : events.length === 0 ? 'None in the last hour.' : '');
  element('event-list').hidden = events.length === 0;
  show(element('event-rows'), events.toReversed().map(eventRow));
}

// Once a second. `cluster` is null while nothing is heard: time goes on then, and leaves a gap.
/** @param {Cluster | null} cluster */
export function showHour(cluster) {
  const now = nodeClock();
  if (cluster === null) since = null;
  else if (!document.hidden && performance.now() - askedAt >= stepMs / 2) look();
  const last = cluster === null ? null : present(cluster, now);
  const all = last === null ? samples : [...samples.filter((sample) => sample.at_ms < now), last];
  const span = Math.min(HOUR_MS, Math.max(SHORTEST_MS, Math.ceil((now - (all[0]?.at_ms ?? now)) / 60000) * 60000));
  /** @type {Axis} */
  const axis = { gap: stepMs * 2, share: (at) => Math.max(0, 1 - (now - at) / span) };
  for (const chart of charts) chart.show(all, last, axis);
  showVerdicts(all, axis);
  setText(element('h-hour'), span === HOUR_MS ? 'The last hour' : `The last ${span / 60000} minutes`);
  setText(element('hour-from'), clock(now - span));
  showEvents();
}

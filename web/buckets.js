// The buckets: of what mode each is, and how it is used by the clients of all nodes.

import { element, make, show } from './dom.js';
import { count, short, some } from './format.js';
/** @import { Cluster } from './cluster.js' */
/** @import { Bucket } from './types.js' */

const NUMBERED_BUCKETS = 16;

let offered = '';

// Fills the console's lists of buckets. Only typed commands may use a directory bucket: to read one of its keys moves the lease.
/** @param {Cluster} cluster */
export function offerBuckets({ status: { buckets } }) {
  if (buckets.map(({ name, mode }) => name + mode).join() === offered) return;
  offered = buckets.map(({ name, mode }) => name + mode).join();
  for (const id of /** @type {const} */ (['key-bucket', 'big-bucket', 'search-bucket', 'prompt-bucket'])) {
    const select = element(id), chosen = select.value;
    const used = buckets.filter(({ mode }) => mode !== 'directory' || id === 'prompt-bucket').map(({ name }) => name);
    // the chosen one stays, even if it was dropped: else the next command would run in another bucket
    const names = new Set(['0', ...used, ...Array.from({ length: NUMBERED_BUCKETS }, (_, number) => String(number)), chosen]);
    show(select, [...names].map((name) => make('option', { value: name }, name)));
    select.value = chosen;
  }
}

// Hints come and go with every write; while a node is away they stay.
/** @param {Bucket} bucket @param {boolean} away */
function replicasOf(bucket, away) {
  if (bucket.hints === undefined) return [count(bucket.replicas)];
  const state = bucket.hints === 0 ? 'in sync' : some(bucket.hints, 'write to sync', 'writes to sync');
  return [count(bucket.replicas) + ', ', make('span', { class: bucket.hints > 0 && away ? 'state suspect' : null }, state)];
}

// Nothing is said of a bucket that is spread until a command needs more.
/** @param {Cluster} cluster @param {Bucket} bucket */
function modeOf(cluster, { mode, together, range, layout }) {
  const leader = cluster.members.length > 1 && cluster.ranges.has(range) && cluster.leader(cluster.ranges.get(range).now);
  if (together) return `${mode}, together in range ${range}` + (leader ? ', led by ' + leader : '');
  return layout === 'spread' ? `${mode}, spread` : mode;
}

// A narrow page has the mode below the name, and reads and writes in one.
/** @param {Cluster} cluster */
export function bucketRows(cluster) {
  const away = cluster.members.some((member) => !member.up);
  return (cluster.status.buckets || []).map((bucket) => make('tr', {},
    make('th', { scope: 'row' }, bucket.name, make('span', { class: 'soft narrow' }, modeOf(cluster, bucket))),
    make('td', { class: 'broad' }, modeOf(cluster, bucket)),
    make('td', { class: 'number' }, short(bucket.keys)),
    make('td', { class: 'number narrow' }, short(bucket.reads_per_second + bucket.writes_per_second)),
    make('td', { class: 'number broad' }, short(bucket.reads_per_second)),
    make('td', { class: 'number broad' }, short(bucket.writes_per_second)),
    make('td', { class: 'number' }, make('span', { class: bucket.errors_per_second > 0 ? 'trouble' : null }, short(bucket.errors_per_second))),
    make('td', {}, replicasOf(bucket, away))));
}

// The ranges as a table, the moves, and the details of what is open. Each function makes elements from the newest state; show()
// (dom.js) puts in what differs.

import { bar, facts, listed, make } from './dom.js';
import { addressOf, age, bytes, count, date, micros, short, siteOf, some } from './format.js';
import { chip, diskOf, nodeLink, stateOf } from './nodes.js';
import { withCode } from './verdict.js';
/** @import { Cluster } from './cluster.js' */
/** @import { KeyRange, Move, Regrouping, Replica, Status } from './types.js' */

const MOVES_LISTED = 6;

/** @param {number} id */
const rangeLink = (id) => make('a', { href: '#range-' + id }, String(id));

/** @param {Cluster} cluster */
export function rangeRows(cluster) {
  return cluster.status.ranges.map((range) => {
    const troubles = cluster.troubles(range);
    const moving = cluster.moves.some((move) => move.range === range.id) ||
      range.replicas.some((replica) => replica.role === 'learner');
    const missing = cluster.missing(range).map((name) => name + ' is down');
    return make('tr', { class: troubles.length > 0 ? 'troubled' : null },
      make('th', { scope: 'row' }, rangeLink(range.id)),
      make('td', {}, cluster.slots(range.id).map(count).join(' – ')),
      make('td', {}, cluster.leader(range) ?? 'none'),
      make('td', {}, range.replicas.map((replica) => replica.name).filter((name) => name !== cluster.leader(range)).join(', ')),
      make('td', { class: 'number' }, short(cluster.rate(range.id))),
      make('td', {}, [...troubles, ...missing].join('; ') || (moving ? 'moving' : 'OK')));
  });
}

// Returns the range that has all data; null: several ranges have some, or the cluster has only one.
/** @param {Cluster} cluster */
export function onlyRange({ status: { ranges } }) {
  const used = ranges.filter((range) => range.used !== false);
  return used.length === 1 && ranges.length > 1 ? used[0] : null;
}

/** @param {Cluster} cluster @param {KeyRange} range */
export function rangeSummary(cluster, range) {
  const leader = cluster.leader(range), others = range.replicas.map(({ name }) => name).filter((name) => name !== leader);
  const troubles = [...cluster.troubles(range), ...cluster.missing(range).map((name) => name + ' is down')];
  return [make('p', {}, 'All data is in range ', rangeLink(range.id), leader === null ? null : [', led by ', nodeLink(leader)],
    others.length > 0 ? [', with replicas on ', listed(others.map(nodeLink))] : null, '. ',
    troubles.length > 0 ? make('span', { class: 'trouble' }, troubles.join('; ') + '.') : null),
  make('p', { class: 'soft' }, 'The other ranges stay empty until a bucket is spread.')];
}

// ---- backups ----

// `now`: by the node's clock.
/** @param {Status} status @param {number} now */
export function backupFacts({ last_backup_ms: last, oldest_backup_ms: oldest, backup_restorable_age_ms: behind }, now) {
  if (!last) return [make('p', { class: 'soft' }, withCode('No backup is recorded. `duramen backup --continuous --dir PLACE` makes them.'))];
  const isContinuous = behind !== undefined, end = isContinuous ? Math.max(now - behind, last) : last;
  /** @param {number} ms */
  const ago = (ms) => age(Math.max(0, now - ms) / 1000) + ' ago';
  return [make('dl', {}, facts([
    ['Covered', oldest ? [`${date(oldest)} to ${date(end)}`, make('span', { class: 'soft' }, age(Math.max(0, end - oldest) / 1000))] : null],
    ['Last full backup', `${date(last)}, ${ago(last)}`],
    ['Continuous backup', isContinuous ? 'newest restore point ' + ago(now - behind) : 'none: only the moments of full backups can be restored']])),
  make('p', { class: 'soft' }, withCode('`duramen restore --in PLACE --list` reads the files, and shows any gaps.'))];
}

// ---- moves ----

// A move has no time left of its own: moves of one sender share its rate, and most wait for their turn.
/** @param {Move} move */
function moveText(move) {
  const done = `${bytes(move.bytes_done)} of about ${bytes(move.bytes_done + move.bytes_left)}`;
  if (move.paused) return done + ', paused';
  if (move.rate > 0) return `${done}, ${bytes(move.rate)}/s`;
  return move.bytes_done > 0 ? done : `about ${bytes(move.bytes_left)}, waiting for its turn`;
}

// The node lists those that have begun first only for each sender.
/** @param {Move[]} moves */
export function moveRows(moves) {
  return moves.toSorted((a, b) => Number(b.bytes_done > 0) - Number(a.bytes_done > 0)).slice(0, MOVES_LISTED).map((move) => make('li', {},
    make('span', {}, 'Range ', move.range > 0 ? rangeLink(move.range) : '0', move.from ? [' from ', nodeLink(move.from)] : '', ' to ', nodeLink(move.to),
      move.repair ? ' (repair)' : null),
    make('span', { class: 'soft' }, bar(move.bytes_done, move.bytes_done + move.bytes_left, moveText(move)))));
}

/** @param {Regrouping[]} regroupings */
export function regroupingRows(regroupings) {
  return regroupings.slice(0, MOVES_LISTED).map((one) => {
    if (one.state === 'failed') return make('li', {}, make('span', { class: 'trouble' }, `Bucket ${one.bucket} did not change its layout`), make('span', {}, withCode(one.reason)));
    const all = one.bytes_done + one.bytes_left;
    return make('li', {}, make('span', {}, one.state === 'gathering' ? `Gathering bucket ${one.bucket} into one range`
      : `${one.state === 'replacing' ? 'Replacing' : 'Spreading'} bucket ${one.bucket}`),
      make('span', { class: 'soft' }, bar(one.bytes_done, all, `${bytes(one.bytes_done)} of about ${bytes(all)}${one.paused ? ', paused' : ''}`)));
  });
}

/** @param {number} seconds */
const rough = (seconds) => (seconds < 120 ? seconds : Math.round(seconds / 60) * 60);

// All that is still to be moved, in a sentence.
/** @param {Status} status */
export function movesTotal({ moves, moves_total: total, move_settings: settings }) {
  const left = `${some(total.copies, 'replica', 'replicas')} to go, about ${bytes(total.bytes_left)}`;
  if (settings.paused && moves.every((move) => move.paused)) return left + '; paused until `duramen move resume`';
  const time = total.eta_seconds === null ? 'the time left is not known yet' : `about ${age(rough(total.eta_seconds))} left`;
  return `${left}; ${time}` + (settings.default || settings.limit === 0 ? '' : ` (limited to ${bytes(settings.limit)}/s for each node)`);
}

// ---- details ----

/** @param {Cluster} cluster @param {KeyRange} range @param {Replica} replica */
function behind(cluster, range, replica) {
  if (replica.faulty) return 'damaged, being copied again';
  if (cluster.isDown(replica.name)) return 'node is down';
  if (cluster.leader(range) === null) return 'not known';
  if (replica.name === range.leader) return 'leader';
  const lag = cluster.lag(range, replica);
  // what the leader has told is a second old
  return lag <= 10 + 3 * cluster.rate(range.id) ? 'up to date' : count(lag) + ' writes behind';
}

/** @param {Cluster} cluster @param {number} id */
export function rangeDetail(cluster, id) {
  const range = cluster.status.ranges.find((each) => each.id === id);
  if (!range) return null;
  const [first, last] = cluster.slots(id);
  const troubles = cluster.troubles(range);
  const moves = cluster.moves.filter((move) => move.range === id);
  const ranges = cluster.status.ranges.length;
  return { title: 'Range ' + id, body: [
    troubles.length > 0 ? make('p', { class: 'trouble' }, troubles.join('; ')) : null,
    make('dl', {}, facts([
      ['Hash slots', `${count(first)} – ${count(last)}`],
      ['Leader', cluster.leader(range) === null ? 'none' : nodeLink(range.leader)],
      ['Writes a second', short(cluster.rate(id))],
      ['Raft log', `committed to entry ${count(range.committed)}, term ${count(range.term)}`],
      ['Size', range.bytes === undefined ? null : bytes(range.bytes)],
      ['Copied to this node', range.catching_up < 1 ? Math.floor(range.catching_up * 100) + ' %' : null]])),
    make('table', {}, make('thead', {}, make('tr', {}, make('th', { scope: 'col' }, 'Copy on'), make('th', { scope: 'col' }, 'Role'),
      make('th', { scope: 'col' }, 'State'))),
    make('tbody', {}, range.replicas.map((replica) => make('tr', {}, make('th', { scope: 'row' },
      chip(cluster.byName.get(replica.name)), nodeLink(replica.name)),
    make('td', {}, replica.role === 'learner' ? 'new, no vote yet' : 'votes'), make('td', {}, behind(cluster, range, replica)))))),
    moves.length > 0 ? make('ul', { class: 'rows' }, moveRows(moves)) : null,
    make('p', { class: 'steps' }, make('a', { href: '#range-' + ((id + ranges - 2) % ranges + 1) }, 'Previous range'),
      make('a', { href: '#range-' + (id % ranges + 1) }, 'Next range'))] };
}

/** @param {Cluster} cluster @param {string} name */
export function nodeDetail(cluster, name) {
  const member = cluster.byName.get(name);
  if (!member) return null;
  const load = member.load;
  const held = cluster.status.ranges.filter((range) => range.replicas.some((replica) => replica.name === name));
  const led = held.filter((range) => cluster.leader(range) === name);
  const others = held.filter((range) => cluster.leader(range) !== name);
  const served = addressOf(member) && name !== cluster.status.node;
  return { title: name, body: [
    make('dl', {}, facts([
      ['State', stateOf(member)],
      ['Commands a second', load ? short(load.commands_per_second) : null],
      ['Response time', load && load.p99_us > 0 ? `median ${micros(load.p50_us)}, p99 ${micros(load.p99_us)}` : null],
      ['Disk', load ? [diskOf(load), 'of ' + bytes(load.disk_total)] : null],
      ['Data', load ? bytes(load.store_bytes) : null],
      ['Memory', load?.memory_bytes ? bytes(load.memory_bytes) : null],
      ['Version', member.version || null],
      ['Weight', member.weight === undefined ? null : String(member.weight)],
      ['Zone', member.zone || null],
      ['Redis address', member.resp || null],
      ['Dashboard, HTTP', served ? make('a', { href: siteOf(member) }, addressOf(member)) : addressOf(member)],
      ['TLS addresses', [member.tls_resp, member.tls_http].filter(Boolean).join(', ') || null],
      ['Peer address', member.peer || null]])),
    make('h3', {}, 'Leads ' + some(led.length, 'range')),
    led.length > 0 ? make('p', { class: 'ids' }, listed(led.map((range) => rangeLink(range.id)))) : null,
    make('h3', {}, 'Has a replica of ' + some(others.length, 'other range')),
    others.length > 0 ? make('p', { class: 'ids' }, listed(others.map((range) => rangeLink(range.id)))) : null] };
}

// ---- this node ----

/** @param {Cluster} cluster */
export function ownFacts({ status, recordsASecond }) {
  const { wal, checkpoint, memory, store, disk, health } = status;
  const held = memory.memtable + memory.sealed;
  return {
    facts: facts([
      ['Version', status.version],
      ['Running for', age(status.uptime_seconds)],
      ['Cluster ID', status.cluster_id],
      ['Metadata leader', status.meta.leader === null ? 'none' : nodeLink(status.meta.leader)],
      ['Connections', `${status.connections.resp} Redis, ${status.connections.http} HTTP`],
      ['I/O', `network: ${status.io}, WAL: ${status.log_io}`]]),
    log: facts([
      ['WAL writes a second', recordsASecond === null ? '–' : short(recordsASecond)],
      ['WAL sync, p99', micros(status.log_sync_p99_us || null)],
      ['WAL on disk', bytes(wal.bytes) + (wal.full ? ', full' : '')],
      ['WAL records', `${count(wal.last)}, ${count(wal.last - wal.durable)} not yet synced`],
      ['Since last checkpoint', some(checkpoint.lag, 'record')],
      ['Checkpoints', count(checkpoint.completed) + (checkpoint.completed > 0 ? `, the last took ${micros(checkpoint.last_seconds * 1e6)}` : '') +
        (checkpoint.running ? '; one is running' : '')]]),
    storage: facts([
      ['Keys on this node', count(status.keys)],
      ['Damaged values', make('span', { class: health.damaged > 0 ? 'trouble' : null }, count(health.damaged))],
      ['Data file', bytes(store.file_bytes)],
      ['Memory', bytes(memory.rss)],
      ['Write buffer', bar(held, memory.limit, `${bytes(held)} of ${bytes(memory.limit)}`)],
      ['Disk', diskOf({ disk_free: disk.free, disk_total: disk.total, disk_full: disk.full })]]),
  };
}

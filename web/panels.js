// Everything that is text: the members, the ranges as a table, and the details of what is open. Each function makes elements
// from the newest state; show() (dom.js) puts in what differs.

import { make } from './dom.js';
import { addressOf, age, bytes, count, micros, short, siteOf } from './format.js';
import { hue, marks } from './ring.js';

const WORDS = { alive: 'alive', suspect: 'no answer', dead: 'dead', left: 'left' };

const nodeLink = (name) => make('a', { href: '#node-' + encodeURIComponent(name) }, name);
const rangeLink = (id) => make('a', { href: '#range-' + id }, String(id));
const chip = (member) => make('span', { class: 'chip ' + hue(member), 'aria-hidden': 'true' });
const listed = (nodes) => nodes.flatMap((node, index) => (index === 0 ? [node] : [', ', node]));

export function facts(pairs) {
  return pairs.filter(([, value]) => value !== null && value !== undefined)
    .flatMap(([name, value]) => [make('dt', {}, name), make('dd', {}, value)]);
}

function bar(value, most, text) {
  return [text, make('progress', { max: 1, value: most > 0 ? Math.min(1, value / most).toFixed(3) : 0, 'aria-hidden': 'true' })];
}

function stateOf(member) {
  const { load } = member;
  const full = load && load.disk_free < load.disk_total / 10;
  const words = () => load.disk_full ? ', disk full: refuses writes' : `, disk ${Math.floor(100 - 100 * load.disk_free / load.disk_total)} % full`;
  return [make('span', { class: 'state ' + member.state }, WORDS[member.state] || member.state),
    full ? make('span', { class: 'state suspect' }, words()) : null];
}

export function memberRows(cluster) {
  const names = marks(cluster.members);
  return cluster.members.map((member) => make('tr', { class: member.state },
    make('th', { scope: 'row' }, chip(member),
      names.get(member.name) === member.name ? null : make('span', { class: 'order' }, names.get(member.name)), nodeLink(member.name)),
    make('td', {}, stateOf(member)),
    make('td', { class: 'number' }, count(member.leads)),
    make('td', { class: 'number' }, count(member.copies)),
    make('td', { class: 'number' }, member.load ? short(member.load.commands_per_second) : '–'),
    make('td', { class: 'number' }, member.load && member.load.p99_us > 0 ? micros(member.load.p99_us) : '–')));
}

export function rangeRows(cluster) {
  return cluster.status.ranges.map((range) => {
    const troubles = cluster.troubles(range);
    const moving = cluster.moves.some((move) => move.range === range.id) ||
      range.replicas.some((replica) => replica.role === 'learner');
    const missing = cluster.missing(range).map((name) => name + ' is down');
    return make('tr', { class: troubles.length > 0 ? 'troubled' : null },
      make('th', { scope: 'row' }, rangeLink(range.id)),
      make('td', {}, cluster.slots(range.id).map(count).join(' – ')),
      make('td', {}, range.leader === null ? 'none' : range.leader),
      make('td', {}, range.replicas.map((replica) => replica.name).filter((name) => name !== range.leader).join(', ')),
      make('td', { class: 'number' }, short(cluster.rate(range.id))),
      make('td', {}, [...troubles, ...missing].join('; ') || (moving ? 'moving' : 'well')));
  });
}

// ---- moves ----

function moveText(move) {
  const done = `${bytes(move.bytes_done)} of ${bytes(move.bytes_done + move.bytes_left)}`;
  if (move.paused) return done + ', paused';
  return move.rate > 0 ? `${done}, ${bytes(move.rate)}/s, ${age(Math.ceil(move.bytes_left / move.rate))} left` : done;
}

export function moveRows(moves) {
  return moves.map((move) => make('li', {},
    make('span', {}, 'Range ', move.range > 0 ? rangeLink(move.range) : '0', move.from ? [' from ', nodeLink(move.from)] : '', ' to ', nodeLink(move.to)),
    make('span', { class: 'soft' }, bar(move.bytes_done, move.bytes_done + move.bytes_left, moveText(move)))));
}

// ---- details ----

function behind(cluster, range, replica) {
  if (replica.faulty) return 'damaged, being fetched anew';
  if (cluster.isDown(replica.name)) return 'node is down';
  if (range.leader === null) return 'not known';
  if (replica.name === range.leader) return 'leads';
  const lag = cluster.lag(range, replica);
  // what the leader has told is a second old
  return lag <= 10 + 3 * cluster.rate(range.id) ? 'up to date' : count(lag) + ' entries behind';
}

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
      ['Leader', range.leader === null ? 'none known' : nodeLink(range.leader)],
      ['Writes a second', short(cluster.rate(id))],
      ['Committed', `entry ${count(range.committed)}, term ${count(range.term)}`],
      ['Size', range.bytes === undefined ? null : bytes(range.bytes)],
      ['Snapshot coming in', range.catching_up < 1 ? Math.floor(range.catching_up * 100) + ' %' : null]])),
    make('table', {}, make('thead', {}, make('tr', {}, make('th', { scope: 'col' }, 'Copy on'), make('th', { scope: 'col' }, 'Role'),
      make('th', { scope: 'col' }, 'How far'))),
    make('tbody', {}, range.replicas.map((replica) => make('tr', {}, make('th', { scope: 'row' },
      chip(cluster.byName.get(replica.name)), nodeLink(replica.name)),
    make('td', {}, replica.role), make('td', {}, behind(cluster, range, replica)))))),
    moves.length > 0 ? make('ul', { class: 'rows' }, moveRows(moves)) : null,
    make('p', { class: 'steps' }, make('a', { href: '#range-' + ((id + ranges - 2) % ranges + 1) }, 'Range before'),
      make('a', { href: '#range-' + (id % ranges + 1) }, 'Range after'))] };
}

export function nodeDetail(cluster, name) {
  const member = cluster.byName.get(name);
  if (!member) return null;
  const load = member.load;
  const held = cluster.status.ranges.filter((range) => range.replicas.some((replica) => replica.name === name));
  const led = held.filter((range) => range.leader === name);
  const others = held.filter((range) => range.leader !== name);
  const served = addressOf(member) && name !== cluster.status.node;
  return { title: name, body: [
    make('dl', {}, facts([
      ['State', stateOf(member)],
      ['Commands a second', load ? short(load.commands_per_second) : null],
      ['Time to an answer', load && load.p99_us > 0 ? `median ${micros(load.p50_us)}, p99 ${micros(load.p99_us)}` : null],
      ['Disk', load ? bar(load.disk_total - load.disk_free, load.disk_total, bytes(load.disk_free) + ' free') : null],
      ['Data', load ? bytes(load.store_bytes) : null],
      ['Weight', member.weight === undefined ? null : String(member.weight)],
      ['Zone', member.zone || null],
      ['Redis clients', member.resp || null],
      ['HTTP', served ? make('a', { href: siteOf(member) }, addressOf(member)) : addressOf(member)],
      ['With TLS', [member.tls_resp, member.tls_http].filter(Boolean).join(', ') || null],
      ['Other nodes', member.peer || null]])),
    make('h3', {}, `Leads ${count(led.length)} range${led.length === 1 ? '' : 's'}`),
    led.length > 0 ? make('p', { class: 'ids' }, listed(led.map((range) => rangeLink(range.id)))) : null,
    make('h3', {}, `Follows in ${count(others.length)}`),
    others.length > 0 ? make('p', { class: 'ids' }, listed(others.map((range) => rangeLink(range.id)))) : null] };
}

// ---- this node ----

export function ownFacts(status) {
  const { wal, checkpoint, memory, store, disk, health } = status;
  const held = memory.memtable + memory.sealed;
  return {
    facts: facts([
      ['Version', status.version],
      ['Cluster', status.cluster_id],
      ['Up for', age(status.uptime_seconds)],
      ['Members’ table', status.meta.leader === null ? 'no leader' : ['kept by ', nodeLink(status.meta.leader)]],
      ['Keys', count(status.keys)],
      ['Collections', `${count(status.collections.parts)} parts, ${count(status.collections.chores)} chores`],
      ['Connections', `${status.connections.resp} RESP, ${status.connections.http} HTTP`],
      ['Loop, log', `${status.io}, ${status.log_io}`],
      ['Damaged values', count(health.damaged)]]),
    log: facts([
      ['Last record', count(wal.last)],
      ['Durable', count(wal.durable)],
      ['Checkpointed', `${count(wal.checkpoint)} (${count(checkpoint.lag)} behind)`],
      ['Log on disk', bytes(wal.bytes) + (wal.full ? ', full' : '')],
      ['Checkpoints', `${count(checkpoint.completed)}, last took ${micros(checkpoint.last_seconds * 1e6)}` +
        (checkpoint.running ? ', one runs' : '')]]),
    storage: facts([
      ['Memtable', bar(held, memory.limit, `${bytes(held)} of ${bytes(memory.limit)}`)],
      ['Resident memory', bytes(memory.rss)],
      ['Store', `${bytes(store.file_bytes)}, ${count(store.entries)} entries`],
      ['Disk', bar(disk.total - disk.free, disk.total, bytes(disk.free) + (disk.full ? ' free, writes are refused' : ' free'))]]),
  };
}

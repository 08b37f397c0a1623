// A row for each node; on a narrow page a card, whose cells name themselves by data-label.

import { bar, listed, make } from './dom.js';
import { addressOf, age, bytes, count, micros, short, siteOf } from './format.js';
import { hue, marks } from './ring.js';
/** @import { Cluster } from './cluster.js' */
/** @import { Child, DiskSpace, Member } from './types.js' */

const NOTHING = '–';

/** @param {string} name */
export const nodeLink = (name) => make('a', { href: '#node-' + encodeURIComponent(name) }, name);
/** @param {Member} member */
export const chip = (member) => make('span', { class: 'chip ' + hue(member), 'aria-hidden': 'true' });

// Links to the dashboards of the other nodes, at a place of the page. If none is up, it may be this one that is cut off.
/** @param {Cluster} cluster @param {string} [hash] */
export function otherPages(cluster, hash = '') {
  const others = cluster.members.filter((member) => member.name !== cluster.status.node && addressOf(member));
  const up = others.filter((member) => member.up);
  return listed((up.length > 0 ? up : others).map((member) => make('a', { href: siteOf(member) + hash }, member.name)));
}

/** @param {Member} member */
function repairOf(member) {
  if (member.up) return null;
  if (member.repair_in_seconds === null) return member.state === 'dead' && member.copies.missing > 0 ? 'no automatic repair' : null;
  return member.repair_in_seconds === 0 ? 'repair is under way' : 'repair begins in ' + age(member.repair_in_seconds);
}

/** @param {Member} member */
export function stateOf(member) {
  const word = member.up ? 'up' : { dead: 'dead', left: 'removed' }[member.state] ?? 'not answering';
  // the time is that of `state`, which is a moment behind when a node falls silent
  const timed = member.state_seconds !== null && member.up === (member.state === 'alive');
  const notes = [member.leaving ? 'leaving the cluster' : null, repairOf(member)].filter(Boolean).join('; ');
  return [make('span', { class: 'state ' + (member.up ? 'alive' : member.state === 'dead' ? 'dead' : 'suspect') }, word),
    timed ? ' for ' + age(member.state_seconds) : null, notes ? make('span', { class: 'soft' }, notes) : null];
}

/** @param {DiskSpace} load */
export function diskOf(load) {
  const used = load.disk_total - load.disk_free;
  if (load.disk_full) return make('span', { class: 'state dead' }, bar(1, 1, 'full'));
  return make('span', { class: load.disk_free < load.disk_total / 10 ? 'state suspect' : null }, bar(used, load.disk_total, bytes(load.disk_free) + ' free'));
}

/** @param {Member} member */
function copiesOf({ copies: { whole, missing } }) {
  if (missing === 0) return count(whole);
  return [whole > 0 ? count(whole) + ', ' : null, make('span', { class: 'state suspect' }, count(missing) + ' missing')];
}

/** @param {Cluster} cluster @param {Member} member @param {Map<string, string>} names @param {Element} link */
function nameOf(cluster, member, names, link) {
  const mark = names.get(member.name);
  return make('th', { scope: 'row' }, chip(member), mark === member.name ? null : make('span', { class: 'order' }, mark), link,
    member.name === cluster.status.node ? make('span', { class: 'own' }, ' this node') : null);
}

/** @param {string} label @param {string} kind @param {Child} content */
const cell = (label, kind, content) => make('td', { 'data-label': label, class: kind + (content === null ? ' empty' : '') }, content ?? NOTHING);

/** @param {Cluster} cluster */
export function nodeRows(cluster) {
  const names = marks(cluster.members);
  return cluster.members.map((member) => {
    const { load } = member;
    return make('tr', { 'data-node': member.name, class: member.up ? null : 'away' }, nameOf(cluster, member, names, nodeLink(member.name)),
      cell('State', 'since', stateOf(member)),
      cell('Commands/s', 'number', load ? short(load.commands_per_second) : null),
      cell('p99', 'number', load?.p99_us > 0 ? micros(load.p99_us) : null),
      cell('Leads', 'number', count(member.leads)),
      cell('Copies', 'number', copiesOf(member)),
      cell('Disk', 'disk', load ? diskOf(load) : null),
      cell('Memory', 'number', load?.memory_bytes ? bytes(load.memory_bytes) : null),
      cell('Version', 'version', member.version || null));
  });
}

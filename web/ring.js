// The ring: hash slots go clockwise round it, and every member has a lane of its own, as a tree has one for every year. A
// range is a sector; where it crosses the lane of a member with a copy there is an arc, thick if that member leads.
//
// So place says who has what, and colour only repeats it. With more members than there is room for lanes, the lanes are
// the leader's copy and the others' instead, and colour and the table say whose.

import { draw } from './dom.js';
import { count, some } from './format.js';
/** @import { Cluster } from './cluster.js' */
/** @import { KeyRange, Member, RangeLink } from './types.js' */

const TAU = 2 * Math.PI;
const HUES = 8;

/** @param {Member | undefined} member */
export const hue = (member) => 'hue' + (member ? member.index % HUES : 'x');

// What stands for a member where there is little room: its name, or its number in the list if names are long.
/** @param {Member[]} members */
export function marks(members) {
  const fits = members.every((member) => member.name.length <= 4);
  return new Map(members.map((member) => [member.name, fits ? member.name : String(member.index + 1)]));
}

/** @param {number} angle @param {number} radius */
function point(angle, radius) {
  return `${(Math.sin(angle) * radius).toFixed(2)} ${(-Math.cos(angle) * radius).toFixed(2)}`;
}

/** @param {number} from @param {number} to @param {number} inner @param {number} outer @returns {string} */
function sector(from, to, inner, outer) {
  const wide = to - from > Math.PI ? 1 : 0;
  if (to - from > TAU - 1e-3) { // a whole circle cannot be one arc
    const half = (from + to) / 2;
    return sector(from, half, inner, outer) + sector(half, to - 1e-4, inner, outer);
  }
  return `M${point(from, outer)}A${outer} ${outer} 0 ${wide} 1 ${point(to, outer)}` +
    `L${point(to, inner)}A${inner} ${inner} 0 ${wide} 0 ${point(from, inner)}Z`;
}

export class Ring {
  /** @param {SVGSVGElement} svg */
  constructor(svg) {
    this.svg = svg;
    /** @type {Map<number, RangeLink>} */
    this.links = new Map(); // by id of the range: its link, and what it was drawn from
    /** @type {string | null} */
    this.chosen = null; // 'range-7', 'node-n1'
    this.current = 1; // the one range that the tab key stops at
    this.layout = '';
    this.back = draw('g', { 'aria-hidden': 'true' });
    this.sectors = draw('g');
    this.front = draw('g', { 'aria-hidden': 'true', class: 'front' });
    svg.append(this.back, this.sectors, this.front);
    svg.addEventListener('keydown', (event) => this.onKey(event));
    svg.addEventListener('focusin', (event) => this.look(/** @type {Element} */ (event.target).closest('a')));
    svg.addEventListener('focusout', () => this.look(null));
    svg.addEventListener('pointerover', (event) => this.look(/** @type {Element} */ (event.target).closest('a')));
    svg.addEventListener('pointerleave', () => this.look(null));
  }

  // ---- where things are ----

  /** @param {Cluster} cluster */
  measure(cluster) {
    const size = this.svg.clientWidth;
    const copies = Math.max(1, ...cluster.status.ranges.map((range) => range.replicas.length));
    const outer = size / 2 - 26;
    const room = outer - Math.max(62, size * 0.19);
    const byMember = room / cluster.members.length >= 6;
    const lanes = byMember ? cluster.members.length : copies;
    const pitch = Math.min(size / 20, room / lanes);
    const inner = outer - pitch * lanes;
    const named = byMember && pitch >= 9.5;
    const gap = 2 * Math.asin(Math.min(0.5, (named ? 17 : 3) / inner));
    const ranges = cluster.status.ranges.length;
    return { size, outer, inner, pitch, lanes, byMember, named, gap, ranges, step: (TAU - gap) / ranges };
  }

  /** @param {number} id */
  angle(id) {
    return this.at.gap / 2 + (id - 1) * this.at.step;
  }

  /** @param {Cluster} cluster @param {KeyRange} range @param {string} name @param {number} rank */
  laneOf(cluster, range, name, rank) {
    if (this.at.byMember) return cluster.byName.has(name) ? cluster.byName.get(name).index : null;
    return name === cluster.leader(range) ? 0 : rank;
  }

  // Inner and outer radius of a part of a lane; 0 to 1 is all of it.
  /** @param {number} index @param {number} [from] @param {number} [to] */
  lane(index, from = 0, to = 1) {
    const top = this.at.outer - index * this.at.pitch;
    const thick = this.at.pitch * 0.86;
    return [top - thick * to, top - thick * from];
  }

  // ---- what never changes while the size is the same ----

  /** @param {Cluster} cluster */
  drawBack(cluster) {
    const { size, outer, inner, gap, lanes, named } = this.at;
    const parts = [];
    const names = marks(cluster.members);
    for (let lane = 0; lane < lanes; lane++) {
      const [low, high] = this.lane(lane);
      parts.push(draw('path', { class: 'lane', d: sector(gap / 2, TAU - gap / 2, low, high) }));
      if (!named) continue;
      const member = cluster.members[lane];
      parts.push(draw('text', { class: member.up ? 'mark' : 'mark gone', y: -(low + high) / 2, dy: '.35em' }, names.get(member.name)));
    }
    for (const quarter of inner > 105 ? [1, 2, 3] : []) { // else the middle needs the room
      const angle = gap / 2 + (TAU - gap) * quarter / 4;
      const text = draw('text', { class: 'slot', dy: '.35em' }, count(quarter * 4096));
      const [x, y] = point(angle, inner - (quarter === 2 ? 14 : 9)).split(' ');
      text.setAttribute('x', x);
      text.setAttribute('y', y);
      text.setAttribute('text-anchor', ['end', 'middle', 'start'][quarter - 1]);
      parts.push(draw('path', { class: 'tick', d: `M${point(angle, inner)}L${point(angle, inner - 5)}` }), text);
    }
    this.svg.setAttribute('viewBox', `${-size / 2} ${-size / 2} ${size} ${size}`);
    this.svg.classList.toggle('dense', this.at.step * outer < 3);
    this.back.replaceChildren(...parts);
    this.title = draw('text', { class: 'big', y: -8 });
    this.subtitle = draw('text', { class: 'small', y: 16 });
    this.third = draw('text', { class: 'small', y: 34 });
    this.readout = draw('g', {}, this.title, this.subtitle, this.third);
    this.movesLayer = draw('g');
    this.front.replaceChildren(this.movesLayer, this.readout);
  }

  // ---- ranges ----

  /** @param {Cluster} cluster @param {KeyRange} range */
  shapes(cluster, range) {
    const { outer, inner, size, step } = this.at;
    const pad = Math.min(0.8 / outer, step * 0.12);
    const from = this.angle(range.id) + pad;
    const to = this.angle(range.id + 1) - pad;
    const parts = [draw('path', { class: 'hit', d: sector(from - pad, to + pad, inner - 4, size / 2 - 1) })];
    const thin = this.at.pitch < 12 ? 0.15 : 0.25;
    let rank = 1;
    for (const replica of range.replicas) {
      const leads = replica.name === cluster.leader(range);
      const lane = this.laneOf(cluster, range, replica.name, leads ? 0 : rank++);
      if (lane === null) continue;
      const kind = leads ? 'leads' : replica.role === 'learner' ? 'moving' : 'follows';
      const [low, high] = leads ? this.lane(lane) : this.lane(lane, thin, 1 - thin);
      const down = cluster.isDown(replica.name) ? ' down' : '';
      parts.push(draw('path', {
        class: `${kind} ${hue(cluster.byName.get(replica.name))}${down}${replica.faulty ? ' faulty' : ''}`,
        'data-node': replica.name, d: sector(from, to, low, high) }));
    }
    if (cluster.troubles(range).length > 0) {
      const middle = (from + to) / 2;
      const wide = 5 / outer;
      parts.push(draw('path', { class: 'alarm',
        d: `M${point(middle, outer + 5)}L${point(middle - wide, outer + 15)}L${point(middle + wide, outer + 15)}Z` }));
    }
    return parts;
  }

  /** @param {Cluster} cluster @param {KeyRange} range */
  describe(cluster, range) {
    const [first, last] = cluster.slots(range.id);
    const others = range.replicas.map((replica) => replica.name).filter((name) => name !== cluster.leader(range));
    const trouble = [...cluster.troubles(range), ...cluster.missing(range).map((name) => name + ' is down')];
    return `Range ${range.id}, hash slots ${count(first)} to ${count(last)}, ` + (range.used === false ? 'unused, ' : '') +
      (cluster.leader(range) === null ? 'no leader' : 'led by ' + cluster.leader(range)) +
      (others.length > 0 ? ', replicas on ' + others.join(', ') : '') + (trouble.length > 0 ? '. ' + trouble.join('; ') : '');
  }

  /** @param {Cluster} cluster @param {KeyRange} range */
  updateRange(cluster, range) {
    let link = this.links.get(range.id);
    if (!link) {
      link = { node: draw('a', { href: '#range-' + range.id, class: 'range', tabindex: range.id === this.current ? 0 : -1 }),
        drawn: '', bar: draw('path', { class: 'writes' }) };
      this.links.set(range.id, link);
      this.sectors.append(link.node);
    }
    link.range = range;
    const drawn = [range.used, cluster.leader(range), cluster.missing(range), ...range.replicas.map((replica) =>
      [replica.name, replica.role, replica.faulty])].join();
    if (drawn !== link.drawn) {
      link.drawn = drawn;
      this.redrawn = true;
      link.node.setAttribute('aria-label', this.describe(cluster, range));
      link.node.classList.toggle('unused', range.used === false);
      link.node.setAttribute('data-leader', cluster.leader(range) || '');
      link.node.replaceChildren(...this.shapes(cluster, range), link.bar);
    }
    const share = cluster.troubles(range).length === 0 ? Math.sqrt(cluster.rate(range.id) / this.busiest) : 0;
    const height = Math.round(share * 18);
    if (height === link.height) return;
    link.height = height;
    const pad = this.at.step * 0.2;
    link.bar.setAttribute('d', height === 0 ? '' :
      sector(this.angle(range.id) + pad, this.angle(range.id + 1) - pad, this.at.outer + 4, this.at.outer + 4 + height));
  }

  // ---- moves ----

  /** @param {Cluster} cluster */
  drawMoves(cluster) {
    const parts = [];
    for (const move of this.at.byMember ? cluster.moves : []) {
      const from = cluster.byName.get(move.from);
      const to = cluster.byName.get(move.to);
      if (!to || !(move.range >= 1)) continue;
      const [low, high] = this.lane(to.index);
      const start = this.angle(move.range);
      const middle = start + this.at.step / 2;
      const all = move.bytes_done + move.bytes_left;
      const done = all > 0 ? move.bytes_done / all : 0;
      parts.push(draw('path', { class: 'moving ' + hue(to), d: sector(start, start + this.at.step, low, high) }));
      if (done > 0) parts.push(draw('path', { class: 'moved ' + hue(to), d: sector(start, start + this.at.step * done, low, high) }));
      if (!from || from === to) continue;
      const [fromLow, fromHigh] = this.lane(from.index);
      const inwards = to.index > from.index;
      const begin = inwards ? fromLow : fromHigh;
      const end = inwards ? high : low;
      const back = inwards ? 6 : -6;
      parts.push(draw('path', { class: 'way', d: `M${point(middle, begin)}L${point(middle, end)}` +
        `M${point(middle - 4 / end, end + back)}L${point(middle, end)}L${point(middle + 4 / end, end + back)}` }));
    }
    this.movesLayer.replaceChildren(...parts);
  }

  // ---- all of it ----

  /** @param {Cluster} cluster */
  update(cluster) {
    if (this.svg.clientWidth === 0) return;
    this.cluster = cluster;
    this.at = this.measure(cluster);
    const layout = JSON.stringify([this.at, cluster.members.map((member) => [member.name, member.up])]);
    if (layout !== this.layout) {
      this.layout = layout;
      this.drawBack(cluster);
      for (const link of this.links.values()) link.drawn = link.height = null;
    }
    for (const [id, link] of this.links) {
      if (id <= this.at.ranges) continue;
      link.node.remove();
      this.links.delete(id);
    }
    this.busiest = Math.max(10, ...cluster.status.ranges.map((range) => cluster.rate(range.id)));
    for (const range of cluster.status.ranges) this.updateRange(cluster, range);
    this.drawMoves(cluster);
    this.choose(this.chosen);
    this.say();
  }

  // Marks what is open: a range, or everything a node has.
  /** @param {string | null} what */
  choose(what) {
    if (what === this.chosen && !this.redrawn) return;
    this.chosen = what;
    this.redrawn = false;
    const node = what && what.startsWith('node-') ? what.slice(5) : null;
    this.svg.classList.toggle('focused', node !== null);
    for (const [id, link] of this.links) {
      link.node.classList.toggle('chosen', what === 'range-' + id);
      if (node === null && !link.marked) continue;
      link.marked = node !== null;
      for (const arc of link.node.querySelectorAll('[data-node]')) arc.classList.toggle('of', arc.getAttribute('data-node') === node);
    }
    if (this.cluster) this.say();
  }

  // ---- the middle tells what is looked at ----

  /** @param {Element | null} link */
  look(link) {
    this.looked = link && link.classList.contains('range') ? Number(link.getAttribute('href').slice(7)) : null;
    if (this.cluster) this.say();
  }

  say() {
    const cluster = this.cluster;
    const open = this.chosen && this.chosen.startsWith('range-') ? Number(this.chosen.slice(6)) : null;
    const id = this.looked || (this.links.has(open) ? open : null);
    let texts;
    if (id && this.links.has(id)) {
      const { range } = this.links.get(id);
      const [first, last] = cluster.slots(id);
      texts = ['Range ' + id, `${count(first)} – ${count(last)}`, cluster.leader(range) === null ? 'no leader' : 'led by ' + cluster.leader(range)];
    } else {
      const used = cluster.status.ranges.filter((range) => range.used !== false);
      const isPart = used.length < this.at.ranges;
      const nodes = isPart ? new Set(used.flatMap((range) => range.replicas.map((replica) => replica.name))).size : cluster.members.length;
      const leaderless = used.filter((range) => cluster.leader(range) === null).length;
      texts = [count(used.length), (used.length === 1 ? 'range' : 'ranges') + (isPart ? ' in use' : ''),
        leaderless > 0 ? count(leaderless) + ' with no leader' : 'on ' + some(nodes, 'node')];
    }
    [this.title, this.subtitle, this.third].forEach((node, index) => { node.textContent = texts[index]; });
  }

  // ---- keys ----

  /** @param {KeyboardEvent} event */
  onKey(event) {
    const last = this.at.ranges;
    /** @type {Record<string, number>} */
    const steps = { ArrowRight: 1, ArrowDown: 1, ArrowLeft: -1, ArrowUp: -1, PageDown: Math.ceil(last / 8), PageUp: -Math.ceil(last / 8) };
    let next;
    if (event.key in steps) next = (this.current - 1 + steps[event.key] + last) % last + 1;
    else if (event.key === 'Home') next = 1;
    else if (event.key === 'End') next = last;
    else return;
    event.preventDefault();
    this.stopAt(next);
    this.links.get(next).node.focus();
  }

  // The tab key comes back to where one was.
  /** @param {number} id */
  stopAt(id) {
    if (!this.links.has(id)) return;
    if (this.links.has(this.current)) this.links.get(this.current).node.setAttribute('tabindex', '-1');
    this.current = id;
    this.links.get(id).node.setAttribute('tabindex', '0');
  }
}

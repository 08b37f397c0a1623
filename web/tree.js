// A key's directory tree: its vertices on a ring, and from each an arrow to whom it would ask for the right. Arrows turn when
// links do. Where no link leads on, an outer ring says that the queue ends there.

import { draw } from './dom.js';
import { hue, marks } from './ring.js';
/** @import { Cluster } from './cluster.js' */
/** @import { Picture, Point, QueuedVertex, Vertex, VertexShapes } from './types.js' */

const GAP = 4; // between an arrow and a vertex

export class Tree {
  /** @param {SVGSVGElement} svg */
  constructor(svg) {
    this.svg = svg;
    /** @type {Map<number, VertexShapes>} */
    this.parts = new Map(); // by group
    this.way = draw('path', { class: 'passed' });
    this.links = draw('g');
    this.vertices = draw('g');
    svg.append(this.way, this.links, this.vertices);
  }

  /** @param {number} count */
  measure(count) {
    const { clientWidth: width, clientHeight: height } = this.svg;
    this.radius = Math.max(7, Math.min(24, (width + height) / (count * 2.2)));
    this.named = this.radius >= 14; // else there is no room for texts
    this.across = count === 1 ? 0 : width / 2 - 58;
    this.down = count === 1 ? 0 : height / 2 - 52;
    this.svg.setAttribute('viewBox', `${-width / 2} ${-height / 2} ${width} ${height}`);
  }

  /** @param {number} index @param {number} count */
  place(index, count) {
    const angle = 2 * Math.PI * index / count - (count === 2 ? Math.PI : Math.PI / 2);
    return { x: Math.cos(angle) * this.across, y: Math.sin(angle) * this.down - 6 };
  }

  /** @param {number} group */
  partOf(group) {
    if (this.parts.has(group)) return this.parts.get(group);
    /** @type {VertexShapes} */
    const part = { node: draw('g'), shaft: draw('path', { d: 'M0 0h1' }), head: draw('path', { class: 'head', d: 'M0 0l-9 -4.500v9z' }), turn: 0 };
    part.link = draw('g', { 'data-group': group }, part.shaft, part.head);
    this.links.append(part.link);
    this.vertices.append(part.node);
    this.parts.set(group, part);
    return part;
  }

  /** @param {VertexShapes} part @param {Vertex} vertex @param {Point} from @param {Point | null} to */
  drawLink(part, vertex, from, to) {
    const length = to ? Math.hypot(to.x - from.x, to.y - from.y) - 2 * this.radius - 2 * GAP : 0;
    part.link.setAttribute('class', 'link' + (length > 0 ? '' : ' none'));
    part.link.setAttribute('data-link', String(vertex.link));
    if (length > 0) {
      const angle = Math.atan2(to.y - from.y, to.x - from.x) * 180 / Math.PI;
      part.turn += ((angle - part.turn) % 360 + 540) % 360 - 180; // the short way round
    }
    part.link.style.transform = `translate(${from.x}px, ${from.y}px) rotate(${part.turn}deg) translate(${this.radius + GAP}px, 0px)`;
    part.shaft.style.transform = `scaleX(${Math.max(0, length - 8)})`;
    part.head.style.transform = `translate(${Math.max(0, length)}px, 0px)`;
  }

  /**
   * @param {VertexShapes} part
   * @param {QueuedVertex} vertex
   * @param {Point} place
   * @param {boolean} owns
   * @param {Cluster} cluster
   * @param {Map<string, string>} names
   */
  drawVertex(part, vertex, place, owns, cluster, names) {
    const { radius } = this;
    /** @param {number} number */
    const line = (number) => (place.y < -0.6 * this.down ? -radius + 4 - 14 * number : radius + 3 + 14 * number); // arrows come from the middle
    const member = cluster.byName.get(vertex.machine);
    const name = names.get(vertex.machine) || vertex.machine || '?';
    const role = owns ? 'owner' : vertex.answered ? null : 'no answer';
    part.node.setAttribute('class', ['vertex', hue(member), owns ? 'owns' : '', vertex.answered ? '' : 'lost'].join(' '));
    part.node.setAttribute('data-machine', vertex.machine || '');
    part.node.replaceChildren(...[
      draw('title', {}, `${vertex.machine || 'no machine'}, group ${vertex.group}`),
      vertex.link === vertex.group ? draw('circle', { class: 'end', r: radius + 4 }) : null,
      draw('circle', { class: 'disc', r: radius }),
      this.named ? draw('text', { class: 'name', dy: '.35em' }, name) : null,
      this.named ? draw('text', { y: line(1) }, 'group ' + vertex.group) : null,
      this.named && role ? draw('text', { class: 'role', y: line(2) }, role) : null,
      vertex.places.length > 0 ? draw('text', { class: 'place', x: radius, y: 4 - radius }, '#' + vertex.places.join(', #')) : null,
    ].filter((child) => child !== null));
  }

  /** @param {Picture} picture @param {Cluster} cluster */
  update(picture, cluster) {
    const { vertices, owner, way } = picture;
    if (this.svg.clientWidth === 0) return;
    this.measure(vertices.length);
    const names = marks(cluster.members);
    const places = new Map(vertices.map((vertex, index) => [vertex.group, this.place(index, vertices.length)]));
    for (const [group, part] of this.parts) {
      if (places.has(group)) continue;
      part.link.remove();
      part.node.remove();
      this.parts.delete(group);
    }
    for (const vertex of vertices) {
      const part = this.partOf(vertex.group);
      const place = places.get(vertex.group);
      this.drawLink(part, vertex, place, vertex.link === vertex.group ? null : places.get(vertex.link));
      this.drawVertex(part, vertex, place, vertex.group === owner, cluster, names);
      part.node.style.transform = `translate(${place.x}px, ${place.y}px)`;
    }
    const passed = way.flatMap((hop, index) => (index === 0 ? [hop.from, hop.to] : [hop.to])).map((group) => places.get(group)).filter(Boolean);
    this.way.setAttribute('d', passed.map((place, index) => `${index === 0 ? 'M' : 'L'}${place.x.toFixed(1)} ${place.y.toFixed(1)}`).join(''));
  }
}

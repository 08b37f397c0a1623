// What has happened to the right to a key, in steps one can go through. How the tree stood at each of them follows from what came
// after it, whatever the protocol: a link was where the next request went along it, and if none did, it stands so now.

/** @import { Directory, Hop, Picture, Step, Vertex } from './types.js' */

// Each hop of a request knows the whole way. Of several requests of one vertex, a hop belongs to the latest that came by.
/** @param {Hop[]} requests */
function hopsOf(requests) {
  /** @type {Map<string, Step[]>} */
  const arrived = new Map();
  /** @param {{ from: number, by: number }} hop */
  const begins = (hop) => hop.from === hop.by;
  return [...requests].sort((a, b) => a.at_ms - b.at_ms || Number(begins(b)) - Number(begins(a))).map(({ at_ms: at, by, from, to }) => {
    const before = begins({ by, from }) ? undefined : (arrived.get(by + ' ' + from) || []).pop();
    const hop = { kind: begins({ by, from }) ? 'asks' : 'passes', at, by, from, to, way: before ? before.way : [] };
    hop.way.push(hop);
    arrived.set(by + ' ' + to, [...(arrived.get(by + ' ' + to) || []), hop]);
    return hop;
  });
}

/** @param {Directory} report @returns {Step[]} */
export function stepsOf(report) {
  const { requests, owners, moves } = report.history;
  return [...hopsOf(requests),
    ...moves.map((move) => ({ kind: 'moves', at: move.at_ms, from: move.from, to: move.to })),
    ...owners.map((owner) => ({ kind: 'gets', at: owner.at_ms, to: owner.group, epoch: owner.epoch }))].sort((a, b) => a.at - b.at);
}

/** @param {Step} step */
const isHop = (step) => step.way !== undefined;
/** @param {Step} step */
const endsWay = (step) => isHop(step) && step.way[step.way.length - 1] === step;

// A request is noted when it is sent. One that ends at a vertex turns its link when it arrives, and not before that vertex has asked.
/** @param {Vertex} vertex @param {Step[]} steps */
function endsAt(vertex, steps) {
  const asks = steps.flatMap((step, index) => (step.kind === 'asks' && step.from === vertex.group ? [index] : []));
  const ends = steps.flatMap((step, index) => (endsWay(step) && step.to === vertex.group ? [index] : []));
  const before = ends.length - asks.length + (vertex.link === vertex.group ? 1 : 0); // 1: the queue ended here at first
  return ends.map((index, number) => Math.max(index, asks[number - before] || 0));
}

/** @param {Vertex} vertex @param {Step[]} steps @param {number} index */
function linkAfter(vertex, steps, index) {
  const next = steps.findIndex((step, place) => place > index && isHop(step) && step.from === vertex.group);
  const end = endsAt(vertex, steps).find((place) => place > index);
  if (end !== undefined && (next < 0 || end < next)) return vertex.group;
  return next < 0 ? vertex.link : steps[next].to;
}

/** @param {Step[]} steps @param {number} index */
function queueAfter(steps, index) {
  /** @type {number[]} */
  const queue = [];
  for (const step of steps.slice(0, index + 1)) {
    if (endsWay(step)) queue.push(step.by);
    else if (step.kind === 'moves' && queue.includes(step.to)) queue.splice(queue.indexOf(step.to), 1);
  }
  return queue;
}

/** @param {Step[]} steps @param {number} index */
function ownerAfter(steps, index) {
  const last = steps.slice(0, index + 1).findLast((step) => !isHop(step));
  if (last) return last.kind === 'gets' ? last.to : null;
  const next = steps.slice(index + 1).find((step) => !isHop(step));
  return next && next.kind === 'moves' ? next.from : null;
}

/** @param {Step[]} steps */
const latestWay = (steps) => {
  const last = steps.findLast(isHop);
  return last ? last.way.slice(0, last.way.indexOf(last) + 1) : [];
};

// What tree.js draws: `owner` is a group or null, `places` are those of a vertex in the queue.
/**
 * @param {Directory} report
 * @param {Map<number, number>} links
 * @param {number[]} queue
 * @param {number | null} owner
 * @param {Step[]} way
 * @returns {Picture}
 */
function picture(report, links, queue, owner, way) {
  return { owner, way, vertices: report.vertices.map((vertex) => ({ ...vertex, link: links.get(vertex.group),
    places: queue.flatMap((group, index) => (group === vertex.group ? [index + 1] : [])) })) };
}

// After the step with this index.
/** @param {Directory} report @param {Step[]} steps @param {number} index */
export function pictureAfter(report, steps, index) {
  return picture(report, new Map(report.vertices.map((vertex) => [vertex.group, linkAfter(vertex, steps, index)])), queueAfter(steps, index), ownerAfter(steps, index),
    latestWay(steps.slice(0, index + 1)));
}

/** @param {Directory} report @param {Step[]} steps */
export function pictureNow(report, steps) {
  const waiting = report.vertices.filter((vertex) => vertex.waiting > 0);
  const queue = report.queue.map((machine) => (waiting.find((vertex) => vertex.machine === machine) || {}).group);
  const owner = report.vertices.find((vertex) => vertex.role === 'owner');
  return picture(report, new Map(report.vertices.map((vertex) => [vertex.group, vertex.link])), queue, owner ? owner.group : null, latestWay(steps));
}

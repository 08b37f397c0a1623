// What the node tells, put together: the newest status, and what follows from it. No drawing here.

/** @import { KeyRange, Member, Replica, Status } from './types.js' */

const SLOTS = 16384;
const NUMBERS_MAX = 128; // of ranges that changed in nothing but numbers, in one event: more take turns

export class Cluster {
  constructor() {
    /** @type {Status | null} */
    this.status = null;
    /** @type {Map<number, { now: KeyRange, at: number, rate: number }>} */
    this.ranges = new Map(); // by id
    /** @type {Member[]} */
    this.members = [];
    this.heard = 0; // on the page's own clock
    this.heardAt = 0; // the time of day
  }

  // An event of /status/stream. `whole`: a report that stands alone.
  /** @param {Status} report @param {boolean} whole @param {number} now */
  take(report, whole, now) {
    const told = report.ranges || [];
    const all = whole || told.length < NUMBERS_MAX;
    const known = this.ranges;
    if (whole) this.ranges = new Map();
    const changed = new Set();
    for (const range of told) {
      const last = known.get(range.id);
      let rate = 0;
      if (last && now > last.at) rate = Math.max(0, range.committed - last.now.committed) * 1000 / (now - last.at);
      this.ranges.set(range.id, { now: range, at: now, rate });
      changed.add(range.id);
    }
    // who is not mentioned has taken no write, unless there are too many to mention
    for (const [id, range] of all ? this.ranges : []) {
      if (!changed.has(id)) Object.assign(range, { at: now, rate: 0 });
    }
    this.status = whole ? report : { ...this.status, ...report };
    this.status.ranges = [...this.ranges.values()].map((range) => range.now);
    this.recordsASecond = this.lastRecord === undefined || now <= this.heard ? null :
      Math.max(0, this.status.wal.last - this.lastRecord) * 1000 / (now - this.heard);
    this.lastRecord = this.status.wal.last;
    this.heard = now;
    this.heardAt = Date.now();
    // who has left and holds nothing is history
    const holders = new Set(this.status.ranges.flatMap((range) => range.replicas.map((replica) => replica.name)));
    this.members = this.status.members.filter((member) => member.state !== 'left' || holders.has(member.name)).map((member, index) => {
      const up = member.state === 'alive' && member.reachable;
      return { ...member, index, up, load: up ? member.load : undefined };
    });
    this.byName = new Map(this.members.map((member) => [member.name, member]));
    this.moves = this.status.moves;
  }

  /** @param {number} id */
  slots(id) {
    const ranges = this.status.ranges.length;
    return [Math.floor((id - 1) * SLOTS / ranges), Math.floor(id * SLOTS / ranges) - 1];
  }

  /** @param {number} id */
  rate(id) {
    return this.ranges.get(id).rate;
  }

  commandsASecond() {
    const loads = this.members.filter((member) => member.load);
    return loads.length === 0 ? null : loads.reduce((sum, member) => sum + member.load.commands_per_second, 0);
  }

  /** @param {string} name */
  isDown(name) {
    return !this.byName.get(name)?.up;
  }

  // null: there is none, or none that answers.
  /** @param {KeyRange} range */
  leader(range) {
    return range.leader === null || this.isDown(range.leader) ? null : range.leader;
  }

  // How far a copy is behind what is committed; null: its node is gone, or the leader has not said yet.
  /** @param {KeyRange} range @param {Replica} replica */
  lag(range, replica) {
    if (this.isDown(replica.name) || this.leader(range) === null) return null;
    return replica.name === range.leader ? 0 : Math.max(0, range.committed - replica.match);
  }

  // What somebody should look at, in words. Empty: nothing.
  /** @param {KeyRange} range */
  troubles(range) {
    const found = range.replicas.filter((replica) => replica.faulty).map((replica) => `the replica on ${replica.name} is damaged`);
    return this.leader(range) === null && range.used !== false ? ['no leader', ...found] : found;
  }

  // Whose copies are out of reach: the range works without them.
  /** @param {KeyRange} range */
  missing(range) {
    return range.replicas.map((replica) => replica.name).filter((name) => this.isDown(name));
  }
}

// Scenarios: a command a line, run one after the other against the cluster.

import { acquire, create, release } from './rights.js';
/** @import { ScenarioCommand, ScenarioPage } from './types.js' */

// A browser has six connections to a host, and the page needs three: for news, for the tree, and to give a right back.
const WAITING_MAX = 3;
const WAIT_MS = 60000;
const HOLD_MS = 30000;

/** @type {Record<string, RegExp>} */
const FORMS = {
  new: /^new (?<key>\S+)$/, get: /^get (?<key>\S+)(?: at (?<node>\S+))?$/, release: /^release (?<key>\S+)$/,
  wait: /^wait (?<ms>\d{1,7})$/, sleep: /^sleep (?<ms>\d{1,7})$/, kill: /^kill (?<node>\S+)$/,
};

// Empty lines and what follows a # are skipped.
/** @param {string} text */
export function parse(text) {
  return text.split('\n').map((whole, index) => ({ line: whole.replace(/(^|\s)#.*/, '').trim().replace(/\s+/g, ' '), number: index + 1 }))
    .filter(({ line }) => line !== '').map(({ line, number }) => {
      const [name] = line.split(' ');
      const found = Object.hasOwn(FORMS, name) ? FORMS[name].exec(line) : null;
      if (found === null) throw new Error(`Line ${number} is none of the commands: ${line}`);
      return /** @type {ScenarioCommand} */ ({ name, line, ...found.groups, ms: Number(found.groups.ms) });
    });
}

/** @param {number} ms @param {AbortSignal} signal @returns {Promise<void>} */
const pause = (ms, signal) => new Promise((resolve) => {
  const timer = setTimeout(resolve, ms);
  signal.addEventListener('abort', () => { clearTimeout(timer); resolve(); }, { once: true });
});

export class Scenario {
  /** @param {ScenarioPage} page @param {AbortSignal} signal */
  constructor(page, signal) {
    this.page = page;
    this.signal = signal;
    /** @type {Set<Promise<void>>} */
    this.waiting = new Set();
    /** @type {{ key: string, epoch: number }[]} */
    this.rights = []; // the oldest first
  }

  /** @param {ScenarioCommand[]} commands */
  async run(commands) {
    for (const command of commands) {
      if (this.signal.aborted) break;
      this.page.say('> ' + command.line);
      try {
        await this[command.name](command);
      } catch (error) {
        this.page.say(error.message);
      }
    }
    await Promise.all(this.waiting);
    this.page.say(this.signal.aborted ? 'Stopped.' : 'Done.');
  }

  /** @param {ScenarioCommand} command */
  async new({ key }) {
    this.page.look(key);
    await create(this.page.bucket, key);
  }

  /** @param {ScenarioCommand} command */
  async get({ key, node }) {
    const here = this.page.node();
    if (node && !this.page.member(node)) throw new Error(`There is no node ${node}.`);
    if (node && node !== here) this.page.say(`A browser does not let this page ask ${node}: ${here} asks instead.`);
    this.page.look(key);
    while (this.waiting.size >= WAITING_MAX) await Promise.race(this.waiting);
    const request = acquire(this.page.bucket, key, HOLD_MS, WAIT_MS, this.signal).then(({ epoch }) => {
      this.rights.push({ key, epoch });
      this.page.say(`${key} is here, epoch ${epoch}.`);
    }).catch((error) => this.page.say(`${key}: ${error.message}`)).finally(() => this.waiting.delete(request));
    this.waiting.add(request);
  }

  /** @param {ScenarioCommand} command */
  async release({ key }) {
    const find = () => this.rights.findIndex((right) => right.key === key);
    while (find() < 0 && this.waiting.size > 0) await Promise.race(this.waiting);
    const index = find();
    if (index < 0) throw new Error(`This scenario does not hold the lease on ${key}.`);
    const [{ epoch }] = this.rights.splice(index, 1);
    await release(this.page.bucket, key, epoch);
  }

  /** @param {ScenarioCommand} command */
  async wait({ ms }) {
    await Promise.race([Promise.all(this.waiting), pause(ms, this.signal)]);
    if (this.waiting.size > 0) this.page.say(`${this.waiting.size} still waiting.`);
  }

  /** @param {ScenarioCommand} command */
  sleep({ ms }) {
    return pause(ms, this.signal);
  }

  /** @param {ScenarioCommand} command */
  async kill({ node }) {
    if (!this.page.member(node)) throw new Error(`There is no node ${node}.`);
    this.page.say(`A page cannot stop a process. Please stop ${node}; this goes on when the others miss it.`);
    while (!this.signal.aborted && !['dead', 'left'].includes(this.page.member(node)?.state || 'left')) await pause(200, this.signal);
  }
}

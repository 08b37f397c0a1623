// The types of values: how the console reads a page of each, and the commands that change it.
// Strings and documents have files of their own.

import { Refusal } from './ask.js';
import { bytesOf, escaped, globOf, isSame, lenient, wordsOf } from './binary.js';
import { documentKind } from './document.js';
import { count } from './format.js';
import { paired, run } from './resp.js';
import { stringKind } from './string.js';
/** @import { Action, Command, Expectation, Field, Kind, Page, Place, Reply } from './types.js' */

const ROWS = 100;
const SCANS_MAX = 50; // for one page

/** @param {Expectation[]} expects @param {...Command} commands */
const edit = (expects, ...commands) => ({ expects, writes: () => commands });
/** @param {Expectation[]} expects @param {...Command} commands @returns {Action} */
const removal = (expects, ...commands) => ({ name: 'Delete', isDangerous: true, edit: () => edit(expects, ...commands) });
/** @param {string} label @param {Reply} [value] @returns {Field} */
const long = (label, value) => ({ label, value, rows: 8 });

// Adds an element that must not exist yet, to a key that must.
/** @param {Uint8Array} key @param {string} type @param {Expectation} absent @param {Command} command */
const addition = (key, type, absent, command) =>
  ({ ...edit([[['TYPE', key], type], absent], command), conflict: 'it exists already, or the key is gone' });

// A user or a mode that lacks the scan may still read the whole.
/** @param {Place} place @param {string} scan @param {string} whole @param {string} pattern @param {Reply} cursor */
async function scanned({ bucket, key }, scan, whole, pattern, cursor = '0') {
  const options = pattern === '' ? ['COUNT', ROWS] : ['COUNT', ROWS * 10, 'MATCH', globOf(pattern)];
  try {
    for (let scans = 1; ; scans++) {
      const [next, items] = await run(bucket, scan, key, cursor, ...options);
      cursor = lenient(next);
      if (cursor === '0' || items.length > 0 || scans === SCANS_MAX) return { items, next: cursor === '0' ? undefined : cursor };
    }
  } catch (error) {
    if (cursor !== '0' || pattern !== '') throw error;
    const all = await run(bucket, whole, key);
    return { items: all.pairs?.flat() ?? all, next: undefined };
  }
}

// Reads up to ROWS elements, or fewer if they are too large for one reply.
/** @param {string} bucket @param {(rows: number) => Command} commandFor @returns {Promise<{ items: Reply[], isFull: boolean }>} */
async function someOf(bucket, commandFor, rows = ROWS) {
  try {
    const items = await run(bucket, ...commandFor(rows));
    return { items, isFull: items.length === rows };
  } catch (error) {
    if (rows === 1 || (error.status !== 413 && !error.message.includes('longer than the limit'))) throw error;
    return someOf(bucket, commandFor, rows / 10);
  }
}

// A page of a list or a sorted set. A negative start counts from the end.
/** @param {Place} place @param {Page} page @param {string} verb @param {...string} options */
async function ranked({ bucket, key }, { from, position, length }, verb, ...options) {
  if (!/^(-?\d+)?$/.test(from)) throw new Refusal(400, 'the start must be a whole number');
  const first = position ?? (Number(from) < 0 ? Math.max(0, length + Number(from)) : Number(from));
  const { items, isFull } = await someOf(bucket, (rows) => [verb, key, first, first + rows - 1, ...options]);
  return { items, first, next: isFull && first + items.length !== length ? first + items.length : undefined };
}

/** @type {Kind} */
const hash = {
  name: 'hash', unit: 'field', length: 'HLEN', start: 'Fields that match', fields: [{ label: 'Field' }, long('Value')],
  create: (key, [field, value]) => ['HSET', key, field, value],
  add: (key, [field, value]) => addition(key, 'hash', [['HEXISTS', key, field], 0], ['HSET', key, field, value]),
  async read(place, { from, position }) {
    const { key } = place, { items, next } = await scanned(place, 'HSCAN', 'HGETALL', from, position);
    return { columns: ['Field', 'Value'], next, rows: paired(items).map(([field, value]) => {
      /** @type {Expectation[]} */
      const seen = [[['HGET', key, field], value]];
      // HSET would remove the field's own expiry
      return { cells: [field, value], actions: [
        { name: 'Edit', fields: [long('Value', value)], edit: ([fresh]) => edit(seen, ['HSETEX', key, 'KEEPTTL', 'FIELDS', 1, field, fresh]) },
        removal(seen, ['HDEL', key, field])] };
    }) };
  },
};

/** @type {Kind} */
const list = {
  name: 'list', unit: 'element', length: 'LLEN', start: 'From index', fields: [long('Element')],
  create: (key, [element]) => ['RPUSH', key, element],
  add: (key, [element]) => edit([], ['RPUSHX', key, element]),
  async read(place, page) {
    const { key } = place, { items, first, next } = await ranked(place, page, 'LRANGE');
    // no command removes an element by its index
    const mark = 'deleted:' + crypto.getRandomValues(new Uint32Array(4)).join('-');
    return { columns: ['Index', 'Element'], next, rows: items.map((element, offset) => {
      const index = first + offset;
      /** @type {Expectation[]} */
      const seen = [[['LINDEX', key, index], element]];
      return { cells: [index, element], actions: [
        { name: 'Edit', fields: [long('Element', element)], edit: ([fresh]) => edit(seen, ['LSET', key, index, fresh]) },
        removal(seen, ['LSET', key, index, mark], ['LREM', key, 1, mark])] };
    }) };
  },
};

/** @type {Kind} */
const set = {
  name: 'set', unit: 'member', length: 'SCARD', start: 'Members that match', fields: [{ label: 'Member' }],
  create: (key, [member]) => ['SADD', key, member],
  add: (key, [member]) => addition(key, 'set', [['SISMEMBER', key, member], 0], ['SADD', key, member]),
  async read(place, { from, position }) {
    const { key } = place, { items, next } = await scanned(place, 'SSCAN', 'SMEMBERS', from, position);
    return { columns: ['Member'], next, rows: items.map((/** @type {Uint8Array} */ member) => ({ cells: [member], actions: [
      // adding comes first, so that the key and its expiry stay
      { name: 'Edit', fields: [long('Member', member)], edit: (/** @type {Uint8Array[]} */ [fresh]) =>
        edit([[['SISMEMBER', key, member], 1]], ['SADD', key, fresh], ...(isSame(fresh, member) ? [] : [['SREM', key, member]])) },
      removal([], ['SREM', key, member])] })) };
  },
};

/** @type {Kind} */
const zset = {
  name: 'sorted set', unit: 'member', length: 'ZCARD', start: 'From rank', fields: [{ label: 'Member' }, { label: 'Score', value: '0', isText: true }],
  create: (key, [member, score]) => ['ZADD', key, score, member],
  add: (key, [member, score]) => addition(key, 'zset', [['ZSCORE', key, member], null], ['ZADD', key, score, member]),
  async read(place, page) {
    const { key } = place, { items, next } = await ranked(place, page, 'ZRANGE', 'WITHSCORES');
    return { columns: ['Member', 'Score'], next, rows: items.map(([member, score]) => {
      /** @type {Expectation[]} */
      const seen = [[['ZSCORE', key, member], score]];
      return { cells: [member, score], actions: [
        { name: 'Edit', fields: [{ label: 'Score', value: score, isText: true }], edit: ([fresh]) => edit(seen, ['ZADD', key, fresh, member]) },
        removal(seen, ['ZREM', key, member])] };
    }) };
  },
};

/** @type {Kind} */
const stream = {
  name: 'stream', unit: 'message', length: 'XLEN', start: 'From ID',
  fields: [{ label: 'ID', value: '*' }, { label: 'Fields and values, as in: name "Ada Lovelace" born 1815' }],
  create: (key, [id, words]) => ['XADD', key, id, ...wordsOf(lenient(words))],
  add: (key, [id, words]) => edit([], ['XADD', key, 'NOMKSTREAM', id, ...wordsOf(lenient(words))]),
  async read({ bucket, key }, { from, position }) {
    const { items, isFull } = await someOf(bucket, (rows) => ['XRANGE', key, position ?? (from || '-'), '+', 'COUNT', rows]);
    return { columns: ['ID', 'Fields'], next: isFull ? '(' + lenient(items.at(-1)[0]) : undefined, note: 'A message cannot be changed.',
      rows: items.map(([id, flat]) => ({ cells: [id, paired(flat)], actions: [removal([], ['XDEL', key, id])] })) };
  },
};

/** @type {Kind} */
const filter = {
  name: 'Bloom filter', unit: 'item', length: 'BF.CARD', start: 'Test an item', fields: [{ label: 'Item' }],
  create: (key, [item]) => ['BF.ADD', key, item],
  add: (key, [item]) => edit([], ['BF.INSERT', key, 'NOCREATE', 'ITEMS', item]),
  async read({ bucket, key }, { from }) {
    /** @type {{ pairs: Reply[][] }} */
    const { pairs } = await run(bucket, 'BF.INFO', key);
    const has = from !== '' && ['true', 1].includes(await run(bucket, 'BF.EXISTS', key, from));
    const test = from === '' ? '' : `The filter ${has ? 'probably has' : 'does not have'} ${escaped(bytesOf(from))}. `;
    return { columns: ['Property', 'Value'], note: test + 'A Bloom filter cannot list or remove its items.',
      rows: pairs.map(([name, number]) => ({ cells: [name, number === null ? 'none' : count(Number(number))] })) };
  },
};

// By the reply of TYPE.
/** @type {Record<string, Kind>} */
export const KINDS = { string: stringKind, hash, list, set, zset, stream, 'ReJSON-RL': documentKind, 'MBbloom--': filter };

// What one key holds, for the key browser. However large that is, only its beginning gets onto the page.

import { ask, command } from './ask.js';
import { escaped, fromBase64, fromJson, hexDump, inUrl, keyOf, readable, sizeOfBase64, toBase64 } from './binary.js';
import { facts, make } from './dom.js';
import { age, bytes, clock, count, some } from './format.js';
/** @import { Cell, Collection, Entry, JsonBytes, KeyPage } from './types.js' */

const TEXT_MAX = 16383; // bytes; these two are whole groups of base64
const BINARY_MAX = 1023;
const ELEMENTS_MAX = 100;
const DOCUMENT_MAX = 1 << 20; // bytes that are fetched without being asked for
const LETTERS_MAX = 300; // of one element

/** @param {JsonBytes[]} list */
const numbered = (list) => list.map((one, index) => [index, one]);
/** @param {JsonBytes[]} flat */
const paired = (flat) => flat.flatMap((one, index) => (index % 2 === 0 ? [[one, flat[index + 1]]] : []));

// For each type: the command that counts, the one that gives the first elements, and the rows of its reply and of the whole value.
/** @type {Record<string, Collection>} */
const COLLECTIONS = {
  hash: { columns: ['Field', 'Value'], unit: 'field', size: 'HLEN', first: ['HSCAN', 0, 'COUNT', ELEMENTS_MAX], ofFirst: ([, flat]) => paired(flat),
    rows: (all) => (Array.isArray(all) ? all : Object.entries(all)) },
  list: { columns: ['Index', 'Element'], unit: 'element', size: 'LLEN', first: ['LRANGE', 0, ELEMENTS_MAX - 1], rows: numbered },
  set: { columns: ['Member'], unit: 'member', size: 'SCARD', first: ['SSCAN', 0, 'COUNT', ELEMENTS_MAX], ofFirst: ([, members]) => members.map((one) => [one]),
    rows: (all) => all.map((one) => [one]) },
  zset: { columns: ['Member', 'Score'], unit: 'member', size: 'ZCARD', first: ['ZRANGE', 0, ELEMENTS_MAX - 1, 'WITHSCORES'], rows: (all) => all },
  stream: { columns: ['ID', 'Fields'], unit: 'message', size: 'XLEN', first: ['XRANGE', '-', '+', 'COUNT', ELEMENTS_MAX],
    rows: (all) => all.map(([id, flat]) => [id, paired(flat)]) },
};

// Types that are not shown as a list of elements.
/** @type {Record<string, typeof documentOf>} */
const OTHERS = { 'ReJSON-RL': documentOf, 'MBbloom--': filterOf };

/** @param {string} bucket */
export const pathOf = (bucket) => `/buckets/${encodeURIComponent(bucket)}/kv`;
/** @param {string} text @param {number} most */
export const cut = (text, most) => (text.length > most ? text.slice(0, most) + '…' : text);
/** @param {Entry} entry */
export const timeToLive = (entry) => (entry.ttl_ms === null ? 'never' : 'in ' + age(Math.ceil(entry.ttl_ms / 1000)));

/** @param {Cell} value @returns {string} */
function textOf(value) {
  if (Array.isArray(value)) return value.map((pair) => pair.map(textOf).join(' = ')).join(', ');
  return escaped(fromJson(value).subarray(0, LETTERS_MAX * 4));
}

/** @param {string} base64 */
function stringOf(base64) {
  const size = sizeOfBase64(base64);
  const text = readable(fromBase64(base64, TEXT_MAX), size > TEXT_MAX);
  const most = text === null ? BINARY_MAX : TEXT_MAX;
  const note = [text === null ? 'Binary, shown in hexadecimal.' : null, size > most ? `Only the first ${bytes(most + 1)} are shown.` : null,
    size === 0 ? 'The value is empty.' : null];
  return { size: size < 1000 ? some(size, 'byte') : `${bytes(size)} (${some(size, 'byte')})`, note: note.filter(Boolean).join(' '),
    body: size === 0 ? null : make('pre', { class: text === null ? 'dump' : null, tabindex: 0 }, text ?? hexDump(fromBase64(base64, most), innerWidth < 1200 ? 8 : 16)) };
}

/** @param {string[]} columns @param {Cell[][]} rows */
const tableOf = (columns, rows) => make('div', { class: 'scroll', tabindex: 0 }, make('table', {},
  make('thead', {}, make('tr', {}, columns.map((column) => make('th', { scope: 'col' }, column)))),
  make('tbody', {}, rows.map((row) => make('tr', {}, row.map((one) => make('td', { class: 'words' }, make('code', {}, cut(textOf(one), LETTERS_MAX)))))))));

// A user or a mode that lacks the commands for pieces may still have the whole.
/** @param {string} bucket @param {Uint8Array} key @param {Collection} kind */
async function elementsOf(bucket, key, kind) {
  const name = { base64: toBase64(key) };
  try {
    const size = await command(bucket, kind.size, name);
    const [verb, ...rest] = kind.first;
    return { size, rows: (kind.ofFirst ?? kind.rows)(await command(bucket, verb, name, ...rest)) };
  } catch {
    const rows = kind.rows(await ask(`${pathOf(bucket)}/${inUrl(key)}`));
    return { size: rows.length, rows };
  }
}

/** @param {string} bucket @param {Uint8Array} key @param {Collection} kind */
async function collectionOf(bucket, key, kind) {
  const { size, rows } = await elementsOf(bucket, key, kind);
  const shown = rows.slice(0, ELEMENTS_MAX);
  return { size: some(size, kind.unit), note: size > shown.length ? `Only the first ${count(shown.length)} are shown.` : '',
    body: tableOf(kind.columns, shown) };
}

// The server lays the text out: JSON.parse() would round large integers, and reorder members.
/** @param {string} bucket @param {Uint8Array} key @returns {Promise<{ size: string, note: string, body: HTMLElement | null }>} */
async function documentOf(bucket, key) {
  const name = { base64: toBase64(key) };
  const size = await command(bucket, 'JSON.DEBUG', 'MEMORY', name).catch(() => 0); // a user may have only JSON.GET
  if (size > DOCUMENT_MAX) return { size: bytes(size), note: 'The document is too large to be shown.', body: null };
  const text = fromJson(await command(bucket, 'JSON.GET', name, 'INDENT', '  ', 'NEWLINE', '\n', 'SPACE', ' '));
  return { ...stringOf(toBase64(text.subarray(0, TEXT_MAX + 1))), size: bytes(size || text.length) };
}

/** @param {string} bucket @param {Uint8Array} key */
async function filterOf(bucket, key) {
  /** @type {Record<string, number | null>} */
  const info = await command(bucket, 'BF.INFO', { base64: toBase64(key) });
  return { size: some(info['Number of items inserted'] ?? 0, 'item'), note: 'A Bloom filter cannot list its items.',
    body: tableOf(['Property', 'Value'], Object.entries(info).map(([name, number]) => [name, number === null ? 'none' : count(number)])) };
}

// Reads the key anew, and returns the elements that show it. Throws a Refusal.
/** @param {string} bucket @param {Uint8Array} key */
export async function readValue(bucket, key) {
  // of all keys that begin so, it is the first; and only a page tells type, time to live and value with no other right than GET
  /** @type {KeyPage} */
  const { entries: [entry] } = await ask(`${pathOf(bucket)}?limit=1&prefix=${inUrl(key)}`);
  if (!entry || keyOf(entry).length !== key.length) return [make('p', {}, 'This key no longer exists.')];
  const kind = COLLECTIONS[entry.type];
  const other = OTHERS[entry.type];
  const { size, note, body } = other ? await other(bucket, key) : kind ? await collectionOf(bucket, key, kind) : stringOf(entry.value_base64 ?? '');
  const addressable = !/^\.\.?$/.test(escaped(key)); // a browser takes these two for folders
  return [make('dl', {}, facts([['Type', entry.type ?? 'string'], ['Size', size], ['Expires', timeToLive(entry)], ['Read at', clock(Date.now())]])), body,
    make('p', { class: 'soft' }, note, note ? ' ' : null,
      addressable ? make('a', { href: `${pathOf(bucket)}/${inUrl(key)}`, download: kind || other ? 'value.json' : 'value' }, 'Download the value') : null)];
}

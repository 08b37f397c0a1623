// The key browser: finds a bucket's keys by pattern and type, page by page. It reads only when asked or scrolled to, and says when.

import { sentenceOf } from './ask.js';
import { compareBytes, globOf, lenient } from './binary.js';
import { element, make, onSubmit, setState, setText } from './dom.js';
import { bytes, clock, some } from './format.js';
import { KINDS } from './kinds.js';
import { isError, run, send } from './resp.js';
import { createKey, expiryOf, keyLink } from './value.js';
/** @import { Listing, Reply } from './types.js' */

const PAGE_KEYS = 20;
const SCAN_COUNT = 4000;
const SCAN_MS = 5000; // for one page

/** @type {Listing | null} */
let listing = null;
let listings = 0; // only the last one is shown

// Returns each key's type, expiry and size as text. A user may lack the command for any of them.
/** @param {string} bucket @param {Uint8Array[]} keys */
export async function describeKeys(bucket, keys) {
  if (keys.length === 0) return [];
  const { replies } = await send(bucket, keys.flatMap((key) => [['TYPE', key], ['PTTL', key], ['MEMORY', 'USAGE', key]]));
  const found = keys.map((key, index) => ({ key, type: replies[3 * index], left: replies[3 * index + 1], usage: replies[3 * index + 2] }))
    .filter(({ type }) => type !== 'none').map((one) => ({ ...one, kind: isError(one.type) ? undefined : KINDS[one.type] }));
  const counted = found.filter(({ kind }) => kind?.length);
  const lengths = counted.length === 0 ? [] : (await send(bucket, counted.map(({ key, kind }) => [kind.length, key]))).replies;
  /** @param {Reply} reply */
  const isNumber = (reply) => typeof reply === 'number';
  return found.map((one) => {
    const { key, kind, left, usage } = one, length = lengths[counted.indexOf(one)], isString = kind === KINDS.string;
    const size = isString && isNumber(length) ? length : usage;
    return { key, type: kind?.name ?? '–', expiry: expiryOf(left), size: isNumber(size) ? bytes(size) : '–',
      elements: isNumber(length) && !isString ? some(length, kind.unit) : '' };
  });
}

// Scans on until the page is full, and one more key shows that another page follows.
/** @param {Listing} list @param {() => boolean} isWanted */
async function fill(list, isWanted) {
  const until = performance.now() + SCAN_MS, found = [];
  const lacks = () => list.cursor !== null && list.keys.length + found.length <= list.starts.at(-1) + PAGE_KEYS;
  let { cursor } = list;
  while (cursor !== null && lacks() && performance.now() < until && isWanted()) {
    const [next, keys] = await run(list.bucket, 'SCAN', cursor, 'COUNT', SCAN_COUNT, ...list.options);
    cursor = lenient(next) === '0' ? null : lenient(next);
    found.push(...keys);
  }
  if (isWanted()) Object.assign(list, { cursor, keys: list.keys.concat(found.sort(compareBytes)) });
}

/** @param {Listing} list @param {number} found */
function summaryOf(list, found) {
  const when = `, read at ${clock(Date.now())}.`;
  if (found > 0) return `Page ${list.starts.length}: ${some(found, 'key')}` + when;
  if (list.cursor !== null) return 'No key was found so far; the next page goes on searching' + when;
  return (list.starts.length > 1 ? 'No more keys' : list.options.length > 0 ? 'No key matches' : 'No keys') + when;
}

/** @param {Listing} list */
async function showPage(list, scans = true) {
  const own = ++listings, isWanted = () => own === listings;
  /** @type {Awaited<ReturnType<typeof describeKeys>>} */
  let found = [];
  setText(element('key-state'), 'Reading…');
  element('key-back').disabled = element('key-next').disabled = true;
  try {
    if (scans) await fill(list, isWanted);
    found = await describeKeys(list.bucket, list.keys.slice(list.starts.at(-1), list.starts.at(-1) + PAGE_KEYS));
    if (isWanted()) setState('key-state', summaryOf(list, found.length));
  } catch (error) {
    if (isWanted()) setState('key-state', sentenceOf(error), true);
  }
  if (!isWanted()) return;
  element('key-table').hidden = found.length === 0;
  element('key-rows').replaceChildren(...found.map(({ key, type, size, elements, expiry }) => make('tr', {},
    make('th', { scope: 'row', class: 'words' }, keyLink({ bucket: list.bucket, key })), make('td', {}, type),
    make('td', { class: 'number', title: elements || null }, size), make('td', { class: 'broad' }, expiry))));
  element('key-back').disabled = list.starts.length === 1;
  element('key-next').disabled = list.cursor === null && list.keys.length <= list.starts.at(-1) + PAGE_KEYS;
  element('key-pages').hidden = element('key-back').disabled && element('key-next').disabled;
}

function search() {
  const pattern = element('key-pattern').value, type = element('key-type').value;
  listing = { bucket: element('key-bucket').value, keys: [], cursor: '0', starts: [0],
    options: [...(pattern === '' ? [] : ['MATCH', globOf(pattern)]), ...(type === '' ? [] : ['TYPE', type])] };
  showPage(listing);
}

element('key-type').append(...Object.entries(KINDS).map(([type, { name }]) => make('option', { value: type }, name)));
onSubmit('key-choice', search);
element('key-bucket').addEventListener('change', search);
element('key-type').addEventListener('change', search);
element('key-new').addEventListener('click', () => createKey(element('key-bucket').value));
element('key-back').addEventListener('click', () => {
  listing.starts.pop();
  showPage(listing, false);
});
element('key-next').addEventListener('click', () => {
  listing.starts.push(Math.min(listing.keys.length, listing.starts.at(-1) + PAGE_KEYS));
  showPage(listing);
});
element('keys').addEventListener('keychange', () => (listing === null ? search() : showPage(listing, false)));
element('keys').addEventListener('keycreate', search);
// A search may have been long, so only the first page of all keys is read again when it comes into sight.
new IntersectionObserver((entries) => {
  if (entries.at(-1).isIntersecting && (listing === null || (listing.options.length === 0 && listing.starts.length === 1))) search();
}).observe(element('keys'));

// The key browser: the keys of a bucket page by page, and the value of one. It only reads, by the routes that any client has and as
// the user of the page, so the node decides what may be seen. It reads only when asked or scrolled to, and says when.

import { ask } from './ask.js';
import { escaped, inUrl, keyOf, sizeOfBase64, unescaped } from './binary.js';
import { element, make, setText, show } from './dom.js';
import { bytes, clock, some } from './format.js';
import { cut, pathOf, readValue, timeToLive } from './value.js';
/** @import { Refusal } from './ask.js' */
/** @import { Cluster } from './cluster.js' */
/** @import { Entry, KeyPage } from './types.js' */

const PAGE_KEYS = 20;
const PAGE_LETTERS = 32 << 20; // of values: the node's pages come with them, and end early for large ones
const KEY_LETTERS = 120; // in the list
const NUMBERED_BUCKETS = 16;

let bucketNames = '';
/** @type {{ bucket: string, prefix: Uint8Array } | null} */
let query = null; // of the list
/** @type {(string | null)[]} */
let cursors = []; // of the pages up to the one that is shown; the first is null
/** @type {string | null} */
let next = null;
let listings = 0; // how many were asked for: only the answer to the last one counts
let readings = 0;

/** @param {Refusal} error */
const refusalOf = (error) => (error.status === 403 ? 'Your user lacks a permission: ' : 'Reading failed: ') + error.message + '.';

function closeValue() {
  readings++;
  element('key-value').hidden = true;
  element('key-body').replaceChildren();
}

/** @param {string} bucket @param {Uint8Array} key */
async function openValue(bucket, key) {
  const own = ++readings;
  element('key-value').hidden = false;
  setText(element('h-key'), escaped(key) || '(the empty key)');
  element('key-body').replaceChildren(make('p', { class: 'soft' }, 'Reading…'));
  const body = await readValue(bucket, key).catch((error) => [make('p', { class: 'trouble' }, refusalOf(error))]);
  if (own !== readings) return;
  element('key-body').replaceChildren(...body.filter(Boolean));
  element('h-key').focus();
}

/** @param {string} bucket @param {Entry} entry */
function rowOf(bucket, entry) {
  const key = keyOf(entry);
  const button = make('button', { type: 'button', class: 'key' }, key.length === 0 ? make('em', {}, '(the empty key)') : make('code', {}, cut(escaped(key), KEY_LETTERS)));
  button.addEventListener('click', () => openValue(bucket, key));
  return make('tr', {}, make('th', { scope: 'row', class: 'words' }, button), make('td', {}, entry.type ?? 'string'),
    make('td', { class: 'number broad' }, entry.type ? '' : bytes(sizeOfBase64(entry.value_base64))), make('td', {}, timeToLive(entry)));
}

/** @param {Element[]} rows @param {string} sentence @param {boolean} failed */
function showPage(rows, sentence, failed) {
  element('key-table').hidden = rows.length === 0;
  element('key-rows').replaceChildren(...rows);
  setText(element('key-state'), sentence);
  element('key-state').className = failed ? 'trouble' : 'soft';
  element('key-pages').hidden = cursors.length === 1 && next === null;
  element('key-back').disabled = cursors.length === 1;
  element('key-next').disabled = next === null;
}

/** @param {number} found */
function sentenceOf(found) {
  const when = `, read at ${clock(Date.now())}.`;
  if (found > 0) return `Page ${cursors.length}: ${some(found, 'key')}` + when;
  if (next !== null) return `Page ${cursors.length} has no key that your user may read, but later ones may` + when;
  return (cursors.length > 1 ? 'No more keys' : query.prefix.length > 0 ? 'No key begins with this prefix' : 'No keys') + when;
}

/** @param {typeof query} query @param {string | null} from */
async function readPage({ bucket, prefix }, from) {
  const rows = [];
  let cursor = from;
  let letters = 0;
  for (let more = true; more;) {
    const after = cursor === null ? '' : '&cursor=' + encodeURIComponent(cursor);
    /** @type {KeyPage} */
    const page = await ask(`${pathOf(bucket)}?limit=${PAGE_KEYS - rows.length}&prefix=${inUrl(prefix)}${after}`);
    ({ cursor } = page);
    rows.push(...page.entries.map((entry) => rowOf(bucket, entry)));
    for (const entry of page.entries) letters += entry.value_base64?.length ?? 0;
    more = cursor !== null && page.entries.length > 0 && rows.length < PAGE_KEYS && letters < PAGE_LETTERS;
  }
  return { rows, cursor };
}

async function list() {
  const own = ++listings;
  next = null;
  try {
    const { rows, cursor } = await readPage(query, cursors.at(-1));
    if (own !== listings) return;
    next = cursor;
    showPage(rows, sentenceOf(rows.length), false);
  } catch (error) {
    if (own === listings) showPage([], refusalOf(error), true);
  }
}

function search() {
  query = { bucket: element('key-bucket').value || '0', prefix: unescaped(element('key-prefix').value) };
  cursors = [null];
  closeValue();
  list();
}

// There is news of the cluster. Directory buckets are left to Ownership: to read one of their keys moves the right to it.
/** @param {Cluster} cluster */
export function showKeyBuckets(cluster) {
  const used = cluster.status.buckets.filter((bucket) => bucket.mode !== 'directory').map((bucket) => bucket.name);
  const names = [...new Set(['0', ...used, ...Array.from({ length: NUMBERED_BUCKETS }, (_, number) => String(number))])];
  if (names.join() === bucketNames) return;
  bucketNames = names.join();
  const chosen = element('key-bucket').value;
  show(element('key-bucket'), names.map((name) => make('option', { value: name }, name)));
  element('key-bucket').value = names.includes(chosen) ? chosen : '0';
}

element('key-choice').addEventListener('submit', (event) => {
  event.preventDefault();
  search();
});
element('key-bucket').addEventListener('change', search);
element('key-back').addEventListener('click', () => {
  if (cursors.length > 1) cursors.pop();
  list();
});
element('key-next').addEventListener('click', () => {
  if (next === null) return;
  cursors.push(next);
  list();
});
// whoever comes to the section gets the page as it is now
new IntersectionObserver((entries) => {
  if (!entries.at(-1).isIntersecting) return;
  if (query === null) search();
  else list();
}).observe(element('keys'));

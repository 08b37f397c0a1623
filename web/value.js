// The key that is open: its facts, one page of its value, and the buttons that change it.

import { Refusal, sentenceOf } from './ask.js';
import { bytesOf, escaped, inUrl, lenient, lineOf } from './binary.js';
import { showForm } from './dialog.js';
import { button, element, facts, make, setText, table } from './dom.js';
import { age, bytes, clock, some } from './format.js';
import { KINDS } from './kinds.js';
import { failWrite, isError, run, send } from './resp.js';
import { save } from './save.js';
/** @import { Action, Kind, OpenKey, Place, Reply, Row, View } from './types.js' */

const LETTERS_MAX = 300; // of one element
const NAME_MAX = 120;
const EDITED_MAX = 2 << 20; // bytes; a text area gets slow

let readings = 0; // only the last one is shown

/** @param {Reply} left the reply of PTTL */
export const expiryOf = (left) => (isError(left) ? '–' : left < 0 ? 'never' : 'in ' + age(Math.ceil(Number(left) / 1000)));
/** @param {Uint8Array} key */
export const nameOf = (key) => lineOf(key, NAME_MAX) || '(the empty key)';
/** @param {Kind} kind @param {number} length */
const lengthOf = ({ unit }, length) => (unit === 'byte' && length >= 1000 ? `${bytes(length)} (${some(length, unit)})` : some(length, unit));

/** @param {Reply} cell @returns {string} */
function textOf(cell) {
  if (!Array.isArray(cell)) return lineOf(bytesOf(cell), LETTERS_MAX);
  const text = cell.slice(0, LETTERS_MAX).map((pair) => pair.map(textOf).join(' = ')).join(', ');
  return text.length > LETTERS_MAX ? text.slice(0, LETTERS_MAX) + '…' : text;
}

// Tells the list of keys, too.
/** @param {OpenKey} open */
function showChanged(open) {
  element('keys').dispatchEvent(new Event('keychange'));
  return showValue(open);
}

/** @param {OpenKey} open @param {Action} action @param {string} [subject] */
function actionButton(open, { name, fields = [], isDangerous, edit, subject: own }, subject = own) {
  const isTooLarge = fields.some(({ value }) => value?.length > EDITED_MAX);
  const where = `${nameOf(open.key)} in bucket ${open.bucket}`;
  return button(name, async () => {
    let isSent = false;
    await showForm({ title: isDangerous ? `Delete ${subject}?` : `${name} ${subject ?? ''}`, fields, isDangerous, action: isDangerous ? 'Delete' : 'Save',
      text: isDangerous ? `It is removed from ${where}. This cannot be undone.` : where,
      submit: (values) => {
        isSent = true;
        return save(open, edit(values));
      } });
    if (isSent) showChanged(open); // after a conflict, too
  }, { disabled: isTooLarge, title: isTooLarge ? `Over ${bytes(EDITED_MAX)} cannot be edited here` : null, 'aria-label': subject && `${name} ${subject}` });
}

/** @param {OpenKey} open @param {Reply} left */
function keyButtons(open, left) {
  const { bucket, key } = open;
  /** @param {Uint8Array[]} values */
  const expire = async ([typed]) => {
    const seconds = lenient(typed).trim();
    if (!/^([1-9]\d*)?$/.test(seconds)) throw new Refusal(400, 'give a whole number of seconds from 1 on, or nothing');
    await (seconds === '' ? run(bucket, 'PERSIST', key) : run(bucket, 'EXPIRE', key, seconds)).catch(failWrite);
  };
  return [
    button('Set expiry', async () => await showForm({ title: 'Expiry of ' + nameOf(key), text: 'The key is deleted when it expires.', action: 'Save', submit: expire,
      fields: [{ label: 'Seconds from now; empty for never', value: left > 0 ? Math.ceil(Number(left) / 1000) : '', isText: true }] }) && showChanged(open)),
    button('Delete key', async () => await showForm({ title: `Delete ${nameOf(key)}?`, action: 'Delete', isDangerous: true,
      text: `The key and its whole value are removed from bucket ${bucket}. This cannot be undone.`,
      submit: () => run(bucket, 'DEL', key).catch(failWrite) }) && showChanged(open),
    { class: 'danger' })];
}

/** @param {OpenKey} open @param {Row} row @param {string} column */
function rowOf(open, { cells, actions, leadsTo }, column) {
  const texts = cells.map((cell) => make('code', {}, textOf(cell)));
  const subject = `${column.toLowerCase()} ${lineOf(bytesOf(cells[0]), NAME_MAX)}`;
  return make('tr', {}, texts.map((text) => make('td', { class: 'words' },
    leadsTo ? button(text, () => showValue({ ...open, from: leadsTo, positions: [] }), { class: 'link' }) : text)),
  actions ? make('td', { class: 'actions' }, actions.map((action) => actionButton(open, action, subject))) : null);
}

/** @param {OpenKey} open @param {Kind} kind @param {View} view */
function pager(open, kind, { next, isWhole }) {
  if (isWhole) return null;
  const { positions } = open;
  const input = /** @type {HTMLInputElement} */ (make('input', { value: open.from, autocomplete: 'off', autocapitalize: 'off', spellcheck: 'false' }));
  const form = make('form', { class: 'fields' }, make('label', {}, kind.start + ' ', input), make('button', {}, 'Show'),
    positions.length > 0 || next !== undefined ? [
      button('Previous', () => showValue({ ...open, positions: positions.slice(0, -1) }), { disabled: positions.length === 0 }),
      button('Next', () => showValue({ ...open, positions: [...positions, next] }), { disabled: next === undefined })] : null);
  form.addEventListener('submit', (event) => {
    event.preventDefault();
    showValue({ ...open, from: input.value, positions: [] });
  });
  return form;
}

/** @param {OpenKey} open @param {View} view */
function contentOf(open, { rows, columns, text, isDump }) {
  if (!rows) return text ? make('pre', { class: isDump ? 'dump' : null, tabindex: 0 }, text) : null;
  if (rows.length === 0) return make('p', {}, 'Nothing is on this page.');
  return table([...columns, ...(rows[0].actions ? ['Actions'] : [])], rows.map((row) => rowOf(open, row, columns[0])));
}

/** @param {OpenKey} open */
async function read(open) {
  const { bucket, key, from, positions } = open;
  const { replies: [type, left] } = await send(bucket, [['TYPE', key], ['PTTL', key]]);
  if (type === 'none') return make('p', {}, 'This key no longer exists.');
  const kind = KINDS[isError(type) ? 'string' : type]; // a user may have only GET
  const length = kind.length ? await run(bucket, kind.length, key).catch(() => /** @type {null} */ (null)) : null;
  /** @type {View} */
  const view = await kind.read(open, { from, position: positions.at(-1), length }).catch((error) => {
    if (isError(type)) throw error.status === 403 ? error : type;
    return { trouble: sentenceOf(error) };
  });
  const known = view.length ?? length;
  const actions = [...view.actions ?? [], ...(kind.add ? [{ name: 'Add ' + kind.unit, fields: kind.fields, edit: (/** @type {Uint8Array[]} */ values) => kind.add(key, values) }] : [])];
  const isAddressable = !/^\.\.?$/.test(escaped(key)); // a browser takes these two for folders
  return [
    make('dl', {}, facts([['Bucket', bucket], ['Type', kind.name], ['Size', view.size ?? (known === null ? null : lengthOf(kind, known))],
      ['Expires', expiryOf(left)], ['Read at', clock(Date.now())]])),
    make('div', { class: 'fields' }, actions.map((action) => actionButton(open, action)), button('Refresh', () => showValue(open)), keyButtons(open, left)),
    pager(open, kind, view), view.trouble ? make('p', { class: 'trouble' }, view.trouble) : contentOf(open, view),
    make('p', { class: 'soft' }, view.note, ' ', isAddressable ? make('a', { href: `/buckets/${encodeURIComponent(bucket)}/kv/${inUrl(key)}`,
      download: kind === KINDS.string ? 'value' : 'value.json' }, 'Download the value') : null)];
}

/** @param {OpenKey} open */
async function showValue(open) {
  const own = ++readings, body = element('key-body');
  const focused = body.contains(document.activeElement) ? document.activeElement.textContent : null;
  body.setAttribute('aria-busy', 'true');
  const content = await read(open).catch((error) => make('p', { class: 'trouble' }, sentenceOf(error)));
  if (own !== readings) return;
  body.replaceChildren(...make('div', {}, content).childNodes);
  body.removeAttribute('aria-busy');
  // Next keeps the focus from page to page
  const same = [...body.querySelectorAll('.fields button:enabled')].find((one) => one.textContent === focused);
  /** @type {HTMLElement} */ (same ?? element('h-key')).focus({ preventScroll: true });
}

/** @param {Place} place */
export function openKey({ bucket, key }) {
  element('key-value').hidden = false;
  setText(element('h-key'), escaped(key) || '(the empty key)');
  element('key-body').replaceChildren(make('p', { class: 'soft' }, 'Reading…'));
  return showValue({ bucket, key, from: '', positions: [] }).then(() => element('key-value').scrollIntoView({ block: 'nearest' }));
}

// The key's name, as a button that opens it.
/** @param {Place} place */
export const keyLink = (place) => button(make('code', {}, nameOf(place.key)), () => openKey(place), { class: 'key link' });

// Asks for a name and a type, and then for the first element.
/** @param {string} bucket */
export async function createKey(bucket) {
  /** @type {OpenKey} */
  let open;
  /** @type {Kind} */
  let kind;
  const isNamed = await showForm({ title: 'New key in bucket ' + bucket, action: 'Next',
    fields: [{ label: 'Key' }, { label: 'Type', value: 'string', options: Object.entries(KINDS).map(([type, { name }]) => [type, name]) }],
    submit: ([key, type]) => { [open, kind] = [{ bucket, key, from: '', positions: [] }, KINDS[lenient(type)]]; } });
  if (!isNamed) return;
  const isMade = await showForm({ title: `New ${kind.name} ${nameOf(open.key)}`, action: 'Create', fields: kind.fields,
    submit: (values) => save(open, { expects: [[['EXISTS', open.key], 0]], conflict: 'the key exists already', writes: () => [kind.create(open.key, values)] }) });
  if (!isMade) return;
  element('keys').dispatchEvent(new Event('keycreate'));
  openKey(open);
}

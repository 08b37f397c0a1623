// Forms and questions, in a modal dialog. A field holds any bytes: what a text area would change or hide is written as escapes.

import { sentenceOf } from './ask.js';
import { bytesOf, editable, escapedLines, unescaped } from './binary.js';
import { button, make, setText } from './dom.js';
/** @import { Field, Form } from './types.js' */

/** @param {Field} field */
function inputOf({ options, rows = 1 }) {
  const input = /** @type {HTMLTextAreaElement} */ (options
    ? make('select', {}, options.map(([value, name]) => make('option', { value }, name)))
    : make('textarea', { rows, spellcheck: 'false', autocapitalize: 'off' }));
  input.addEventListener('keydown', (event) => {
    if (event.key !== 'Enter' || event.isComposing || event.shiftKey || (rows > 1 && !event.ctrlKey && !event.metaKey)) return;
    event.preventDefault();
    input.form.requestSubmit();
  });
  return input;
}

// Resolves to true when submit() has succeeded, or to false if the user leaves. After a failure the form stays, with its text.
/** @param {Form} form @returns {Promise<boolean>} */
export function showForm({ title, text, fields = [], action, isDangerous = false, submit }) {
  const inputs = fields.map(inputOf);
  const escapes = /** @type {HTMLInputElement} */ (make('input', { type: 'checkbox' }));
  const trouble = make('p', { class: 'trouble', role: 'alert' });
  const confirm = /** @type {HTMLButtonElement} */ (make('button', { class: isDangerous ? 'danger' : 'primary' }, action));
  const cancel = button('Cancel', () => dialog.close(), { autofocus: fields.length === 0 });
  const form = make('form', {}, make('h2', {}, title), text ? make('p', {}, text) : null,
    fields.map(({ label }, index) => make('label', {}, label, inputs[index])),
    fields.some((field) => !field.isText) ? make('label', { class: 'soft' }, escapes, ' Escapes: \\xff is any byte, and \\\\ a backslash') : null,
    trouble, make('div', { class: 'fields' }, cancel, confirm));
  const dialog = /** @type {HTMLDialogElement} */ (make('dialog', { 'aria-label': title }, form));

  /** @param {Uint8Array[]} values @param {boolean} wantsEscapes */
  const fill = (values, wantsEscapes) => {
    escapes.checked = wantsEscapes || values.some((value) => editable(value) === null);
    inputs.forEach((input, index) => { input.value = (escapes.checked ? escapedLines : editable)(values[index]); });
  };
  /** @param {boolean} hasEscapes */
  const values = (hasEscapes) => inputs.map((input) => (hasEscapes ? unescaped : bytesOf)(input.value));
  fill(fields.map((field) => bytesOf(field.value ?? '')), false);
  inputs[0]?.setSelectionRange?.(0, 0);
  escapes.addEventListener('change', () => fill(values(!escapes.checked), escapes.checked));

  /** @type {Promise<boolean>} */
  let outcome = Promise.resolve(false);
  form.addEventListener('submit', async (event) => {
    event.preventDefault();
    if (confirm.disabled) return;
    confirm.disabled = true;
    outcome = (async () => submit?.(values(escapes.checked)))().then(() => true, (error) => {
      setText(trouble, sentenceOf(error));
      return false;
    });
    if (await outcome) dialog.close();
    confirm.disabled = false;
  });
  document.body.append(dialog);
  dialog.showModal();
  return new Promise((resolve) => dialog.addEventListener('close', () => {
    dialog.remove();
    resolve(outcome);
  }));
}

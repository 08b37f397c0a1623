// Typed commands, with replies as redis-cli prints them. The lines of one input are one request, so they can be a transaction.
// The node says which commands are destructive: its table knows them, also within wrappers such as DURAMEN.ONCE.

import { Refusal, sentenceOf } from './ask.js';
import { bytesOf, escapedLines, lenient, lineOf, readable, wordsOf } from './binary.js';
import { showForm } from './dialog.js';
import { element, make, onSubmit, setText } from './dom.js';
import { bytes, count, micros } from './format.js';
import { isError, send } from './resp.js';
/** @import { Reply } from './types.js' */

const ENTRIES_MAX = 100;
const ELEMENTS_MAX = 1000; // of one reply
const LETTERS_MAX = 4096; // of one string
const TEXT_MAX = 256 << 10; // of a report, such as INFO
const QUESTION_MAX = 300;

/** @type {string[]} */
const history = []; // in memory only: a command may have a password
let recalled = 0;
/** @type {AbortController | null} */
let running = null;

/** @param {Uint8Array} string */
const quoted = (string) => `"${lineOf(string, LETTERS_MAX).replaceAll('"', '\\"')}"` + (string.length > LETTERS_MAX ? ` (${bytes(string.length)})` : '');

/** @param {Reply} reply @param {{ elements: number }} budget @returns {string[]} */
function linesOf(reply, budget) {
  if (reply === null) return ['(nil)'];
  if (isError(reply)) return ['(error) ' + reply.message];
  if (reply instanceof Uint8Array) return [quoted(reply)];
  if (typeof reply === 'string') {
    const text = bytesOf(reply.slice(0, TEXT_MAX).trimEnd() + (reply.length > TEXT_MAX ? '…' : ''));
    return (readable(text) ?? escapedLines(text)).split(/\r?\n/);
  }
  if (typeof reply !== 'object') return [`(integer) ${reply}`];
  const items = reply.pairs ?? reply, lines = [];
  for (const [index, item] of items.entries()) {
    if (budget.elements-- <= 0) return [...lines, `… ${count(items.length - index)} more`];
    const label = String(index + 1).padStart(String(items.length).length) + (reply.pairs ? '# ' : ') ');
    const name = reply.pairs ? linesOf(item[0], budget).join(' ') + ' =>' : null, value = linesOf(reply.pairs ? item[1] : item, budget);
    const own = name === null ? value : value.length === 1 ? [`${name} ${value[0]}`] : [name, ...value];
    lines.push(...own.map((line, number) => (number === 0 ? label : ' '.repeat(label.length)) + line));
  }
  return items.length === 0 ? ['(empty)'] : lines;
}

/** @param {Uint8Array[]} words */
function select([, name]) {
  const choice = element('prompt-bucket'), bucket = lenient(name);
  if (![...choice.options].some((option) => option.value === bucket)) choice.append(make('option', { value: bucket }, bucket));
  choice.value = bucket;
}

/** @param {string} bucket @param {string} text @param {AbortSignal} signal */
async function execute(bucket, text, signal) {
  const lines = text.split('\n').filter((line) => line.trim() !== ''), commands = lines.map(wordsOf);
  if (commands.length === 1 && commands[0].length === 2 && /^select$/i.test(lenient(commands[0][0]))) {
    select(commands[0]);
    return [make('pre', {}, 'OK')];
  }
  const { replies: dangers } = await send(bucket, commands, { query: '?dry_run=yes', signal }).catch((error) => {
    throw error.message.includes('SCRIPT KILL') ? new Refusal(error.status, 'a script is running; `duramen cli SCRIPT KILL` stops it') : error;
  });
  const destructive = lines.filter((_, index) => dangers[index] === 1).map((line) => lineOf(bytesOf(line), QUESTION_MAX));
  if (destructive.length > 0 && !await showForm({ title: 'Run a destructive command?', action: 'Run', isDangerous: true,
    text: [make('code', { class: 'lines' }, destructive.join('\n')),
      `It may delete or overwrite data, or affect other clients, and cannot be undone. The selected bucket is ${bucket}.`] })) {
    return [make('pre', { class: 'soft' }, 'Not run.')];
  }
  const began = performance.now();
  const { replies } = await send(bucket, commands, { signal }).catch((error) => {
    throw error.status === 0 ? new Refusal(0, `${signal.aborted ? 'stopped waiting' : error.message}; the command may have run`) : error;
  });
  return [make('span', { class: 'soft took' }, micros((performance.now() - began) * 1000)),
    ...replies.map((reply) => make('pre', { class: isError(reply) ? 'trouble' : null }, linesOf(reply, { elements: ELEMENTS_MAX }).join('\n')))];
}

async function submit() {
  const input = element('prompt-input'), log = element('prompt-log'), text = input.value, bucket = element('prompt-bucket').value;
  if (running !== null || text.trim() === '') return;
  if (history.at(-1) !== text) history.push(text);
  recalled = history.length;
  input.value = '';
  const entry = make('li', {}, make('code', { class: 'typed' }, make('span', { class: 'name' }, bucket + '> '), text));
  log.append(entry);
  if (log.children.length > ENTRIES_MAX) log.firstChild.remove();
  running = new AbortController();
  setText(element('prompt-run'), 'Stop');
  entry.append(...await execute(bucket, text, running.signal).catch((error) => [make('pre', { class: 'trouble' }, sentenceOf(error))]));
  running = null;
  setText(element('prompt-run'), 'Run');
  log.scrollTop = entry.offsetTop;
  input.scrollIntoView({ block: 'nearest' });
  if (/^\s*ft\.(create|alter|drop)/im.test(text)) element('search').dispatchEvent(new Event('command'));
}

onSubmit('prompt-choice', () => (running === null ? submit() : running.abort()));
element('prompt-input').addEventListener('keydown', (event) => {
  const input = element('prompt-input');
  const step = event.key === 'ArrowUp' && !input.value.slice(0, input.selectionStart).includes('\n') ? -1
    : event.key === 'ArrowDown' && !input.value.slice(input.selectionEnd).includes('\n') ? 1 : 0;
  // the arrows must not throw away what is being typed
  const recalls = step !== 0 && input.value === (history[recalled] ?? '');
  const runs = event.key === 'Enter' && !event.shiftKey && !event.isComposing;
  if (runs || recalls) event.preventDefault();
  if (runs) submit();
  if (!recalls) return;
  recalled = Math.max(0, Math.min(history.length, recalled + step));
  input.value = history[recalled] ?? '';
});

// A JSON document in the console, at a JSONPath. A large one is shown as a list of its members or items, to go into.

import { Refusal } from './ask.js';
import { bytesOf, escapedLines, lenient, readable } from './binary.js';
import { bytes } from './format.js';
import { run } from './resp.js';
/** @import { Action, Expectation, Kind, Place } from './types.js' */

const SHOWN_MAX = 512 << 10; // bytes
const ROWS = 100;
const DEPTH_MAX = 40; // of indentation
const TOKEN = /"[^"\\]*(?:\\.[^"\\]*)*"|\{\s*\}|\[\s*\]|[{}[\],:]|[^\s{}[\],:"]+/g;

// Changes only the white space: JSON.stringify() would round large numbers and reorder members. Null: the text is not JSON.
/** @param {string} text */
export function formatted(text) {
  try {
    JSON.parse(text);
  } catch {
    return null;
  }
  let depth = 0;
  const line = () => '\n' + '  '.repeat(Math.min(depth, DEPTH_MAX));
  return text.match(TOKEN).map((token) => {
    const opens = token === '{' || token === '[', closes = token === '}' || token === ']';
    depth += Number(opens) - Number(closes);
    return opens || token === ',' ? token + line() : closes ? line() + token : token === ':' ? ': ' : token;
  }).join('');
}

/** @param {Place} place @param {string} path @param {number} first */
async function children({ bucket, key }, path, first) {
  const type = lenient((await run(bucket, 'JSON.TYPE', key, path)).flat()[0]);
  if (type !== 'object' && type !== 'array') return { note: `This ${type} is too large to be shown.` };
  const [found] = await run(bucket, type === 'object' ? 'JSON.OBJKEYS' : 'JSON.ARRLEN', key, path);
  const all = type === 'object' ? found.length : found;
  const names = Array.from({ length: Math.min(ROWS, all - first) }, (_, offset) => (type === 'object' ? lenient(found[first + offset]) : first + offset));
  return { columns: [type === 'object' ? 'Member' : 'Index'], next: first + ROWS < all ? first + ROWS : undefined,
    note: `This ${type} is too large to be shown at once. Choose a part.`,
    rows: names.map((name) => ({ cells: [name], leadsTo: `${path}[${JSON.stringify(name)}]` })) };
}

/** @type {Kind} */
export const documentKind = {
  name: 'JSON', start: 'Path', fields: [{ label: 'JSON', value: '{}', rows: 12 }],
  create: (key, [text]) => ['JSON.SET', key, '$', text],
  async read(place, { from, position = 0 }) {
    const { bucket, key } = place, path = from || '$';
    if (!path.startsWith('$')) throw new Refusal(400, 'a path begins with $, as in $.items[0]');
    /** @type {number[] | null} */
    const sizes = await run(bucket, 'JSON.DEBUG', 'MEMORY', key, path).catch(() => /** @type {null} */ (null)); // a user may have only JSON.GET
    const total = sizes?.reduce((sum, one) => sum + one, 0), size = sizes && bytes(total) + (path === '$' ? '' : ' at this path');
    if (total > SHOWN_MAX) return { size, ...(sizes.length === 1 ? await children(place, path, position) : { note: 'The matches are too large to be shown.' }) };

    const reply = await run(bucket, 'JSON.GET', key, path);
    if (reply === null) throw new Refusal(404, 'this key no longer exists');
    const matches = lenient(reply), isOne = JSON.parse(matches).length === 1;
    const value = bytesOf(formatted(isOne ? matches.slice(1, -1) : matches)), text = readable(value) ?? escapedLines(value);
    if (!isOne) return { size, text, note: 'To edit, give a path with exactly one match.' };
    /** @type {Expectation[]} */
    const expects = [[['JSON.GET', key, path], reply]];
    /** @type {Action[]} */
    const actions = [
      { name: 'Edit', fields: [{ label: 'JSON at ' + path, value, rows: 16 }], edit: ([fresh]) => ({ expects, writes: () => [['JSON.SET', key, path, fresh]] }) },
      { name: 'Delete this part', subject: path, isDangerous: true, edit: () => ({ expects, writes: () => [['JSON.DEL', key, path]] }) }];
    return { size, text, actions: path === '$' ? actions.slice(0, 1) : actions };
  },
};

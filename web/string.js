// A string in the console. A large one is shown in parts, and an edit replaces only the part that was shown.

import { Refusal } from './ask.js';
import { hexDump, joined, readable } from './binary.js';
import { formatted } from './document.js';
import { count } from './format.js';
import { run } from './resp.js';
/** @import { Command, Kind, Place } from './types.js' */

const WHOLE_MAX = 512 << 10; // bytes
const PART = 16 << 10;
const LETTER_MAX = 4; // bytes of UTF-8

// Returns the start of the first letter at or behind `at`.
/** @param {Uint8Array} bytes @param {number} at */
function letterAt(bytes, at) {
  const end = Math.min(at + LETTER_MAX - 1, bytes.length);
  while (at < end && (bytes[at] & 0xc0) === 0x80) at++;
  return Math.min(at, bytes.length);
}

// Buckets without transactions also lack KEEPTTL.
/** @param {Place} place @param {Uint8Array} value @param {boolean} isAtomic @returns {Promise<Command[]>} */
async function replacement({ bucket, key }, value, isAtomic) {
  if (isAtomic) return [['SET', key, value, 'KEEPTTL']];
  const left = await run(bucket, 'PTTL', key);
  return [['SET', key, value, ...(left === -1 ? [] : ['PX', Math.max(1, Number(left))])]];
}

/** @param {Uint8Array} bytes @param {number} offset @param {boolean} isWhole */
function shown(bytes, offset, isWhole) {
  const text = readable(bytes), json = isWhole && text !== null && /^\s*[[{]/.test(text) ? formatted(text) : null;
  if (text === null) return { text: hexDump(bytes, innerWidth < 1200 ? 8 : 16, offset), isDump: true, note: 'Binary, shown in hexadecimal.' };
  return { text: json ?? text, note: json !== null ? 'The string is JSON, and is shown formatted.' : bytes.length === 0 && isWhole ? 'The value is empty.' : '' };
}

/** @type {Kind['read']} */
async function readPart(place, { from, position, length }) {
  const { bucket, key } = place;
  if (!/^\d*$/.test(from)) throw new Refusal(400, 'the start must be a whole number');
  const start = position ?? Math.min(Number(from), length - 1);
  /** @type {Uint8Array} */
  const read = await run(bucket, 'GETRANGE', key, start, start + PART + LETTER_MAX);
  const end = letterAt(read, PART), letter = start === 0 ? 0 : letterAt(read, 0);
  const skipped = readable(read.subarray(letter, end)) === null ? 0 : letter;
  const part = read.subarray(skipped, end), first = start + skipped, last = first + part.length - 1;
  const view = shown(part, first, false);
  /** @param {Uint8Array} fresh @param {boolean} isAtomic */
  const writes = async (fresh, isAtomic) => {
    if (fresh.length === part.length) return [['SETRANGE', key, first, fresh]];
    const whole = await run(bucket, 'GET', key);
    return replacement(place, joined([whole.subarray(0, first), fresh, whole.subarray(last + 1)]), isAtomic);
  };
  return { ...view, note: `Bytes ${count(first)} to ${count(last)} are shown. ${view.note}`, next: last + 1 < length ? start + PART : undefined,
    actions: [{ name: 'Edit this part', fields: [{ label: `Bytes ${count(first)} to ${count(last)}; the others stay as they are`, value: part, rows: 16 }],
      edit: ([fresh]) => ({ expects: [[['GETRANGE', key, first, last], part], [['STRLEN', key], length]], writes: (isAtomic) => writes(fresh, isAtomic) }) }] };
}

/** @type {Kind} */
export const stringKind = {
  name: 'string', unit: 'byte', length: 'STRLEN', start: 'From byte', fields: [{ label: 'Value', rows: 8 }],
  create: (key, [value]) => ['SET', key, value],
  async read(place, page) {
    try {
      if (page.length > WHOLE_MAX) return await readPart(place, page);
    } catch (error) {
      if (error.status !== 403 && !error.message.includes('NOTINMODE')) throw error;
    }
    /** @type {Uint8Array | null} */
    const value = await run(place.bucket, 'GET', place.key);
    if (value === null) throw new Refusal(404, 'this key no longer exists');
    if (value.length > WHOLE_MAX) {
      const view = shown(value.subarray(0, letterAt(value, PART)), 0, false);
      return { ...view, length: value.length, isWhole: true, note: `Only the beginning is shown: other parts need STRLEN and GETRANGE. ${view.note}` };
    }
    return { ...shown(value, 0, true), length: value.length, isWhole: true,
      actions: [{ name: 'Edit', fields: [{ label: 'Value', value, rows: 16 }],
        edit: ([fresh]) => ({ expects: [[['GET', place.key], value]], writes: (isAtomic) => replacement(place, fresh, isAtomic) }) }] };
  },
};

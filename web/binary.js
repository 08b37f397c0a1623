// Keys and values are any bytes. Here they become text that shows every one of them, and such text becomes bytes again.

/** @import { Entry, JsonBytes } from './types.js' */

const HIDDEN = /[\p{Cc}\p{Cf}\p{Zl}\p{Zp}]/gu; // what has no shape, or changes the shape of what is around it
const encoder = new TextEncoder();
const decoder = new TextDecoder('utf-8', { fatal: true, ignoreBOM: true });

/** @param {number} byte */
const hex = (byte) => byte.toString(16).padStart(2, '0');
/** @param {Iterable<number>} bytes */
const escapes = (bytes) => Array.from(bytes, (byte) => '\\x' + hex(byte)).join('');
/** @param {number} byte */
const ascii = (byte) => (byte >= 32 && byte < 127 ? String.fromCharCode(byte) : null);

/** @param {Uint8Array} bytes */
export const toBase64 = (bytes) => btoa(String.fromCharCode(...bytes));
/** @param {Uint8Array} bytes */
export const inUrl = (bytes) => Array.from(bytes, (byte) => '%' + hex(byte)).join('');
/** @param {string} text */
export const sizeOfBase64 = (text) => Math.floor(text.replace(/=+$/, '').length * 3 / 4);

// At most about `most` bytes.
/** @param {string} text @param {number} [most] */
export function fromBase64(text, most = Infinity) {
  return Uint8Array.from(atob(text.slice(0, Math.ceil(most / 3) * 4)), (letter) => letter.charCodeAt(0));
}

// As the node's JSON has bytes: a text, a number, or { base64 }.
/** @param {JsonBytes} value */
export const fromJson = (value) => (typeof value === 'object' ? fromBase64(value.base64) : encoder.encode(String(value)));
/** @param {Entry} entry */
export const keyOf = (entry) => fromJson(entry.key ?? { base64: entry.key_base64 });

// null: they are no UTF-8. `cut`: the last letter may lack its end.
/** @param {Uint8Array} bytes @param {boolean} cut */
function textOf(bytes, cut) {
  for (let lacking = 0; lacking <= (cut ? 3 : 0); lacking++) {
    try {
      return decoder.decode(bytes.subarray(0, bytes.length - lacking));
    } catch { /* perhaps without one more byte */ }
  }
  return null;
}

// One line, which unescaped() turns into the same bytes.
/** @param {Uint8Array} bytes */
export function escaped(bytes) {
  const text = textOf(bytes, false);
  if (text === null) return Array.from(bytes, (byte) => (byte === 92 ? '\\\\' : ascii(byte) ?? escapes([byte]))).join('');
  return text.replaceAll('\\', '\\\\').replace(HIDDEN, (letter) => escapes(encoder.encode(letter)));
}

/** @param {string} text */
export function unescaped(text) {
  return Uint8Array.from(text.split(/(\\x[0-9a-fA-F]{2}|\\\\)/).flatMap((part, index) =>
    (index % 2 === 0 ? [...encoder.encode(part)] : [part === '\\\\' ? 92 : parseInt(part.slice(2), 16)])));
}

// As it is, with its lines; null: it is no text for people.
/** @param {Uint8Array} bytes @param {boolean} cut */
export function readable(bytes, cut) {
  const text = textOf(bytes, cut);
  if (text === null || /[^\P{Cc}\t\n\r]/u.test(text)) return null;
  return text.replace(HIDDEN, (letter) => ('\t\n\r'.includes(letter) ? letter : escapes(encoder.encode(letter))));
}

/** @param {Uint8Array} bytes @param {number} width */
export function hexDump(bytes, width) {
  const lines = [];
  for (let at = 0; at < bytes.length; at += width) {
    const line = [...bytes.subarray(at, at + width)];
    lines.push(`${at.toString(16).padStart(4, '0')}  ${line.map(hex).join(' ').padEnd(width * 3)} ${line.map((byte) => ascii(byte) ?? '.').join('')}`);
  }
  return lines.join('\n');
}

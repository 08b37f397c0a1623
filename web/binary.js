// Keys and values are any bytes. Here they become text that shows every one of them, and such text becomes bytes again.

/** @import { Entry, Word } from './types.js' */

const HIDDEN = /[\p{Cc}\p{Cf}\p{Zl}\p{Zp}]/gu; // what has no shape, or changes the shape of what is around it
const WORD = /\s*(?:"((?:[^"\\]|\\.)*)"|'((?:[^'\\]|\\.)*)'|([^\s"']\S*))(?=\s|$)/gsy;
/** @type {Record<string, string>} */
const CONTROLS = { n: '\n', r: '\r', t: '\t', a: '\x07', b: '\b' };
const encoder = new TextEncoder();
const decoder = new TextDecoder('utf-8', { fatal: true, ignoreBOM: true });
const lenientDecoder = new TextDecoder('utf-8', { ignoreBOM: true });

/** @param {number} byte */
const hex = (byte) => byte.toString(16).padStart(2, '0');
/** @param {Iterable<number>} bytes */
const escapes = (bytes) => Array.from(bytes, (byte) => '\\x' + hex(byte)).join('');
/** @param {number} byte */
const ascii = (byte) => (byte >= 32 && byte < 127 ? String.fromCharCode(byte) : null);

/** @param {Word} word */
export const bytesOf = (word) => (word instanceof Uint8Array ? word : encoder.encode(String(word)));
// For what is known to be text.
/** @param {Uint8Array} bytes */
export const lenient = (bytes) => lenientDecoder.decode(bytes);
/** @param {Uint8Array} bytes */
export const inUrl = (bytes) => Array.from(bytes, (byte) => '%' + hex(byte)).join('');
/** @param {Entry} entry */
export const keyOf = (entry) => bytesOf(entry.key ?? Uint8Array.from(atob(entry.key_base64), (letter) => letter.charCodeAt(0)));
/** @param {Uint8Array} one @param {Uint8Array} other */
export const isSame = (one, other) => one.length === other.length && compareBytes(one, other) === 0;

/** @param {Uint8Array} one @param {Uint8Array} other */
export function compareBytes(one, other) {
  const at = one.findIndex((byte, index) => byte !== other[index]);
  return at < 0 || at === other.length ? one.length - other.length : one[at] - other[at];
}

/** @param {Uint8Array[]} parts */
export function joined(parts) {
  const all = new Uint8Array(parts.reduce((size, part) => size + part.length, 0));
  let at = 0;
  for (const part of parts) {
    all.set(part, at);
    at += part.length;
  }
  return all;
}

// null: they are no UTF-8. `cut`: the last letter may lack its end.
/** @param {Uint8Array} bytes */
function textOf(bytes, cut = false) {
  for (let lacking = 0; lacking <= (cut ? 3 : 0); lacking++) {
    try {
      return decoder.decode(bytes.subarray(0, bytes.length - lacking));
    } catch { /* perhaps without one more byte */ }
  }
  return null;
}

// One line, which unescaped() turns into the same bytes.
/** @param {Uint8Array} bytes */
export function escaped(bytes, cut = false) {
  const text = textOf(bytes, cut);
  if (text === null) return Array.from(bytes, (byte) => (byte === 92 ? '\\\\' : ascii(byte) ?? escapes([byte]))).join('');
  return text.replaceAll('\\', '\\\\').replace(HIDDEN, (letter) => escapes(encoder.encode(letter)));
}

// The same, but line feeds stay.
/** @param {Uint8Array} bytes */
export const escapedLines = (bytes) => escaped(bytes).replace(/\\\\|\\x0a/g, (escape) => (escape === '\\\\' ? escape : '\n'));

// The beginning of escaped(), with an ellipsis if there is more.
/** @param {Uint8Array} bytes @param {number} letters */
export function lineOf(bytes, letters) {
  const most = 4 * (letters + 1), line = escaped(bytes.subarray(0, most), bytes.length > most);
  return line.length > letters ? line.slice(0, letters) + '…' : line;
}

// Splits the text at the escapes that `pattern` captures. \xff is a byte, and other() has the meaning of the others.
/** @param {string} text @param {RegExp} pattern @param {(escape: string) => string} other @param {number[]} [before] each such byte */
const translated = (text, pattern, other, before = []) => joined(text.split(pattern).map((part, index) =>
  (index % 2 === 0 ? bytesOf(part) : part.length === 4 ? Uint8Array.of(...before, parseInt(part.slice(2), 16)) : bytesOf(other(part)))));

/** @param {string} text */
export const unescaped = (text) => translated(text, /(\\x[0-9a-fA-F]{2}|\\\\)/, () => '\\');

// A pattern for MATCH. One without a wildcard is taken as a prefix.
/** @param {string} text */
export function globOf(text) {
  const hasWildcard = /[*?[]/.test(text.replace(/\\./gs, ''));
  return translated(hasWildcard ? text : text + '*', /(\\x[0-9a-fA-F]{2}|\\\\)/, (escape) => escape, [92]);
}

// Splits a command line as redis-cli does: "double quotes" have escapes such as \n and \xff, and 'single quotes' only \'.
/** @param {string} line */
export function wordsOf(line) {
  const matches = [...line.matchAll(WORD)];
  if (line.slice(matches.reduce((size, [all]) => size + all.length, 0)).trim() !== '') {
    throw new SyntaxError('a quote is not closed, or is not followed by a space');
  }
  return matches.map(([, double, single, bare]) => (double === undefined ? bytesOf(bare ?? single.replaceAll("\\'", "'"))
    : translated(double, /(\\x[0-9a-fA-F]{2}|\\.)/su, ([, letter]) => CONTROLS[letter] ?? letter)));
}

// The text, with its lines; null: it is no text for people.
/** @param {Uint8Array} bytes */
export function readable(bytes) {
  const text = textOf(bytes);
  if (text === null || /[^\P{Cc}\t\n\r]/u.test(text)) return null;
  return text.replace(HIDDEN, (letter) => ('\t\n\r'.includes(letter) ? letter : escapes(encoder.encode(letter))));
}

// The text, if a text area gives it back unchanged; else null. It would turn a carriage return into a line feed.
/** @param {Uint8Array} bytes */
export function editable(bytes) {
  const text = textOf(bytes);
  return text === null || /[^\P{Cc}\t\n]/u.test(text) ? null : text;
}

/** @param {Uint8Array} bytes @param {number} width @param {number} offset of the first byte */
export function hexDump(bytes, width, offset) {
  const lines = [], digits = Math.max(4, (offset + bytes.length).toString(16).length);
  for (let at = 0; at < bytes.length; at += width) {
    const line = [...bytes.subarray(at, at + width)];
    lines.push(`${(offset + at).toString(16).padStart(digits, '0')}  ${line.map(hex).join(' ').padEnd(width * 3)} ${line.map((byte) => ascii(byte) ?? '.').join('')}`);
  }
  return lines.join('\n');
}

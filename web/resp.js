// Commands for the node, and their replies (POST /resp). RESP keeps every byte and every digit, and the node checks and audits
// each command as the page's user.

import { Refusal, request } from './ask.js';
import { bytesOf, joined, lenient } from './binary.js';
import { bytes } from './format.js';
/** @import { Command, Reply, Word } from './types.js' */

const PATIENCE_MS = 60000;
const REPLY_MAX = 64 << 20; // bytes
const RETURN = 13;

/** @param {Command[]} commands */
const encoded = (commands) => joined(commands.flatMap((words) => [bytesOf(`*${words.length}\r\n`),
  ...words.map(bytesOf).flatMap((word) => [bytesOf(`$${word.length}\r\n`), word, bytesOf('\r\n')])]));

// A bulk string is a Uint8Array, an error a Refusal, a map { pairs }, and an integer a number or, if that would round it, a BigInt.
// All else is its text.
/** @param {Uint8Array} input */
function decoded(input) {
  let at = 0;
  /** @returns {Reply} */
  function take() {
    const end = input.indexOf(RETURN, at);
    if (end < 0) throw new Refusal(0, 'the reply is cut off');
    const mark = String.fromCharCode(input[at]), line = lenient(input.subarray(at + 1, end)), length = Number(line);
    at = end + 2;
    switch (mark) {
      case '_': return null;
      case '-': return new Refusal(line.startsWith('NOPERM') ? 403 : 200, line);
      case ':': return Number.isSafeInteger(length) ? length : BigInt(line);
      case '#': return String(line === 't');
      case '*': case '~': return Array.from({ length }, take);
      case '%': return { pairs: Array.from({ length }, () => [take(), take()]) };
      case '$': case '=':
        at += length + 2;
        return mark === '$' ? input.subarray(end + 2, at - 2) : lenient(input.subarray(end + 2 + 'txt:'.length, at - 2));
      default: return line;
    }
  }
  const replies = [];
  while (at < input.length) replies.push(take());
  return replies;
}

// Runs the commands one after the other. `version` is that of a key which the first command has watched; null: the key is absent.
// Throws a Refusal if there are no replies.
/**
 * @param {string} bucket
 * @param {Command[]} commands
 * @param {{ query?: string, headers?: Record<string, string>, signal?: AbortSignal }} [options]
 */
export async function send(bucket, commands, { query = '', headers = {}, signal = AbortSignal.timeout(PATIENCE_MS) } = {}) {
  const answer = await request(`/buckets/${encodeURIComponent(bucket)}/resp${query}`, { method: 'POST', body: encoded(commands), headers, signal });
  const size = Number(answer.headers.get('Content-Length'));
  if (size > REPLY_MAX) {
    answer.body.cancel();
    throw new Refusal(413, `the reply has ${bytes(size)}, which is too much for this page`);
  }
  const body = await answer.arrayBuffer().catch(() => { throw new Refusal(0, 'the reply is cut off'); });
  return { replies: decoded(new Uint8Array(body)), version: answer.headers.get('ETag')?.replace(/^W\//, '') ?? null };
}

/** @param {Reply} reply */
export const isError = (reply) => reply instanceof Refusal;

/** @param {Reply} reply */
export function must(reply) {
  if (isError(reply)) throw reply;
  return reply;
}

// Returns the reply of one command, or throws its error.
/** @param {string} bucket @param {...Word} words */
export const run = async (bucket, ...words) => must((await send(bucket, [words])).replies[0]);

// Throws the error of a request that writes. Without an answer, its outcome is unknown.
/** @param {Refusal} error @returns {never} */
export function failWrite(error) {
  throw error.status === 0 ? new Refusal(0, 'the node does not answer, so the change may or may not have been made') : error;
}

// Returns the value of a map, or of a list of names and values.
/** @param {Reply} map @param {string} name @returns {Reply} */
export const member = (map, name) => (map.pairs ?? paired(map)).find((/** @type {Reply[]} */ [one]) => lenient(bytesOf(one)) === name)?.[1];

/** @param {Reply[]} flat */
export const paired = (flat) => flat.flatMap((one, index) => (index % 2 === 0 ? [[one, flat[index + 1]]] : []));

// What the node is asked about buckets of mode directory, and the right to their keys.

import { ask } from './ask.js';
import { escaped, inUrl, keyOf } from './binary.js';
/** @import { Directory, KeyPage } from './types.js' */

const OFFERED = 30;

/** @param {string} bucket @param {string} key @param {Record<string, string>} query */
const own = (bucket, key, query) => `/buckets/${encodeURIComponent(bucket)}/own/${encodeURIComponent(key)}?` + new URLSearchParams(query);

// Keys that begin so, and have a value or an owner: { keys, more }. Those that cannot be typed are left out.
/** @param {string} bucket @param {string} prefix */
export async function keysInUse(bucket, prefix) {
  /** @type {KeyPage} */
  const { entries, cursor } = await ask(`/buckets/${encodeURIComponent(bucket)}/own?limit=${OFFERED}&prefix=${inUrl(new TextEncoder().encode(prefix))}`);
  const typed = entries.filter((entry) => entry.key !== undefined && !/[\r\n]/.test(entry.key));
  return { keys: typed.map((entry) => ({ key: entry.key, label: escaped(keyOf(entry)) })), more: cursor !== null };
}

/** @param {string} bucket @param {string} key @returns {Promise<Directory>} */
export function view(bucket, key) {
  return ask(`/directory/${encodeURIComponent(bucket)}/${encodeURIComponent(key)}`);
}

// Resolves when the right is there. Whoever aborts the signal waits no more.
/**
 * @param {string} bucket
 * @param {string} key
 * @param {number} holdMs
 * @param {number} waitMs
 * @param {AbortSignal} signal
 * @returns {Promise<{ epoch: number, ttl_ms: number }>}
 */
export function acquire(bucket, key, holdMs, waitMs, signal) {
  return ask(own(bucket, key, { ttl_ms: String(holdMs), wait_ms: String(waitMs) }), { method: 'POST', signal });
}

/** @param {string} bucket @param {string} key @param {number} epoch */
export function release(bucket, key, epoch) {
  return ask(own(bucket, key, { epoch: String(epoch) }), { method: 'DELETE' });
}

// Refused if the key exists.
/** @param {string} bucket @param {string} key */
export function create(bucket, key) {
  return ask(`/buckets/${encodeURIComponent(bucket)}/kv/${encodeURIComponent(key)}`, { method: 'PUT', body: '', headers: { 'If-None-Match': '*' } });
}

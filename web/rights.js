// What the node is asked about buckets of mode directory, and the right to their keys.

import { ask } from './ask.js';
import { escaped, inUrl, keyOf } from './binary.js';

const OFFERED = 30;

const own = (bucket, key, query) => `/buckets/${encodeURIComponent(bucket)}/own/${encodeURIComponent(key)}?` + new URLSearchParams(query);

// Keys that begin so, and have a value or an owner: { keys, more }. Those that cannot be typed are left out.
export async function keysInUse(bucket, prefix) {
  const { entries, cursor } = await ask(`/buckets/${encodeURIComponent(bucket)}/own?limit=${OFFERED}&prefix=${inUrl(new TextEncoder().encode(prefix))}`);
  const typed = entries.filter((entry) => entry.key !== undefined && !/[\r\n]/.test(entry.key));
  return { keys: typed.map((entry) => ({ key: entry.key, label: escaped(keyOf(entry)) })), more: cursor !== null };
}

export function view(bucket, key) {
  return ask(`/directory/${encodeURIComponent(bucket)}/${encodeURIComponent(key)}`);
}

// -> { epoch, ttl_ms }, when the right is there. Whoever aborts the signal waits no more.
export function acquire(bucket, key, holdMs, waitMs, signal) {
  return ask(own(bucket, key, { ttl_ms: holdMs, wait_ms: waitMs }), { method: 'POST', signal });
}

export function release(bucket, key, epoch) {
  return ask(own(bucket, key, { epoch }), { method: 'DELETE' });
}

// Refused if the key exists.
export function create(bucket, key) {
  return ask(`/buckets/${encodeURIComponent(bucket)}/kv/${encodeURIComponent(key)}`, { method: 'PUT', body: '', headers: { 'If-None-Match': '*' } });
}

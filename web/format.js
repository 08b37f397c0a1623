// Numbers as people read them.

/** @import { Member } from './types.js' */

/** @param {number} value */
export function bytes(value) {
  const units = ['B', 'KiB', 'MiB', 'GiB', 'TiB', 'PiB'];
  let unit = 0;
  for (; value >= 999.5 && unit < units.length - 1; unit++) value /= 1024;
  return (unit === 0 || value >= 100 ? Math.round(value) : value.toFixed(1)) + ' ' + units[unit];
}

/** @param {number} value */
export function count(value) {
  return Math.round(value).toLocaleString('en');
}

/** @param {number} value @param {string} one @param {string} [many] */
export const some = (value, one, many = one + 's') => `${count(value)} ${value === 1 ? one : many}`;

/** @param {number} value */
export function short(value) {
  if (value < 10000) return count(value);
  return value < 1e6 ? (value / 1e3).toFixed(value < 1e5 ? 1 : 0) + ' k' : (value / 1e6).toFixed(2) + ' M';
}

/** @param {number | null | undefined} value */
export function micros(value) {
  if (value === null || value === undefined) return '–';
  if (value < 1000) return Math.round(value) + ' µs';
  if (value < 1e6) return (value / 1e3).toFixed(value < 1e4 ? 1 : 0) + ' ms';
  return (value / 1e6).toFixed(1) + ' s';
}

/** @param {number} exact */
export function age(exact) {
  const seconds = Math.round(exact);
  if (seconds < 60) return seconds + ' s';
  if (seconds < 3600) return Math.floor(seconds / 60) + ' min' + (seconds < 600 && seconds % 60 > 0 ? ` ${seconds % 60} s` : '');
  if (seconds < 86400) return `${Math.floor(seconds / 3600)} h ${Math.floor(seconds % 3600 / 60)} min`;
  return `${Math.floor(seconds / 86400)} d ${Math.floor(seconds % 86400 / 3600)} h`;
}

// The time of day where the browser is.
/** @param {number} ms */
export const clock = (ms) => new Date(ms).toLocaleTimeString('en-GB');

// The same, with the day.
/** @param {number} ms */
export const date = (ms) => new Date(ms).toLocaleString('en-GB', { dateStyle: 'medium', timeStyle: 'medium' });

// Milliseconds since 1970, or since a simulation began.
/** @param {number} ms */
export function moment(ms) {
  if (ms < 1e11) return (ms / 1000).toFixed(3) + ' s';
  return clock(ms) + '.' + String(ms % 1000).padStart(3, '0');
}

// A member's address of HTTP, with TLS if this page came so or it has no other; null if it has none.
/** @param {Member} member */
export function addressOf(member) {
  const [plain, secure] = [member.http, member.tls_http].map((address) => address && address !== 'off' ? address : null);
  return location.protocol === 'https:' ? secure ?? plain : plain ?? secure;
}

// Where a browser finds a member. One that listens on all addresses is where its peers find it; if that is its machine alone,
// where this page is from.
/** @param {Member} member */
export function siteOf(member) {
  const address = addressOf(member), scheme = address === member.tls_http ? 'https' : 'http';
  const host = address.replace(/:\d+$/, '');
  if (host !== '0.0.0.0' && host !== '[::]') return `${scheme}://${address}/`;
  const peer = member.peer.replace(/:\d+$/, '');
  const local = /^(127\.|localhost$|\[::1\]$|off$)/.test(peer);
  return `${scheme}://${local ? location.hostname : peer}${address.slice(host.length)}/`;
}

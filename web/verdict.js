// The first thing on the page, and the tab's title: the node's verdict on the cluster, word for word as `duramen status` prints it.
// The page judges nothing itself, but for one thing: whether its node still answers.

import { element, make, setText, show } from './dom.js';
import { age, clock, count, some } from './format.js';
import { otherPages } from './nodes.js';
/** @import { Cluster } from './cluster.js' */
/** @import { Child } from './types.js' */

/** @type {Record<string, string>} */
const KINDS = { OK: 'ok', DEGRADED: 'degraded', 'NO WRITES': 'no-writes' };

/** @param {string} state */
export const kindOf = (state) => KINDS[state] ?? 'unknown';

// A line may not break between the dashes of a flag and its name.
/** @param {string} words */
const code = (words) => make('code', {}, words.split(/(--[a-z-]+)/).map((part, index) => (index % 2 === 1 ? make('span', { class: 'flag' }, part) : part)));

// The node's sentences have commands in backticks.
/** @param {string} sentence */
export const withCode = (sentence) => sentence.split('`').map((part, index) => (index % 2 === 1 ? code(part) : part));

/** @param {string | null} node @param {{ state: string, why: Child, advice: Child, notes: Child[] }} verdict */
function showBanner(node, { state, why, advice, notes }) {
  document.title = [state, node, 'Duramen'].filter(Boolean).join(' – ');
  element('verdict').className = kindOf(state);
  setText(element('verdict-state'), state);
  setText(element('node'), node ?? '');
  show(element('verdict-why'), make('p', {}, why).childNodes);
  element('verdict-todo').hidden = advice === null;
  show(element('verdict-advice'), make('p', {}, advice).childNodes);
  show(element('verdict-notes'), notes.map((note) => make('li', {}, note)));
}

/** @param {Cluster} cluster @param {number} now */
function lastBackup({ status }, now) {
  if (!status.last_backup_ms) return 'no backup recorded';
  return `last backup ${age(Math.max(0, now - status.last_backup_ms) / 1000)} ago`;
}

// `now`: by the node's clock.
/** @param {Cluster} cluster @param {number} now */
export function showVerdict(cluster, now) {
  const { node, verdict, cluster_keys: keys } = cluster.status;
  showBanner(node, { state: verdict.state, why: withCode(verdict.why), advice: verdict.advice ? withCode(verdict.advice) : null,
    notes: verdict.notes.map(withCode) });
  const up = cluster.members.filter((member) => member.up).length;
  setText(element('summary-nodes'), `${count(up)} of ${some(cluster.members.length, 'node')} up`);
  setText(element('summary-keys'), keys === null ? 'number of keys not known' : some(keys, 'key'));
  setText(element('summary-backup'), lastBackup(cluster, now));
}

// `refusal`: what the node answers instead of its status; null: nothing.
/** @param {Cluster} cluster @param {string | null} refusal */
export function showNoContact(cluster, refusal) {
  const node = cluster.status?.node ?? null;
  const links = otherPages(cluster);
  const who = node === null ? 'the node that serves this page' : `${node}, which serves this page,`;
  const since = node === null ? '' : `; last heard at ${clock(cluster.heardAt)}, ${age((Date.now() - cluster.heardAt) / 1000)} ago`;
  const check = `check that ${node ?? 'it'} is running and can be reached`;
  showBanner(node, { state: 'NO CONTACT',
    why: refusal === null ? `${who} does not answer${since}` : `${who} refuses to give its status (${refusal})${since}`,
    advice: links.length > 0 ? ['open the dashboard of another node (', ...links, `), and ${check}`] : check,
    notes: ['the state of the cluster is not known here; this page keeps trying, and comes back by itself'] });
}

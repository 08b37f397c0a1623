// The page: shows what its node tells, and what the address says is open (#range-7, #node-n1). No dependencies, and no inline
// script or style, so that the page's content security policy can be default-src 'self'.

import { followActivity } from './activity.js';
import './big.js';
import { bucketRows, offerBuckets } from './buckets.js';
import { Cluster } from './cluster.js';
import { Contact } from './contact.js';
import { element, make, setText, show } from './dom.js';
import { nodeClock, showHour } from './hour.js';
import './jobs.js';
import './keys.js';
import { nodeRows } from './nodes.js';
import { showOwnership } from './ownership.js';
import { backupFacts, moveRows, movesTotal, nodeDetail, onlyRange, ownFacts, rangeDetail, rangeRows, rangeSummary, regroupingRows } from './panels.js';
import './prompt.js';
import { Ring } from './ring.js';
import './search.js';
import { showNoContact, showVerdict, withCode } from './verdict.js';
/** @import { Status } from './types.js' */

const RANGE_VIEWS = ['summary', 'ring', 'table'];

const cluster = new Cluster();
const ring = new Ring(element('ring'));
/** @type {{ refusal: string | null } | null} */
let lost = null; // set while the node is not heard
/** @type {HTMLElement | null} */
let opener = null; // what had the focus before the details
let wantedView = 'summary'; // of the ranges

// ---- showing ----

// What the address names: 'range-7', 'node-n1', or anything that somebody has typed.
function named() {
  try {
    return decodeURIComponent(location.hash.slice(1));
  } catch {
    return '';
  }
}

/** @param {string} name */
function openDetail(name) {
  if (/^range-\d+$/.test(name)) return rangeDetail(cluster, Number(name.slice(6)));
  return name.startsWith('node-') ? nodeDetail(cluster, name.slice(5)) : null;
}

function showDetail() {
  const name = named();
  const detail = openDetail(name);
  element('detail').hidden = detail === null;
  ring.choose(detail === null ? null : name);
  if (detail === null) return;
  setText(element('h-detail'), detail.title);
  show(element('detail-body'), make('div', {}, detail.body).childNodes);
}

function showMoves() {
  element('moves').hidden = cluster.status.moves_total.copies === 0 && cluster.moves.length === 0;
  show(element('move-total'), make('p', {}, withCode(movesTotal(cluster.status))).childNodes);
  show(element('move-rows'), moveRows(cluster.moves));
  const regroupings = regroupingRows(cluster.status.regroupings ?? []);
  element('regroupings').hidden = regroupings.length === 0;
  show(element('regrouping-rows'), regroupings);
}

function showBuckets() {
  const buckets = bucketRows(cluster);
  const hasAll = cluster.status.ranges.every((range) => range.replicas.some((replica) => replica.local && replica.role === 'voter'));
  element('buckets').hidden = buckets.length === 0;
  setText(element('bucket-keys'), hasAll ? 'Keys' : 'Keys on this node');
  show(element('bucket-rows'), buckets);
}

// While one range has all data, a sentence says more than the ring.
function showRanges() {
  const only = onlyRange(cluster), view = wantedView === 'summary' && only === null ? 'ring' : wantedView;
  element('as-summary').hidden = only === null;
  for (const name of RANGE_VIEWS) {
    element('as-' + name).setAttribute('aria-pressed', String(name === view));
    element(name + '-view').hidden = name !== view;
  }
  if (view === 'summary') show(element('summary-view'), rangeSummary(cluster, only));
  if (view === 'table') show(element('ranges'), rangeRows(cluster));
  const shorter = element(view === 'summary' ? 'left' : 'side');
  if (element('backups').parentElement !== shorter) shorter.append(element('backups'));
  ring.update(cluster);
}

function showAll() {
  showVerdict(cluster, nodeClock());
  document.body.className = '';
  show(element('member-rows'), nodeRows(cluster));
  showMoves();
  showHour(cluster);
  showRanges();
  show(element('backup-facts'), backupFacts(cluster.status, nodeClock()));
  showDetail();
  followActivity(cluster);
  offerBuckets(cluster);
  showBuckets();
  showOwnership(cluster);
  for (const [id, children] of Object.entries(ownFacts(cluster))) show(element(id), children);
}

// What claims to be the present (class "live") goes. What says when it was stays.
function showLost() {
  document.body.className = 'lost';
  showNoContact(cluster, lost.refusal);
  element('member-rows').replaceChildren();
  showHour(null);
}

/** @param {Status} report @param {boolean} whole */
function onNews(report, whole) {
  lost = null;
  cluster.take(report, whole, performance.now());
  showAll();
}

/** @param {string | null} refusal */
function onLost(refusal) {
  lost = { refusal };
  showLost();
}

// ---- using ----

/** @param {string} view */
function switchTo(view) {
  wantedView = view;
  if (cluster.status && lost === null) showAll();
}

function closeDetail() {
  history.replaceState(null, '', location.pathname + location.search);
  showDetail();
  if (opener !== null && opener.isConnected) opener.focus();
  opener = null;
}

for (const view of RANGE_VIEWS) element('as-' + view).addEventListener('click', () => switchTo(view));
element('close').addEventListener('click', closeDetail);
document.addEventListener('keydown', (event) => {
  if (event.key === 'Escape' && !element('detail').hidden && !document.querySelector('dialog')) closeDetail();
});
window.addEventListener('hashchange', () => {
  if (!cluster.status) return;
  if (element('detail').hidden || !element('detail').contains(document.activeElement)) opener = /** @type {HTMLElement} */ (document.activeElement);
  showDetail();
  if (element('detail').hidden) return;
  if (location.hash.startsWith('#range-')) ring.stopAt(Number(location.hash.slice(7)));
  element('h-detail').focus();
});
new ResizeObserver(() => { if (cluster.status) ring.update(cluster); }).observe(element('ring'));
setInterval(() => { if (lost !== null) showLost(); }, 1000);
new Contact(onNews, onLost).begin();

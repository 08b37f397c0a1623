// Big keys: walks through a bucket with SCAN and MEMORY USAGE, as `redis-cli --memkeys` does. One short request is under way at a
// time, and the node serves its other clients between any two of its commands.

import { sentenceOf } from './ask.js';
import { isSame, lenient } from './binary.js';
import { element, make, onSubmit, setState, setText } from './dom.js';
import { bytes, clock, some } from './format.js';
import { describeKeys } from './keys.js';
import { isError, must, run, send } from './resp.js';
import { keyLink } from './value.js';

const SHOWN = 10;
const SCAN_COUNT = 500;
const SHOW_MS = 1000;

let isRunning = false;
let isStopping = false;

/** @param {string} bucket @param {{ key: Uint8Array }[]} largest */
async function showLargest(bucket, largest) {
  const found = await describeKeys(bucket, largest.map(({ key }) => key));
  element('big-table').hidden = found.length === 0;
  element('big-rows').replaceChildren(...found.map(({ key, type, size, elements }) => make('tr', {},
    make('th', { scope: 'row', class: 'words' }, keyLink({ bucket, key })),
    make('td', {}, type, elements ? make('span', { class: 'soft' }, elements) : null), make('td', { class: 'number' }, size))));
}

/** @param {string} bucket */
async function walk(bucket) {
  /** @type {{ key: Uint8Array, size: number }[]} */
  let largest = [];
  let cursor = '0', seen = 0, total = 0, shownAt = 0;
  do {
    const [next, found] = await run(bucket, 'SCAN', cursor, 'COUNT', SCAN_COUNT);
    cursor = lenient(next);
    // a user who may see only some keys gets longer pages
    for (let first = 0; first < found.length && !isStopping; first += SCAN_COUNT) {
      /** @type {Uint8Array[]} */
      const keys = found.slice(first, first + SCAN_COUNT);
      const { replies } = await send(bucket, keys.map((key) => ['MEMORY', 'USAGE', key]));
      if (replies.every(isError)) must(replies[0]);
      const sized = keys.map((key, index) => ({ key, size: replies[index] })).filter(({ size }) => typeof size === 'number');
      seen += sized.length;
      total += sized.reduce((sum, { size }) => sum + size, 0);
      const fresh = sized.filter(({ key }) => !largest.some((one) => isSame(one.key, key)));
      largest = [...largest, ...fresh].sort((one, other) => other.size - one.size).slice(0, SHOWN);
    }
    setState('big-state', `Searching: ${some(seen, 'key')} so far.`);
    if (performance.now() - shownAt > SHOW_MS) {
      await showLargest(bucket, largest);
      shownAt = performance.now();
    }
  } while (cursor !== '0' && !isStopping);
  await showLargest(bucket, largest);
  setState('big-state', `${isStopping ? 'Stopped after' : 'Searched all'} ${some(seen, 'key')} of bucket ${bucket} at ${clock(Date.now())}. They take about ${bytes(total)}.`);
}

onSubmit('big-choice', async () => {
  isStopping = isRunning;
  if (isRunning) return;
  isRunning = true;
  setText(element('big-start'), 'Stop');
  setState('big-state', 'Searching…');
  await walk(element('big-bucket').value).catch((error) => setState('big-state', sentenceOf(error), true));
  setText(element('big-start'), 'Find');
  isRunning = false;
});

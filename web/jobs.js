// The jobs that were submitted: how many of each wait, and how the others have ended. The node asks all ranges for them, so it is
// asked only while somebody looks, and seldom if the list is long.

import { ask, whileInSight } from './ask.js';
import { element, make, setText, show } from './dom.js';
import { count } from './format.js';
/** @import { Job } from './types.js' */

const LOOK_MS = 2000;
const SHARE = 20; // of the time, at most one part in so many is spent on asking
const FAILED_SHOWN = 5;
const STATES = ['waiting', 'finished', 'failed', 'cancelled'];

/** @param {Job[]} jobs */
function rowsOf(jobs) {
  /** @type {Map<string, number[]>} */
  const numbers = new Map(); // by name: one for each state
  for (const [, name, state] of jobs) {
    if (!numbers.has(name)) numbers.set(name, STATES.map(() => 0));
    numbers.get(name)[STATES.indexOf(state)]++;
  }
  return [...numbers.keys()].sort().map((name) => make('tr', {}, make('th', { scope: 'row' }, name), numbers.get(name).map((number, index) =>
    make('td', { class: 'number' }, make('span', { class: STATES[index] === 'failed' && number > 0 ? 'trouble' : null }, count(number))))));
}

/** @param {Job[]} jobs @param {string} sentence */
function showJobs(jobs, sentence) {
  const failed = jobs.filter(([, , state]) => state === 'failed').slice(-FAILED_SHOWN);
  element('job-table').hidden = jobs.length === 0;
  show(element('job-rows'), rowsOf(jobs));
  setText(element('job-state'), sentence);
  element('job-failed').hidden = failed.length === 0;
  show(element('job-failed-ids'), failed.map(([id]) => make('li', {}, make('code', {}, `JOB RESULT ${id}`))));
}

whileInSight(element('jobs'), async () => {
  const began = performance.now();
  try {
    // not through /resp, which would write a line to the audit log each time
    const { answers: [jobs] } = await ask('/txn', { method: 'POST', body: JSON.stringify({ then: [['JOB', 'LIST']] }) });
    showJobs(jobs, jobs.length === 0 ? 'None was submitted in the last hour.' : '');
  } catch (error) {
    showJobs([], `They cannot be listed: ${error.message}.`);
  }
  return Math.max(LOOK_MS, SHARE * (performance.now() - began));
});

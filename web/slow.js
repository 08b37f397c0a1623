// The slowest commands of this node (/activity). The node samples its commands only while it is asked, so it is asked only while
// somebody looks.

import { ask, whileInSight } from './ask.js';
import { element, make, setText, show } from './dom.js';
import { clock, micros } from './format.js';
import { otherPages } from './nodes.js';
/** @import { Cluster } from './cluster.js' */
/** @import { Activity } from './types.js' */

const LOOK_MS = 2000;
const COMMANDS_NAMED = 3;

/** @param {Activity['commands']} commands */
function longest(commands) {
  const first = commands.slice(0, COMMANDS_NAMED).map((one) => `${one.name.toUpperCase().replace('|', ' ')} (${micros(one.max_us)})`);
  return first.length > 0 ? ` The longest of the last seconds: ${first.join(', ')}.` : '';
}

/** @param {Activity} activity */
function sentenceOf({ node, slow, commands, slow_threshold_us: threshold }) {
  if (slow === null) return 'Your user may not read them: that needs permission for SLOWLOG GET.';
  if (threshold === null && slow.length === 0) return `The slow log is turned off on ${node}.`;
  if (slow.length === 0) return `No command kept ${node} busy for ${micros(threshold)} or more in the last 10 minutes.` + longest(commands);
  return `On ${node} in the last 10 minutes, the slowest first.`;
}

/** @param {string} sentence @param {Activity['slow']} slow */
function showSlow(sentence, slow) {
  setText(element('slow-state'), sentence);
  element('slow-table').hidden = slow.length === 0;
  show(element('slow-rows'), slow.map((one) => make('tr', {},
    make('td', {}, clock(one.at_ms)), make('td', { class: 'number' }, micros(one.duration_us)),
    make('td', { class: 'words' }, make('code', {}, one.command), make('span', { class: 'soft' }, [one.name, one.address].filter(Boolean).join(', '))))));
}

// There is news of the cluster.
/** @param {Cluster} cluster */
export function showOtherSlowLogs(cluster) {
  const pages = otherPages(cluster, '#slow');
  show(element('slow-pages'), make('p', {}, pages.length > 0 ? ['The other nodes show their own: ', pages, '.'] : null).childNodes);
}

whileInSight(element('slow'), async () => {
  try {
    const activity = await ask('/activity');
    showSlow(sentenceOf(activity), activity.slow ?? []);
  } catch (error) {
    showSlow(`They cannot be read: ${error.message}.`, []);
  }
  return LOOK_MS;
});

// Tries a query on a search index, with FT.SEARCH.

import { sentenceOf } from './ask.js';
import { bytesOf, escaped, lineOf, unescaped, wordsOf } from './binary.js';
import { element, make, onSubmit, setState, setText, show, table } from './dom.js';
import { count, micros, some } from './format.js';
import { member, run } from './resp.js';
import { keyLink } from './value.js';
/** @import { Reply } from './types.js' */

const PAGE = 10;
const LETTERS_MAX = 200; // of one field

let first = 0; // of the page
let searches = 0; // only the last one is shown

/** @param {Reply} reply */
const textOf = (reply) => lineOf(bytesOf(reply), LETTERS_MAX);
const chosen = () => ({ bucket: element('search-bucket').value, index: unescaped(element('search-index').value) });

async function describeIndex() {
  const { bucket, index } = chosen();
  const info = await run(bucket, 'FT.INFO', index);
  const fields = member(info, 'attributes').map((/** @type {Reply} */ one) => `@${textOf(member(one, 'attribute'))} ${textOf(member(one, 'type'))}`);
  setText(element('search-fields'), `${some(Number(textOf(member(info, 'num_docs'))), 'document')} with ${fields.join(', ')}`);
}

async function listIndexes() {
  /** @type {string[]} */
  const names = (await run(element('search-bucket').value, 'FT._LIST')).map((/** @type {Reply} */ name) => escaped(bytesOf(name))).sort();
  const select = element('search-index'), before = select.value;
  show(select, names.map((name) => make('option', { value: name }, name)));
  select.value = names.includes(before) ? before : names[0];
  element('search-run').disabled = names.length === 0;
  if (names.length === 0) setText(element('search-fields'), 'This bucket has no index. FT.CREATE makes one.');
  else await describeIndex();
}

/** @param {string} bucket @param {Reply} result */
function rowOf(bucket, result) {
  const score = member(result, 'score');
  /** @type {Reply[][]} */
  const fields = [...(score === undefined ? [] : [['score', score]]), ...member(result, 'extra_attributes')?.pairs ?? []];
  return make('tr', {}, make('th', { scope: 'row', class: 'words' }, keyLink({ bucket, key: bytesOf(member(result, 'id')) })),
    make('td', { class: 'words' }, fields.map(([name, value]) => make('div', {}, make('span', { class: 'name' }, textOf(name) + ' '), make('code', {}, textOf(value))))));
}

/** @param {number} from */
async function search(from) {
  const { bucket, index } = chosen(), own = ++searches, began = performance.now();
  let rows = [], total = 0;
  try {
    const options = wordsOf(element('search-options').value), isPaged = !options.some((word) => /^limit$/i.test(escaped(word)));
    const reply = await run(bucket, 'FT.SEARCH', index, element('search-query').value || '*', ...options, ...(isPaged ? ['LIMIT', from, PAGE] : []));
    if (own !== searches) return;
    const found = member(reply, 'total_results');
    rows = member(reply, 'results').map((/** @type {Reply} */ result) => rowOf(bucket, result));
    total = isPaged ? found : 0;
    setState('search-state', `${some(found, 'document')} found in ${micros((performance.now() - began) * 1000)}` +
      (total > PAGE ? `; ${count(from + 1)} to ${count(from + rows.length)} are shown.` : '.'));
  } catch (error) {
    if (own !== searches) return;
    setState('search-state', sentenceOf(error), true);
  }
  first = from;
  element('search-results').replaceChildren(...(rows.length > 0 ? [table(['Key', 'Fields'], rows)] : []));
  element('search-pages').hidden = total <= PAGE;
  element('search-back').disabled = first === 0;
  element('search-next').disabled = first + PAGE >= total;
}

/** @param {() => Promise<void>} read */
const told = (read) => () => read().catch((error) => setText(element('search-fields'), sentenceOf(error)));

onSubmit('search-choice', () => search(0));
element('search-back').addEventListener('click', () => search(first - PAGE));
element('search-next').addEventListener('click', () => search(first + PAGE));
element('search-bucket').addEventListener('change', told(listIndexes));
element('search-index').addEventListener('change', told(describeIndex));
element('search').addEventListener('command', told(listIndexes));
new IntersectionObserver((entries) => entries.at(-1).isIntersecting && told(listIndexes)()).observe(element('search'));

// Finds the sections that contain all words of the query. MkDocs' own search drops GET as a stop word, and takes the
// dashes of a flag for operators.
/* global document, window */
'use strict';

const RESULTS_MAX = 50;
const EXCERPT_SIZE = 220;
const input = document.getElementById('mkdocs-search-query');
const results = document.getElementById('mkdocs-search-results');

/** @type {{location: string, title: string, text: string}[]} */
const entries = window.searchIndex.docs;
const pageTitles = new Map(entries.map(({ location, title }) => [location, title]));
const sections = entries.filter(({ location }) => location.includes('#'));

/** A heading that is the query comes first. The reference goes before other pages, and these before the history. */
function score(/** @type {typeof entries[0]} */ section, /** @type {string[]} */ words) {
  const title = section.title.toLowerCase();
  const text = section.text.toLowerCase();
  const name = words.join(' ').replace(/^--|^duramen_/, '').replaceAll('_', '-');
  if (!words.every((word) => title.includes(word) || text.includes(word))) return 0;
  const mentions = Math.min(text.split(words.join(' ')).length, 5);
  const weight = /^(decisions|formats|CHANGELOG)/.test(section.location) ? 0.5 : 1;
  const named = (title === name ? 200 : title === `duramen ${name}` ? 150 : 0) * (section.location.startsWith('reference/') ? 1 : 0.5);
  return weight * (named + 10 * words.filter((word) => title.includes(word)).length + mentions);
}

function element(/** @type {string} */ tag, /** @type {(string | Node)[]} */ ...children) {
  const made = document.createElement(tag);
  made.append(...children);
  return made;
}

function show() {
  const words = input.value.toLowerCase().split(/\s+/).filter(Boolean);
  const found = sections.map((section) => ({ ...section, score: words.length && score(section, words) }))
    .filter((section) => section.score > 0).sort((one, other) => other.score - one.score);
  results.replaceChildren(element('p', `Sections found: ${found.length}`), ...found.slice(0, RESULTS_MAX).map(({ location, title, text }) => {
    const first = title.toLowerCase().includes(words[0]) ? 0 : text.toLowerCase().indexOf(words[0]);
    const start = text.lastIndexOf(' ', first - EXCERPT_SIZE / 3) + 1;
    const link = Object.assign(element('a', title), { href: location });
    return element('article', element('h3', link, element('small', pageTitles.get(location.split('#')[0]) ?? '')),
      element('p', (start > 0 ? '…' : '') + text.slice(start, start + EXCERPT_SIZE) + (text.length > start + EXCERPT_SIZE ? '…' : '')));
  }));
}

input.value = new URLSearchParams(window.location.search).get('q') ?? '';
input.addEventListener('input', show);
input.focus();
show();

// Elements in one call, and a page that changes only where it differs.

/** @import { Attributes, Child, ElementOf } from './types.js' */

/** @template {string} Id @param {Id} id */
export const element = (id) => /** @type {ElementOf<Id>} */ (document.getElementById(id));

/** @param {Child} child @returns {(Node | string)[]} */
const flattened = (child) => (Array.isArray(child) ? child.flatMap(flattened) : child === null || child === undefined ? [] : [child]);

/** @template {Element} Made @param {Made} made @param {Attributes} attributes @param {Child[]} children */
function fill(made, attributes, children) {
  for (const [name, value] of Object.entries(attributes)) {
    if (value !== null && value !== undefined && value !== false) made.setAttribute(name, String(value));
  }
  made.append(...flattened(children));
  return made;
}

/** @param {string} name @param {Attributes} [attributes] @param {...Child} children */
export function make(name, attributes = {}, ...children) {
  return fill(document.createElement(name), attributes, children);
}

/** @param {string} name @param {Attributes} [attributes] @param {...Child} children */
export function draw(name, attributes = {}, ...children) {
  return fill(document.createElementNS('http://www.w3.org/2000/svg', name), attributes, children);
}

/** @param {Child} label @param {() => unknown} action @param {Attributes} [attributes] */
export function button(label, action, attributes = {}) {
  const made = make('button', { type: 'button', ...attributes }, label);
  made.addEventListener('click', action);
  return made;
}

/** @param {string[]} columns @param {Element[]} rows */
export const table = (columns, rows) => make('div', { class: 'scroll', tabindex: 0 }, make('table', {},
  make('thead', {}, make('tr', {}, columns.map((column) => make('th', { scope: 'col' }, column)))), make('tbody', {}, rows)));

/** @param {string} id of a form @param {() => unknown} action */
export function onSubmit(id, action) {
  element(id).addEventListener('submit', (event) => {
    event.preventDefault();
    action();
  });
}

/** @param {Node[]} nodes */
export const listed = (nodes) => nodes.flatMap((node, index) => (index === 0 ? [node] : [', ', node]));

// The children of a <dl>, without those pairs that have no value.
/** @param {[string, Child][]} pairs */
export function facts(pairs) {
  return pairs.filter(([, value]) => value !== null && value !== undefined)
    .flatMap(([name, value]) => [make('dt', {}, name), make('dd', {}, value)]);
}

/** @param {number} value @param {number} most @param {string} text */
export function bar(value, most, text) {
  return [text, make('progress', { max: 1, value: most > 0 ? Math.min(1, value / most).toFixed(3) : 0, 'aria-hidden': 'true' })];
}

// What is the same already is left alone: a screen reader says only what is new, and focus and selection stay.
/** @param {Node} node @param {string} text */
export function setText(node, text) {
  if (node.textContent !== text) node.textContent = text;
}

// The line that says how a section is doing.
/** @param {string} id @param {string} text */
export function setState(id, text, isTrouble = false) {
  setText(element(id), text);
  element(id).className = isTrouble ? 'state-line trouble' : 'state-line soft';
}

/** @param {ChildNode} old @param {ChildNode} fresh */
function patch(old, fresh) {
  if (old.nodeName !== fresh.nodeName) return old.replaceWith(fresh);
  if (!(old instanceof Element && fresh instanceof Element)) {
    setText(old, fresh.textContent);
    return undefined;
  }
  for (const { name } of [...old.attributes]) if (!fresh.hasAttribute(name)) old.removeAttribute(name);
  for (const { name, value } of [...fresh.attributes]) if (old.getAttribute(name) !== value) old.setAttribute(name, value);
  if ('value' in old && 'value' in fresh && old.value !== fresh.value) old.value = fresh.value;
  return show(old, fresh.childNodes);
}

// Makes the children of `parent` equal to `children`.
/** @param {Element} parent @param {Iterable<ChildNode>} children */
export function show(parent, children) {
  const fresh = [...children];
  while (parent.childNodes.length > fresh.length) parent.lastChild.remove();
  const old = [...parent.childNodes];
  fresh.forEach((child, index) => (index < old.length ? patch(old[index], child) : parent.append(child)));
}

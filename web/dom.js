// Elements in one call, and a page that changes only where it differs.

export const element = (id) => document.getElementById(id);

// A child may be a text, an element, or nothing.
function fill(made, attributes, children) {
  for (const [name, value] of Object.entries(attributes)) {
    if (value !== null && value !== undefined && value !== false) made.setAttribute(name, value);
  }
  made.append(...children.flat(Infinity).filter((child) => child !== null && child !== undefined));
  return made;
}

export function make(name, attributes = {}, ...children) {
  return fill(document.createElement(name), attributes, children);
}

export function draw(name, attributes = {}, ...children) {
  return fill(document.createElementNS('http://www.w3.org/2000/svg', name), attributes, children);
}

export const listed = (nodes) => nodes.flatMap((node, index) => (index === 0 ? [node] : [', ', node]));

// The children of a <dl>, without those pairs that have no value.
export function facts(pairs) {
  return pairs.filter(([, value]) => value !== null && value !== undefined)
    .flatMap(([name, value]) => [make('dt', {}, name), make('dd', {}, value)]);
}

export function bar(value, most, text) {
  return [text, make('progress', { max: 1, value: most > 0 ? Math.min(1, value / most).toFixed(3) : 0, 'aria-hidden': 'true' })];
}

// What is the same already is left alone: a screen reader says only what is new, and focus and selection stay.
export function setText(node, text) {
  if (node.textContent !== text) node.textContent = text;
}

function patch(old, fresh) {
  if (old.nodeName !== fresh.nodeName) return old.replaceWith(fresh);
  if (old.nodeType === Node.TEXT_NODE) {
    if (old.data !== fresh.data) old.data = fresh.data;
    return undefined;
  }
  for (const { name } of [...old.attributes]) if (!fresh.hasAttribute(name)) old.removeAttribute(name);
  for (const { name, value } of [...fresh.attributes]) if (old.getAttribute(name) !== value) old.setAttribute(name, value);
  if ('value' in fresh && old.value !== fresh.value) old.value = fresh.value;
  return show(old, fresh.childNodes);
}

// Makes the children of `parent` equal to `children`.
export function show(parent, children) {
  const fresh = [...children];
  while (parent.childNodes.length > fresh.length) parent.lastChild.remove();
  const old = [...parent.childNodes];
  fresh.forEach((child, index) => (index < old.length ? patch(old[index], child) : parent.append(child)));
}

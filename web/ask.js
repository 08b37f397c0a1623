// Questions to the node that serves the page.

const PATIENCE_MS = 10000;

// `status` is that of HTTP, 0 if there was no answer. The message is a sentence for the page.
export class Refusal extends Error {
  /** @param {number} status @param {string} message */
  constructor(status, message) {
    super(message);
    this.status = status;
  }
}

/** @returns {never} */
function silence() {
  throw new Refusal(0, 'the node does not answer');
}

// Any error, as a sentence for the page.
/** @param {Error & { status?: number }} error */
export function sentenceOf({ status, message }) {
  return (status === 403 ? 'Your user lacks a permission: ' + message : message.replace(/^./, (first) => first.toUpperCase())).replace(/\.?$/, '.');
}

// The node's answer, if it has succeeded. Throws a Refusal.
/** @param {string} path @param {RequestInit} options */
export async function request(path, options) {
  // with the origin: the page's own address may hold a password, and fetch() takes none
  const answer = await fetch(location.origin + path, options).catch(silence);
  if (answer.ok) return answer;
  let message = `the node answers with HTTP status ${answer.status}`;
  try {
    ({ message } = (await answer.json()).error);
  } catch { /* it was not the node that answered */ }
  throw new Refusal(answer.status, answer.status === 401 ? 'the node asks for a password: load the page again to log in' : message);
}

// The answer's JSON, null if it has none. Throws a Refusal.
/** @param {string} path @param {RequestInit} [options] */
export async function ask(path, options = {}) {
  const text = await (await request(path, { signal: AbortSignal.timeout(PATIENCE_MS), ...options })).text().catch(silence);
  return text === '' ? null : JSON.parse(text);
}

// Calls look() again and again, one call at a time, and only while somebody can see the section. look() returns how many
// milliseconds the next call shall wait. From when it was last seen until the next answer, the section has the class "old".
/** @param {Element} section @param {() => Promise<number>} look */
export function whileInSight(section, look) {
  let inSight = false;
  let asking = false;
  let asked = false;
  /** @type {number | null} */
  let timer = null;
  const isSeen = () => inSight && !document.hidden;
  /** @param {number} ms */
  const lookIn = (ms) => {
    clearTimeout(timer);
    timer = setTimeout(async () => {
      if (asking || !isSeen()) return;
      asking = asked = true;
      const pause = await look();
      asking = false;
      section.classList.toggle('old', !isSeen());
      lookIn(pause);
    }, ms);
  };
  const onSight = () => {
    if (!isSeen() && asked) section.classList.add('old');
    lookIn(0);
  };
  document.addEventListener('visibilitychange', onSight);
  new IntersectionObserver((entries) => {
    inSight = entries.at(-1).isIntersecting;
    onSight();
  }).observe(section);
}

// The page's line to its node: follows /status/stream, and knows whether what was heard last is still true
// (docs/decisions/0074-the-page-shows-nothing-old.md).
//
// A browser has few connections to a host, so a tab that nobody sees gives its stream up. It asks for /status now and then instead,
// because its title is still read. So does a page whose stream is refused.

import { ask } from './ask.js';
/** @import { Status } from './types.js' */

const SILENCE_MS = 3000; // news comes every second
const GIVE_UP_MS = 7000; // after that; a large report may be on its way over a slow line
const AGAIN_MS = 1000;
const HIDDEN_MS = 5000;

export class Contact {
  // onNews(report, whole): the node has spoken. onLost(why): what it has said is old now; `why` is its refusal, or null.
  /** @param {(report: Status, whole: boolean) => void} onNews @param {(why: string | null) => void} onLost */
  constructor(onNews, onLost) {
    this.onNews = onNews;
    this.onLost = onLost;
    this.source = null;
    this.timer = null; // the one thing that is waited for: the end of a silence, or the next attempt
    this.attempt = 0;
    document.addEventListener('visibilitychange', () => this.begin());
  }

  /** @param {number} ms @param {() => void} then */
  later(ms, then) {
    clearTimeout(this.timer);
    this.timer = setTimeout(then, ms);
  }

  hangUp() {
    clearTimeout(this.timer);
    this.source?.close();
    this.source = null;
    this.attempt++;
  }

  begin() {
    this.hangUp();
    if (document.hidden) this.later(AGAIN_MS, () => this.poll());
    else this.follow();
  }

  /** @param {string | null} why */
  lose(why) {
    this.hangUp();
    this.onLost(why);
    this.later(AGAIN_MS, () => this.begin());
  }

  follow() {
    const source = this.source = new EventSource('/status/stream');
    const awaitNews = () => this.later(SILENCE_MS, () => {
      this.onLost(null);
      this.later(GIVE_UP_MS, () => this.begin());
    });
    /** @param {MessageEvent<string>} event */
    const take = (event) => {
      this.onNews(JSON.parse(event.data), event.type === 'status');
      awaitNews();
    };
    source.addEventListener('status', take);
    source.addEventListener('change', take);
    // a stream that was refused does not say why
    source.addEventListener('error', () => (source.readyState === EventSource.CLOSED ? this.poll() : this.lose(null)));
    awaitNews();
  }

  async poll() {
    this.hangUp();
    const { attempt } = this;
    let report;
    try {
      report = await ask('/status', { signal: AbortSignal.timeout(SILENCE_MS) });
    } catch (error) {
      if (attempt === this.attempt) this.lose(error.status ? error.message : null);
      return;
    }
    if (attempt !== this.attempt) return;
    this.later(document.hidden ? HIDDEN_MS : AGAIN_MS, () => this.begin());
    this.onNews(report, true);
  }
}

// Small charts over time. Where nothing was heard there is a gap, never a line.

import { draw, element, setText } from './dom.js';
/** @import { Axis, Sample } from './types.js' */

const WIDTH = 300;
const HEIGHT = 40;

// The samples in unbroken runs. One ends where a value is not known, or where samples are more than axis.gap apart.
/** @param {Sample[]} samples @param {Axis} axis @param {(sample: Sample) => unknown} valueOf */
export function runsOf(samples, axis, valueOf) {
  /** @type {Sample[][]} */
  const runs = [];
  let before = null;
  for (const sample of samples) {
    const known = (valueOf(sample) ?? null) !== null;
    if (known && (before === null || sample.at_ms - before.at_ms > axis.gap)) runs.push([]);
    if (known) runs.at(-1).push(sample);
    before = known ? sample : null;
  }
  return runs;
}

export class Chart {
  // valueOf(sample) is a number, or null if it is not known; text(number) says it.
  /** @param {string} name @param {(value: number) => string} text @param {(sample: Sample) => number | null} valueOf */
  constructor(name, text, valueOf) {
    this.value = element('v-' + name);
    this.peak = element('p-' + name);
    this.text = text;
    this.valueOf = valueOf;
    this.line = draw('path', { class: 'line' });
    this.area = draw('path', { class: 'area' });
    const svg = element('c-' + name);
    svg.setAttribute('viewBox', `0 0 ${WIDTH} ${HEIGHT}`);
    svg.setAttribute('preserveAspectRatio', 'none');
    svg.append(this.area, this.line);
  }

  // `present`: the sample of this moment, or null. axis.share(at_ms) is 0 at the left end and 1 at the right.
  /** @param {Sample[]} samples @param {Sample | null} present @param {Axis} axis */
  show(samples, present, axis) {
    const value = present === null ? null : this.valueOf(present);
    const runs = runsOf(samples, axis, this.valueOf);
    const top = Math.max(0, ...runs.flat().map(this.valueOf));
    /** @param {Sample} sample */
    const x = (sample) => (axis.share(sample.at_ms) * WIDTH).toFixed(1);
    /** @param {Sample} sample */
    const y = (sample) => (HEIGHT - 1 - (top > 0 ? this.valueOf(sample) / top : 0) * (HEIGHT - 4)).toFixed(1);
    // h0 makes a dot of a sample that stands alone
    const lines = runs.map((run) => 'M' + run.map((sample) => `${x(sample)} ${y(sample)}`).join('L') + 'h0');
    setText(this.value, value === null ? '–' : this.text(value));
    setText(this.peak, top > 0 ? 'max ' + this.text(top) : '');
    this.line.setAttribute('d', lines.join(''));
    this.area.setAttribute('d', lines.map((line, index) => `${line}V${HEIGHT}H${x(runs[index][0])}Z`).join(''));
  }
}

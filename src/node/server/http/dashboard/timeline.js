// Bars on a line of time.

import { h } from './dom.js';
import { timeOfDay } from './format.js';

/** @import { PastHold } from './replies.js' */
/** @typedef {[className: string, from: number, to: number, title?: string]} Bar */

/** @param {...string} labels */
export const axis = (...labels) => h('div', 'axis', labels.map(label => h('span', '', label)));

/**
 * Bars on a line that runs from `start` to `end`.
 * @param {number} start
 * @param {number} end
 * @param {Bar[]} bars
 */
export function track(start, end, bars) {
    const percent = (/** @type {number} */ ms) => `${100 * ms / Math.max(1, end - start)}%`;
    return h('div', 'track', bars.map(([className, from, to, title]) =>
        h('i', { class: className, title, vars: { start: percent(from - start), length: percent(to - from) } })));
}

/** @param {PastHold} hold */
function barsOf({ 'taken-at': takenAt, 'ended-at': endedAt, 'blocked-until': blockedUntil, ...hold }) {
    /** @type {Bar[]} */
    const bars = [['wait', takenAt - hold['waited-ms'], takenAt], [hold.end, takenAt, endedAt]];
    if (blockedUntil) bars.unshift(['blocked', endedAt, blockedUntil, 'Revoked, but still taken']);
    return bars;
}

/** A common time axis for these holds and their waits. @param {PastHold[]} holds */
export function timeline(holds) {
    const bars = holds.flatMap(barsOf);
    const start = Math.min(...bars.map(([, from]) => from));
    const end = Math.max(...bars.map(([, , to]) => to));
    return {
        axis: () => axis(timeOfDay(start), timeOfDay(end)),
        /** @param {PastHold} hold */
        track: hold => track(start, end, barsOf(hold)),
    };
}

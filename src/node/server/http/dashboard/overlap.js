// Explains a hold whose holder returned after its lease: who else had the lock meanwhile, and what to change.

import { h } from './dom.js';
import { ownerAndClient } from './elements.js';
import { duration, timeOfDay } from './format.js';
import { axis, track } from './timeline.js';

/** @import { Content } from './dom.js' */
/** @import { LateHold, Overlap, Party, PastHold } from './replies.js' */

/** @param {PastHold} hold @returns {hold is LateHold} */
export const isLate = hold => hold.late !== undefined;

/** @param {PastHold} hold @returns {hold is Overlap} */
export const isOverlap = hold => hold.late === 'overlap';

/** @param {Overlap} hold @returns {Party} */
export const secondHolder = hold => ({
    owner: hold['next-owner'],
    'client-name': hold['next-client-name'],
    'client-addr': hold['next-client-addr'],
});

/** @param {LateHold} hold @returns {Content} */
export function lateReport(hold) {
    const { 'took-ms': tookMs, 'watchdog-command': command } = hold;
    const what = isOverlap(hold)
        ? 'The first holder had not released the lock when the second acquired it. '
        : 'The server saw no other holder before this one returned. ';
    return [
        h('p', '', what,
            `Its lease was ${duration(hold['lease-ms'])}, and it returned after ${duration(tookMs)}. ${hold.remedy}.`),
        command && h('p', '', 'Or let the server extend it: ', h('code', '', command), h('br', ''),
            `${hold['watchdog-costs']}.`),
        isOverlap(hold) && lanes(hold),
    ];
}

/** @param {Overlap} hold */
function lanes(hold) {
    const { 'took-ms': tookMs, 'held-ms': heldMs } = hold;
    const enteredMs = tookMs - hold['overlap-ms'];
    return h('div', 'lanes',
        h('span', '', ownerAndClient(hold)),
        track(0, tookMs, [
            ['', 0, heldMs, 'Within the lease'],
            ['expired', heldMs, tookMs, 'After the lease'],
            ['both', enteredMs, tookMs, 'From the second grant until the first holder returned'],
        ]),
        h('span', '', ownerAndClient(secondHolder(hold))),
        track(0, tookMs, [['entered', enteredMs, tookMs, 'The second holder entered here']]),
        axis(`taken ${timeOfDay(hold['taken-at'])}`, `returned ${timeOfDay(hold['returned-at'])}`));
}

// Holds that have ended: the view History, and the short list in the details of a lock or a name.

import * as api from './api.js';
import { h } from './dom.js';
import { client, database, name, note, owner, ownerAndClient, whenLoaded } from './elements.js';
import { commas, duration, timeOfDay } from './format.js';
import { shortened } from './names.js';
import { poll } from './polling.js';
import { search } from './search.js';
import { cell, clientCell, rowCount, table } from './table.js';

/** @import { PastHold } from './replies.js' */
/** @import { Route } from './route.js' */

export const EARLIER_HOLDS = 10;
/** @type {Record<string, string | undefined>} */
const LATE = { overlap: 'overlap', 'outlived-lease': 'outlived its lease' };

/** @param {PastHold} hold */
const identify = hold => JSON.stringify([hold.db, hold.key, hold.owner, hold['ended-at']]);

/** @param {Route} route */
export function historyView(route) {
    const part = poll('history', search(route, rowCount(route), api.history, identify));
    return whenLoaded(part, holds => {
        const times = timeline(holds);
        return table(route, holds, {
            columns: [
                ['Key', 18], ['Owner', 18], ['Client', 14], ['Taken at', 9], ['Held for', 10], ['End', 14],
                [holds.length > 0 && times.axis(), 17],
            ],
            empty: 'The history is empty.',
            isCurrent: part.isCurrent,
            rows: hold => h('tr', { key: identify(hold) },
                cell('', 'key wide', name(hold.key), note(database(hold))),
                cell('Owner', 'owner wide', owner(hold.owner)),
                clientCell(hold),
                cell('Taken at', '', timeOfDay(hold['taken-at'])),
                cell('Held for', '', duration(hold['held-ms']), note(waited(hold))),
                cell('End', 'client', ending(hold), note(aboutEnd(hold))),
                cell('', 'wide', times.track(hold))),
        });
    });
}

/**
 * @param {PastHold[]} all
 * @param {boolean} showsKeys
 */
export function earlierHolds(all, showsKeys) {
    const holds = all.slice(0, EARLIER_HOLDS);
    if (!holds.length) return h('p', 'quiet', 'No earlier holds.');

    const times = timeline(holds);
    const items = holds.map(hold => h('li', { key: identify(hold) },
        h('span', '', timeOfDay(hold['taken-at'])),
        h('span', '', showsKeys && [h('b', '', name(hold.key)), ' '], ownerAndClient(hold)),
        h('span', 'end', commas(waited(hold), `held ${duration(hold['held-ms'])}`), ', ', ending(hold), ' ',
            aboutEnd(hold)),
        times.track(hold)));
    return h('ul', 'holds', items, h('li', '', times.axis()));
}

/** @param {PastHold} hold */
const waited = hold => hold['waited-ms'] ? `waited ${duration(hold['waited-ms'])}` : '';

/** @param {PastHold} hold */
const ending = hold =>
    h('span', hold.late === 'overlap' ? 'bad' : hold.end, LATE[hold.late ?? ''] ?? hold.end.replace('-', ' '));

/** @param {PastHold} hold */
function aboutEnd(hold) {
    if (hold['took-ms'] !== undefined) return `returned after ${duration(hold['took-ms'])}`;
    if (!['forced', 'revoked'].includes(hold.end) || !hold['by-user']) return '';
    return `by the user ${shortened(hold['by-user'])} (${client(hold['by-name'], hold['by-addr'])})`;
}

/** A common time axis for these holds and their waits. @param {PastHold[]} holds */
function timeline(holds) {
    const start = Math.min(...holds.map(hold => hold['taken-at'] - hold['waited-ms']));
    const end = Math.max(...holds.map(hold => hold['ended-at']));
    return {
        axis: () => axis(timeOfDay(start), timeOfDay(end)),
        /** @param {PastHold} hold */
        track: hold => track(start, end, [
            ['wait', hold['taken-at'] - hold['waited-ms'], hold['taken-at']],
            [hold.end, hold['taken-at'], hold['ended-at']],
        ]),
    };
}

/** @param {...string} labels */
export const axis = (...labels) => h('div', 'axis', labels.map(label => h('span', '', label)));

/**
 * Bars on a line that runs from `start` to `end`.
 * @param {number} start
 * @param {number} end
 * @param {[className: string, from: number, to: number, title?: string][]} bars
 */
export function track(start, end, bars) {
    const percent = (/** @type {number} */ ms) => `${100 * ms / Math.max(1, end - start)}%`;
    return h('div', 'track', bars.map(([className, from, to, title]) =>
        h('i', { class: className, title, vars: { start: percent(from - start), length: percent(to - from) } })));
}

// Holds that have ended: the view History, and the short list in the details of a lock or a name.
//
// The first page shows the newest holds, and refreshes. The older pages come from one copy of all that the server has,
// because a busy server would shift them, and then forget them, while the user reads.

import * as api from './api.js';
import { h } from './dom.js';
import { client, database, doubt, ending, name, note, owner, ownerAndClient, whenLoaded } from './elements.js';
import { commas, duration, number, timeOfDay } from './format.js';
import { shortened } from './names.js';
import { isLate, isOverlap, lateReport, secondHolder } from './overlap.js';
import { ONCE, poll } from './polling.js';
import { hrefOf } from './route.js';
import { toggle } from './screen.js';
import { search } from './search.js';
import { cell, clientCell, openingCell, rowCount, table, wideRow } from './table.js';
import { timeline } from './timeline.js';

/** @import { Content } from './dom.js' */
/** @import { History, PastHold } from './replies.js' */
/** @import { Route } from './route.js' */
/** @import { Column } from './table.js' */

export const EARLIER_HOLDS = 10;
const PAGE_ROWS = api.COUNT_MAX;
const WHY_INCOMPLETE = 'Earlier holds may be missing, because the server keeps only a few thousand of each kind, and '
    + 'none from before a restart or from another leader.';
const NOT_RECORDED = 'The history lacks the keys that you may not read, and those that the server did not know to be '
    + 'locks, such as a string of SET NX that ended while nobody waited for it.';
/** @type {Record<string, string | undefined>} */
const LATE = { overlap: 'overlap', 'outlived-lease': 'outlived its lease' };

/** @type {Set<string>} */
const opened = new Set();
/** The first page as the user has left it, because a busy server has newer holds by now. */
let firstPage = { href: '', holds: /** @type {PastHold[]} */ ([]) };

/** @param {PastHold} hold */
const identify = hold => JSON.stringify([hold.db, hold.key, hold.owner, hold['ended-at']]);

/** @param {History} history */
const sinceText = ({ since }) => ` since ${timeOfDay(since)}`;

/** @param {History} history */
const completeness = history => `Complete${sinceText(history)} for the known locks that you may read.`;

/** @param {Route} route */
export function historyView(route) {
    const list = route.overlaps ? api.overlaps : api.history;
    const part = route.page
        ? poll(`all of the history ${hrefOf({ ...route, page: 0 })}`, search(route, Infinity, list, identify), ONCE)
        : poll(`history ${route.overlaps}`, search(route, rowCount(route), list, identify));

    const onchange = () => location.assign(hrefOf({ ...route, overlaps: !route.overlaps, page: 0 }));
    return [
        h('label', 'footnote', h('input', { type: 'checkbox', checked: Boolean(route.overlaps), onchange }),
            'Only overlaps'),
        whenLoaded(part, history => [
            h('p', 'footnote', h('b', '', completeness(history)), ' ', WHY_INCOMPLETE),
            route.page ? olderPage(route, history, part.loadedAt) : newestPage(route, history, part.isCurrent),
        ]),
    ];
}

/**
 * @param {Route} route
 * @param {number} page
 * @param {string} text
 */
const pageLink = (route, page, text) =>
    h('a', { key: text, href: hrefOf({ ...route, page }), onclick: () => scrollTo(0, 0) }, text);

/**
 * @param {Route} route
 * @param {History} history
 * @param {boolean} isCurrent
 */
function newestPage(route, history, isCurrent) {
    const [what, typed] = [route.overlaps ? 'overlap' : 'hold', route.text.trim()];
    const which = typed && ` with the ${route.field} “${typed}”`;
    const nothing = `No known ${what}${which} has ended${sinceText(history)}.`;
    const rest = h('p', 'pages', pageLink(route, 1, 'Older holds'));
    firstPage = { href: hrefOf(route), holds: history.found };
    const texts = { empty: nothing, noMatch: nothing, unseen: NOT_RECORDED };
    return table(route, history.found, { ...layoutOf(history.found), ...texts, rest, isCurrent });
}

/**
 * The first page as it was shown, and then the holds that follow it in a later copy of the history.
 * @param {Route} route
 * @param {PastHold[]} copy
 */
function continued(route, copy) {
    const { href, holds } = firstPage;
    if (href !== hrefOf({ ...route, page: 0 }) || holds.length !== PAGE_ROWS) return copy;

    // An owner can end several holds of one key within a millisecond, and these look alike.
    const last = holds[PAGE_ROWS - 1];
    const lastId = identify(last);
    const placesIn = (/** @type {PastHold[]} */ all) => all.flatMap((hold, at) => identify(hold) === lastId ? at : []);
    const end = placesIn(copy).at(placesIn(holds).length - 1);
    const older = end === undefined ? copy.filter(hold => hold['ended-at'] < last['ended-at']) : copy.slice(end + 1);
    return [...holds, ...older];
}

/**
 * @param {Route} route
 * @param {History} history
 * @param {number} loadedAt
 */
function olderPage(route, history, loadedAt) {
    // The server may have forgotten all older holds since the link was shown.
    const found = continued(route, history.found);
    const lastPage = Math.max(1, Math.ceil(found.length / PAGE_ROWS) - 1);
    const page = Math.min(route.page ?? 1, lastPage);
    const skipped = page * PAGE_ROWS;
    const holds = found.slice(skipped, skipped + PAGE_ROWS);

    const range = `${number(skipped + 1)} to ${number(skipped + holds.length)} of ${number(found.length)}`;
    const links = h('p', 'pages',
        pageLink(route, page - 1, 'Newer holds'),
        holds.length > 0 && h('span', 'quiet', `${range}, as of ${timeOfDay(loadedAt)}`),
        page < lastPage && pageLink(route, page + 1, 'Older holds'));
    const nothing = 'The server has no older holds.';
    const layout = { ...layoutOf(holds), empty: nothing, noMatch: nothing, isWhole: true };
    return [links, table(route, holds, layout), links];
}

/** @param {PastHold[]} holds */
function layoutOf(holds) {
    const times = timeline(holds);
    /** @type {Column[]} */
    const columns = [
        ['Key', 18], ['Owner', 18], ['Client', 14], ['Taken at', 9], ['Held for', 10], ['End', 14],
        [holds.length > 0 && times.axis(), 17],
    ];

    /** @param {PastHold} hold */
    function rows(hold) {
        const id = identify(hold);
        return [
            h('tr', { key: id },
                isLate(hold)
                    ? openingCell(hold.key, database(hold), opened.has(id), () => toggle(opened, id))
                    : cell('', 'key wide', name(hold.key), note(commas(database(hold), doubt(hold)))),
                cell(hold.unconfirmed ? 'Value' : 'Owner', 'owner wide', owner(hold.owner)),
                clientCell(hold),
                cell('Taken at', '', timeOfDay(hold['taken-at'])),
                cell('Held for', '', duration(hold['held-ms']), note(waited(hold))),
                cell('End', 'client', endOf(hold), h('small', '', aboutEnd(hold))),
                cell('', 'wide', times.track(hold))),
            isLate(hold) && opened.has(id) && wideRow('detail', id, columns, h('div', 'late', lateReport(hold))),
        ];
    }

    return { columns, rows };
}

/**
 * @param {History} history
 * @param {boolean} showsKeys
 */
export function earlierHolds(history, showsKeys) {
    const holds = history.found.slice(0, EARLIER_HOLDS);
    if (!holds.length) return h('p', 'quiet', `No earlier hold is known${sinceText(history)}.`, note(NOT_RECORDED));

    const times = timeline(holds);
    const items = holds.map(hold => h('li', { key: identify(hold) },
        h('span', '', timeOfDay(hold['taken-at'])),
        h('span', '', showsKeys && [h('b', '', name(hold.key)), ' '], ownerAndClient(hold),
            note(doubt(hold))),
        h('span', 'end', commas(waited(hold), `held ${duration(hold['held-ms'])}`), ', ', endOf(hold), ' ',
            aboutEnd(hold)),
        times.track(hold)));

    const hasGaps = holds.some(hold => hold['ended-at'] < history.since) || holds.length < EARLIER_HOLDS;
    return [
        h('ul', 'holds', items, h('li', '', times.axis())),
        hasGaps && h('p', 'quiet', completeness(history)),
    ];
}

/** @param {PastHold} hold */
const waited = hold => hold['waited-ms'] ? `waited ${duration(hold['waited-ms'])}` : '';

/** @param {PastHold} hold */
const endOf = hold =>
    [ending(hold.end), isLate(hold) && [', ', h('span', isOverlap(hold) ? 'bad' : 'warning', LATE[hold.late ?? ''])]];

/** @param {PastHold} hold @returns {Content} */
function aboutEnd(hold) {
    if (isLate(hold)) {
        const returned = `returned after ${duration(hold['took-ms'])}`;
        return isOverlap(hold) ? ['with ', owner(secondHolder(hold).owner), `, ${returned}`] : returned;
    }

    if (hold.end === 'forgotten') return 'by its thread in a crash or a stall, so it ended with its own lease';

    const { 'by-user': user, 'blocked-until': blockedUntil } = hold;
    return ['forced', 'revoked', 'max-hold'].includes(hold.end) && commas(
        hold.end === 'max-hold' ? 'by the rule lock-max-hold'
            : user && `by the user ${shortened(user)} (${client(hold['by-name'], hold['by-addr'])})`,
        blockedUntil && `still taken until ${timeOfDay(blockedUntil)}`);
}

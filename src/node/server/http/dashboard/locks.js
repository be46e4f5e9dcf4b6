// The views of the current locks: a row for each, which opens to its holders, its queue and its earlier holds.

import * as api from './api.js';
import { h } from './dom.js';
import {
    PAST_MAX_HOLD, database, doubt, note, otherOwners, owner, ownerAndClient, panel, timeLeft, whenLoaded, wholeName,
} from './elements.js';
import { commas, duration, number } from './format.js';
import { earlierHolds } from './history.js';
import { COLLECTIONS, KINDS, WITHOUT_HOLDER } from './kinds.js';
import { bytesOf, idOf, literal, readable, shortened } from './names.js';
import { poll } from './polling.js';
import { releaseButton } from './release.js';
import { redraw, toggle } from './screen.js';
import { search } from './search.js';
import { cell, clientCell, openingCell, rowCount, table, wideRow } from './table.js';

/** @import { Content } from './dom.js' */
/** @import { Holder, Lock, LockDetails, Waiter } from './replies.js' */
/** @import { Route } from './route.js' */
/** @import { Column } from './table.js' */

/** @type {Column[]} */
const COLUMNS = [
    ['Key', 25], ['Owner', 20], ['Client', 15], ['Held for', 11], ['Time left', 13], ['Waiters', 7], ['', 9],
];
const NOT_LISTED = 'A string of SET NX is listed only if its name or its use shows it to be a lock, or while clients '
    + 'wait for it. A search for its key finds it anyway.';
const NOT_SEARCHED = 'The search covers known locks, and the strings of SET NX that you may read. Other keys count as '
    + 'locks only if they match the option lock-names.';
const DETAIL_ROWS = 50;
const MORE_DETAIL_ROWS = 1000;

/** @type {Set<string>} */
const opened = new Set();
/** How many holders and waiters the user wants to see of a lock. @type {Map<string, number>} */
const detailCounts = new Map();

/**
 * The first locks in this order. The list and the cards above it share them, because each request scans all locks.
 * @param {string} by
 */
export const pollLocks = by => poll(`locks by ${by}`, api.locks({ by, count: api.COUNT_MAX }));

/**
 * How often a holder has taken the lock without unlocking it. A count that grows points to a leak.
 * @param {Partial<Lock>} lock
 */
export const holdCount = ({ holds = 0, owners = 0 }) => holds > owners && `hold count ${holds}`;

/**
 * @param {Route} route
 * @param {number | null | undefined} slowMs From this age on, a hold is marked as long.
 */
export function locksView(route, slowMs) {
    const layout = {
        columns: COLUMNS,
        empty: 'No known lock is held.',
        unseen: route.text.trim() ? NOT_SEARCHED : NOT_LISTED,
        rows: (/** @type {Lock} */ lock) => [row(lock, slowMs ?? Infinity), opened.has(idOf(lock)) && details(lock)],
    };
    if (!route.text.trim()) return whenLoaded(pollLocks(route.view), ({ found }) => table(route, found, layout));

    const query = search(route, rowCount(route), pattern => api.locks({ by: route.view, nx: 1, ...pattern }), idOf);
    const part = poll(`search by ${route.view}`, query);
    return whenLoaded(part, ({ found }) => [
        table(route, found, { ...layout, isCurrent: part.isCurrent }),
        route.field !== 'key' && found.some(lock => lock.waiters > 0) &&
            h('p', 'footnote', `The ${route.field} may hold a lock or wait for it. Open a row to see its queue.`),
    ]);
}

/**
 * @param {Lock} lock
 * @param {number} slowMs
 */
function row(lock, slowMs) {
    const id = idOf(lock);
    const onclick = () => toggle(opened, id);
    const token = lock.token !== null && lock.owners === 1 && `token\u00a0${lock.token}`;
    const about = commas(database(lock), KINDS[lock.kind] ?? lock.kind, doubt(lock), holdCount(lock), token);

    const isHeld = lock.owners > 0 || COLLECTIONS.includes(lock.kind);
    const holderCells = isHeld ? [
        cell(lock.unconfirmed ? 'Value' : 'Owner', 'owner wide',
            lock.owners ? owner(lock.owner) : h('span', 'quiet', 'unknown format'), otherOwners(lock)),
        clientCell(lock, 'It may still be running, and will appear if it renews the lock.'),
        cell('Held for', lock['held-ms'] >= slowMs ? 'warning' : '', duration(lock['held-ms'])),
        cell('Time left', '', lease(lock)),
    ] : [
        cell('Owner', 'owner wide warning', WITHOUT_HOLDER[lock.kind] ?? 'no holder'),
        ['Client', 'Held for', 'Time left'].map(label => cell(label, '', '–')),
    ];

    const waiters = h('button', { class: 'expand', title: 'Show the waiters', onclick }, number(lock.waiters));
    return h('tr', { key: id },
        openingCell(lock.key, about, opened.has(id), onclick),
        holderCells,
        cell('Waiters', '', lock.waiters ? waiters : '–'),
        cell('', 'action',
            isHeld && lock.owners <= 1 && releaseButton(lock, lock),
            lock.owners > 1 && h('button', { onclick, 'aria-expanded': opened.has(id) }, 'Holders')));
}

/** @param {Lock} lock @returns {Content} */
function lease(lock) {
    if (lock['max-hold']) {
        const left = duration(lock['watchdog-left-ms'] ?? lock['left-ms']);
        return [left, h('small', 'warning', `${PAST_MAX_HOLD}, so the server ends it`)];
    }

    if (lock['past-lease-ms']) {
        return [
            h('span', 'warning', `${duration(lock['past-lease-ms'])} past its lease`),
            note(`watchdog: up to ${duration(lock['watchdog-left-ms'] ?? 0)} more`),
        ];
    }

    if (lock['reentered-ms'] !== undefined) {
        const ago = duration(lock['reentered-ms']);
        return [h('span', 'warning', 'only reentered'), note(`its own lease ended ${ago} ago`)];
    }
    if (lock.session) return ['no expiry', note('ends with its session')];
    if (lock.revoked) return [timeLeft(lock['left-ms']), note('revoked, so it cannot be renewed')];

    const renewedMs = lock['renewed-ms'] ?? Infinity;
    return [timeLeft(lock['left-ms']), renewedMs < lock['held-ms'] && note(`renewed ${duration(renewedMs)} ago`)];
}

/** @param {Lock} lock */
function details(lock) {
    const id = idOf(lock);
    const count = detailCounts.get(id) ?? DETAIL_ROWS;
    const current = poll(`lock ${id}`, api.lock(lock, String(count), holders => holders.length >= count));
    const history = poll(`history ${id}`, api.history({ count: DETAIL_ROWS, match: literal(bytesOf(lock.key)) }));
    const past = whenLoaded(history, ({ found, since }) =>
        earlierHolds({ found: found.filter(hold => idOf(hold) === id), since }, false));

    return wideRow('detail', id, COLUMNS, h('div', 'panels',
        shortened(lock.key) !== readable(lock.key) && panel('Whole key', 'full', wholeName(lock.key)),
        whenLoaded(current, found =>
            found ? [holdersAndQueue(found, count), afterOutage(found)] : h('p', 'quiet', 'The lock is free now.')),
        panel('Earlier holds', 'full', past)));
}

/** @param {LockDetails} lock */
function afterOutage(lock) {
    const pattern = lock['outage-pattern'];
    const text = lock.outage === 'extended' ? 'It gets time to renew.'
        : ['It gets no time to renew. ', lock['outage-hint'], pattern && [', such as ', h('code', '', pattern)], '.'];
    return lock.outage && panel('After an outage', 'full', h('p', '', text));
}

/**
 * @param {LockDetails} lock
 * @param {number} count
 */
function holdersAndQueue(lock, count) {
    /** @param {Holder} holder */
    function holderItem(holder) {
        const { token, 'left-ms': leftMs, 'watchdog-left-ms': extensionMs } = holder;
        const left = holder.session ? 'until its session ends'
            : [extensionMs ? `up to ${duration(extensionMs)}` : timeLeft(leftMs), leftMs >= 0 && ' left'];
        return h('li', { key: JSON.stringify(holder.owner) },
            h('span', '', ownerAndClient(holder, bytes => bytes ? wholeName(bytes) : owner(bytes)),
                token !== null && `, token ${token}`, ', ', left,
                holder['max-hold'] && [', ', h('span', 'warning', PAST_MAX_HOLD)]),
            lock.owners > 1 && releaseButton(lock, holder));
    }

    /** @param {Waiter} waiter */
    function waiterItem(waiter) {
        const ms = waiter['waited-ms'];
        return h('li', { key: JSON.stringify([waiter.owner, waiter['client-addr']]) },
            ownerAndClient(waiter), ms === null ? ' is waiting' : ` has waited for ${duration(ms)}`,
            waiter.absent && h('span', 'warning', ', but nobody listens for it'));
    }

    const showMore = () => {
        detailCounts.set(idOf(lock), count + MORE_DETAIL_ROWS);
        redraw();
    };

    /**
     * @param {string} tag
     * @param {Content[]} items
     * @param {number} total
     * @param {boolean} isExact False if the server has more than it has counted.
     */
    function list(tag, items, total, isExact = true) {
        const rest = isExact ? `and ${number(total - items.length)} more` : 'and more';
        return [h(tag, '', items), (total > items.length || !isExact) && (items.length === count
            ? h('button', { class: 'expand', onclick: showMore }, rest)
            : h('p', 'quiet', rest))];
    }

    const nobody = COLLECTIONS.includes(lock.kind) ? 'The server does not know this format.' : 'Nobody holds the lock.';
    return [
        panel(lock.unconfirmed ? 'Value' : 'Holders', 'holders', lock.owners
            ? list('ul', lock.holders.slice(0, count).map(holderItem), lock.holders.length, !lock['next-from'])
            : h('p', 'quiet', nobody)),
        panel('Queue', '', lock.waiters
            ? list('ol', lock.waiting.slice(0, count).map(waiterItem), lock.waiters)
            : h('p', 'quiet', 'Nobody is waiting.')),
    ];
}

// The cards at the top of the first view: overlaps, deadlocks, and locks that are stuck, extended or hot.

import * as api from './api.js';
import { h } from './dom.js';
import { PAST_MAX_HOLD, client, database, doubt, name, owner, ownerAndClient, searchLink } from './elements.js';
import { MINUTE_MS, commas, duration, number, plural } from './format.js';
import { hottestFirst, pollStats } from './hot.js';
import { holdCount, pollLocks } from './locks.js';
import { bytesOf, idOf, nameFinder, readable } from './names.js';
import { isOverlap, lateReport } from './overlap.js';
import { poll } from './polling.js';
import { hrefOf } from './route.js';
import { toggle } from './screen.js';

/** @import { Content } from './dom.js' */
/** @import { Deadlock, Lock, Name, NameStats, Overlap, Party, Place, Stats } from './replies.js' */
/** A lock of a list, or a slow hold. @typedef {Place & Party & Partial<Lock>} Hold */
/**
 * Locks or holds of one name.
 * @template T
 * @typedef {{ name: Name, stats: NameStats | undefined, items: T[] }} Group
 */

const OVERLAP_CARDS = 2;
const OVERLAP_AGE_MS_MAX = 60 * MINUTE_MS;
const LINES_PER_CARD = 4;

/** The titles of the cards that show all their lines. @type {Set<string>} */
const expanded = new Set();

/** A card is missing if the user lacks the permission for it. */
export function problems() {
    const stats = pollStats().value;
    const names = stats?.found ?? [];
    const deadlocks = poll('deadlocks', api.deadlocks).value ?? [];
    const overlaps = (poll('overlaps', api.overlaps({ count: 100 })).value?.found ?? []).filter(isOverlap)
        .filter(hold => (stats?.now ?? Date.now()) - hold['returned-at'] < OVERLAP_AGE_MS_MAX);

    const locks = worstFirst();
    return h('div', 'problems',
        overlapCards(byName(overlaps, names)),
        deadlocks.map(deadlockCard),
        stuckCard(byName(locks.filter(lock => lock.stuck), names)),
        extendedCard(byName(locks.filter(lock => lock['past-lease-ms']), names)),
        stats && hotCard(stats));
}

/**
 * The metrics take their stuck locks from the slow holds, in which each name has its share however many locks there
 * are. The lists say more about the locks that they have, and have them sooner.
 */
function worstFirst() {
    const slow = poll('slow holds', api.slow({ count: api.COUNT_MAX })).value?.found ?? [];
    /** @type {Hold[]} */
    const all = [
        ...slow.filter(hold => hold.stuck).map(hold => ({ ...hold, 'held-ms': hold.ms })),
        ...['waiters', 'age'].flatMap(order => pollLocks(order).value?.found ?? []),
    ];

    const by = (/** @type {(lock: Hold) => number | boolean | undefined} */ value) =>
        (/** @type {Hold} */ a, /** @type {Hold} */ b) => Number(value(b) ?? 0) - Number(value(a) ?? 0);
    const unique = [...new Map(all.map(lock => [idOf(lock), lock])).values()];
    return unique.sort(by(lock => lock['held-ms'])).sort(by(neverExpires)).sort(by(lock => lock.waiters));
}

/** @param {Hold} lock */
const neverExpires = lock => lock['left-ms'] === -1;

/**
 * Groups items by the most specific of the names in the statistics, and keeps their order.
 * @template {Place} T
 * @param {T[]} items
 * @param {NameStats[]} names
 */
function byName(items, names) {
    const nameOf = nameFinder(names);

    /** @type {Map<string, Group<T>>} */
    const groups = new Map();
    for (const item of items) {
        const stats = nameOf(bytesOf(item.key));
        const bytes = bytesOf(stats?.name ?? item.key);
        const group = groups.get(bytes) ?? { name: stats?.name ?? item.key, stats, items: [] };
        group.items.push(item);
        groups.set(bytes, group);
    }
    return [...groups.values()];
}

/**
 * @param {Group<Overlap>} group
 * @param {...Content} content
 */
const linkToAll = (group, ...content) =>
    h('a', { href: hrefOf({ view: 'history', field: 'key', text: readable(group.name), overlaps: true }) }, content);

/** @param {Group<Overlap>[]} groups */
function overlapCards(groups) {
    const others = groups.slice(OVERLAP_CARDS);
    return [
        groups.slice(0, OVERLAP_CARDS).map(overlapCard),
        others.length > 0 && h('p', '', `And overlaps on ${plural(others.length, 'more name')}: `,
            others.map((group, nth) => [nth > 0 && ', ', linkToAll(group, name(group.name))])),
    ];
}

/** @param {Group<Overlap>} group */
function overlapCard(group) {
    const [hold] = group.items;
    const count = Math.max(group.items.length, group.stats?.overlaps ?? 0);
    return h('section', { key: idOf(hold), class: 'card danger overlap' },
        h('h2', '', `Overlap of ${duration(hold['overlap-ms'])} on `, searchLink('history', hold.key), ' ',
            h('small', '', database(hold), hold.db > 0 && count > 1 && ', ',
                count > 1 && linkToAll(group, `${plural(count, 'overlap')} on `, name(group.name)))),
        lateReport(hold));
}

/** The holder of each wait is the owner of the next one. @param {Deadlock} deadlock */
function deadlockCard({ certain, waits, 'age-ms': ageMs }) {
    const steps = waits.map((wait, nth) => {
        const from = client(wait['client-name'], wait['client-addr']);
        return h('li', '',
            h('div', 'node', h('b', '', wait.owner === null ? 'another owner' : owner(wait.owner)),
                from && ` (${from})`),
            h('div', 'edge', `${certain ? 'waited' : 'has waited'} ${duration(wait['waited-ms'])} for `,
                h('b', '', wait.key === null ? 'a key that you may not read' : name(wait.key)),
                wait.db > 0 && ` in ${database(wait)}`,
                nth === waits.length - 1 ? ', held by the first owner' : ', held by'));
    });

    return h('section', 'card danger deadlock',
        h('h2', '', certain ? `Deadlock, ended ${duration(ageMs)} ago` : 'Probable deadlock'),
        h('p', '', certain
            ? 'The first owner received a DEADLOCK error.'
            : 'These owners will wait for each other until one of them gives up or loses its lock.'),
        h('ol', 'cycle', steps));
}

/**
 * @param {string} title
 * @param {string} className
 * @param {Content[]} lines
 */
function listCard(title, className, lines) {
    const [rest, isExpanded] = [lines.length - LINES_PER_CARD, expanded.has(title)];
    return lines.length > 0 && h('section', `card ${className}`,
        h('h2', '', title),
        h('ul', 'keys', isExpanded ? lines : lines.slice(0, LINES_PER_CARD)),
        rest > 0 && h('button',
            { class: 'expand', 'aria-expanded': isExpanded, onclick: () => toggle(expanded, title) },
            isExpanded ? 'Show fewer' : `and ${plural(rest, 'more name')}`));
}

/**
 * The first lock of a group stands for all of them.
 * @param {Group<Hold>} group
 * @param {string} state
 * @param {string} signs
 */
function lockLine(group, state, signs) {
    const [lock, ...others] = group.items;
    return h('li', { key: idOf(lock) },
        searchLink('age', lock.key),
        h('span', '', `${state} by `, ownerAndClient(lock),
            others.length > 0 && h('span', 'quiet', ', like other keys of ', name(group.name))),
        h('span', 'warning', commas(signs, lock.waiters && `${number(lock.waiters)} waiting`)));
}

/** @param {Group<Hold>[]} groups */
function stuckCard(groups) {
    const lines = groups.map(group => {
        const [lock] = group.items;
        const signs = commas(doubt(lock), neverExpires(lock) && 'never expires', lock['max-hold'] && PAST_MAX_HOLD,
            'reentered-ms' in lock && 'only reentered', holdCount(lock));
        return lockLine(group, `held for ${duration(lock['held-ms'] ?? 0)}`, signs);
    });
    return listCard('Possibly stuck', 'stuck', lines);
}

/** @param {Group<Hold>[]} groups */
function extendedCard(groups) {
    const lines = groups.map(group => {
        const [{ 'past-lease-ms': pastMs = 0, 'watchdog-left-ms': leftMs = 0 }] = group.items;
        return lockLine(group, `${duration(pastMs)} past its lease, held`, `up to ${duration(leftMs)} more`);
    });
    return listCard('Kept by the watchdog', 'extended', lines);
}

/** @param {Stats} stats */
function hotCard(stats) {
    const hot = hottestFirst(stats).filter(one => one.finding?.weight && !one.likely);
    const lines = hot.map(one => h('li', { key: JSON.stringify(one.name) },
        h('a', { href: '#names' }, name(one.name)), h('span', '', one.finding?.text)));
    return listCard('Hot locks', 'hot', lines);
}

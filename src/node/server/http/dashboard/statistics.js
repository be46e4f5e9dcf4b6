// The view By name: the last hour of each name, such as orders:*.

import * as api from './api.js';
import { h } from './dom.js';
import { doubt, name, note, ownerAndClient, panel, searchLink, whenLoaded } from './elements.js';
import { MINUTE_MS, clockMinute, commas, duration, number, plural, share, timeOfDay } from './format.js';
import { EARLIER_HOLDS, earlierHolds } from './history.js';
import { hottestFirst, judge, pollStats } from './hot.js';
import { HASH_MARK, bytesOf, hasName, hasOwnWord, idOf, literal, nameFinder } from './names.js';
import { poll } from './polling.js';
import { toggle } from './screen.js';
import { spellingsOf, withoutCapital } from './search.js';
import { cell, openingCell, table, wideRow } from './table.js';
import { axis } from './timeline.js';

/** @import { Content } from './dom.js' */
/** @import { Lock, NameStats, Stats } from './replies.js' */
/** @import { Route } from './route.js' */
/** @import { Column } from './table.js' */

/** @type {Column[]} */
const COLUMNS = [
    ['Name', 21], ['Wait per minute', 16], ['Total wait', 11], ['Gave up', 8], ['Granted', 9],
    ['Mean hold per minute', 16], ['Mean hold', 11], ['Expired', 8],
];
const CHART_MINUTES = 60;
/** The least value at the top of each chart, so that a calm name looks calm. */
const CHART_TOPS = { 'wait-ms': 5000, 'mean-hold-ms': 200 };

/** @type {Set<string>} */
const opened = new Set();

/** @param {Route} route */
export function statisticsView(route) {
    const part = pollStats();
    const { isSought, isCurrent } = searchOfNames(route.text.trim(), part.value?.found ?? []);
    return whenLoaded(part, stats => [
        h('p', 'footnote', `Data since ${timeOfDay(stats.since)}. `,
            'Hot names come first, and then those with the longest total wait.'),
        table(route, hottestFirst({ ...stats, found: stats.found.filter(isSought) }), {
            columns: COLUMNS,
            empty: 'No known locks were used in this period.',
            unseen: 'A name appears only if you may read all of its keys, and the server knows them to be locks.',
            isCurrent,
            noMatch: `No name matches “${route.text.trim()}”.`,
            rows: one => {
                const id = JSON.stringify(one.name);
                return [
                    row(one, id, stats),
                    one.finding && wideRow('finding', id, COLUMNS, h('p', '', one.finding.text)),
                    opened.has(id) && wideRow('detail', id, COLUMNS, details(one, id, stats)),
                ];
            },
        }),
    ]);
}

/**
 * Finds the names of which the text is a part, those for which it is a pattern, and the one of which it is a key.
 * @param {string} text
 * @param {NameStats[]} names
 * @returns {{ isSought: (one: NameStats) => boolean, isCurrent: boolean }}
 */
function searchOfNames(text, names) {
    if (!text) return { isSought: () => true, isCurrent: true };
    const [spellings, nameOf] = [[text, withoutCapital(text)].flatMap(spellingsOf), nameFinder(names)];

    // After the start of a key, a hash stands for any id.
    const hash = spellings.find(spelling => spelling.startsWith(HASH_MARK));
    const patterns = hash ? [] : spellings.map(spelling => spelling.replace(new RegExp(`${HASH_MARK}.*`), '*'));
    const guesses = patterns.flatMap(typed => nameOf(typed) ?? []);
    const named = guesses.filter(one => hasOwnWord(bytesOf(one.name)));

    // Only the server can tell which key a hash stands for, and whether a text that fits only * or *:* is a key at all.
    const match = hash ?? (guesses.length > named.length ? literal(spellings[0]) : undefined);
    const parts = match === undefined ? [] : [
        poll('sought lock', api.locks({ match, count: 1 })),
        poll('sought hold', api.history({ match, count: 1 })),
    ];
    const keys = parts.flatMap(part => part.isCurrent && part.value?.found[0] || []).map(one => bytesOf(one.key));

    /** @param {NameStats} one */
    function isSought(one) {
        const own = bytesOf(one.name);
        return named.includes(one) || keys.some(key => nameOf(key) === one)
            || patterns.some(typed => own.includes(typed) || hasName(own, typed));
    }

    return { isSought, isCurrent: parts.every(part => part.isCurrent || part.error) };
}

/**
 * @param {NameStats} one
 * @param {string} id
 * @param {Stats} stats
 */
function row(one, id, stats) {
    const orDash = (/** @type {number} */ count, text = number(count)) => count ? text : '–';
    const { granted, refused, expired, overlaps, forced, waiters, 'gave-up': gaveUp, 'busiest-key': busiest } = one;
    const overdue = one['max-hold'] ?? 0;
    const waitMs = one['wait-ms'] + one['waiting-ms'];
    const longestMs = Math.max(one['longest-hold-ms'], one['holding-ms']);

    const hasBusiest = busiest !== '' && JSON.stringify(busiest) !== id;
    const remarks = commas(!hasOwnWord(bytesOf(one.name)) && 'keys that fit no other name', doubt(one));
    const about = [commas(remarks, hasBusiest && 'busiest: '), hasBusiest && name(busiest)];
    return h('tr', { key: id },
        openingCell(one.name, about, opened.has(id), () => toggle(opened, id)),
        cell('Wait per minute', 'wide', chart(one, stats, 'wait-ms')),
        cell('Total wait', '', waitMs ? duration(waitMs) : orDash(one['unknown-waits'], 'unknown'),
            waiters > 0 && note(`${number(waiters)} waiting now`)),
        cell('Gave up', gaveUp ? 'bad' : '', orDash(gaveUp), gaveUp > 0 && note(share(gaveUp, gaveUp + granted))),
        cell('Granted', '', orDash(granted), refused > 0 && note(`${number(refused)} refused`)),
        cell('Mean hold per minute', 'wide', chart(one, stats, 'mean-hold-ms')),
        cell('Mean hold', '', orDash(one.holds, duration(one['mean-hold-ms'])),
            longestMs > 0 && note(`longest ${duration(longestMs)}`)),
        cell('Expired', expired ? 'warning' : '', orDash(expired),
            overlaps > 0 && h('small', 'bad', plural(overlaps, 'overlap')),
            overdue > 0 && h('small', 'warning', `${number(overdue)} ended by lock-max-hold`),
            forced > 0 && note(`${number(forced)} forced or revoked`)));
}

/**
 * A bar for each minute of the last hour.
 * @param {NameStats} one
 * @param {Stats} stats
 * @param {keyof typeof CHART_TOPS} field
 */
function chart({ minutes }, { since, now }, field) {
    const verdict = judge(minutes);
    const top = Math.max(CHART_TOPS[field], ...minutes.map(minute => minute[field]));
    const byAge = new Map(minutes.map(minute => [Math.floor((now - minute.at) / MINUTE_MS), minute]));

    return h('div', 'chart', Array.from({ length: CHART_MINUTES }, (_, nth) => {
        const age = CHART_MINUTES - 1 - nth;
        const minute = byAge.get(age);
        if (!minute) return h('i', { class: now - age * MINUTE_MS < since ? 'unknown' : '', vars: { share: '0px' } });

        const title = `${clockMinute(minute.at)}: ` + commas(
            `${number(minute.granted)} granted`, `${number(minute['gave-up'])} gave up`,
            `total wait ${duration(minute['wait-ms'])}`, `mean hold ${duration(minute['mean-hold-ms'])}`);
        return h('i', { class: verdict(minute), title, vars: { share: `max(1px, ${100 * minute[field] / top}%)` } });
    }));
}

/**
 * @param {NameStats} one
 * @param {string} id
 * @param {Stats} stats
 */
function details(one, id, stats) {
    const [bytes, count] = [bytesOf(one.name), EARLIER_HOLDS];
    const locks = poll(`keys of ${id}`, api.ofName(api.locks, bytes, { by: 'waiters', count }));
    const history = poll(`history of ${id}`, api.ofName(api.history, bytes, { count }));
    const ages = [CHART_MINUTES - 1, CHART_MINUTES / 2, 0];
    const times = axis(...ages.map(age => clockMinute(stats.now - age * MINUTE_MS)));

    return h('div', 'panels',
        panel('Wait per minute', '', chart(one, stats, 'wait-ms'), times),
        panel('Mean hold per minute', '', chart(one, stats, 'mean-hold-ms'), times),
        panel('Current keys and holders', 'full',
            whenLoaded(locks, ({ found }) => keyList(found.filter(lock => !lock.unconfirmed))),
            hasOwnWord(bytes) && searchLink('waiters', one.name, 'All keys')),
        panel('Earlier holds', 'full',
            h('p', '', longestHold(one)),
            whenLoaded(history, past => earlierHolds(past, true)),
            hasOwnWord(bytes) && searchLink('history', one.name, 'Full history')));
}

/** Of the holds that have ended. @param {NameStats} one @returns {Content} */
function longestHold(one) {
    const holder = {
        owner: one['longest-hold-owner'],
        'client-name': one['longest-hold-client-name'],
        'client-addr': one['longest-hold-client-addr'],
    };
    return one['longest-hold-key'] !== '' && [
        `The longest hold took ${duration(one['longest-hold-ms'])}: `,
        name(one['longest-hold-key']), ' by ', ownerAndClient(holder), '.',
    ];
}

/** @param {Lock[]} locks */
const keyList = locks => locks.length ? h('ul', 'keys', locks.map(keyItem)) : h('p', 'quiet', 'No known lock is held.');

/** @param {Lock} lock */
function keyItem(lock) {
    return h('li', { key: idOf(lock) },
        searchLink('waiters', lock.key),
        h('span', '', lock.owners ? [ownerAndClient(lock), `, for ${duration(lock['held-ms'])}`] : 'no known holder'),
        h('span', '', lock.waiters > 0 && `${number(lock.waiters)} waiting`));
}

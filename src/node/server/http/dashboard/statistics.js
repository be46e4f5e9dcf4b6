// The view By name: the last hour of each name, such as orders:*.

import * as api from './api.js';
import { h } from './dom.js';
import { LIKELY, name, note, ownerAndClient, panel, searchLink, whenLoaded } from './elements.js';
import { MINUTE_MS, clockMinute, commas, duration, number, plural, share, timeOfDay } from './format.js';
import { EARLIER_HOLDS, earlierHolds } from './history.js';
import { hottestFirst, judge, longestHold, pollStats } from './hot.js';
import { HASH_MARK, bytesOf, hasName, idOf, parseReadable } from './names.js';
import { poll } from './polling.js';
import { toggle } from './screen.js';
import { cell, openingCell, table, wideRow } from './table.js';
import { axis } from './timeline.js';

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
    return whenLoaded(pollStats(), stats => [
        h('p', 'footnote', `Data since ${timeOfDay(stats.since)}. `,
            'Hot names come first, and then those with the longest total wait.'),
        table(route, hottestFirst(stats).filter(one => isSought(one, route.text.trim())), {
            columns: COLUMNS,
            empty: 'No locks were used in this period.',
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
 * Whether the text is a part of the name, a pattern for it, or one of its keys. A hash stands for any id.
 * @param {NameStats} one
 * @param {string} text
 */
function isSought(one, text) {
    const [own, typed] = [bytesOf(one.name), parseReadable(text).replace(new RegExp(`${HASH_MARK}.*`), '*')];
    return own.includes(typed) || hasName(own, typed) || hasName(typed, own);
}

/**
 * @param {NameStats} one
 * @param {string} id
 * @param {Stats} stats
 */
function row(one, id, stats) {
    const orDash = (/** @type {number} */ count, text = number(count)) => count ? text : '–';
    const { granted, refused, expired, overlaps, forced, waiters, 'gave-up': gaveUp, 'busiest-key': busiest } = one;
    const waitMs = one['wait-ms'] + one['waiting-ms'];
    const longestMs = Math.max(one['longest-hold-ms'], one['holding-ms']);

    const hasBusiest = busiest !== '' && JSON.stringify(busiest) !== id;
    const about = [commas(one.likely && LIKELY, hasBusiest && 'busiest: '), hasBusiest && name(busiest)];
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
            forced > 0 && note(`${number(forced)} forced`)));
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
    const parameters = { count: EARLIER_HOLDS, match: bytesOf(one.name) };
    const locks = poll(`keys of ${id}`, api.locks({ by: 'waiters', nx: 1, ...parameters }));
    const history = poll(`history of ${id}`, api.history(parameters));
    const ages = [CHART_MINUTES - 1, CHART_MINUTES / 2, 0];
    const times = axis(...ages.map(age => clockMinute(stats.now - age * MINUTE_MS)));

    return h('div', 'panels',
        panel('Wait per minute', '', chart(one, stats, 'wait-ms'), times),
        panel('Mean hold per minute', '', chart(one, stats, 'mean-hold-ms'), times),
        panel('Current keys and holders', 'full',
            whenLoaded(locks, ({ found }) =>
                found.length ? h('ul', 'keys', found.map(keyItem)) : h('p', 'quiet', 'No key is held.')),
            searchLink('waiters', one.name, 'All keys')),
        panel('Earlier holds', 'full',
            h('p', '', longestHold(one)),
            whenLoaded(history, past => earlierHolds(past, true)),
            searchLink('history', one.name, 'Full history')));
}

/** @param {Lock} lock */
function keyItem(lock) {
    return h('li', { key: idOf(lock) },
        searchLink('waiters', lock.key),
        h('span', '', lock.owners ? [ownerAndClient(lock), `, for ${duration(lock['held-ms'])}`] : 'no known holder'),
        h('span', '', lock.waiters > 0 && `${number(lock.waiters)} waiting`));
}

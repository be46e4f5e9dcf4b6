// Finds the names whose callers have trouble, and says in a sentence when and why.

import * as api from './api.js';
import { h } from './dom.js';
import { PAST_MAX_HOLD, database, otherOwners, ownerAndClient, searchLink } from './elements.js';
import { MINUTE_MS, clockMinute, commas, duration, number, plural, share } from './format.js';
import { poll } from './polling.js';

/** @import { Content } from './dom.js' */
/** @import { Minute, NameStats, Stats } from './replies.js' */
/**
 * `weight` is greater for worse trouble, and 0 if the server cannot tell.
 * @typedef {{ weight: number, text: Content }} Finding
 */

/** The statistics are large, and change slowly. */
const STATS_PERIOD_MS = 5000;

export const pollStats = () => poll('stats', api.stats, STATS_PERIOD_MS);

/**
 * All names with their findings. The worst come first, and the others keep the order of the server.
 * @param {Stats} stats
 */
export function hottestFirst({ found, now }) {
    const names = found.map(one => ({ ...one, finding: worstRun(one, now) ?? unknownWaits(one) }));
    return names.sort((a, b) => (b.finding?.weight ?? -1) - (a.finding?.weight ?? -1));
}

/**
 * Returns a function that says what is wrong in a minute: `failing` if one of twenty callers gave up, and `slower` if
 * the holds took twice as long as in a good minute. One or two callers say too little.
 * @param {Minute[]} minutes
 * @returns {(minute: Minute) => 'failing' | 'slower' | ''}
 */
export function judge(minutes) {
    const isBusy = (/** @type {Minute} */ minute) => minute.holds >= 3;
    const means = minutes.filter(isBusy).map(minute => minute['mean-hold-ms']).sort((a, b) => a - b);
    const usual = means[Math.floor((means.length - 1) / 4)];

    return minute => {
        if (minute['gave-up'] >= 3 && 19 * minute['gave-up'] >= minute.granted) return 'failing';
        return isBusy(minute) && minute['mean-hold-ms'] >= 2 * usual + 30 ? 'slower' : '';
    };
}

/**
 * Names only the hold that keeps callers out now, because a reader may release the one that is named here.
 * @param {NameStats} stats
 * @returns {Content}
 */
function blockedBy({ blocker: lock, waiters }) {
    if (!lock) return waiters === 0 && 'Nobody is waiting now.';

    const state = commas(`held for ${duration(lock['held-ms'])}`, lock['max-hold'] && PAST_MAX_HOLD,
        `${number(lock.waiters)} waiting now`);
    return [
        searchLink('age', lock.key), lock.db > 0 && ` in ${database(lock)}`,
        ' is blocked by ', ownerAndClient(lock), otherOwners(lock), `, ${state}.`,
    ];
}

/** @param {Minute[]} minutes @param {(minute: Minute) => number} value */
const sum = (minutes, value) => minutes.reduce((total, minute) => total + value(minute), 0);

/** NaN without holds. @param {Minute[]} minutes */
const meanHoldMs = minutes =>
    Math.round(sum(minutes, one => one.holds * one['mean-hold-ms']) / sum(minutes, one => one.holds));

/** Splits bad minutes into runs. Two good minutes in between do not end a run. @param {Minute[]} minutes */
function runsOf(minutes) {
    /** @type {Minute[][]} */
    const runs = [];
    minutes.forEach((minute, nth) => {
        if (nth === 0 || minute.at - minutes[nth - 1].at > 3 * MINUTE_MS) runs.push([]);
        runs[runs.length - 1].push(minute);
    });
    return runs;
}

/**
 * @param {NameStats} stats
 * @param {number} now
 * @returns {Finding | undefined}
 */
function worstRun(stats, now) {
    const { minutes } = stats;
    const verdict = judge(minutes);
    const harm = (/** @type {Minute[]} */ run) => sum(run, minute => 1000 * minute['gave-up'] + minute['wait-ms'] + 1);
    const [worst] = runsOf(minutes.filter(verdict)).sort((a, b) => harm(b) - harm(a));
    if (!worst) return undefined;

    const failing = worst.filter(minute => verdict(minute) === 'failing');
    const core = failing.length ? failing : worst;
    const [start, end] = [core[0].at, core[core.length - 1].at + MINUTE_MS];
    const during = minutes.filter(minute => minute.at >= start && minute.at < end);

    const gaveUp = sum(during, minute => minute['gave-up']);
    const callers = gaveUp + sum(during, minute => minute.granted);
    const [slowMs, usualMs] = [during, minutes.filter(minute => !verdict(minute))].map(meanHoldMs);
    const text = [
        h('b', '', end > now ? `Since ${clockMinute(start)}: ` : `${clockMinute(start)} to ${clockMinute(end)}: `),
        gaveUp > 0 && `${number(gaveUp)} of ${plural(callers, 'caller')} gave up (${share(gaveUp, callers)}). `,
        slowMs >= 1.5 * usualMs + 20 && `Holds took ${duration(slowMs)} instead of ${duration(usualMs)}. `,
        blockedBy(stats),
    ];
    return { weight: 1 + gaveUp, text };
}

/** @param {NameStats} stats @returns {Finding | undefined} */
function unknownWaits({ 'unknown-waits': unknown, granted, refused }) {
    if (unknown < 50 + 5 * granted) return undefined;
    const counts = `${plural(refused, 'attempt')} failed for ${plural(granted, 'grant')}.`;
    return { weight: 0, text: `${counts} Their values do not show how long callers waited.` };
}

// Searches all entries on the server. First come those that equal the typed text, then those that contain it, and last
// those that match it as a pattern, or that the log shows like this.

import { HASH_MARK, bytesOf, literal, parseReadable } from './names.js';

/** @import { Parameters, Query } from './api.js' */
/** @import { Party, Place } from './replies.js' */
/** @import { Route } from './route.js' */

const PARAMETERS = { key: 'match', owner: 'owner', client: 'client' };

/**
 * @template {Place & Party} T
 * @template {{ found: T[] }} Reply
 * @param {Route} route
 * @param {number} count
 * @param {(parameters: Parameters) => Query<Reply & { found: T[] }>} list
 * @param {(entry: T) => string} identify
 * @returns {Query<Reply>}
 */
export function search({ field, text }, count, list, identify) {
    const typed = text.trim();
    // People also paste names as the dashboard shows them, with escapes or with an ellipsis.
    const spellings = [...new Set([bytesOf(typed), parseReadable(typed)])];
    const patterns = typed.includes(HASH_MARK) ? [bytesOf(typed)]
        : /[*?[…]/.test(typed) ? [parseReadable(typed.replaceAll('…', '*'))] : [];

    /** @param {string} pattern */
    const find = pattern => list({ count, [PARAMETERS[field]]: pattern }).load();

    /** @param {T} entry */
    function isExact(entry) {
        const names = field === 'client' ? [entry['client-name'], entry['client-addr']] : [entry[field]];
        return names.some(name => spellings.includes(bytesOf(name)));
    }

    async function load() {
        if (!typed) return find('');

        const replies = [];
        for (const spelling of spellings) {
            const containing = await find(`*${literal(spelling)}*`);
            // Each request scans all locks, so ask for the exact ones only if others may have crowded them out.
            if (containing.found.length >= count) replies.push(await find(literal(spelling)));
            replies.push(containing);
        }
        for (const pattern of patterns) replies.push(await find(pattern));

        const found = merge(replies.map(reply => reply.found), identify);
        found.sort((a, b) => Number(isExact(b)) - Number(isExact(a)));
        return { ...replies[replies.length - 1], found: found.slice(0, count) };
    }

    return { id: JSON.stringify([field, typed, String(count)]), load };
}

/**
 * Omits the entries that an earlier reply has too. Within one reply, two entries that look alike are still two.
 * @template T
 * @param {T[][]} replies
 * @param {(entry: T) => string} identify
 */
function merge(replies, identify) {
    return replies.reduce((all, reply) => {
        const known = new Set(all.map(identify));
        return all.concat(reply.filter(entry => !known.has(identify(entry))));
    });
}

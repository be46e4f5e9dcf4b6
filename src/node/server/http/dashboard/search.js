// Searches all entries on the server. First come those that equal the typed text, then those that contain it, and last
// those that match it as a pattern, or that the log shows like this.

import { HASH_MARK, bytesOf, literal, parseReadable } from './names.js';

/** @import { Parameters, Query } from './api.js' */
/** @import { Party, Place } from './replies.js' */
/** @import { Route } from './route.js' */

const PARAMETERS = { key: 'match', owner: 'owner', client: 'client' };
/** @type {Record<string, string | undefined>} */
const LOG_ESCAPES = { n: '\n', r: '\r', t: '\t' };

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

    /** @param {string} pattern */
    const find = pattern => list({ count, [PARAMETERS[field]]: pattern }).load();

    /** @param {string} sought */
    async function findAll(sought) {
        const spellings = spellingsOf(sought);
        const patterns = sought.includes(HASH_MARK) ? spellings
            : /[*?[…]/.test(sought) ? [parseReadable(sought.replaceAll('…', '*'))] : [];

        const replies = [];
        for (const spelling of spellings) {
            const containing = await find(`*${literal(spelling)}*`);
            // Each request scans all locks, so ask for the exact ones only if others may have crowded them out.
            if (containing.found.length >= count) replies.push(await find(literal(spelling)));
            replies.push(containing);
        }
        for (const pattern of patterns) replies.push(await find(pattern));

        /** @param {T} entry */
        function isExact(entry) {
            const names = field === 'client' ? [entry['client-name'], entry['client-addr']] : [entry[field]];
            return names.some(name => spellings.includes(bytesOf(name)));
        }

        const found = merge(replies.map(reply => reply.found), identify);
        found.sort((a, b) => Number(isExact(b)) - Number(isExact(a)));
        return { ...replies[replies.length - 1], found: found.slice(0, count) };
    }

    async function load() {
        if (!typed) return find('');
        const reply = await findAll(typed);
        return reply.found.length || withoutCapital(typed) === typed ? reply : findAll(withoutCapital(typed));
    }

    return { id: JSON.stringify([field, typed, String(count)]), load };
}

/**
 * The bytes that a text may stand for. People also paste names with the escapes of the dashboard, or with the quotes
 * and escapes of the log.
 * @param {string} text
 */
export function spellingsOf(text) {
    const quoted = text.match(/^"(.+)"$/)?.[1].replace(/\\([nrt"'\\])/g, (_, one) => LOG_ESCAPES[one] ?? one);
    return [...new Set([bytesOf(text), ...[text, quoted ?? text].map(parseReadable)])];
}

/** A phone may have capitalized the first letter. @param {string} text */
export const withoutCapital = text => text.replace(/^\p{Lu}/u, letter => letter.toLowerCase());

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

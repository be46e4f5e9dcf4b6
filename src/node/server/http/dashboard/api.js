// The routes of the HTTP API. Each request has a timeout.

import { bytesOf, percentEncoded } from './names.js';

/** @import { Bytes } from './names.js' */
/** @import * as Replies from './replies.js' */
/** @typedef {Record<string, Bytes | number>} Parameters */
/**
 * A question to the server. Equal questions have the same `id`.
 * @template T
 * @typedef {{ id: string, load: () => Promise<T> }} Query
 */

/** The most entries that the server returns for one request. */
export const COUNT_MAX = 500;
export const NO_RESPONSE = 'The server is not responding.';
const LOG_IN_AGAIN = 'The server no longer accepts this login. Reload the page to log in again.';
/** The server gives up after ten seconds, and then says why. */
const TIMEOUT_MS = 12_000;

export class RequestError extends Error {
    /**
     * @param {string} message
     * @param {number} status 0 without a response.
     */
    constructor(message, status) {
        super(message);
        this.status = status;
    }

    /** Whether the server is working, and has certainly not done what was asked. */
    get isRefusal() {
        return this.status >= 400 && this.status < 500;
    }

    /** Whether the server lacks a leader. */
    get isLeaderless() {
        return this.message.startsWith('This node has no leader');
    }

    /** @param {unknown} error */
    static from(error) {
        return error instanceof RequestError ? error : new RequestError(NO_RESPONSE, 0);
    }
}

/**
 * @param {string} path
 * @param {RequestInit} [options]
 * @returns {Promise<any>}
 */
async function request(path, options) {
    // A relative URL would inherit a password from that of the page, and fetch refuses such URLs.
    const url = new URL(path, location.origin + location.pathname);
    // With this header, a refused login is reported at once, instead of waiting behind the browser's password dialog.
    const headers = { ...options?.headers, 'x-requested-with': 'dashboard' };
    const response = await fetch(url, { ...options, headers, signal: AbortSignal.timeout(TIMEOUT_MS) });
    if (response.ok) return response.json();
    if (response.status === 401) throw new RequestError(LOG_IN_AGAIN, response.status);

    // The beginning of these errors is for client libraries.
    const text = (await response.text()).trim();
    const message = text.replace(/^(?:READONLY|CLUSTERDOWN) .*\((no leader: .*)\)$/, 'This node has $1.');
    throw new RequestError(message || `Status ${response.status}`, response.status);
}

/**
 * @param {string} route
 * @param {Parameters} parameters
 * @returns {Query<any>}
 */
function query(route, parameters) {
    const fields = Object.entries(parameters).map(([name, value]) => `${name}=${percentEncoded(String(value))}`);
    const path = `${route}?${fields.join('&')}`;
    return { id: path, load: () => request(path) };
}

/**
 * The keys of one name. A leader of the previous release, as in a rolling upgrade, takes a name only as a pattern.
 * @template T
 * @param {(parameters: Parameters) => Query<T>} list
 * @param {Bytes} name
 * @param {Parameters} parameters
 * @returns {Query<T>}
 */
export function ofName(list, name, parameters) {
    const { id, load } = list({ ...parameters, name });
    const askAgain = (/** @type {Error} */ error) =>
        error.message === 'ERR syntax error' ? list({ ...parameters, match: name }).load() : Promise.reject(error);
    return { id, load: () => load().catch(askAgain) };
}

/** @type {(parameters: Parameters) => Query<Replies.WithTotals<Replies.Lock>>} */
export const locks = parameters => query('locks', { ...parameters, waiters: 1 });

/**
 * The server returns the holders of a lock in pages, and this loads as many as the caller needs.
 * @param {Replies.Place} place
 * @param {string} id Changes whenever `areEnough` does.
 * @param {(holders: Replies.Holder[]) => boolean} areEnough
 * @returns {Query<Replies.LockDetails | null>}
 */
export function lock({ db, key }, id, areEnough) {
    /** @type {(parameters: Parameters) => Promise<Replies.LockDetails | null>} */
    const loadPage = parameters => query('lock', { db, key: bytesOf(key), ...parameters }).load();

    async function load() {
        const first = await loadPage({});
        while (first?.['next-from'] !== undefined && !areEnough(first.holders)) {
            const page = await loadPage({ from: first['next-from'] });
            first.holders.push(...page?.holders ?? []);
            first['next-from'] = page?.['next-from'];
        }
        return first;
    }

    return { id, load };
}

/** @type {(parameters: Parameters) => Query<Replies.WithTotals<Replies.Slow>>} */
export const slow = parameters => query('slow', parameters);

/**
 * The newest holds. If `count` is more than one reply can have, this loads several.
 * @param {'history' | 'overlaps'} route
 * @param {Parameters} parameters
 * @returns {Query<Replies.History>}
 */
function pastHolds(route, parameters) {
    const count = Number(parameters.count);
    /** @param {string} cursor */
    const page = cursor => query(route, { ...parameters, count: Math.min(count, COUNT_MAX), cursor });

    async function load() {
        /** @type {Replies.PastHold[]} */
        const found = [];
        for (let cursor = '0'; ;) {
            const reply = await page(cursor).load();
            found.push(...reply.found);
            cursor = reply.cursor;
            if (cursor === '0' || found.length >= count) return { found, since: reply.since };
        }
    }

    return { id: `${page('0').id} ${count}`, load };
}

/** @param {Parameters} parameters */
export const history = parameters => pastHolds('history', parameters);

/** @param {Parameters} parameters */
export const overlaps = parameters => pastHolds('overlaps', parameters);

/** @type {Query<Replies.Deadlock[]>} */
export const deadlocks = query('deadlocks', { count: 4 });

/** The server keeps fewer names than this, so these are all of them. @type {Query<Replies.Stats>} */
export const stats = query('stats', { count: COUNT_MAX });

/** @type {Query<Replies.Cluster>} */
export const nodes = query('nodes', {});

/**
 * Ends exactly the hold that `holder` describes, or fails.
 * @param {'release' | 'revoke'} route
 * @param {Replies.Place} place
 * @param {Replies.Holder} holder
 * @returns {Promise<number>}
 */
export function endHold(route, { db, key }, { owner, hold }) {
    const body = JSON.stringify({ db, key, owner, hold });
    return request(route, { method: 'POST', headers: { 'content-type': 'application/json' }, body });
}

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
    const response = await fetch(url, { ...options, signal: AbortSignal.timeout(TIMEOUT_MS) });
    if (response.ok) return response.json();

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

/** @type {(parameters: Parameters) => Query<Replies.WithTotals<Replies.Lock>>} */
export const locks = parameters => query('locks', parameters);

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
        let from = first?.['next-from'];
        while (first && from !== undefined && !areEnough(first.holders)) {
            const page = await loadPage({ from });
            first.holders.push(...page?.holders ?? []);
            from = page?.['next-from'];
        }
        return first;
    }

    return { id, load };
}

/** @type {(parameters: Parameters) => Query<Replies.WithTotals<Replies.Slow>>} */
export const slow = parameters => query('slow', parameters);

/** @type {(parameters: Parameters) => Query<Replies.PastHold[]>} */
export const history = parameters => query('history', parameters);

/** @type {Query<Replies.Overlap[]>} */
export const overlaps = query('overlaps', { count: 100 });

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

// Keeps the data on the screen up to date, and knows when they are not.
//
// A view calls `poll` for what it needs while it is drawn. Each part then refreshes by itself, so one that fails or
// hangs holds up no other. A part that no view asks for any more is forgotten.

import { RequestError } from './api.js';
import { redraw } from './screen.js';

/** @import { Query } from './api.js' */
/** Since when, and why, the screen is not up to date. @typedef {{ since: number, error?: RequestError }} Staleness */

const PERIOD_MS = 2000;
/** The period of a part that keeps its first reply. */
export const ONCE = Infinity;
/** A part is stale when its refresh is this late. */
const LATENESS_MS_MAX = 2000;
const TICK_MS = 250;

/** @template T */
export class Part {
    /** The last reply. It stays while the next one loads, and while the server is away. @type {T | undefined} */
    value;
    /** Why the last request has failed. @type {RequestError | undefined} */
    error;
    /** When `value` arrived, or when the part was created. */
    loadedAt = Date.now();
    isLate = false;
    isWanted = true;
    #loadedId = '';
    #isLoading = false;
    #dueAt = 0;
    #askedAt = 0;

    /**
     * @param {Query<T>} query
     * @param {number} periodMs
     */
    constructor(query, periodMs) {
        this.query = query;
        this.periodMs = periodMs;
    }

    /** Whether `value` answers the present query, and not an earlier search. */
    get isCurrent() {
        return this.#loadedId === this.query.id;
    }

    /** A refusal is an answer to the query, unless the login was refused. */
    get isStale() {
        return this.error ? !this.error.isRefusal || this.error.status === 401 : this.isLate;
    }

    /** Each further request without the permission would add to ACL LOG, or make the browser ask for a password. */
    get isStopped() {
        return [401, 403].includes(this.error?.status ?? 0);
    }

    refresh() {
        this.#dueAt = 0;
        this.tick();
    }

    tick() {
        const now = Date.now();
        if (now >= this.#dueAt && !this.#isLoading) this.#load();

        // A hidden tab or a sleeping laptop asks nothing, and the server is not to blame for that time.
        const isLate = now - Math.max(this.loadedAt + this.periodMs, this.#askedAt) > LATENESS_MS_MAX;
        if (isLate !== this.isLate) redraw();
        this.isLate = isLate;
    }

    async #load() {
        const { query } = this;
        this.#isLoading = true;
        this.#askedAt = Date.now();
        this.#dueAt = Infinity;

        try {
            this.value = await query.load();
            this.error = undefined;
            this.loadedAt = Date.now();
            this.#loadedId = query.id;
        } catch (error) {
            this.error = RequestError.from(error);
            if (!this.isStale || !this.isCurrent) this.value = undefined;
        }

        const pauseMs = this.error && this.periodMs === ONCE ? PERIOD_MS : this.periodMs;
        this.#dueAt = this.isStopped ? Infinity : Math.min(this.#dueAt, Date.now() + pauseMs);
        this.#isLoading = false;
        if (this.isWanted) this.tick();
        redraw();
    }
}

/** @type {Map<string, Part<any>>} */
const parts = new Map();

/**
 * Returns what is known for `query`, and keeps it fresh.
 * @template T
 * @param {string} name The place on the screen. If its query changes, it keeps its value until the reply arrives.
 * @param {Query<T>} query
 * @returns {Part<T>}
 */
export function poll(name, query, periodMs = PERIOD_MS) {
    const part = parts.get(name) ?? new Part(query, periodMs);
    const isNew = !parts.has(name) || part.query.id !== query.id;
    parts.set(name, Object.assign(part, { query, isWanted: true }));
    if (isNew) part.refresh();
    return part;
}

/**
 * Calls `view`, and forgets the parts that it does not poll.
 * @template T
 * @param {() => T} view
 */
export function withPolling(view) {
    parts.forEach(part => { part.isWanted = false; });
    const content = view();
    parts.forEach((part, name) => part.isWanted || parts.delete(name));
    return content;
}

/** @returns {Staleness | undefined} */
export function staleness() {
    const stale = [...parts.values()].filter(part => part.isStale);
    if (!stale.length) return undefined;

    const errors = stale.flatMap(part => part.error ?? []);
    const error = errors.find(one => one.status === 401) ?? errors[0];
    return { error, since: Math.min(...stale.map(part => part.loadedAt)) };
}

export function refreshAll() {
    parts.forEach(part => part.error?.isRefusal || part.periodMs === ONCE || part.refresh());
}

export function startPolling() {
    setInterval(() => document.hidden || parts.forEach(part => part.tick()), TICK_MS);
    document.addEventListener('visibilitychange', () => document.hidden || refreshAll());
}

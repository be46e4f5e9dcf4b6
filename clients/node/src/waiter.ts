import type { Claim } from './claim.js';
import type { Route } from './pipeline.js';
import { ATTEMPT_MS, BLOCK_MS, type Reply, type Request } from './request.js';
import { SIGHTING_MS, type Sighting, type Sightings } from './sightings.js';
import { type Moment, clearImmediate, countDown, later } from './time.js';

/** A shorter wait is extended until its first reply, so that it gets a free lock. */
const FIRST_REPLY_MS = 1000;
export const LONG_WAIT_MS = 60_000;

/**
 * How a request waits. `try` takes no place. `queue` takes one, and `head` is the one BLOCK between two of those.
 * Without hints, the waiter repeats `block`, or `poll` if no connection is free for that.
 */
export type Method = 'try' | 'queue' | 'head' | 'block' | 'poll';

/** The state and the limit of one wait. It has at most one request under way. */
export class Waiter {
    pending: Request | undefined;
    last: { method: Method; via: Route } | undefined;
    /** Where to ask once more, because a hint has overtaken the reply. */
    again: Route | undefined;
    repetition: NodeJS.Timeout | undefined;
    /** Set while a grant is on its way to the caller. */
    delivery: NodeJS.Immediate | undefined;
    hasBlocked = false;
    wasRefused = false;
    sightings: Sighting[] = [];
    /** Also keeps the process alive during the wait. */
    #timer = countDown(FIRST_REPLY_MS, () => this.#setTimer()).ref();
    #lastLook: NodeJS.Timeout | undefined;

    constructor(
        readonly claim: Claim,
        readonly waitMs: number,
        readonly since: Moment,
        readonly resolve: (grant: Reply) => void,
        readonly reject: (error: unknown) => void,
        readonly onLimit: (waiter: Waiter) => void,
        /** Is called once, after `LONG_WAIT_MS`. */
        private onLongWait?: (claim: Claim) => void,
    ) {}

    /** The BLOCK of `head`. It ends well before the limit, and its grant is too young to need a confirmation. */
    get headBlockMs(): number {
        return Math.floor(Math.min(BLOCK_MS, this.claim.ttlMs / 4, this.#restMs() / 2));
    }

    /** The lock is busy, so the limit applies from now on. */
    markRefused(sightings: Sightings): void {
        if (!this.wasRefused) {
            const restMs = this.#restMs();
            const look = () => (this.sightings = sightings.of(this.claim));
            if (restMs > 0 && restMs < Infinity)
                this.#lastLook = later(restMs - Math.min(SIGHTING_MS, restMs / 2), look);
            this.#setTimer();
        }
        this.wasRefused = true;
    }

    /** Ends the pending request, and what was planned after it. */
    withdraw(): void {
        if (this.pending) this.pending.isWithdrawn = true;
        clearTimeout(this.repetition);
        clearImmediate(this.delivery);
        this.pending = this.again = this.delivery = undefined;
    }

    end(): void {
        this.withdraw();
        clearTimeout(this.#timer);
        clearTimeout(this.#lastLook);
    }

    #setTimer(): void {
        const untilLongMs = this.onLongWait ? LONG_WAIT_MS - this.since.monotonicMs() : Infinity;
        clearTimeout(this.#timer);
        this.#timer = later(Math.min(this.#restMs(), untilLongMs), () => this.#onTimer()).ref();
    }

    #onTimer(): void {
        if (this.#restMs() <= 0) return this.onLimit(this);
        if (this.since.monotonicMs() >= LONG_WAIT_MS) {
            this.onLongWait?.(this.claim);
            this.onLongWait = undefined;
        }
        this.#setTimer();
    }

    #restMs(): number {
        return (this.waitMs || ATTEMPT_MS) - this.since.elapsedMs();
    }
}

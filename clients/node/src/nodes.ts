import type { Endpoint } from './endpoints.js';
import { type LockError, isFromServer, translate } from './errors.js';

export const FAILOVER_PAUSE_MS = 50;
/** After whole rounds of failures, the timeout grows up to this factor, so that a slow cluster still serves. */
const MAX_TIMEOUT_FACTOR = 3;
/** The longer timeout lasts this long after the last failure. Under overload, each move would add to the load. */
const FAILURE_MEMORY_MS = 30_000;

/** The stay at one node. */
export interface Visit {
    readonly number: number;
    readonly open: Endpoint;
    readonly timeoutMs: number;
}

/** Chooses the node that all connections of a client use. */
export class Nodes {
    /** That of the last attempt. */
    failure: Error | undefined;
    /** A server has replied, so the addresses are right. */
    hasContact = false;
    isClosed = false;

    readonly #endpoints: readonly Endpoint[];
    readonly #timeoutMs: number;
    #moves = 0;
    #recentFailures = 0;
    #failedAt = 0;

    constructor(endpoints: readonly Endpoint[], timeoutMs = 2000) {
        this.#endpoints = endpoints;
        this.#timeoutMs = timeoutMs;
    }

    current(): Visit {
        if (performance.now() - this.#failedAt > FAILURE_MEMORY_MS) this.#recentFailures = 0;
        const count = this.#endpoints.length;
        const factor = Math.min(1 + Math.floor(this.#recentFailures / count), MAX_TIMEOUT_FACTOR);
        return {
            number: this.#moves,
            open: this.#endpoints[this.#moves % count]!,
            timeoutMs: factor * this.#timeoutMs,
        };
    }

    succeeded(): void {
        this.failure = undefined;
        this.hasContact = true;
    }

    /** Moves to the next node, unless another connection has already ended this visit. */
    failed(visit: Visit, error: Error): void {
        this.hasContact ||= isFromServer(error);
        if (visit.number !== this.#moves) return;
        this.#moves++;
        this.#recentFailures++;
        this.#failedAt = performance.now();
        this.failure = error;
    }

    /** Whether the client is closed, or no server has ever replied although a request tried each address twice. */
    isHopeless(attempts: number): boolean {
        return this.isClosed || (!this.hasContact && attempts >= 2 * this.#endpoints.length);
    }

    unavailable(subject: string): LockError {
        return translate(this.failure ?? new Error('no reply in time'), subject);
    }
}

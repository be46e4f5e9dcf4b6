import type { Claim } from './claim.js';
import { type LossReason, asError } from './errors.js';
import type { Moment } from './time.js';

/** Gets the warnings of the library. `console`, and the loggers of pino and winston, have this method. */
export interface Logger {
    warn(message: string): unknown;
}

/** A step in the life of a request. Exactly one `released` or `lost` follows each `granted`. */
export interface LockEvent {
    /** `refused` is any request that ends without the lock. */
    readonly kind: 'granted' | 'refused' | 'released' | 'lost';
    /** With the `keyPrefix`. */
    readonly keys: readonly string[];
    /** The name of the request on the server. */
    readonly owner: string;
    /** The wait for `granted` and `refused`, and the hold for the others. */
    readonly durationMs: number;
    /** Only for `lost`. */
    readonly reason?: LossReason;
    /** What the caller gets, for `refused` and `lost`. */
    readonly error?: unknown;
}

export type Listener = (event: LockEvent) => unknown;

const PROCESS_WARNINGS: Logger = { warn: (message) => process.emitWarning(message, 'HoldfastWarning') };

/** Calls the logger and the listener of the user. They run in a microtask, so they cannot disturb the caller. */
export class Reporter {
    readonly #logger: Logger;
    readonly #listener: Listener | undefined;

    constructor(logger?: Logger, listener?: Listener) {
        this.#logger = logger ?? PROCESS_WARNINGS;
        this.#listener = listener;
    }

    warn(message: string): void {
        Promise.resolve()
            .then(() => this.#logger.warn(message))
            .catch((error) => PROCESS_WARNINGS.warn(`${message} (the logger has failed: ${asError(error).message})`));
    }

    emit(kind: LockEvent['kind'], claim: Claim, since: Moment, details?: Pick<LockEvent, 'reason' | 'error'>): void {
        if (!this.#listener) return;
        const keys = Object.freeze(claim.keys.slice());
        Promise.resolve({ kind, keys, owner: claim.owner, durationMs: since.monotonicMs(), ...details })
            .then(this.#listener)
            .catch((error) => this.warn(`the listener has failed: ${asError(error).message}`));
    }
}

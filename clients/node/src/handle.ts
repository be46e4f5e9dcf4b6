// What the user gets for a hold. The library keeps no reference to it, so it can notice that the user has none either.

import type { LossReason } from './errors.js';
import type { Hold } from './hold.js';

/** A held lock. The library renews it until `release`, or the end of the scope of `await using`. */
export interface HeldLock extends AsyncDisposable {
    /** The keys on the server, with the `keyPrefix`. */
    readonly keys: readonly string[];
    /** The name of this hold on the server. */
    readonly owner: string;
    /** The fencing token. Send it with each write, and let the storage refuse a lower one than it has seen. */
    readonly token: number;
    /** The fencing token of each key, in the order of the keys. */
    readonly tokens: readonly number[];
    /** Aborts with `LockLost` when the lock is lost. Stop the work then, within a tenth of the lease. */
    readonly signal: AbortSignal;
    /** Throws `LockLost` unless the lock is held. It reads the clock, so it also works in synchronous code. */
    readonly check: () => void;
    /**
     * Rejects with `LockLost` if the lock was lost. Rejects with `Unavailable` if no server answers for five seconds;
     * the library then keeps trying until the lease ends. Further calls have the same result.
     */
    readonly release: () => Promise<void>;
    /** Why the lock was lost, if it was. */
    readonly lossReason: LossReason | undefined;
}

export class Handle implements HeldLock {
    readonly keys: readonly string[];
    readonly owner: string;
    readonly token: number;
    readonly tokens: readonly number[];
    readonly signal: AbortSignal;
    readonly check = (): void => this.#hold.check();
    readonly release = (): Promise<void> => this.#hold.release();
    readonly #hold: Hold;

    constructor(hold: Hold) {
        this.keys = Object.freeze(hold.claim.keys.slice());
        this.owner = hold.claim.owner;
        this.token = hold.tokens[0]!;
        this.tokens = Object.freeze(hold.tokens.slice());
        this.signal = hold.signal;
        this.#hold = hold;
    }

    static holdOf(lock: HeldLock | null): Hold | undefined {
        return lock instanceof Handle ? lock.#hold : undefined;
    }

    get lossReason(): LossReason | undefined {
        return this.#hold.loss?.reason;
    }

    [Symbol.asyncDispose](): Promise<void> {
        return this.release();
    }
}

const dropped = new FinalizationRegistry<Hold>(({ isActive, session, claim }) => {
    if (!isActive) return;
    session.reporter.warn(`${claim.subject}: the lock was dropped without a release; the library still renews it`);
});

/** Warns once no code can release `lock`. Renewals continue: a program may guard its whole run in this way. */
export function watchForDrop(lock: HeldLock, hold: Hold): HeldLock {
    // A registered object survives until a full collection, which is too expensive for each short hold.
    hold.onFirstRenewal = () => dropped.register(lock.release, hold);
    return lock;
}

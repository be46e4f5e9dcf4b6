import type { Claim } from './claim.js';
import { LockLost, isWrongType, translate } from './errors.js';
import { type Reply, type Request, tokensOf } from './pipeline.js';
import type { Session } from './session.js';
import { type Moment, keepAlive, later } from './time.js';

/** After an error. */
const RENEWAL_PAUSE_MS = 100;
const RELEASE_MS = 5000;

/** A held lock. The library renews it until `release`, or the end of the scope of `await using`. */
export interface Lock extends AsyncDisposable {
    /** The name of this hold on the server. */
    readonly owner: string;
    /** The fencing token. Send it with each write, and let the storage refuse a lower one than it has seen. */
    readonly token: number;
    /** The fencing token of each key, in the order of the keys. */
    readonly tokens: readonly number[];
    /** Aborts with `LockLost` when the lock is lost. Stop the work then, within a tenth of the lease. */
    readonly signal: AbortSignal;
    /** Throws `LockLost` unless the lock is held. It reads the clock, so it also works while the event loop is blocked. */
    readonly check: () => void;
    /**
     * Rejects with `LockLost` if the lock was lost. Rejects with `Unavailable` if no server answers for five seconds;
     * the library then keeps trying until the lease ends. Further calls have the same result.
     */
    readonly release: () => Promise<void>;
}

/** The lease of a granted lock: its renewals, its loss and its release. */
export class Hold implements Lock {
    readonly owner: string;
    readonly token: number;
    readonly tokens: readonly number[];
    readonly signal: AbortSignal;

    readonly #session: Session;
    readonly #claim: Claim;
    readonly #parent: Hold | undefined;
    readonly #lost = new AbortController();
    /** When the last request that got the tokens was sent. */
    #confirmed: Moment;
    #timer: NodeJS.Timeout | undefined;
    #renewal: Request | undefined;
    #released: Promise<void> | undefined;

    constructor(session: Session, claim: Claim, grant: Reply, parent: Hold | undefined) {
        this.owner = claim.owner;
        this.tokens = Object.freeze(tokensOf(grant));
        this.token = this.tokens[0]!;
        this.signal = this.#lost.signal;
        this.#session = session;
        this.#claim = claim;
        this.#parent = parent;
        this.#confirmed = grant.sent;
    }

    get isActive(): boolean {
        return this.#session.holds.has(this);
    }

    readonly check = (): void => {
        if (this.#untilLossMs() <= 0) this.lose();
        this.signal.throwIfAborted();
        if (!this.isActive) throw new LockLost(`${this.#claim.subject}: it was released`);
    };

    readonly release = (): Promise<void> => this.releaseWithin(RELEASE_MS);

    [Symbol.asyncDispose](): Promise<void> {
        return this.release();
    }

    releaseWithin(limitMs: number): Promise<void> {
        return (this.#released ??= keepAlive(this.#unlock(limitMs)));
    }

    /** Whether `claim` would wait for this hold, or for one around it. */
    blocks(claim: Claim): boolean {
        return this.isActive && (this.#claim.excludes(claim) || (this.#parent?.blocks(claim) ?? false));
    }

    /** Signals the loss or begins a renewal if one is due, and sets the timer for the next of them. */
    tend(): void {
        if (this.#untilLossMs() <= 0) this.lose();
        if (!this.isActive) return;
        const untilRenewalMs = this.#claim.ttlMs / 3 - this.#confirmed.elapsedMs();
        if (untilRenewalMs <= 0) {
            this.#renewal ??= this.#session.urgent.send(this.#claim.lock('XX'), (reply) => this.#onRenewal(reply));
        }
        clearTimeout(this.#timer);
        this.#timer = later(this.#renewal ? this.#untilLossMs() : untilRenewalMs, () => this.tend());
    }

    lose(): void {
        if (!this.isActive) return;
        this.#stop();
        this.#lost.abort(new LockLost(this.#claim.subject));
    }

    #onRenewal(reply: Reply): void {
        this.#renewal = undefined;
        if (tokensOf(reply).join() === this.tokens.join()) {
            this.#confirmed = reply.sent;
            this.tend();
        } else if (!reply.error || isWrongType(reply.error)) {
            this.lose();
        } else {
            later(RENEWAL_PAUSE_MS, () => this.tend());
        }
    }

    /** The lease began after the request was sent. The last tenth is for stopping the work, and for clock drift. */
    #untilLossMs(): number {
        return 0.9 * this.#claim.ttlMs - this.#confirmed.elapsedMs();
    }

    #stop(): void {
        this.#session.holds.delete(this);
        clearTimeout(this.#timer);
        if (this.#renewal) this.#renewal.isWithdrawn = true;
    }

    async #unlock(limitMs: number): Promise<void> {
        const { urgent, waits, nodes } = this.#session;
        const claim = this.#claim;
        if (this.#untilLossMs() <= 0) this.lose();
        this.#stop();
        const replied = urgent.call(claim.unlock(), limitMs, claim.ttlMs);
        waits.anticipateTurn(claim);
        const reply = await replied;

        this.signal.throwIfAborted();
        if (!reply) throw nodes.unavailable(claim.subject);
        if (reply.error && !isWrongType(reply.error)) throw translate(reply.error, claim.subject);
        // If the request was repeated, its first attempt may have released the keys.
        const wasMissing = Number(reply.value) !== this.tokens.length && !reply.isRepeated;
        if (reply.error || wasMissing) throw new LockLost(claim.subject);
    }
}

import type { Claim } from './claim.js';
import type { Words } from './connection.js';
import { LockLost, type LossReason, isWrongType, lacksRight, lossOf, refusesLogin, translate } from './errors.js';
import type { Entry } from './list.js';
import type { Parent } from './nesting.js';
import { type Reply, type Request, errorOf, tokensOf } from './request.js';
import type { Session } from './session.js';
import { Moment, later, within } from './time.js';

/** After an error. */
const RENEWAL_PAUSE_MS = 100;
const RELEASE_MS = 5000;

/** What the server has confirmed last, and what has happened since. */
interface Lease {
    /** The lease began after this moment. */
    readonly sent: Moment;
    readonly lengthMs: number;
    /** It ends with the longest hold. */
    readonly isLast: boolean;
    /** When the timer should run, counted from `sent`. */
    dueMs?: number;
    wasTimerLate?: boolean;
    /** That of the last renewal. */
    error?: Error;
}

/** The lease of a granted lock: its renewals, its loss and its release. */
export class Hold {
    readonly tokens: readonly number[];
    /** It is not lost, and its release has not begun. */
    isActive = true;
    loss: LockLost | undefined;
    onFirstRenewal: (() => void) | undefined;

    readonly #lost = new AbortController();
    readonly #granted = new Moment();
    readonly #entry: Entry<Hold>;
    #lease: Lease;
    #timer: NodeJS.Timeout | undefined;
    #renewal: Request | undefined;
    #released: Promise<void> | undefined;

    constructor(
        readonly session: Session,
        readonly claim: Claim,
        grant: Reply,
        public parent: Parent | undefined,
    ) {
        this.tokens = tokensOf(grant, claim);
        // After a BLOCK the lease ends well before the longest hold, because it counts from the request.
        const isLast = grant.sent.elapsedMs() + claim.holdAtMostMs <= claim.ttlMs + claim.ttlMs / 50;
        this.#lease = { sent: grant.sent, lengthMs: claim.ttlMs, isLast };
        this.#entry = session.holds.add(this);
    }

    get signal(): AbortSignal {
        return this.#lost.signal;
    }

    check(): void {
        this.#checkDeadline();
        if (!this.isActive) throw this.loss ?? new LockLost(`${this.claim.subject}: it was released`);
    }

    release(): Promise<void> {
        this.#checkDeadline(); // first, because a listener of the signal may call `release`, too
        return (this.#released ??= this.#release());
    }

    /** Signals the loss or begins a renewal if one is due, and sets the timer for the next of them. */
    tend(): void {
        const elapsedMs = this.#checkDeadline();
        if (!this.isActive) return;
        const lease = this.#lease;
        const renewalMs = this.claim.ttlMs / 3;
        if (!lease.isLast && elapsedMs >= renewalMs) this.#renewal ??= this.#renew();
        lease.dueMs = lease.isLast || this.#renewal ? this.#deadlineMs() : renewalMs;
        clearTimeout(this.#timer);
        this.#timer = later(lease.dueMs - elapsedMs, () => this.tend());
    }

    /** Renews the lease before that is due, unless a renewal is under way. */
    renewNow(): void {
        if (this.isActive) this.#renewal ??= this.#renew();
    }

    lose(reason: LossReason, cause?: Error): void {
        if (!this.isActive) return;
        this.#stop();
        this.#end(lossOf(this.claim.subject, reason, cause));
        this.#lost.abort(this.loss);
    }

    /** The last tenth of a lease is for stopping the work, and for clock drift. */
    #deadlineMs(): number {
        return this.#lease.lengthMs - this.claim.ttlMs / 10;
    }

    /** Signals the loss if the deadline has passed. Returns the age of the lease. */
    #checkDeadline(): number {
        const lease = this.#lease;
        const elapsedMs = lease.sent.elapsedMs();
        lease.wasTimerLate ||= elapsedMs - (lease.dueMs ?? elapsedMs) > this.claim.ttlMs / 3;
        if (elapsedMs >= this.#deadlineMs()) this.lose(this.#whyExpired(), lease.error ?? this.session.nodes.failure);
        return elapsedMs;
    }

    #whyExpired(): LossReason {
        const { isLast, error, wasTimerLate } = this.#lease;
        if (isLast) return 'longest_hold';
        if (error && (lacksRight(error) || refusesLogin(error))) return 'no_right';
        return wasTimerLate || !(error || this.#renewal) ? 'blocked' : 'no_server';
    }

    #renew(): Request {
        const { claim } = this;
        this.onFirstRenewal?.();
        this.onFirstRenewal = undefined;
        let lengthMs: number;
        const command = () => {
            lengthMs = Math.max(Math.min(claim.ttlMs, claim.holdAtMostMs - this.#granted.elapsedMs()), 1);
            return claim.renew(lengthMs);
        };
        return this.session.urgent.send(command, (reply) => this.#onRenewal(reply, lengthMs));
    }

    #onRenewal(reply: Reply, lengthMs: number): void {
        const { subject, ttlMs } = this.claim;
        this.#renewal = undefined;
        if (this.#hasSameTokens(reply)) {
            const ageMs = Math.round(this.#lease.sent.elapsedMs());
            if (ageMs > (2 * ttlMs) / 3) {
                this.session.reporter.warn(
                    `${subject}: a renewal was late, after ${ageMs} ms of a lease of ${ttlMs} ms`,
                );
            }
            this.#lease = { sent: reply.sent, lengthMs, isLast: lengthMs < ttlMs };
            return this.tend();
        }
        const error = tokensOf(reply, this.claim).length > 0 ? undefined : errorOf(reply, this.claim);
        if (!error || isWrongType(error)) return this.lose('deleted');
        this.#lease.error = error;
        later(RENEWAL_PAUSE_MS, () => this.tend());
    }

    #hasSameTokens(reply: Reply): boolean {
        return tokensOf(reply, this.claim).join() === this.tokens.join();
    }

    #stop(): void {
        this.isActive = false;
        this.parent = undefined;
        this.session.holds.deactivate(this);
        clearTimeout(this.#timer);
        if (this.#renewal) this.#renewal.isWithdrawn = true;
    }

    #end(loss: LockLost | undefined): void {
        const { holds, reporter } = this.session;
        this.loss = loss;
        if (loss) reporter.warn(loss.message);
        reporter.emit(
            loss ? 'lost' : 'released',
            this.claim,
            this.#granted,
            loss && { reason: loss.reason, error: loss },
        );
        holds.delete(this.#entry);
    }

    async #release(): Promise<void> {
        const { claim, session } = this;
        const isKept = this.isActive && claim.holdAtLeastMs > 0 && this.#shortestHoldRestMs() >= 1;
        if (this.isActive) this.#stop();
        const reply = await within<Reply>(RELEASE_MS, (finish) => (isKept ? this.#keep(finish) : this.#unlock(finish)));

        if (!this.loss)
            this.#end(reply && this.#wasDeleted(reply, isKept) ? lossOf(claim.subject, 'deleted') : undefined);
        if (this.loss) throw this.loss;
        if (!reply) throw session.nodes.unavailable(claim.subject);
        if (reply.error) throw translate(reply.error, claim.subject);
    }

    #unlock(onReply: (reply: Reply) => void): void {
        const { claim, session } = this;
        session.urgent.send(claim.unlock(), onReply, { lifetimeMs: Math.max(claim.ttlMs, RELEASE_MS) });
        session.waits.anticipateTurn(claim);
    }

    /** Lets the lease end with the shortest hold. */
    #keep(onReply: (reply: Reply) => void): void {
        const { claim, session } = this;
        const command = (): Words => claim.renew(Math.max(this.#shortestHoldRestMs(), 1), 'FINAL');
        const lifetimeMs = Math.max(claim.ttlMs, RELEASE_MS);
        session.urgent.send(command, onReply, { lifetimeMs, after: this.#renewal });
    }

    #shortestHoldRestMs(): number {
        return this.claim.holdAtLeastMs - this.#granted.monotonicMs();
    }

    /** Whether the reply to a release shows that the lock had ended too early. */
    #wasDeleted(reply: Reply, isKept: boolean): boolean {
        if (reply.error) return isWrongType(reply.error);
        if (isKept ? this.#hasSameTokens(reply) : Number(reply.value) === this.tokens.length) return false;
        if (isKept && this.#shortestHoldRestMs() > 0) return true;
        // An earlier attempt may have released the keys, or the lease has ended while the release was under way.
        return !reply.isRepeated && this.#lease.sent.elapsedMs() < this.#lease.lengthMs;
    }
}

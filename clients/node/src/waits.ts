import type { Claim } from './claim.js';
import { type ClientClosed, LockBusy, refusesQueue, translate } from './errors.js';
import { type Audience, Listener } from './listener.js';
import type { Nodes } from './nodes.js';
import { BLOCK_MS, Pipeline, type Reply, type Request, tokensOf } from './pipeline.js';
import { Moment, later } from './time.js';

const PLACE_TTL_MS = 30_000;
const REPEAT_MS = 5000;
/** The limit of `waitMs: 0`. */
const ATTEMPT_MS = 10_000;
/** A shorter wait is extended until its first reply. */
const FIRST_REPLY_MS = 2000;
export const LEAVE_MS = 2000;

// For a server that refuses QUEUE.
const FALLBACK_MS = 60_000;
const MAX_BLOCKED = 4;
const POLL_MS = 100;

/** How a request waits. `block` has a connection of its own. `poll` is the shortest BLOCK, which keeps the place. */
type Method = 'try' | 'queue' | 'block' | 'poll';

/** Has at most one request under way. */
interface Waiter {
    readonly claim: Claim;
    readonly waitMs: number;
    readonly since: Moment;
    readonly resolve: (grant: Reply) => void;
    readonly reject: (error: unknown) => void;
    pending?: Request;
    last?: { method: Method; via: Pipeline };
    /** Where to ask once more, because a hint has overtaken the reply. */
    again?: Pipeline;
    wasRefused?: boolean;
    repetition?: NodeJS.Timeout;
    limit?: NodeJS.Timeout;
}

/**
 * The owners of a client that wait for a lock.
 *
 * LOCK with QUEUE gives an owner a place and replies at once. The server publishes the owner when its turn comes, and
 * the same request then takes the lock. A message is only a hint: nothing but a reply grants a lock.
 *
 * If the server refuses QUEUE, only the first waiter of each line asks, with BLOCK.
 */
export class Waits implements Audience {
    readonly #nodes: Nodes;
    readonly #urgent: Pipeline;
    readonly #ordinary: Pipeline;
    readonly #spare: Pipeline[];
    readonly #listener: Listener;
    /** Oldest first, as is each line. */
    readonly #byOwner = new Map<string, Waiter>();
    readonly #lines = new Map<string, Set<Waiter>>();
    #fallbackUntil = 0;

    constructor(nodes: Nodes, urgent: Pipeline) {
        this.#nodes = nodes;
        this.#urgent = urgent;
        this.#ordinary = new Pipeline(nodes, 'requests');
        this.#spare = Array.from({ length: MAX_BLOCKED }, () => new Pipeline(nodes, 'blocking'));
        this.#listener = new Listener(nodes, this);
    }

    /** Returns the reply that grants the claim. Before it rejects, the owner leaves the queue. */
    add(claim: Claim, waitMs: number): Promise<Reply> {
        return new Promise((resolve, reject) => {
            const waiter: Waiter = { claim, waitMs, since: new Moment(), resolve, reject };
            this.#byOwner.set(claim.owner, waiter);
            this.#lines.set(claim.line, (this.#lines.get(claim.line) ?? new Set<Waiter>()).add(waiter));
            this.#watchLimit(waiter);
            this.#ask(waiter, this.#ordinary);
        });
    }

    cancel(claim: Claim, reason: unknown): void {
        const waiter = this.#byOwner.get(claim.owner);
        if (waiter) void this.#fail(waiter, reason);
    }

    async close(reason: ClientClosed): Promise<void> {
        await Promise.all([...this.#byOwner.values()].reverse().map((waiter) => this.#fail(waiter, reason)));
        for (const pipeline of [this.#ordinary, ...this.#spare]) pipeline.disconnectIfIdle();
    }

    /** Asks for the likely successor. If that travels with the release, the hand-over costs one commit, not two. */
    anticipateTurn(released: Claim): void {
        // Without a subscription, older places may have ended, and the successor would overtake them.
        if (!this.#listener.isSubscribed && !this.#isFallingBack()) return;
        const successor = this.#first(released);
        if (successor) this.#ask(successor, this.#urgent);
    }

    needsHints(): boolean {
        return this.#byOwner.size > 0 && !this.#isFallingBack();
    }

    onHint(owner: string): void {
        const waiter = this.#byOwner.get(owner);
        if (waiter) this.#ask(waiter, this.#urgent);
        else if (owner === '') this.#byOwner.forEach((each) => this.#ask(each, this.#ordinary));
    }

    onRefusedSubscription(): void {
        this.#fallbackUntil = performance.now() + FALLBACK_MS;
        this.onHint('');
    }

    /** Sends the request of the waiter, now or after the reply that is under way. */
    #ask(waiter: Waiter, via: Pipeline): void {
        if (waiter.pending?.isInFlight) {
            if (waiter.again !== this.#urgent) waiter.again = via;
            return;
        }
        if (waiter.pending && !(via === this.#urgent && waiter.last?.via === this.#ordinary)) return;
        this.#settle(waiter);
        if (waiter.waitMs === 0) return this.#send(waiter, 'try', via);
        if (!this.#isFallingBack())
            return this.#send(waiter, 'queue', via, 'QUEUE', PLACE_TTL_MS, this.#listener.channel);
        if (waiter !== this.#first(waiter.claim)) return this.#repeatAfter(waiter, REPEAT_MS);
        const spare = this.#spare.pop();
        if (spare) this.#send(waiter, 'block', spare, 'BLOCK', BLOCK_MS);
        else this.#send(waiter, 'poll', this.#ordinary, 'BLOCK', 1);
    }

    #send(waiter: Waiter, method: Method, via: Pipeline, ...how: (string | number)[]): void {
        waiter.last = { method, via };
        waiter.pending = via.send(waiter.claim.lock(...how), (reply) => this.#onReply(waiter, method, reply));
    }

    #onReply(waiter: Waiter, method: Method, reply: Reply): void {
        const { claim, again } = waiter;
        this.#settle(waiter);
        if (reply.error && method === 'queue' && refusesQueue(reply.error)) {
            this.#fallbackUntil = performance.now() + FALLBACK_MS;
            this.#ask(waiter, this.#ordinary);
        } else if (reply.error) {
            void this.#fail(waiter, translate(reply.error, claim.subject));
        } else if (tokensOf(reply).length === 0) {
            this.#onRefusal(waiter, method, again);
        } else if (method === 'block' || reply.sent.elapsedMs() >= claim.ttlMs / 3) {
            // Little of the lease may be left. This renews it, on the connection that will keep doing so.
            this.#send(waiter, 'try', this.#urgent);
        } else {
            this.#remove(waiter);
            waiter.resolve(reply);
        }
    }

    #onRefusal(waiter: Waiter, method: Method, again: Pipeline | undefined): void {
        if (waiter.waitMs === 0) {
            this.#remove(waiter);
            return waiter.reject(new LockBusy(waiter.claim.subject));
        }
        if (!waiter.wasRefused) {
            waiter.wasRefused = true;
            this.#watchLimit(waiter);
        }
        if (again || method === 'block') this.#ask(waiter, again ?? this.#ordinary);
        else this.#repeatAfter(waiter, method === 'queue' ? this.#repeatPauseMs() : POLL_MS);
        this.#listener.start();
    }

    #watchLimit(waiter: Waiter): void {
        const { claim, waitMs, since } = waiter;
        const isBusy = () => waiter.wasRefused || (waitMs > 0 && this.#isFallingBack());
        const limitMs = waitMs === 0 ? ATTEMPT_MS : isBusy() ? waitMs : Math.max(waitMs, FIRST_REPLY_MS);
        clearTimeout(waiter.limit);
        waiter.limit = later(limitMs - since.elapsedMs(), () => {
            if (since.elapsedMs() < limitMs) this.#watchLimit(waiter);
            else if (isBusy() && !this.#nodes.failure) void this.#fail(waiter, new LockBusy(claim.subject));
            else void this.#fail(waiter, this.#nodes.unavailable(claim.subject));
        });
    }

    /** Gives up the place, or the lock that was granted meanwhile. Then the waiter gets the error. */
    async #fail(waiter: Waiter, error: unknown): Promise<void> {
        const { claim, last } = waiter;
        const lifetimeMs = Math.max(PLACE_TTL_MS, claim.ttlMs);
        if (last?.method === 'block') this.#urgent.send(claim.unlock(), () => {}, lifetimeMs); // ends the blocked request
        // In the same pipeline, UNLOCK cannot overtake the last LOCK.
        const left = last?.via.call(claim.unlock(), this.#nodes.failure ? 0 : LEAVE_MS, lifetimeMs);
        this.#remove(waiter);
        await left;
        waiter.reject(error);
    }

    #remove(waiter: Waiter): void {
        const { claim, last } = waiter;
        const wasFirst = waiter === this.#first(claim);
        this.#settle(waiter);
        clearTimeout(waiter.limit);
        this.#byOwner.delete(claim.owner);
        this.#lines.get(claim.line)?.delete(waiter);
        const successor = this.#first(claim);
        if (!successor) this.#lines.delete(claim.line);
        else if (wasFirst && (last?.method !== 'queue' || this.#isFallingBack())) this.#ask(successor, this.#ordinary);
    }

    /** Ends the pending request, and what was planned after it. */
    #settle(waiter: Waiter): void {
        if (waiter.pending) {
            waiter.pending.isWithdrawn = true;
            if (waiter.last?.method === 'block') this.#spare.push(waiter.last.via);
        }
        waiter.pending = waiter.again = undefined;
        clearTimeout(waiter.repetition);
    }

    #repeatAfter(waiter: Waiter, pauseMs: number): void {
        waiter.repetition = later(pauseMs, () => this.#ask(waiter, this.#ordinary));
    }

    /** Above 1,000 waits the repetitions slow down, so that new requests do not wait for them. */
    #repeatPauseMs(): number {
        return Math.min(REPEAT_MS * Math.max(this.#byOwner.size / 1000, 1), PLACE_TTL_MS / 2);
    }

    #first(claim: Claim): Waiter | undefined {
        return this.#lines.get(claim.line)?.values().next().value;
    }

    #isFallingBack(): boolean {
        return performance.now() < this.#fallbackUntil;
    }
}

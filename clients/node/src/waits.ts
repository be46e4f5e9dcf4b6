import type { Claim } from './claim.js';
import { type ClientClosed, LockBusy, refusesQueue, translate } from './errors.js';
import type { Holds } from './holds.js';
import { type Entry, List } from './list.js';
import type { Nodes } from './nodes.js';
import { Pipeline, type Route } from './pipeline.js';
import { BLOCK_MS, POLL_MS, type Reply, errorOf, tokensOf } from './request.js';
import { Sightings, busy } from './sightings.js';
import { type Audience, Subscriber } from './subscriber.js';
import { type Moment, later, setImmediate, within } from './time.js';
import { type Method, Waiter } from './waiter.js';

const PLACE_TTL_MS = 30_000;
const REPEAT_MS = 5000;
const MAX_BLOCKED = 4;
const MIN_BLOCK_MS = 10;
/** How long a refusal of QUEUE or SUBSCRIBE is remembered. */
const FALLBACK_MS = 60_000;
/** How long an UNLOCK in the background delays `close`, and the end of the process. */
export const CLEAN_UP_MS = 1000;

/**
 * The owners of a client that wait for a lock.
 *
 * LOCK with QUEUE gives an owner a place and replies at once. The server publishes the owner when its turn comes, and
 * the same request then takes the lock. A message is only a hint: nothing but a reply grants a lock. That costs two
 * commits, so the first waiter of a line also asks once with BLOCK, which the commit of the release answers.
 *
 * Without hints, only the first waiter of each line asks. No BLOCK ever uses a connection of the user.
 */
export class Waits implements Audience {
    readonly #nodes: Nodes;
    readonly #holds: Holds;
    readonly #urgent: Pipeline;
    readonly #ordinary: Route;
    readonly #polls: Route;
    readonly #spares: Pipeline[];
    readonly #subscriber: Subscriber;
    readonly #sightings: Sightings;
    /** The entry of each waiter in its line, oldest first. */
    readonly #byOwner = new Map<string, Entry<Waiter>>();
    readonly #lines = new Map<string, List<Waiter>>();
    readonly #cleanUps = new Set<Promise<unknown>>();
    #fallbackUntil = 0;

    constructor(nodes: Nodes, holds: Holds, urgent: Pipeline) {
        this.#nodes = nodes;
        this.#holds = holds;
        this.#urgent = urgent;
        this.#ordinary = urgent.backlog;
        this.#polls = new Pipeline(nodes, 'blocking').backlog;
        this.#spares = Array.from({ length: MAX_BLOCKED }, () => new Pipeline(nodes, 'blocking'));
        this.#subscriber = new Subscriber(nodes, this);
        this.#sightings = new Sightings(this.#ordinary);
    }

    /** Returns the reply that grants the claim. If it rejects, the owner leaves the queue in the background. */
    add(claim: Claim, waitMs: number, since: Moment, onLongWait?: (claim: Claim) => void): Promise<Reply> {
        return new Promise((resolve, reject) => {
            const waiter = new Waiter(claim, waitMs, since, resolve, reject, this.#onLimit, onLongWait);
            const line = this.#lines.get(claim.line) ?? new List<Waiter>();
            this.#lines.set(claim.line, line);
            this.#byOwner.set(claim.owner, line.add(waiter));
            this.#ask(waiter, this.#ordinary);
        });
    }

    cancel(claim: Claim, reason: unknown): void {
        const waiter = this.#byOwner.get(claim.owner)?.item;
        if (waiter) this.#fail(waiter, reason);
    }

    cancelAll(reason: ClientClosed, isSpared: (claim: Claim) => boolean): void {
        for (const waiter of this.#all().reverse()) if (!isSpared(waiter.claim)) this.#fail(waiter, reason);
    }

    /** Returns when the owners that have given up have left their queues, or after `CLEAN_UP_MS`. */
    async cleanUps(): Promise<void> {
        await Promise.all(this.#cleanUps);
    }

    /** Asks for the likely successor. If that travels with the release, the hand-over costs one commit, not two. */
    anticipateTurn(released: Claim): void {
        const successor = this.#first(released);
        // Without a subscription, older places may have ended, and the successor would overtake them.
        if (successor && (this.#subscriber.isSubscribed || !this.#usesHints())) this.#ask(successor, this.#urgent);
    }

    needsHints(): boolean {
        return this.#byOwner.size > 0 && this.#usesHints();
    }

    onHint(owner: string): void {
        const waiter = this.#byOwner.get(owner)?.item;
        if (waiter) this.#ask(waiter, this.#urgent);
        else if (owner === '') this.#all().forEach((each) => this.#ask(each, this.#ordinary));
    }

    onRefusedSubscription(): void {
        this.#fallbackUntil = performance.now() + FALLBACK_MS;
        this.onHint('');
    }

    /** Sends the request of the waiter, now or after the reply that is under way. */
    #ask(waiter: Waiter, via: Route): void {
        if (waiter.delivery) return;
        if (waiter.pending?.isInFlight) {
            if (waiter.again !== this.#urgent) waiter.again = via;
            return;
        }
        const isFaster =
            via === this.#urgent && (waiter.last?.via === this.#ordinary || waiter.last?.method === 'head');
        if (waiter.pending && !isFaster) return;
        waiter.withdraw();
        if (waiter.waitMs === 0) this.#send(waiter, 'try', via);
        else if (this.#usesHints()) this.#send(waiter, 'queue', via);
        else this.#askWithoutHints(waiter, via);
    }

    #askWithoutHints(waiter: Waiter, via: Route): void {
        if (waiter !== this.#first(waiter.claim)) {
            waiter.markRefused(this.#sightings);
            this.#repeatAfter(waiter, REPEAT_MS);
        } else if (this.#nodes.kind === 'shared') {
            // Without a subscriber, a place of QUEUE lasts for a second.
            this.#send(waiter, this.#isQueueRefused() ? 'try' : 'queue', via);
        } else {
            // A first request must not block for long, because the limit applies only after its reply.
            const spare = waiter.wasRefused && this.#spares.find(({ isIdle }) => isIdle);
            if (spare) this.#send(waiter, 'block', spare, BLOCK_MS);
            else this.#send(waiter, 'poll', this.#polls, 1);
        }
    }

    /** Sends the one BLOCK of a waiter with hints, if that can save a commit. */
    #blockAtHead(waiter: Waiter): boolean {
        const { claim, hasBlocked, headBlockMs } = waiter;
        if (this.#nodes.kind !== 'address' || hasBlocked || headBlockMs < MIN_BLOCK_MS) return false;
        if (waiter !== this.#first(claim) || this.#holds.hasKeyOf(claim)) return false;
        const spare = this.#spares.find(({ isIdle }) => isIdle);
        if (spare) this.#send(waiter, 'head', spare, headBlockMs);
        return (waiter.hasBlocked = spare !== undefined);
    }

    #send(waiter: Waiter, method: Method, via: Route, blockMs = 0): void {
        const how =
            method === 'queue' ? ['QUEUE', PLACE_TTL_MS, this.#subscriber.channel] : blockMs ? ['BLOCK', blockMs] : [];
        const options = { blockMs, isOptional: method === 'head' };
        waiter.last = { method, via };
        waiter.pending = via.send(waiter.claim.lock(...how), (reply) => this.#onReply(waiter, method, reply), options);
    }

    #onReply(waiter: Waiter, method: Method, reply: Reply): void {
        const { claim, again } = waiter;
        waiter.withdraw();
        if (tokensOf(reply, claim).length > 0) {
            // Each caller continues in a task of its own, or the work of one could outlast the grant of the next.
            waiter.delivery = setImmediate(() => this.#deliver(waiter, method, reply));
            return;
        }
        const error = errorOf(reply, claim);
        if (method === 'head') {
            this.#ask(waiter, this.#urgent); // the place lasts only for a second now
        } else if (!error) {
            this.#onRefusal(waiter, method, again);
        } else if (method === 'queue' && refusesQueue(error)) {
            this.#fallbackUntil = performance.now() + FALLBACK_MS;
            this.#ask(waiter, this.#ordinary);
        } else {
            this.#fail(waiter, translate(error, claim.subject));
        }
    }

    #deliver(waiter: Waiter, method: Method, grant: Reply): void {
        waiter.delivery = undefined;
        const isFromDuplicate = this.#nodes.kind === 'client' && (method === 'block' || method === 'poll');
        if (isFromDuplicate || grant.sent.elapsedMs() >= waiter.claim.ttlMs / 3) {
            // A duplicate may use another database, and an old grant may have expired. This request confirms it.
            this.#send(waiter, 'try', this.#urgent);
        } else {
            this.#remove(waiter);
            waiter.resolve(grant);
        }
    }

    #onRefusal(waiter: Waiter, method: Method, again: Route | undefined): void {
        if (waiter.waitMs === 0) {
            this.#remove(waiter);
            return waiter.reject(new LockBusy(waiter.claim.subject));
        }
        const canBlockNow = method === 'block' || (method === 'poll' && !waiter.wasRefused);
        waiter.markRefused(this.#sightings);
        if (again || canBlockNow) this.#ask(waiter, again ?? this.#ordinary);
        else if (method !== 'queue' || !this.#usesHints()) this.#repeatAfter(waiter, POLL_MS);
        else if (!this.#blockAtHead(waiter)) this.#repeatAfter(waiter, this.#repeatPauseMs());
        this.#subscriber.start();
    }

    readonly #onLimit = (waiter: Waiter): void => {
        const { claim, sightings } = waiter;
        const isBusy = waiter.wasRefused && !this.#nodes.failure;
        this.#fail(waiter, isBusy ? busy(claim, sightings) : this.#nodes.unavailable(claim.subject));
    };

    /** Gives the error to the waiter. Its place, or the lock that was granted meanwhile, ends in the background. */
    #fail(waiter: Waiter, error: unknown): void {
        const { claim, last, pending } = waiter;
        if (last && this.#nodes.current) {
            const lifetimeMs = Math.max(PLACE_TTL_MS, claim.ttlMs);
            // This one ends the BLOCK, for whose reply the other one waits.
            if (pending?.options.blockMs) this.#urgent.send(claim.unlock(), () => {}, { lifetimeMs });
            const cleanUp = within<Reply>(this.#nodes.failure ? 0 : CLEAN_UP_MS, (finish) =>
                last.via.send(claim.unlock(), finish, { lifetimeMs, after: pending }),
            );
            this.#cleanUps.add(cleanUp);
            void cleanUp.then(() => this.#cleanUps.delete(cleanUp));
        }
        this.#remove(waiter);
        waiter.reject(error);
    }

    #remove(waiter: Waiter): void {
        const { claim } = waiter;
        const line = this.#lines.get(claim.line)!;
        const wasFirst = waiter === line.first;
        waiter.end();
        line.remove(this.#byOwner.get(claim.owner)!);
        this.#byOwner.delete(claim.owner);
        const successor = line.first;
        if (!successor) this.#lines.delete(claim.line);
        else if (wasFirst && (successor.last?.method !== 'queue' || !this.#usesHints()))
            this.#ask(successor, this.#ordinary);
    }

    #repeatAfter(waiter: Waiter, pauseMs: number): void {
        waiter.repetition = later(pauseMs, () => this.#ask(waiter, this.#ordinary));
    }

    /** Above 1,000 waits the repetitions slow down, so that new requests do not wait for them. */
    #repeatPauseMs(): number {
        return Math.min(REPEAT_MS * Math.max(this.#byOwner.size / 1000, 1), PLACE_TTL_MS / 2);
    }

    #all(): Waiter[] {
        return Array.from(this.#byOwner.values(), ({ item }) => item!);
    }

    #first(claim: Claim): Waiter | undefined {
        return this.#lines.get(claim.line)?.first;
    }

    #usesHints(): boolean {
        return this.#nodes.kind !== 'shared' && !this.#isQueueRefused();
    }

    #isQueueRefused(): boolean {
        return performance.now() < this.#fallbackUntil;
    }
}

import type { Endpoint, EndpointKind } from './endpoints.js';
import { type LockError, isFromServer, isTemporary, refusesLogin, silence, translate } from './errors.js';
import { Membership } from './membership.js';
import type { Reporter } from './reporter.js';
import { Search } from './search.js';
import { sleep } from './time.js';

const FAILOVER_PAUSE_MS = 50;
/** After whole rounds of failures, the timeout grows up to this factor, so that a slow cluster still serves. */
const MAX_TIMEOUT_FACTOR = 3;
/** The longer timeout lasts this long after the last failure. Under overload, each new connection adds to the load. */
const FAILURE_MEMORY_MS = 30_000;
const MIN_PATIENCE_MS = 300;
const MAX_PATIENCE_MS = 2000;

/** The owner of a connection to the current node. */
export interface Visitor {
    /** The client has chosen another node. */
    onMove(): void;
    /** The client has closed. */
    onClose(): void;
}

/** The owner of the connection that renews the holds. */
export interface Renewer {
    /** Whether holds depend on that connection, and it still works. */
    readonly isRenewing: boolean;
    /** A connection of the client that had worked has failed. */
    onBreak(error: Error): void;
}

/** Chooses the node that all connections of a client use. */
export class Nodes {
    readonly kind: EndpointKind;
    readonly membership: Membership;
    readonly visitors = new Set<Visitor>();
    renewer: Renewer | undefined;
    /** With several addresses, it is missing until the first search has ended. */
    current: Endpoint | undefined;
    /** Grows with each failure. A connection of an earlier epoch may be dead, too. */
    epoch = 0;
    /** That of the last attempt. */
    failure: Error | undefined;
    /** A server has replied, so the addresses are right. */
    hasContact = false;
    isClosed = false;

    readonly #reporter: Reporter;
    readonly #timeoutMs: number;
    #search: Search | undefined;
    #recentFailures = 0;
    #failedAt = 0;
    #smoothedPatienceMs = 0;

    constructor(
        readonly endpoints: readonly Endpoint[],
        reporter: Reporter,
        timeoutMs = 2000,
    ) {
        this.kind = endpoints[0]!.kind;
        this.membership = new Membership(reporter);
        this.current = endpoints.length === 1 ? endpoints[0] : undefined;
        this.#reporter = reporter;
        this.#timeoutMs = timeoutMs;
    }

    /** The silence after which the client asks all nodes: four times the usual time of a reply. */
    get patienceMs(): number {
        return Math.max(this.#smoothedPatienceMs, MIN_PATIENCE_MS);
    }

    /** The silence after which a connection counts as dead. */
    get timeoutMs(): number {
        return this.timeoutAfter(Math.floor(this.#rememberedFailures() / this.endpoints.length));
    }

    timeoutAfter(failedRounds: number): number {
        return this.#timeoutMs * Math.min(1 + failedRounds, MAX_TIMEOUT_FACTOR);
    }

    /** `replyMs` is missing for a request that blocks. */
    succeeded(replyMs?: number): void {
        this.failure = undefined;
        this.hasContact = true;
        if (replyMs === undefined) return;
        this.#smoothedPatienceMs += (Math.min(4 * replyMs, MAX_PATIENCE_MS) - this.#smoothedPatienceMs) / 8;
    }

    /** The connections of one epoch count as one failure. */
    failed(epoch: number, error: Error): void {
        this.hasContact ||= isFromServer(error);
        this.failure = error;
        if (epoch !== this.epoch) return;
        this.epoch++;
        this.#recentFailures = this.#rememberedFailures() + 1;
        this.#failedAt = performance.now();
    }

    probeFailed(error: Error): void {
        this.hasContact ||= isFromServer(error);
        if (!this.current) this.failure = error;
    }

    /** Whether a request that got this error may succeed later, or at another node. */
    canRecoverFrom(error: Error): boolean {
        return isTemporary(error) || (this.endpoints.length > 1 && refusesLogin(error));
    }

    /** Looks for the best node while `isNeeded` returns true. Rejects if no address can serve. */
    async search(isNeeded: () => boolean): Promise<void> {
        if (this.endpoints.length === 1 || !isNeeded()) return;
        if (!this.#search || this.#search.isOver) this.#search = new Search(this);
        this.#search.needs.add(isNeeded);
        await this.#search.ended;
    }

    /** Like `search`, but never returns at once, so that a failure that repeats causes no busy loop. */
    async recover(isNeeded: () => boolean): Promise<void> {
        const pause = sleep(FAILOVER_PAUSE_MS);
        await this.search(isNeeded).finally(() => pause);
    }

    moveTo(endpoint: Endpoint): void {
        const { current, failure } = this;
        this.current = endpoint;
        this.hasContact = true;
        if (!current || current === endpoint) return;
        this.#reporter.warn(`moved from ${current.name} to ${endpoint.name}: ${(failure ?? silence()).message}`);
        for (const visitor of [...this.visitors]) visitor.onMove();
    }

    /** Whether to give up an address. A client that is open, and has reached a server before, never does. */
    isHopeless(failures: number): boolean {
        return failures >= 2 && (this.isClosed || !this.hasContact);
    }

    unavailable(subject: string): LockError {
        return translate(this.membership.mismatch ?? this.failure ?? silence(), subject);
    }

    close(): void {
        this.isClosed = true;
        for (const visitor of [...this.visitors]) visitor.onClose();
    }

    #rememberedFailures(): number {
        return performance.now() - this.#failedAt > FAILURE_MEMORY_MS ? 0 : this.#recentFailures;
    }
}

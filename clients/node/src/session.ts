import { setMaxListeners } from 'node:events';
import type { Claim } from './claim.js';
import { ClientClosed, LockBusy } from './errors.js';
import { Hold } from './hold.js';
import { Holds } from './holds.js';
import { type Parent, conflictOf, deadlockOf } from './nesting.js';
import type { Nodes } from './nodes.js';
import { Pipeline } from './pipeline.js';
import type { Reporter } from './reporter.js';
import type { Reply } from './request.js';
import { Moment, later } from './time.js';
import { LONG_WAIT_MS } from './waiter.js';
import { CLEAN_UP_MS, Waits } from './waits.js';

const DEADLOCK_WARNING_MS = 1000;

/** How a caller waits for its claim. */
export interface Wait {
    readonly waitMs: number;
    readonly signal?: AbortSignal;
    readonly parent?: Parent;
    /** A long wait is normal for a candidate. */
    readonly isCampaign?: boolean;
}

/** The connections, waits and holds of one client. */
export class Session {
    /**
     * For renewals, releases, and the requests whose turn has come. Other waits use its backlog, so a client that could
     * ask for a lock also has a connection to renew it.
     */
    readonly urgent: Pipeline;
    readonly waits: Waits;
    readonly holds = new Holds();
    readonly #closing = new AbortController();
    /** Aborts when `drain` or `close` begins. */
    readonly closed: AbortSignal = this.#closing.signal;
    /** The parent of each wait that has one. `drain` spares these waits. */
    readonly #parents = new Map<Claim, Parent>();
    #isClosed = false;
    #hasAbandonedHolds = false;

    constructor(
        readonly nodes: Nodes,
        readonly reporter: Reporter,
    ) {
        this.urgent = new Pipeline(nodes, 'requests', this.holds);
        nodes.renewer = this.urgent;
        this.waits = new Waits(nodes, this.holds, this.urgent);
        setMaxListeners(0, this.closed); // one for each observer
    }

    async acquire(claim: Claim, wait: Wait): Promise<Hold> {
        const { waitMs, signal, parent, isCampaign } = wait;
        const since = new Moment();
        const cancel = () => this.waits.cancel(claim, signal?.reason);
        signal?.addEventListener('abort', cancel);
        if (parent) this.#parents.set(claim, parent);
        try {
            signal?.throwIfAborted();
            if (!this.#isSpared(claim)) this.closed.throwIfAborted();
            const conflict = waitMs > 0 && conflictOf(claim, parent);
            if (conflict === 'certain') throw deadlockOf(claim);
            const granted = this.waits.add(claim, waitMs, since, isCampaign ? undefined : this.#warnOfLongWait);
            const grant = await (conflict ? this.#watchDeadlock(claim, parent, granted) : granted);
            const hold = new Hold(this, claim, grant, parent);
            this.reporter.emit('granted', claim, since);
            hold.tend();
            return hold;
        } catch (error) {
            this.reporter.emit('refused', claim, since, { error });
            throw error;
        } finally {
            this.#parents.delete(claim);
            signal?.removeEventListener('abort', cancel);
        }
    }

    /** Returns whether all holds had ended before the client closed. */
    async drain(limitMs: number): Promise<boolean> {
        this.#refuseRequests();
        await this.holds.emptied(limitMs);
        await this.close();
        return !this.#hasAbandonedHolds;
    }

    async close(): Promise<void> {
        this.#isClosed = true;
        this.#refuseRequests();
        const start = new Moment();
        await this.waits.cleanUps();
        for (const hold of this.holds.active()) {
            this.#hasAbandonedHolds = true;
            hold.lose('closed');
        }
        await this.holds.emptied(CLEAN_UP_MS - start.monotonicMs()); // releases that are under way
        this.nodes.close();
    }

    #refuseRequests(): void {
        const reason = new ClientClosed('the client is closed');
        this.#closing.abort(reason);
        this.waits.cancelAll(reason, (claim) => this.#isSpared(claim));
    }

    /** During `drain`, the work of an open hold may still take further locks. */
    #isSpared(claim: Claim): boolean {
        return !this.#isClosed && this.#parents.get(claim)?.hold.isActive === true;
    }

    readonly #warnOfLongWait = ({ subject }: Claim): void => {
        this.reporter.warn(`${subject}: still waiting for the lock after ${LONG_WAIT_MS / 1000} s`);
    };

    /** Waits for a key of a guessed parent. That is a deadlock only if the parent stays open. */
    async #watchDeadlock(claim: Claim, parent: Parent | undefined, granted: Promise<Reply>): Promise<Reply> {
        const isStuck = () => conflictOf(claim, parent) !== undefined;
        const timers = [
            later(
                DEADLOCK_WARNING_MS,
                () => isStuck() && this.reporter.warn(`probable deadlock: ${deadlockOf(claim).message}`),
            ),
            later(claim.ttlMs, () => isStuck() && this.waits.cancel(claim, deadlockOf(claim))),
        ];
        try {
            return await granted;
        } catch (error) {
            throw error instanceof LockBusy && isStuck() ? deadlockOf(claim) : error;
        } finally {
            timers.forEach(clearTimeout);
        }
    }
}

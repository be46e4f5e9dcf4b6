import { setMaxListeners } from 'node:events';
import type { Claim } from './claim.js';
import { ClientClosed } from './errors.js';
import { Hold } from './hold.js';
import type { Nodes } from './nodes.js';
import { Pipeline } from './pipeline.js';
import { Moment, keepAlive, sleep } from './time.js';
import { Waits } from './waits.js';

const CLOCK_INTERVAL_MS = 100;
const CLOCK_TOLERANCE_MS = 10;

/** The connections, waits and holds of one client. */
export class Session {
    /** For renewals, releases, and the requests whose turn has come. Other waits cannot delay it. */
    readonly urgent: Pipeline;
    readonly waits: Waits;
    /** Those that are neither released nor lost. */
    readonly holds = new Set<Hold>();
    readonly #closing = new AbortController();
    readonly closed: AbortSignal = this.#closing.signal;
    #watchesClocks = false;

    constructor(readonly nodes: Nodes) {
        this.urgent = new Pipeline(nodes, 'requests');
        this.waits = new Waits(nodes, this.urgent);
        setMaxListeners(0, this.closed); // one for each observer
    }

    async acquire(claim: Claim, waitMs: number, signal?: AbortSignal, parent?: Hold): Promise<Hold> {
        signal?.throwIfAborted();
        this.closed.throwIfAborted();
        const cancel = () => this.waits.cancel(claim, signal?.reason);
        signal?.addEventListener('abort', cancel);
        try {
            const hold = new Hold(this, claim, await keepAlive(this.waits.add(claim, waitMs)), parent);
            this.holds.add(hold);
            hold.tend();
            if (!this.#watchesClocks) void this.#watchClocks();
            return hold;
        } finally {
            signal?.removeEventListener('abort', cancel);
        }
    }

    async close(): Promise<void> {
        const reason = new ClientClosed('the client is closed');
        this.nodes.isClosed = true;
        this.#closing.abort(reason);
        await this.waits.close(reason);
        for (const hold of this.holds) hold.lose();
        this.urgent.disconnectIfIdle();
    }

    /** Corrects the timers of the holds, which do not count a suspension of the machine. */
    async #watchClocks(): Promise<void> {
        this.#watchesClocks = true;
        while (this.holds.size > 0) {
            const last = new Moment();
            await sleep(CLOCK_INTERVAL_MS);
            if (last.suspendedMs() > CLOCK_TOLERANCE_MS) this.holds.forEach((hold) => hold.tend());
        }
        this.#watchesClocks = false;
    }
}

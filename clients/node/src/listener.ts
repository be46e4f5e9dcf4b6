import { randomUUID } from 'node:crypto';
import { LockError, asError, isTemporary } from './errors.js';
import { FAILOVER_PAUSE_MS, type Nodes, type Visit } from './nodes.js';
import { later, sleep, within } from './time.js';

const PING_INTERVAL_MS = 1000;

export interface Audience {
    needsHints(): boolean;
    /** Gets the owner whose turn has come, or '' if all owners must ask again. */
    onHint(owner: string): void;
    onRefusedSubscription(): void;
}

/** Subscribes to the channel on which the server announces turns, for as long as its audience needs that. */
export class Listener {
    readonly channel = `holdfast_queue:${randomUUID()}`;
    isSubscribed = false;
    readonly #nodes: Nodes;
    readonly #audience: Audience;
    #isRunning = false;

    constructor(nodes: Nodes, audience: Audience) {
        this.#nodes = nodes;
        this.#audience = audience;
    }

    start(): void {
        if (!this.#isRunning) void this.#run();
    }

    async #run(): Promise<void> {
        this.#isRunning = true;
        while (this.#audience.needsHints()) {
            const visit = this.#nodes.current();
            try {
                await this.#listen(visit);
            } catch (thrown) {
                const error = asError(thrown);
                if (isTemporary(error)) this.#nodes.failed(visit, error);
                else this.#audience.onRefusedSubscription();
                await sleep(FAILOVER_PAUSE_MS);
            }
        }
        this.#isRunning = false;
    }

    async #listen(visit: Visit): Promise<void> {
        const connection = await visit.open('subscription');
        if (!connection.subscribe) throw new LockError('the Redis client cannot subscribe');
        let pingNow = () => {};
        try {
            const onMessage = (owner: string) => this.#audience.onHint(owner);
            await within(
                visit.timeoutMs,
                connection.subscribe(this.channel, onMessage, () => pingNow()),
            );
            this.isSubscribed = true;
            this.#audience.onHint('');
            for (let { number } = visit; ;) {
                await new Promise<void>((resolve) => later(PING_INTERVAL_MS, (pingNow = resolve)));
                if (!this.#audience.needsHints()) return;
                const current = this.#nodes.current();
                // A Sentinel or cluster client subscribes again unnoticed, so another failure is the only sign of that.
                if (current.number !== number) this.#audience.onHint('');
                number = current.number;
                await within(current.timeoutMs, connection.send(['PING'])).catch((error) => {
                    // A refused PING is a sign of life, too.
                    if (!asError(error).message.startsWith('NOPERM')) throw error;
                });
            }
        } finally {
            this.isSubscribed = false;
            connection.close();
        }
    }
}

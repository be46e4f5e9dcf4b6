import { randomUUID } from 'node:crypto';
import { asError, lacksRight, silence } from './errors.js';
import type { Nodes, Visitor } from './nodes.js';
import { sleep } from './time.js';
import { Watchdog } from './watchdog.js';

const PING_INTERVAL_MS = 1000;

export interface Audience {
    needsHints(): boolean;
    /** Gets the owner whose turn has come, or '' if all owners must ask again. */
    onHint(owner: string): void;
    onRefusedSubscription(): void;
}

/** Subscribes to the channel on which the server announces turns, for as long as its audience needs that. */
export class Subscriber implements Visitor {
    readonly channel = `holdfast_queue:${randomUUID()}`;
    isSubscribed = false;
    readonly #nodes: Nodes;
    readonly #audience: Audience;
    #isRunning = false;
    /** Ends the present subscription. */
    #leave = () => {};

    constructor(nodes: Nodes, audience: Audience) {
        this.#nodes = nodes;
        this.#audience = audience;
    }

    /** Call it only after a reply, when the client has a node. */
    start(): void {
        if (!this.#isRunning && this.#audience.needsHints()) void this.#run();
    }

    onMove(): void {
        this.#leave();
    }

    onClose(): void {
        this.#leave();
    }

    async #run(): Promise<void> {
        const nodes = this.#nodes;
        const isNeeded = () => this.#audience.needsHints();
        this.#isRunning = true;
        nodes.visitors.add(this);
        while (isNeeded()) {
            const { epoch } = nodes;
            try {
                await this.#listen();
            } catch (thrown) {
                const error = asError(thrown);
                if (nodes.canRecoverFrom(error)) nodes.failed(epoch, error);
                else this.#audience.onRefusedSubscription();
                await nodes.recover(isNeeded).catch(() => this.#audience.onRefusedSubscription());
            }
        }
        nodes.visitors.delete(this);
        this.#isRunning = false;
    }

    /** Returns when this subscription is no longer needed. Rejects when it fails. */
    async #listen(): Promise<void> {
        const connection = this.#nodes.current!.open('subscription');
        let fail: (error: Error) => void;
        const ended = new Promise<void>((resolve, reject) => ([this.#leave, fail] = [resolve, reject]));
        const watchdog = new Watchdog(this.#nodes, () => fail(silence()));

        const subscribeAndPing = async () => {
            watchdog.expectReply();
            await connection.ready;
            const onFailure = () => fail(new Error('the subscription has closed'));
            await connection.subscribe!(this.channel, (owner) => this.#audience.onHint(owner), onFailure);
            for (let epoch = -1; !connection.isClosed;) {
                this.isSubscribed = true;
                // A Sentinel or cluster client subscribes again unnoticed, so another failure is the only sign of that.
                if (epoch !== this.#nodes.epoch) this.#audience.onHint('');
                epoch = this.#nodes.epoch;
                watchdog.rest();
                await sleep(PING_INTERVAL_MS);
                if (connection.isClosed || !this.#audience.needsHints()) return;
                watchdog.expectReply();
                await connection.send(['PING']).catch((error) => {
                    if (!lacksRight(asError(error))) throw error; // a refused PING is a sign of life, too
                });
            }
        };
        try {
            await Promise.race([ended, subscribeAndPing()]);
        } catch (error) {
            if (this.isSubscribed) this.#nodes.renewer?.onBreak(asError(error));
            throw error;
        } finally {
            this.isSubscribed = false;
            watchdog.rest();
            connection.close();
        }
    }
}

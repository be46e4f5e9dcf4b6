import type { Nodes } from './nodes.js';
import { TICK_MS, later } from './time.js';

/** Measures the silence of one connection. A short one starts a search, and a long one is a timeout. */
export class Watchdog {
    readonly #nodes: Nodes;
    readonly #onTimeout: () => void;
    /** Missing while no reply is due. */
    #wait: { silentMs: number; searchAtMs: number } | undefined;
    /** It outlives a wait, so that a request costs no timer. */
    #timer: NodeJS.Timeout | undefined;

    constructor(nodes: Nodes, onTimeout: () => void) {
        this.#nodes = nodes;
        this.#onTimeout = onTimeout;
    }

    get isOverdue(): boolean {
        return this.#wait !== undefined && this.#wait.silentMs >= this.#nodes.patienceMs;
    }

    /** Begins to count anew. The server may take `blockMs` on purpose. */
    expectReply(blockMs = 0): void {
        this.#wait = { silentMs: -blockMs - (this.#timer ? TICK_MS : 0), searchAtMs: this.#nodes.patienceMs };
        this.#timer ??= later(TICK_MS, () => this.#tick());
    }

    rest(): void {
        this.#wait = undefined;
    }

    #tick(): void {
        const wait = this.#wait;
        this.#timer = wait && later(TICK_MS, () => this.#tick());
        if (!wait) return;
        wait.silentMs += TICK_MS;
        if (wait.silentMs >= this.#nodes.timeoutMs) {
            this.rest();
            this.#onTimeout();
        } else if (wait.silentMs >= wait.searchAtMs) {
            wait.searchAtMs = Infinity;
            // A search that fails changes nothing, because the reply may still come.
            const planNext = () => (wait.searchAtMs = wait.silentMs + this.#nodes.patienceMs);
            this.#nodes.search(() => wait === this.#wait).then(planNext, planNext);
        }
    }
}

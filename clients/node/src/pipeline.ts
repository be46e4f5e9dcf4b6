import type { Connection, Words } from './connection.js';
import type { Purpose } from './endpoints.js';
import { asError, isTemporary } from './errors.js';
import { FAILOVER_PAUSE_MS, type Nodes, type Visit } from './nodes.js';
import { Moment, later, sleep, within } from './time.js';

export const BLOCK_MS = 1000;
const MAX_BATCH = 256;
const IDLE_MS = 30_000;
/** Short, because the duplicate of a Sentinel or cluster client keeps the process alive. */
const BLOCKING_IDLE_MS = 1000;

interface Result {
    readonly value?: unknown;
    readonly error?: Error;
}

export interface Reply extends Result {
    /** The server ran the request after this moment. */
    readonly sent: Moment;
    /** The request may have run before. */
    readonly isRepeated: boolean;
}

/** A command that is safe to repeat. */
export interface Request {
    readonly words: Words;
    readonly onReply: (reply: Reply) => void;
    /** No attempt begins after this value of `performance.now()`. */
    readonly expires: number;
    attempts: number;
    isInFlight: boolean;
    /** No further attempt, and no callback. */
    isWithdrawn: boolean;
}

/** The tokens that LOCK or MLOCK has granted. */
export function tokensOf({ value }: Reply): number[] {
    return [value ?? []].flat().map(Number);
}

/** Sends requests in their order, one batch at a time, and repeats them until a node replies. */
export class Pipeline {
    readonly #nodes: Nodes;
    readonly #purpose: Purpose;
    readonly #queue: Request[] = [];
    #isRunning = false;
    #connection: Connection | undefined;
    #visitNumber = -1;
    #idleTimer: NodeJS.Timeout | undefined;

    constructor(nodes: Nodes, purpose: Purpose) {
        this.#nodes = nodes;
        this.#purpose = purpose;
    }

    send(words: Words, onReply: (reply: Reply) => void, lifetimeMs = Infinity): Request {
        const expires = performance.now() + lifetimeMs;
        const request = { words, onReply, expires, attempts: 0, isInFlight: false, isWithdrawn: false };
        this.#queue.push(request);
        if (!this.#isRunning) {
            this.#isRunning = true;
            queueMicrotask(() => void this.#run()); // later, so that more requests can join
        }
        return request;
    }

    /** Returns `undefined` after `limitMs`. The attempts continue for `lifetimeMs`. */
    call(words: Words, limitMs: number, lifetimeMs: number): Promise<Reply | undefined> {
        return within(limitMs, new Promise<Reply>((resolve) => this.send(words, resolve, lifetimeMs))).catch(
            () => undefined,
        );
    }

    disconnectIfIdle(): void {
        if (!this.#isRunning) this.#disconnect();
    }

    async #run(): Promise<void> {
        clearTimeout(this.#idleTimer);
        while (this.#queue.length > 0) {
            const now = performance.now();
            const batch = this.#queue.splice(0, MAX_BATCH).filter((each) => !each.isWithdrawn && now < each.expires);
            if (batch.length > 0) await this.#attempt(batch);
        }
        this.#isRunning = false;
        if (this.#nodes.isClosed) this.#disconnect();
        else
            this.#idleTimer = later(this.#purpose === 'blocking' ? BLOCKING_IDLE_MS : IDLE_MS, () =>
                this.#disconnect(),
            );
    }

    async #attempt(batch: Request[]): Promise<void> {
        for (const request of batch) {
            request.attempts++;
            request.isInFlight = true;
        }
        const visit = this.#nodes.current();
        const sent = new Moment();
        const results = await this.#exchange(visit, batch).catch((error) => batch.map(() => toResult(error)));
        const failure = results.find(({ error }) => isTemporary(error))?.error;
        if (failure) this.#nodes.failed(visit, failure);
        else this.#nodes.succeeded();

        const failed = [];
        for (const [index, request] of batch.entries()) {
            const result = results[index]!;
            request.isInFlight = false;
            if (isTemporary(result.error) && !this.#nodes.isHopeless(request.attempts)) failed.push(request);
            else if (!request.isWithdrawn) request.onReply({ ...result, sent, isRepeated: request.attempts > 1 });
        }
        this.#queue.unshift(...failed);
        if (failure) {
            this.#disconnect();
            await sleep(FAILOVER_PAUSE_MS);
        }
    }

    async #exchange(visit: Visit, batch: Request[]): Promise<Result[]> {
        if (visit.number !== this.#visitNumber || this.#connection?.isClosed) this.#disconnect();
        this.#visitNumber = visit.number;
        const connection = (this.#connection ??= await visit.open(this.#purpose));
        const results = batch.map(({ words }) => connection.send(words).then((value) => ({ value }), toResult));
        return within(visit.timeoutMs + (this.#purpose === 'blocking' ? BLOCK_MS : 0), Promise.all(results));
    }

    #disconnect(): void {
        this.#connection?.close();
        this.#connection = undefined;
    }
}

function toResult(thrown: unknown): Result {
    return { error: asError(thrown) };
}

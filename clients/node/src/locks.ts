import { AsyncLocalStorage } from 'node:async_hooks';
import { Claim, DEFAULT_TTL_MS, newOwner } from './claim.js';
import { type Leader, observe } from './election.js';
import { type Login, type RedisClient, endpointOf, endpointsAt } from './endpoints.js';
import { Deadlock, LockLost, asError } from './errors.js';
import { Hold, type Lock } from './hold.js';
import { Nodes } from './nodes.js';
import { Session } from './session.js';

const MIN_TTL_MS = 100;

export interface ConnectOptions extends Login {
    /** How long a node may take to reply before the library tries the next one. The default is 2000. */
    timeoutMs?: number;
}

export interface WaitOptions {
    /** The lease: how long the lock outlives a holder that has crashed. The default is 30,000. */
    ttlMs?: number;
    /** The time until `LockBusy`. With 0, it makes one attempt. By default it waits without a limit. */
    waitMs?: number;
    /** Ends the wait with its reason. After the grant, it has no effect. */
    signal?: AbortSignal;
}

export interface LockOptions extends WaitOptions {
    /** Takes the lock as a reader, together with other readers. */
    shared?: boolean;
    /** Takes the lock as a semaphore with at most so many holders. */
    limit?: number;
    /**
     * The lock whose holder waits for this one, so that a deadlock can be found. The default is that of the enclosing
     * `withLock`. Give `null` for work that it starts but does not await.
     */
    parent?: Lock | null;
}

type Keys = string | readonly string[];
type Work<T> = (lock: Lock) => T | Promise<T>;

/**
 * Returns a client. Its first request opens a connection.
 *
 * @param servers The URLs of the nodes, separated by commas: `[redis[s]://][USER:PASSWORD@]HOST[:PORT][/DB]` or
 * `unix://PATH`. Or your connected client of node-redis or ioredis, which must run no blocking commands.
 */
export function connect(servers: string | RedisClient, { timeoutMs, ...login }: ConnectOptions = {}): Locks {
    if (timeoutMs !== undefined) checkAtLeast('timeoutMs', timeoutMs, 1);
    const endpoints = typeof servers === 'string' ? endpointsAt(servers, login) : [endpointOf(servers)];
    return new Locks(new Session(new Nodes(endpoints, timeoutMs)));
}

/** Takes locks. One is enough for a process: any number of holds and waits share three connections. */
export class Locks implements AsyncDisposable {
    readonly #session: Session;
    readonly #enclosing = new AsyncLocalStorage<Lock>();

    constructor(session: Session) {
        this.#session = session;
    }

    /** Waits for a lock as a new owner. Of several keys, it takes all or none. The caller must release the lock. */
    async lock(keys: Keys, options: LockOptions = {}): Promise<Lock> {
        const { shared, limit, parent = this.#enclosing.getStore() } = options;
        if (limit !== undefined) checkAtLeast('limit', limit, 1);
        const mode = limit ? ['SHARED', 'LIMIT', String(limit)] : shared ? ['SHARED'] : [];
        const outer = parent instanceof Hold && parent.isActive ? parent : undefined;
        return this.#acquire([keys].flat(), mode, newOwner(outer?.owner), options, outer);
    }

    /** Calls `work` while it holds the lock, and returns its result. Rejects with `LockLost` if the lock was lost. */
    withLock<T>(keys: Keys, work: Work<T>): Promise<T>;
    withLock<T>(keys: Keys, options: LockOptions, work: Work<T>): Promise<T>;
    async withLock<T>(keys: Keys, ...rest: [Work<T>] | [LockOptions, Work<T>]): Promise<T> {
        const [options, work] = rest.length === 1 ? [{}, ...rest] : rest;
        if (typeof work !== 'function') throw new TypeError('the last argument of withLock must be a function');
        const lock = await this.lock(keys, options);
        let result: T;
        try {
            result = await this.#enclosing.run(lock, work, lock);
        } catch (error) {
            await lock.release().catch((failure) => {
                // The loss is the likely reason of the error, such as an AbortError. No other failure may replace it.
                if (!(failure instanceof LockLost)) process.emitWarning(asError(failure));
                else if (failure !== error) throw new LockLost(failure.message, { cause: error });
            });
            throw error;
        }
        await lock.release();
        return result;
    }

    /** Like `lock`: the holder leads the election on `key`. Observers see `name`, such as the address of the caller. */
    async campaign(key: string, name: string, options: WaitOptions = {}): Promise<Lock> {
        if (typeof name !== 'string') throw new TypeError('a candidate needs a name');
        return this.#acquire([key], [], `${name}/${newOwner()}`, options);
    }

    /**
     * Yields the present leader of the election on `key`, and then each change. `null` says that no candidate leads.
     * It can miss a leader, but never the present one. Each observer uses one connection.
     */
    observe(key: string, { signal }: { signal?: AbortSignal } = {}): AsyncIterableIterator<Leader | null> {
        return observe(this.#session, key, signal);
    }

    /**
     * Ends all waits, observers and connections, but not your own Redis client. A program can also end without it.
     * Locks that are still held are lost. Their work may still run, so `close` does not release them.
     */
    close(): Promise<void> {
        this.#enclosing.disable();
        return this.#session.close();
    }

    [Symbol.asyncDispose](): Promise<void> {
        return this.close();
    }

    #acquire(keys: string[], mode: string[], owner: string, options: WaitOptions, parent?: Hold): Promise<Lock> {
        const { ttlMs = DEFAULT_TTL_MS, waitMs = Infinity, signal } = options;
        if (keys.length === 0 || keys.some((key) => typeof key !== 'string')) {
            throw new TypeError('a lock needs a string as its key, or an array of them');
        }
        checkAtLeast('ttlMs', ttlMs, MIN_TTL_MS);
        checkAtLeast('waitMs', waitMs, 0);
        const claim = new Claim(keys, mode, ttlMs, owner);
        if (waitMs > 0 && parent?.blocks(claim)) {
            throw new Deadlock(
                `${claim.subject}: an enclosing lock holds it; if that does not wait, give parent: null`,
            );
        }
        return this.#session.acquire(claim, waitMs, signal, parent);
    }
}

function checkAtLeast(name: string, value: number, least: number): void {
    if (typeof value !== 'number' || !(value >= least)) {
        throw new RangeError(`${name} must be a number of at least ${least}, not ${value}`);
    }
}

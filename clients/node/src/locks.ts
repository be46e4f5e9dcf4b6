import { parseAddresses } from './addresses.js';
import { type Leader, observe } from './election.js';
import { type RedisClient, endpointAt, endpointOf } from './endpoints.js';
import { LockBusy, LockLost, Unavailable, asError } from './errors.js';
import { Handle, type HeldLock, watchForDrop } from './handle.js';
import type { Hold } from './hold.js';
import { type Holder, holders } from './holders.js';
import { conflictOf, parentOf, runInside } from './nesting.js';
import { Nodes } from './nodes.js';
import type { AttemptOptions, ConnectOptions, LockOptions, WaitOptions } from './options.js';
import { ATTEMPT_OPTIONS, CLIENT_OPTIONS, LOCK_OPTIONS, URL_OPTIONS, WAIT_OPTIONS } from './options.js';
import { checkAtLeast, checkKeyPrefix, checkNames, claimOf, modeOf, waitMsOf } from './options.js';
import { newOwner } from './owner.js';
import { Reporter } from './reporter.js';
import { Session } from './session.js';

type Keys = string | readonly string[];
type Work<T> = (lock: HeldLock) => T | Promise<T>;
type OptionsAndWork<T> = [Work<T>] | [LockOptions, Work<T>];

/** The outcome of `tryWithLock`: whether the work has run, and what it has returned. */
export type Attempt<T> = { readonly ran: true; readonly result: T } | { readonly ran: false; readonly result?: never };

/**
 * Returns a client. Its first request opens a connection.
 *
 * @param servers The URLs of the nodes, separated by commas: `[redis[s]://][USER:PASSWORD@]HOST[:PORT][/DB]` or
 * `unix://PATH`. One without a scheme or a login takes that of the first. Or your connected client of node-redis or
 * ioredis, which must run no blocking commands.
 */
export function connect(servers: string | RedisClient, options: ConnectOptions = {}): Locks {
    const { timeoutMs, keyPrefix = '', logger, listener } = options;
    if (timeoutMs !== undefined) checkAtLeast('timeoutMs', timeoutMs, 1);
    if (typeof keyPrefix !== 'string') throw new TypeError('keyPrefix must be a string');
    if (listener && typeof listener !== 'function') throw new TypeError('listener must be a function');
    const isUrls = typeof servers === 'string';
    const endpoints = isUrls ? parseAddresses(servers, options).map(endpointAt) : [endpointOf(servers)];
    checkNames(options, isUrls ? URL_OPTIONS : CLIENT_OPTIONS);
    if (!isUrls) checkKeyPrefix(servers, options);
    const reporter = new Reporter(logger, listener);
    return new Locks(new Session(new Nodes(endpoints, reporter, timeoutMs), reporter), keyPrefix);
}

/** Takes locks. One is enough for a process: any number of holds and waits share a few connections. */
export class Locks implements AsyncDisposable {
    readonly #session: Session;
    readonly #keyPrefix: string;

    constructor(session: Session, keyPrefix: string) {
        this.#session = session;
        this.#keyPrefix = keyPrefix;
    }

    /** Waits for a lock as a new owner. Of several keys, it takes all or none. The caller must release the lock. */
    async lock(keys: Keys, options: LockOptions = {}): Promise<HeldLock> {
        return plainHandle(await this.#wait(keys, options));
    }

    /** Like `lock`, but makes one attempt, and returns `null` if the lock is busy. */
    async tryLock(keys: Keys, options: AttemptOptions = {}): Promise<HeldLock | null> {
        const hold = await this.#attempt(keys, options);
        return hold && plainHandle(hold);
    }

    /**
     * Calls `work` while it holds the lock, and returns its result. Rejects with `LockLost` if the lock was lost; its
     * `cause` is any error of the work. A release that reaches no server is only logged, so `Unavailable` never follows
     * work that has succeeded.
     */
    withLock<T>(keys: Keys, work: Work<T>): Promise<T>;
    withLock<T>(keys: Keys, options: LockOptions, work: Work<T>): Promise<T>;
    async withLock<T>(keys: Keys, ...rest: OptionsAndWork<T>): Promise<T> {
        const [options, work] = splitArguments(rest);
        return await runAndRelease(await this.#wait(keys, options), work);
    }

    /** Like `withLock`, but makes one attempt, and skips the work if the lock is busy. */
    tryWithLock<T>(keys: Keys, work: Work<T>): Promise<Attempt<T>>;
    tryWithLock<T>(keys: Keys, options: AttemptOptions, work: Work<T>): Promise<Attempt<T>>;
    async tryWithLock<T>(keys: Keys, ...rest: OptionsAndWork<T>): Promise<Attempt<T>> {
        const [options, work] = splitArguments(rest);
        const hold = await this.#attempt(keys, options);
        return hold ? { ran: true, result: await runAndRelease(hold, work) } : { ran: false };
    }

    /** Like `lock`: the holder leads the election on `key`. Observers see `name`, such as the address of the caller. */
    async campaign(key: string, name: string, options: WaitOptions = {}): Promise<HeldLock> {
        if (typeof name !== 'string') throw new TypeError('a candidate needs a name');
        checkNames(options, WAIT_OPTIONS);
        const claim = claimOf(this.#fullKeys([key]), [], `${name}/${newOwner()}`, options);
        const wait = { waitMs: waitMsOf(options), signal: options.signal, isCampaign: true };
        return plainHandle(await this.#session.acquire(claim, wait));
    }

    /**
     * Yields the present leader of the election on `key`, and then each change. `null` says that no candidate leads.
     * It can miss a leader, but never the present one. Each observer uses one connection.
     */
    observe(key: string, options: { signal?: AbortSignal } = {}): AsyncIterableIterator<Leader | null> {
        checkNames(options, ['signal']);
        return observe(this.#session, this.#fullKeys([key])[0]!, options.signal);
    }

    /** Returns who holds `key`: an empty list if it is free. The user needs the right `+locks|get`. */
    async holders(key: string): Promise<Holder[]> {
        return holders(this.#session, this.#fullKeys([key])[0]!);
    }

    /**
     * Ends all waits and refuses new requests with `ClientClosed`, but renews the held locks. It closes the client when
     * they have ended, or after `limitMs`. Returns whether all had ended. A request inside an open lock is still served,
     * so that the work of that lock can finish.
     */
    async drain(limitMs: number): Promise<boolean> {
        checkAtLeast('limitMs', limitMs, 0);
        return this.#session.drain(limitMs);
    }

    /**
     * Ends all waits, observers and connections, but not your own Redis client. A program can also end without it.
     * Locks that are still held are lost. Their work may still run, so only their own `release` frees them.
     */
    close(): Promise<void> {
        return this.#session.close();
    }

    /** The same as `close`, for `await using`. */
    [Symbol.asyncDispose](): Promise<void> {
        return this.close();
    }

    #wait(keys: Keys, options: LockOptions): Promise<Hold> {
        checkNames(options, LOCK_OPTIONS);
        return this.#acquire(keys, options, waitMsOf(options));
    }

    #attempt(keys: Keys, options: AttemptOptions): Promise<Hold | null> {
        checkNames(options, ATTEMPT_OPTIONS);
        return this.#acquire(keys, options, 0).catch((error) => {
            if (error instanceof LockBusy) return null;
            throw error;
        });
    }

    #acquire(keys: Keys, options: AttemptOptions, waitMs: number): Promise<Hold> {
        const parent = parentOf(this.#session, options.parent);
        const claimFor = (owner: string) => claimOf(this.#fullKeys(keys), modeOf(options), owner, options);
        const nested = claimFor(newOwner(options.name, parent?.hold.claim.owner));
        // For a nested owner, the server would report a deadlock that is only a guess.
        const claim = conflictOf(nested, parent) ? claimFor(newOwner(options.name)) : nested;
        return this.#session.acquire(claim, { waitMs, signal: options.signal, parent });
    }

    #fullKeys(keys: Keys): string[] {
        const list: unknown[] = Array.isArray(keys) ? keys : [keys];
        if (list.length === 0 || !list.every((key) => typeof key === 'string')) {
            throw new TypeError('a lock needs a string as its key, or an array of them');
        }
        return list.map((key) => this.#keyPrefix + key);
    }
}

function splitArguments<T>(rest: OptionsAndWork<T>): [LockOptions, Work<T>] {
    const [options = {}, work] = rest.length === 1 ? [undefined, ...rest] : rest;
    if (typeof work !== 'function') throw new TypeError('the last argument must be the function that does the work');
    return [options, work];
}

function plainHandle(hold: Hold): HeldLock {
    return watchForDrop(new Handle(hold), hold);
}

async function runAndRelease<T>(hold: Hold, work: Work<T>): Promise<T> {
    let result: T;
    try {
        result = await runInside(hold, work);
    } catch (error) {
        await hold.release().catch((failure) => {
            // The loss is the likely reason of the error, such as an AbortError. No other failure may replace it.
            if (!(failure instanceof LockLost)) warnOfRelease(hold, failure);
            else if (failure !== error) throw new LockLost(failure.message, { cause: error, reason: failure.reason });
        });
        throw error;
    }
    try {
        await hold.release();
    } catch (failure) {
        if (!(failure instanceof Unavailable)) throw failure;
        warnOfRelease(hold, failure);
    }
    return result;
}

function warnOfRelease({ session }: Hold, failure: unknown): void {
    session.reporter.warn(`a release has failed: ${asError(failure).message}`);
}

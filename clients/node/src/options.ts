// The options of the public calls, and their checks.

import type { Login } from './addresses.js';
import { Claim, DEFAULT_TTL_MS } from './claim.js';
import { type RedisClient, keyPrefixOf } from './endpoints.js';
import type { HeldLock } from './handle.js';
import type { Listener, Logger } from './reporter.js';

const MIN_TTL_MS = 100;

/** The settings of a client. */
export interface ConnectOptions extends Login {
    /** How long a connection may be silent before the library replaces it. The default is 2000. */
    timeoutMs?: number;
    /** Stands before each key on the server. It is required if your Redis client has a `keyPrefix`. */
    keyPrefix?: string;
    /** Gets the warnings. By default they go to `process.emitWarning`. */
    logger?: Logger;
    /** Gets each grant, refusal, release and loss. */
    listener?: Listener;
}

/** The times of a request. */
export interface WaitOptions {
    /** The lease: how long the lock outlives a holder that has crashed. The default is 30,000, the minimum 100. */
    ttlMs?: number;
    /** The time until `LockBusy`. With 0, it makes one attempt. By default it waits without a limit. */
    waitMs?: number;
    /** Ends the wait with its reason. After the grant, it has no effect. */
    signal?: AbortSignal;
    /** The lock is free so long after the grant. Its loss is signalled a tenth of the lease before. */
    holdAtMostMs?: number;
    /** After an earlier release, the server keeps the lock until so long after the grant. */
    holdAtLeastMs?: number;
}

/** The times and the mode of a request. */
export interface LockOptions extends WaitOptions {
    /** Takes the lock as a reader, together with other readers. */
    shared?: boolean;
    /** Takes the lock as a semaphore with at most so many holders. */
    limit?: number;
    /**
     * The lock whose holder waits for this one, or `null` for none. A request for a key of the parent gets `Deadlock`
     * at once. By default the library guesses that of the enclosing `withLock`, and such a request gets `Deadlock`
     * only after `waitMs` or one lease.
     */
    parent?: HeldLock | null;
    /** Says which code asks. Its first 64 bytes become the end of the owner, which the dashboard shows. */
    name?: string;
}

/** The options of a single attempt. */
export type AttemptOptions = Omit<LockOptions, 'waitMs'>;

const TIMES = ['ttlMs', 'signal', 'holdAtMostMs', 'holdAtLeastMs'] as const;
export const WAIT_OPTIONS: (keyof WaitOptions)[] = ['waitMs', ...TIMES];
export const ATTEMPT_OPTIONS: (keyof AttemptOptions)[] = [...TIMES, 'shared', 'limit', 'parent', 'name'];
export const LOCK_OPTIONS: (keyof LockOptions)[] = ['waitMs', ...ATTEMPT_OPTIONS];
export const CLIENT_OPTIONS: (keyof ConnectOptions)[] = ['timeoutMs', 'keyPrefix', 'logger', 'listener'];
export const URL_OPTIONS: (keyof ConnectOptions)[] = [...CLIENT_OPTIONS, 'username', 'password', 'tls'];

/** An ignored option, such as a misspelled `keyPrefix` or `holdAtLeastMs`, could let work run twice. */
export function checkNames(options: unknown, known: readonly string[]): void {
    const refusal = (what: string) => new TypeError(`this call takes { ${known.join(', ')} }, not ${what}`);
    if (typeof options !== 'object') throw refusal(`a ${typeof options}`);
    for (const [name, value] of Object.entries(options ?? {})) {
        if (value !== undefined && !known.includes(name)) throw refusal(`the option ${name}`);
    }
}

/** Neither default is safe: `redlock` applies the prefix of this client, and a process that uses URLs does not. */
export function checkKeyPrefix(client: RedisClient, { keyPrefix }: ConnectOptions): void {
    const prefix = keyPrefixOf(client);
    if (!prefix || keyPrefix !== undefined) return;
    throw new TypeError(
        `the Redis client has the keyPrefix "${prefix}"; give connect the same keyPrefix, or '' for locks without one`,
    );
}

export function checkAtLeast(name: string, value: number, least: number): void {
    if (typeof value !== 'number' || !(value >= least)) {
        throw new RangeError(`${name} must be a number of at least ${least}, not ${value}`);
    }
}

/** The arguments of LOCK for `shared` and `limit`. */
export function modeOf({ shared, limit }: LockOptions): string[] {
    if (limit !== undefined) checkAtLeast('limit', limit, 1);
    return limit ? ['SHARED', 'LIMIT', String(limit)] : shared ? ['SHARED'] : [];
}

export function claimOf(keys: string[], mode: string[], owner: string, options: WaitOptions): Claim {
    const { ttlMs = DEFAULT_TTL_MS, holdAtLeastMs = 0, holdAtMostMs = Infinity } = options;
    checkAtLeast('ttlMs', ttlMs, MIN_TTL_MS);
    checkAtLeast('holdAtLeastMs', holdAtLeastMs, 0);
    if (holdAtLeastMs > Number.MAX_SAFE_INTEGER) throw new RangeError('holdAtLeastMs is too large');
    checkAtLeast('holdAtMostMs', holdAtMostMs, Math.max(MIN_TTL_MS, holdAtLeastMs));
    return new Claim(keys, mode, Math.min(ttlMs, holdAtMostMs), owner, holdAtLeastMs, holdAtMostMs);
}

export function waitMsOf({ waitMs = Infinity }: WaitOptions): number {
    checkAtLeast('waitMs', waitMs, 0);
    return waitMs;
}

// The options of the public calls, and their checks.

import type { Login } from './addresses.js';
import { Claim, DEFAULT_TTL_MS } from './claim.js';
import { type RedisClient, keyPrefixOf } from './endpoints.js';
import type { Lock } from './handle.js';
import type { Listener, Logger, Reporter } from './reporter.js';

const MIN_TTL_MS = 100;

/** The settings of a client. */
export interface ConnectOptions extends Login {
    /** How long a connection may be silent before the library replaces it. The default is 2000. */
    timeoutMs?: number;
    /** Stands before each key on the server. The `keyPrefix` of your Redis client has no effect on locks. */
    keyPrefix?: string;
    /** Gets the warnings. By default they go to `process.emitWarning`. */
    logger?: Logger;
    /** Gets each grant, refusal, release and loss. */
    listener?: Listener;
}

/** The times of a request. */
export interface WaitOptions {
    /** The lease: how long the lock outlives a holder that has crashed. The default is 30,000. */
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
    parent?: Lock | null;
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

export function warnOfUnknown(reporter: Reporter, options: unknown, known: readonly string[]): void {
    const warn = (what: string) => reporter.warnOnce(`${what} is ignored; this call takes { ${known.join(', ')} }`);
    if (typeof options !== 'object') return warn(`a ${typeof options} in place of the options`);
    for (const [name, value] of Object.entries(options ?? {})) {
        if (value !== undefined && !known.includes(name)) warn(`the option ${name}`);
    }
}

export function warnOfKeyPrefix(reporter: Reporter, client: RedisClient, applied: string): void {
    const prefix = keyPrefixOf(client);
    if (!prefix || prefix === applied) return;
    reporter.warn(`the keyPrefix "${prefix}" of the Redis client is ignored; to apply it to locks, give it to connect`);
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
    return new Claim(Object.freeze(keys), mode, Math.min(ttlMs, holdAtMostMs), owner, holdAtLeastMs, holdAtMostMs);
}

export function waitMsOf({ waitMs = Infinity }: WaitOptions): number {
    checkAtLeast('waitMs', waitMs, 0);
    return waitMs;
}

import { Claim, DEFAULT_TTL_MS, newOwner } from './claim.js';
import { type RedisClient, endpointOf } from './endpoints.js';
import { LockError, LockLost } from './errors.js';
import type { Lock } from './hold.js';
import { Nodes } from './nodes.js';
import { Session } from './session.js';
import { LEAVE_MS } from './waits.js';

export interface AcquireOptions {
    /** The lease. */
    ttlMs?: number;
    /** Ends the wait, for example `AbortSignal.timeout(5000)`. */
    signal?: AbortSignal;
    /** Further arguments of LOCK, such as `['SHARED', 'LIMIT', '3']`. */
    options?: string[];
}

const sessions = new WeakMap<RedisClient, Session>();

/**
 * Takes a lock without `connect`. It waits until `signal` aborts, also while no server answers. It rejects with the
 * errors of the Redis client as they are, and the release of its lock reports only `LockLost`.
 */
export async function acquire(client: RedisClient, key: string, settings: AcquireOptions = {}): Promise<Lock> {
    const { ttlMs = DEFAULT_TTL_MS, signal, options = [] } = settings;
    const claim = new Claim([key], options, ttlMs, newOwner());
    try {
        const hold = await sessionOf(client).acquire(claim, Infinity, signal);
        const release = () =>
            hold.releaseWithin(LEAVE_MS).catch((error) => {
                if (error instanceof LockLost) throw error;
            });
        return { ...hold, release, [Symbol.asyncDispose]: release };
    } catch (error) {
        throw error instanceof LockError ? (error.cause ?? error) : error;
    }
}

function sessionOf(client: RedisClient): Session {
    let session = sessions.get(client);
    if (!session) {
        session = new Session(new Nodes([endpointOf(client)]));
        session.nodes.hasContact = true; // so it never gives up on the address
        sessions.set(client, session);
    }
    return session;
}

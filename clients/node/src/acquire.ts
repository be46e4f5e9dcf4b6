import { Claim, DEFAULT_TTL_MS } from './claim.js';
import { type RedisClient, endpointOf } from './endpoints.js';
import { LockError, LockLost } from './errors.js';
import { Handle, type Lock, watchForDrop } from './handle.js';
import { Nodes } from './nodes.js';
import { warnOfKeyPrefix, warnOfUnknown } from './options.js';
import { newOwner } from './owner.js';
import { Reporter } from './reporter.js';
import { Session } from './session.js';

const RELEASE_MS = 2000;

/** The settings of `acquire`. */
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
    const session = sessionOf(client);
    warnOfUnknown(session.reporter, settings, ['ttlMs', 'signal', 'options']);
    try {
        const hold = await session.acquire(claim, { waitMs: Infinity, signal });
        const release = () =>
            hold.release(RELEASE_MS).catch((error) => {
                if (error instanceof LockLost) throw error;
            });
        return watchForDrop({ ...new Handle(hold), release, [Symbol.asyncDispose]: release }, hold);
    } catch (error) {
        await session.waits.cleanUps(); // this caller has no `close`, and may close its Redis client next
        throw error instanceof LockError ? (error.cause ?? error) : error;
    }
}

function sessionOf(client: RedisClient): Session {
    let session = sessions.get(client);
    if (!session) {
        const reporter = new Reporter();
        session = new Session(new Nodes([endpointOf(client)], reporter), reporter);
        warnOfKeyPrefix(reporter, client, '');
        session.nodes.hasContact = true; // so it never gives up on the address
        sessions.set(client, session);
    }
    return session;
}

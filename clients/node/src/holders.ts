import { fieldsOf } from './connection.js';
import { translate } from './errors.js';
import { ATTEMPT_MS, type Reply } from './request.js';
import type { Session } from './session.js';
import { within } from './time.js';

/** An owner that holds a lock. */
export interface Holder {
    /** That of a library has the host and the process: `HOST:PID:RANDOM NAME`. */
    readonly owner: string;
    /** The fencing token, or `null` for a kind of lock that has none. */
    readonly token: number | null;
    /** How long the key has been locked. All holders of a shared lock have the same value. */
    readonly heldMs: number;
    /** The rest of the lease, or `null` if it has no end. */
    readonly leftMs: number | null;
}

export async function holders(session: Session, key: string): Promise<Holder[]> {
    session.closed.throwIfAborted();
    const reply = await within<Reply>(ATTEMPT_MS, (finish) =>
        session.urgent.send(['LOCKS', 'GET', key], finish, { lifetimeMs: ATTEMPT_MS }),
    );
    if (!reply) throw session.nodes.unavailable(key);
    if (reply.error) throw translate(reply.error, key);
    return readHolders(reply.value);
}

/** Reads the reply of LOCKS GET. */
export function readHolders(value: unknown): Holder[] {
    const lock = fieldsOf(value);
    return ((lock.holders ?? []) as unknown[]).map(fieldsOf).map(({ owner, token, 'left-ms': leftMs }) => ({
        owner: String(owner),
        token: token === null ? null : Number(token),
        heldMs: Number(lock['held-ms']),
        leftMs: Number(leftMs) < 0 ? null : Number(leftMs),
    }));
}

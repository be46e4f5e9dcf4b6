/**
 * Locks on a holdfast server. The library renews leases, fails over, and aborts a signal when a lock is lost.
 *
 * ```ts
 * const locks = connect('redis://a,redis://b,redis://c');
 * await locks.withLock('orders:42', ({ token, signal }) => work(token, { signal }));
 * ```
 *
 * @packageDocumentation
 */

export { acquire, type AcquireOptions } from './acquire.js';
export type { Leader } from './election.js';
export type { RedisClient as Client } from './endpoints.js';
export {
    AccessDenied,
    ClientClosed,
    Deadlock,
    LockBusy,
    LockError,
    LockLost,
    NotHoldfast,
    Unavailable,
    WrongType,
} from './errors.js';
export type { Lock } from './hold.js';
export { connect, type ConnectOptions, type LockOptions, type Locks, type WaitOptions } from './locks.js';

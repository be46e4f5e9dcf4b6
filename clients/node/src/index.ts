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

export type { Leader } from './election.js';
export type { RedisClient as Client } from './endpoints.js';
export {
    AccessDenied,
    ClientClosed,
    Deadlock,
    LockBusy,
    LockError,
    LockLost,
    type LossReason,
    NotHoldfast,
    Unavailable,
    WrongType,
} from './errors.js';
export type { HeldLock } from './handle.js';
export type { Holder } from './holders.js';
export { connect, type Attempt, type Locks } from './locks.js';
export type { AttemptOptions, ConnectOptions, LockOptions, WaitOptions } from './options.js';
export type { LockEvent, Logger } from './reporter.js';

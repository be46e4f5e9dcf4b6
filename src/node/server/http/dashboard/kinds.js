// What the dashboard knows about each kind of lock.

/** @import { Lock } from './replies.js' */

/** @type {Record<string, string | undefined>} */
export const KINDS = {
    lock: 'LOCK',
    shared: 'LOCK, shared',
    redisson: 'Redisson',
    'redisson-read': 'Redisson, read lock',
    'redisson-write': 'Redisson, write lock',
    'redisson-multi': 'Redisson, group of locks',
    'redisson-semaphore': 'Redisson, semaphore',
    'redisson-latch': 'Redisson, latch',
    symfony: 'Symfony',
    zset: 'sorted set',
};
/** These count as locks because of their names. The server may not know their owners. */
export const COLLECTIONS = ['hash', 'zset', 'set', 'list', 'stream'];
/** @type {Record<string, string | undefined>} */
export const WITHOUT_HOLDER = { 'redisson-semaphore': 'waiting for permits', 'redisson-latch': 'not counted down' };
const SHARED_KINDS = ['shared', 'redisson-read', 'redisson-multi'];

/** Whether the lock may have other holders by the time that this hold ends. @param {Lock} lock */
export const isShared = lock => lock.owners > 1 || SHARED_KINDS.includes(lock.kind);

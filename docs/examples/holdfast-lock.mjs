// A lock of holdfast for node-redis. It renews its lease, and aborts a signal when it is lost. Copy this file.
//
//     const lock = await acquire(client, 'orders:42');
//     try {
//         await work(lock.token, { signal: lock.signal });
//     } finally {
//         await lock.release();
//     }
//
// Give each lock its own client: while one request waits in the server, all others on its connection wait too.

import { randomUUID } from 'node:crypto';
import { setTimeout as sleep } from 'node:timers/promises';

const BLOCK_MS = 1000;
const RETRY_MS = 100;
const UNLOCK_MS = 2000;

/** @typedef {{ isOpen: boolean, sendCommand(words: string[]): Promise<unknown> }} Client */

/**
 * @typedef {object} Lock
 * @property {string} owner
 * @property {number} token The fencing token.
 * @property {AbortSignal} signal Aborts with `LockLost` when the lock is lost. Stop the work then.
 * @property {() => Promise<void>} release Throws `LockLost` if the lock was lost. If no server answers, the lease ends
 *     the lock.
 */

/** The lock was lost before its release, so another owner may have worked at the same time. */
export class LockLost extends Error {
    name = 'LockLost';
}

/** A time on two clocks: the monotonic one stops while the machine is suspended, and the other can step back. */
class Moment {
    #monotonic = performance.now();
    #wall = Date.now();

    elapsedMs() {
        return Math.max(performance.now() - this.#monotonic, Date.now() - this.#wall);
    }
}

/**
 * Waits for the lock.
 * @param {Client} client
 * @param {string} key
 * @param {object} [settings]
 * @param {number} [settings.ttlMs] The lease.
 * @param {AbortSignal} [settings.signal] Ends the wait, for example `AbortSignal.timeout(5000)`.
 * @param {string[]} [settings.options] Further arguments of LOCK, such as `['SHARED', 'LIMIT', '3']`.
 * @returns {Promise<Lock>}
 */
export async function acquire(client, key, { ttlMs = 30_000, signal, options = [] } = {}) {
    const owner = randomUUID();
    const request = ['LOCK', key, owner, 'PX', String(ttlMs), ...options];
    const unlock = () => sendUnlock(client, key, owner);
    try {
        for (;;) {
            const sent = new Moment();
            const token = await ask(client, [...request, 'BLOCK', String(BLOCK_MS)], signal);
            // After a late reply, little of the lease may be left. The next request renews it.
            if (token !== null && sent.elapsedMs() < ttlMs / 3) {
                const renew = async () => (await client.sendCommand([...request, 'XX'])) === token;
                return { owner, token: Number(token), ...keep(key, ttlMs, sent, renew, unlock) };
            }
        }
    } catch (error) {
        await unlock(); // leaves the queue
        throw error;
    }
}

/**
 * Renews a lock until it is released or lost.
 * @param {string} key
 * @param {number} ttlMs
 * @param {Moment} confirmed When the last request that got the token was sent.
 * @param {() => Promise<boolean>} renew
 * @param {() => Promise<boolean>} unlock
 * @returns {Pick<Lock, 'signal' | 'release'>}
 */
function keep(key, ttlMs, confirmed, renew, unlock) {
    const lost = new AbortController();
    let isHeld = true;
    let isRenewing = false;
    /** @type {Promise<boolean> | undefined} */
    let unlocked;
    // In short steps, because a timer does not count a suspension.
    const timer = setInterval(step, Math.min(RETRY_MS, ttlMs / 50)).unref();

    /** @param {boolean} isLost */
    function end(isLost) {
        if (isHeld && isLost) lost.abort(new LockLost(key));
        isHeld = false;
        clearInterval(timer);
    }

    // The lease began after the request was sent. The last tenth is for stopping the work, and for clock drift.
    const isLate = () => confirmed.elapsedMs() >= 0.9 * ttlMs;

    async function step() {
        if (isLate()) return end(true);
        if (isRenewing || confirmed.elapsedMs() < ttlMs / 3) return;
        isRenewing = true;
        const sent = new Moment();
        try {
            if (await renew()) confirmed = sent;
            else end(true);
        } catch (error) {
            // Other errors are no loss: the lock outlasts a connection, and a leader.
            if (isReplaced(error)) end(true);
        }
        isRenewing = false;
    }

    async function release() {
        end(isLate());
        unlocked ??= unlock();
        const wasLost = await unlocked;
        lost.signal.throwIfAborted();
        if (wasLost) throw new LockLost(key);
    }

    return { signal: lost.signal, release };
}

/**
 * Returns whether the server says that the owner did not hold the lock.
 * @param {Client} client
 * @param {string} key
 * @param {string} owner
 * @returns {Promise<boolean>}
 */
async function sendUnlock(client, key, owner) {
    let isRepeated = false; // then the first request may have released the lock
    const onRepeat = () => { isRepeated = true; };
    try {
        const released = await ask(client, ['UNLOCK', key, owner], AbortSignal.timeout(UNLOCK_MS), onRepeat);
        return released === 0 && !isRepeated;
    } catch (error) {
        return isReplaced(error);
    }
}

/**
 * Sends a request, again after each temporary error, until `signal` aborts.
 * @param {Client} client
 * @param {string[]} request
 * @param {AbortSignal} [signal]
 * @param {() => void} [onRepeat]
 * @returns {Promise<unknown>}
 */
async function ask(client, request, signal, onRepeat) {
    for (;;) {
        signal?.throwIfAborted();
        try {
            return await new Promise((resolve, reject) => {
                const abort = () => reject(signal?.reason);
                signal?.addEventListener('abort', abort);
                client.sendCommand(request).then(resolve, reject)
                    .finally(() => signal?.removeEventListener('abort', abort));
            });
        } catch (error) {
            if (signal?.aborted || !client.isOpen || !isTemporary(error)) throw error;
            onRepeat?.();
            await sleep(RETRY_MS);
        }
    }
}

/**
 * Whether the key holds data instead of a lock.
 * @param {unknown} error
 */
function isReplaced(error) {
    return error instanceof Error && error.message.startsWith('WRONGTYPE');
}

/** @param {unknown} error */
function isTemporary(error) {
    if (!(error instanceof Error) || error instanceof TypeError) return false;
    // An error of the server begins with a code in capitals. All others come from the connection.
    const code = /^[A-Z]+(?= )/.exec(error.message)?.[0];
    return code === undefined || code === 'READONLY' || code === 'CLUSTERDOWN' || code === 'LOADING';
}

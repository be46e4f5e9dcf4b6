// Only a call that the user awaits keeps the process alive. All other timers, and the sockets, do not.

import timers from 'node:timers';

/** Each grant needs an immediate, also in a test that has replaced the timers with fake ones. */
export const { setImmediate, clearImmediate } = timers;

const MAX_DELAY_MS = 2 ** 31 - 1;
/** The silence of a server is counted in ticks. A blocked event loop then counts as one tick, however long it lasts. */
export const TICK_MS = 50;

/** A time on two clocks: the monotonic one stops while the machine is suspended, and the other can step back. */
export class Moment {
    readonly #monotonic = performance.now();
    readonly #wall = Date.now();

    elapsedMs(): number {
        return Math.max(performance.now() - this.#monotonic, Date.now() - this.#wall);
    }

    /** The part of the elapsed time that timers have counted. */
    monotonicMs(): number {
        return performance.now() - this.#monotonic;
    }
}

export function later(delayMs: number, callback: () => void): NodeJS.Timeout {
    return setTimeout(callback, Math.min(Math.max(Math.ceil(delayMs), 1), MAX_DELAY_MS)).unref();
}

/** Like `later`, but counts ticks, and so omits the time for which the event loop was blocked. */
export function countDown(delayMs: number, callback: () => void): NodeJS.Timeout {
    const timer = setInterval(() => {
        if ((delayMs -= TICK_MS) > 0) return;
        clearInterval(timer);
        callback();
    }, TICK_MS);
    return timer.unref();
}

export function sleep(delayMs: number): Promise<void> {
    return new Promise((resolve) => later(delayMs, resolve));
}

/** Keeps the process alive until `begin` has a result, and returns that. After `limitMs`, it returns `undefined`. */
export function within<T>(limitMs: number, begin: (finish: (result: T) => void) => void): Promise<T | undefined> {
    return new Promise((resolve) => {
        // If the event loop was blocked, a reply may have arrived. Node.js reads sockets before it runs immediates.
        const timer = later(limitMs, () => setImmediate(resolve, undefined)).ref();
        begin((result) => {
            clearTimeout(timer);
            resolve(result);
        });
    });
}

/** Keeps the process alive until `promise` settles. */
export async function keepAlive<T>(promise: Promise<T>): Promise<T> {
    const timer = setInterval(() => {}, MAX_DELAY_MS);
    try {
        return await promise;
    } finally {
        clearInterval(timer);
    }
}

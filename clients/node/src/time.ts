// Only a call that the user awaits keeps the process alive. All other timers, and the sockets, do not.

export const MAX_DELAY_MS = 2 ** 31 - 1;

/** A time on two clocks: the monotonic one stops while the machine is suspended, and the other can step back. */
export class Moment {
    readonly #monotonic = performance.now();
    readonly #wall = Date.now();

    elapsedMs(): number {
        return Math.max(performance.now() - this.#monotonic, Date.now() - this.#wall);
    }

    /** The part of the elapsed time that timers have not counted. */
    suspendedMs(): number {
        return this.elapsedMs() - (performance.now() - this.#monotonic);
    }
}

export function later(delayMs: number, callback: () => void): NodeJS.Timeout {
    return setTimeout(callback, Math.min(Math.max(Math.ceil(delayMs), 1), MAX_DELAY_MS)).unref();
}

export function sleep(delayMs: number): Promise<void> {
    return new Promise((resolve) => later(delayMs, resolve));
}

/** Rejects if `promise` takes longer than `limitMs`. */
export function within<T>(limitMs: number, promise: Promise<T>): Promise<T> {
    return new Promise((resolve, reject) => {
        // If the event loop was blocked, the reply may have arrived. Node.js reads sockets before it runs immediates.
        const timer = later(limitMs, () => setImmediate(reject, new Error('no reply in time')));
        promise.finally(() => clearTimeout(timer)).then(resolve, reject);
    });
}

/** Keeps the process alive until `promise` settles. */
export function keepAlive<T>(promise: Promise<T>): Promise<T> {
    const timer = setInterval(() => {}, MAX_DELAY_MS);
    return promise.finally(() => clearInterval(timer));
}

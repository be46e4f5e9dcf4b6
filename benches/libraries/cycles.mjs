// cycles.mjs holdfast|usual
// Lock cycles with holdfast-lock or redis-semaphore, as ../tables/lock_libraries.py describes.
/// <reference types="node" />
import { createRequire } from 'node:module';
import { createInterface } from 'node:readline';
import { setTimeout as sleep } from 'node:timers/promises';

/** @typedef {(key: string, work: () => Promise<void>) => Promise<void>} Cycle */

// Each library is installed in a project of its own, which is the working directory.
const load = createRequire(`${process.cwd()}/`);

/** @type {(url: string) => Cycle} */
function withHoldfast(url) {
    const locks = load('holdfast-lock').connect(url);
    return (key, work) => locks.withLock(key, { waitMs: 60_000 }, work);
}

/** @type {(url: string) => Cycle} */
function withRedisSemaphore(url) {
    const { Redis } = load('ioredis');
    const { Mutex } = load('redis-semaphore');
    const client = new Redis(url);
    return async (key, work) => {
        const lock = new Mutex(client, key, { lockTimeout: 30_000, acquireTimeout: 60_000 });
        await lock.acquire();
        await work();
        await lock.release();
    };
}

/** @type {(cycle: Cycle, key: string, workMs: number, end: number) => Promise<number[]>} */
async function repeat(cycle, key, workMs, end) {
    const work = async () => {
        if (workMs) await sleep(workMs);
    };
    const micros = [];
    for (let began = performance.now(); ; ) {
        await cycle(key, work);
        const now = performance.now();
        micros.push(Math.round((now - began) * 1000));
        if (now >= end) return micros;
        began = now;
    }
}

const connect = process.argv[2] === 'holdfast' ? withHoldfast : withRedisSemaphore;
const clients = new Map();
for await (const line of createInterface({ input: process.stdin })) {
    const [url, ...numbers] = line.split(' ');
    const [roundMs, callers, keys, workMs, gapMs] = numbers.map(Number);
    if (!clients.has(url)) clients.set(url, connect(url));

    const cpuBefore = process.cpuUsage();
    const end = performance.now() + roundMs;
    const times = await Promise.all(
        Array.from({ length: callers }, async (_, caller) => {
            if (gapMs) await sleep(caller * gapMs);
            return repeat(clients.get(url), `lock:${caller % keys}`, workMs, end);
        }),
    );
    const { user, system } = process.cpuUsage(cpuBefore);
    console.log([user + system, ...times.flat()].join(' '));
}
process.exit();

// The driver of clients/node: `driver.mjs redis|ioredis HOW ADDRESSES`. ../../README.md has its protocol.

import { AsyncLocalStorage } from 'node:async_hooks';
import { readFileSync } from 'node:fs';
import { createInterface } from 'node:readline';
import { connect } from 'holdfast-lock';

const KINDS = {
    LockBusy: 'busy', LockLost: 'lost', Deadlock: 'deadlock', Unavailable: 'unavailable', AccessDenied: 'denied',
    WrongType: 'wrongtype', NotHoldfast: 'notholdfast', AbortError: 'cancelled',
};
const [peer, how, addresses] = process.argv.slice(2);
const tasks = new Map();

async function newClient() {
    const { default: Redis, createClient, createSentinel, createCluster } = await import(peer);
    const nodes = addresses.split(',').map((each) => each.split(':')).map(([host, port]) => ({ host, port: +port }));
    const client = {
        'ioredis client': () => new Redis(addresses),
        'ioredis sentinel': () => new Redis({ sentinels: nodes, name: 'mymaster' }),
        'ioredis cluster': () => new Redis.Cluster(nodes),
        'redis client': () => createClient({ url: addresses }),
        'redis sentinel': () => createSentinel({ sentinelRootNodes: nodes, name: 'mymaster' }),
        'redis cluster': () => createCluster({ rootNodes: nodes.map((socket) => ({ socket })) }),
    }[`${peer} ${how}`]().on('error', () => {});
    if (peer === 'redis') await client.connect();
    return client;
}

function newLocks(servers) {
    const { DRIVER_CA, DRIVER_PREFIX, DRIVER_EVENTS, DRIVER_PASSWORD } = process.env;
    const listener = ({ kind, keys, durationMs, reason = '-' }) =>
        console.log('- event', kind, keys.join(), Math.round(durationMs), reason);
    return connect(servers, {
        tls: DRIVER_CA && { ca: readFileSync(DRIVER_CA) }, keyPrefix: DRIVER_PREFIX, listener: DRIVER_EVENTS && listener,
        password: DRIVER_PASSWORD,
        logger: { warn: (message) => console.log('- log', JSON.stringify(message)) },
    });
}

/** Registers a task, and returns the options of its request. */
function begin(id, ttlMs, waitMs = '-1', named = []) {
    const wait = new AbortController();
    const { most, least, name } = Object.fromEntries(named.map((word) => word.split('=')));
    tasks.set(id, { wait });
    return {
        ttlMs: +ttlMs, waitMs: waitMs >= 0 ? +waitMs : undefined, signal: wait.signal,
        holdAtMostMs: most && +most, holdAtLeastMs: least && +least, name,
    };
}

/** Returns at the command `release`, and rejects at `fail`. */
function hold(id, lock) {
    console.log(id, 'held', lock.tokens.join(), lock.owner);
    lock.signal.addEventListener('abort', () => console.log(id, 'lost', lock.lossReason));
    const inside = AsyncLocalStorage.snapshot();
    return new Promise((finish, fail) => Object.assign(tasks.get(id), { lock, finish, fail, inside }));
}

async function holdAndRelease(id, lock) {
    await hold(id, lock);
    await lock[Symbol.asyncDispose]();
    console.log(id, 'released');
}

const commands = {
    async lock(id, keys, ttlMs, waitMs, mode, parent, ...named) {
        await holdAndRelease(id, await locks.lock(keys.split(','), {
            ...begin(id, ttlMs, waitMs, named), parent: tasks.get(parent)?.lock,
            shared: mode === 'shared', limit: isNaN(mode) ? undefined : +mode,
        }));
    },
    async scoped(id, key, ttlMs, waitMs, ...named) {
        const call = waitMs === 'skip' ? 'tryWithLock' : 'withLock';
        const outcome = await locks[call](key, begin(id, ttlMs, waitMs, named), (lock) => hold(id, lock));
        console.log(id, outcome?.ran === false ? 'skipped' : 'released');
    },
    async guessed(id, key, ttlMs, waitMs, parent) {
        await holdAndRelease(id, await tasks.get(parent).inside(() => locks.lock(key, begin(id, ttlMs, waitMs))));
    },
    campaign: async (id, key, ttlMs, name) => holdAndRelease(id, await locks.campaign(key, name, begin(id, ttlMs))),
    async observe(id, key) {
        for await (const leader of locks.observe(key)) console.log(id, 'leader', leader?.token ?? 0, leader?.name ?? '-');
    },
    async holders(id, key) {
        const word = ({ owner, token, heldMs, leftMs }) => [owner, token ?? 0, heldMs, leftMs ?? -1].join();
        console.log(id, 'holders', ...(await locks.holders(key)).map(word));
    },
    async connect(id, ...words) {
        const previous = locks;
        locks = newLocks(words.join(' '));
        await previous.close();
        console.log(id, 'connected');
    },
    drain: async (id, limitMs) => console.log(id, 'drained', await locks.drain(+limitMs)),
    close: (id) => locks.close().then(() => console.log(id, 'closed')),
    release: async (id) => tasks.get(id).finish(),
    fail: async (id) => tasks.get(id).fail(new Error('the work has failed')),
    cancel: async (id) => tasks.get(id).wait.abort(),
};

function report(id, { name, reason = '', message, cause = '' }) {
    console.log(id, 'error', KINDS[name] ?? 'other', reason, JSON.stringify(`${message} ${cause}`));
}

const client = how === 'urls' ? undefined : await newClient();
let locks = newLocks(client ?? addresses);
console.log('- ready');
for await (const line of createInterface({ input: process.stdin })) {
    const [command, id, ...words] = line.split(' ');
    commands[command](id, ...words).catch((error) => report(id, error));
}
await (peer === 'redis' ? client?.destroy() : client?.disconnect());

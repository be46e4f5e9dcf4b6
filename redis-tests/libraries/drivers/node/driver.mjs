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
    const { Redis, Cluster, createClient, createSentinel, createCluster } = await import(peer);
    const nodes = addresses.split(',').map((each) => each.split(':')).map(([host, port]) => ({ host, port: +port }));
    const client = {
        'ioredis client': () => new Redis(addresses),
        'ioredis sentinel': () => new Redis({ sentinels: nodes, name: 'mymaster' }),
        'ioredis cluster': () => new Cluster(nodes),
        'redis client': () => createClient({ url: addresses }),
        'redis sentinel': () => createSentinel({ sentinelRootNodes: nodes, name: 'mymaster' }),
        'redis cluster': () => createCluster({ rootNodes: nodes.map((socket) => ({ socket })) }),
    }[`${peer} ${how}`]().on('error', () => {});
    if (peer === 'redis') await client.connect();
    return client;
}

/** Returns the signal that `cancel` aborts. */
function begin(id) {
    tasks.set(id, { wait: new AbortController() });
    return tasks.get(id).wait.signal;
}

/** Returns at the command `release`. */
function hold(id, lock) {
    console.log(id, 'held', lock.tokens.join(), lock.owner);
    lock.signal.addEventListener('abort', () => console.log(id, 'lost'));
    return new Promise((finish) => Object.assign(tasks.get(id), { finish, inside: AsyncLocalStorage.snapshot() }));
}

const commands = {
    async lock(id, keys, ttlMs, waitMs, mode, parent) {
        const options = {
            ttlMs: +ttlMs, waitMs: waitMs === '-1' ? undefined : +waitMs, signal: begin(id),
            shared: mode === 'shared', limit: isNaN(mode) ? undefined : +mode,
        };
        const run = () => locks.withLock(keys.split(','), options, (lock) => hold(id, lock));
        await (parent === '-' ? run() : tasks.get(parent).inside(run));
        console.log(id, 'released');
    },
    async campaign(id, key, ttlMs, name) {
        const lock = await locks.campaign(key, name, { ttlMs: +ttlMs, signal: begin(id) });
        await hold(id, lock);
        await lock[Symbol.asyncDispose]();
        console.log(id, 'released');
    },
    async observe(id, key) {
        for await (const leader of locks.observe(key)) console.log(id, 'leader', leader?.token ?? 0, leader?.name ?? '-');
    },
    release: async (id) => tasks.get(id).finish(),
    cancel: async (id) => tasks.get(id).wait.abort(),
};

const client = how === 'urls' ? undefined : await newClient();
const locks = connect(client ?? addresses, process.env.DRIVER_CA && { tls: { ca: readFileSync(process.env.DRIVER_CA) } });
console.log('- ready');
for await (const line of createInterface({ input: process.stdin })) {
    const [command, id, ...words] = line.split(' ');
    commands[command](id, ...words)
        .catch((error) => console.log(id, 'error', KINDS[error.name] ?? 'other', JSON.stringify(error.message)));
}
await (peer === 'redis' ? client?.destroy() : client?.disconnect());

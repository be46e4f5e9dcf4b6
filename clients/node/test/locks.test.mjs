// What is special to Node.js. HOLDFAST_URL names a server. redis-tests/libraries has the tests of all languages.

import assert from 'node:assert/strict';
import { once } from 'node:events';
import { test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { ClientClosed, LockLost, acquire, connect } from 'holdfast-lock';
import { createClient, createClientPool } from 'redis';

const url = process.env.HOLDFAST_URL;
const locks = connect(url);

async function newClient(t, create = createClient) {
    const client = await create({ url }).connect();
    t.after(() => client.destroy());
    return client;
}

test('withLock passes on the result or the error, and releases', async ({ name }) => {
    await assert.rejects(
        locks.withLock(name, () => Promise.reject(new SyntaxError())),
        SyntaxError,
    );
    assert.equal(await locks.withLock(name, { waitMs: 0 }, () => 7), 7);
});

test('a suspension of the machine aborts the work', async (t) => {
    const work = ({ signal }) => {
        const now = Date.now;
        t.mock.method(Date, 'now', () => now() + 600_000);
        return sleep(60_000, null, { signal });
    };
    const isLoss = (error) => error instanceof LockLost && error.cause.name === 'AbortError';
    await assert.rejects(locks.withLock(t.name, { ttlMs: 600_000 }, work), isLoss);
});

test('check notices a loss while the event loop is blocked', async ({ name }) => {
    const lock = await locks.lock(name, { ttlMs: 1000 });
    Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 1000);
    assert.throws(lock.check, LockLost);
});

test('work without a parent may wait for the enclosing lock', async ({ name }) => {
    const [first, second] = await locks.withLock(name, (lock) => [lock, locks.lock(name, { parent: null })]);
    assert.ok((await second).token > first.token);
});

test('close ends waits and observers, and releases nothing', async (t) => {
    const client = await newClient(t);
    const own = connect(client);
    const lock = await own.lock(t.name);
    const leaders = own.observe(t.name);
    await leaders.next();
    const ends = [leaders.next(), assert.rejects(own.lock(t.name), ClientClosed), once(lock.signal, 'abort')];
    await own.close();
    assert.equal((await Promise.all(ends))[0].done, true);
    assert.equal(await client.exists(t.name), 1);
});

test('an observer uses the database that the client has selected', async (t) => {
    const client = await newClient(t);
    await client.select(3);
    const own = connect(client);
    const { token } = await own.campaign(t.name, 'me');
    assert.deepEqual((await own.observe(t.name).next()).value, { name: 'me', token });
});

test('many calls of acquire share a client or a pool', async (t) => {
    for (const client of [await newClient(t), await newClient(t, createClientPool)]) {
        let count = 0;
        const increment = async () => {
            const { release } = await acquire(client, t.name);
            count = await sleep(1, count + 1);
            await release();
        };
        await Promise.all(Array.from({ length: 150 }, increment));
        assert.equal(count, 150);
    }
});

test('bad arguments are refused before they are sent', async () => {
    for (const urls of ['', 'a,,b', 'http://a', 'redis://:secret@a:x', 'a/1,b/2', undefined]) {
        assert.throws(
            () => connect(urls),
            (error) => error instanceof TypeError && !error.message.includes('secret'),
        );
    }
    for (const keys of [[], 7, undefined]) await assert.rejects(locks.lock(keys), TypeError);
    await assert.rejects(locks.lock('key', { waitMs: NaN }), RangeError);
});

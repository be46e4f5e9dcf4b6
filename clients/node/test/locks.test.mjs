// What is special to Node.js. HOLDFAST_URL names a server. redis-tests/libraries has the tests of all languages.

import assert from 'node:assert/strict';
import { EventEmitter, once } from 'node:events';
import { test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { setFlagsFromString } from 'node:v8';
import { runInNewContext } from 'node:vm';
import { ClientClosed, Deadlock, LockBusy, LockLost, connect } from 'holdfast-lock';
import { RESP_TYPES, createClient, createClientPool } from 'redis';

const url = process.env.HOLDFAST_URL;
const locks = connect(url, { logger: { warn() {} } });

async function newClient(t, create = createClient, options = {}) {
    const client = await create({ url, ...options }).connect();
    t.after(() => client.destroy());
    return client;
}

function connectWithLog(servers, options) {
    const log = [];
    return [connect(servers, { logger: { warn: (message) => log.push(message) }, ...options }), log];
}

function blockEventLoop(ms) {
    Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, ms);
}

async function until(condition) {
    for (const end = Date.now() + 60_000; !(await condition()); await sleep(20)) {
        assert.ok(Date.now() < end, `never true: ${condition}`);
    }
}

test('withLock passes on the result or the error, and releases', async ({ name }) => {
    await assert.rejects(
        locks.withLock(name, () => Promise.reject(new SyntaxError())),
        SyntaxError,
    );
    assert.equal(await locks.withLock(name, { waitMs: 0 }, () => 7), 7);
});

test('a transaction of other code on the same client grants no lock, and leaves none', async (t) => {
    const client = await newClient(t);
    await client.sendCommand(['MULTI']);
    await assert.rejects(connect(client).withLock(t.name, assert.fail), /MULTI/);
    await sleep(100);
    await client.sendCommand(['EXEC']);
    await until(async () => (await client.exists(t.name)) === 0);
});

test('a transaction of other code only delays a renewal', async (t) => {
    const client = await newClient(t);
    const lock = await connect(client).lock(t.name, { ttlMs: 9000 });
    await client.sendCommand(['MULTI']);
    await sleep(3300);
    await client.sendCommand(['DISCARD']);
    await until(async () => (await client.pTTL(t.name)) > 7000);
    await lock.release();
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
    blockEventLoop(1000);
    assert.throws(lock.check, { name: 'LockLost', reason: 'blocked' });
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

test('many calls share a client or a pool', async (t) => {
    for (const client of [await newClient(t), await newClient(t, createClientPool)]) {
        const own = connect(client);
        let count = 0;
        const increment = async () => {
            const { release } = await own.lock(t.name);
            count = await sleep(1, count + 1);
            await release();
        };
        await Promise.all(Array.from({ length: 150 }, increment));
        assert.equal(count, 150);
    }
});

test('a blocked event loop does not look like a silent server', async ({ name }) => {
    const granted = connect(`${url},${url}`).withLock(name, { waitMs: 100 }, () => 7);
    blockEventLoop(2100);
    assert.equal(await granted, 7);
});

test('a grant that has aged behind the work of another is confirmed', async ({ name }) => {
    const work = async (key) => {
        (await locks.lock(key, { ttlMs: 1000 })).check();
        blockEventLoop(1000);
    };
    await assert.doesNotReject(Promise.all([work(`${name} 1`), work(`${name} 2`)]));
});

test('a timer, a listener and a call without await wait for the enclosing lock', async ({ name }) => {
    const requests = [];
    const request = () => requests.push(locks.withLock(name, ({ owner }) => owner.includes('~~')));
    await locks.withLock(name, async () => {
        setTimeout(request, 1);
        new EventEmitter().on('paid', request).emit('paid');
        request();
        await until(() => requests.length === 3);
    });
    assert.deepEqual(await Promise.all(requests), [false, false, false]);
});

test('each client has its own enclosing lock', async ({ name }) => {
    const other = connect(`${url}/1`);
    const inside = async ({ owner }) => {
        assert.doesNotMatch(owner, /~~/);
        await connect(url).close();
        await assert.rejects(locks.lock(name, { waitMs: 1 }), Deadlock);
    };
    await locks.withLock(name, () => other.withLock(name, inside));
});

test('an attempt skips only its own busy lock', async ({ name }) => {
    assert.deepEqual(await locks.tryWithLock(name, () => locks.tryLock(name)), { ran: true, result: null });
    assert.deepEqual(await locks.withLock(name, () => locks.tryWithLock(name, assert.fail)), { ran: false });
    await assert.rejects(
        locks.tryWithLock(name, () => locks.lock(name, { waitMs: 0 })),
        LockBusy,
    );
});

test('no wait and no observer blocks a client without duplicates', async (t) => {
    const client = await newClient(t);
    const sent = [];
    const own = connect({ isOpen: true, sendCommand: (words) => sent.push(words) && client.sendCommand(words) });
    const holder = await locks.lock(t.name);
    const leaders = own.observe(t.name);
    await leaders.next();
    const [waiter, change] = [own.lock(t.name), leaders.next()];
    await until(() => sent.length > 6);
    await holder.release();
    await change;
    await (await waiter).release();
    await own.close();
    assert.deepEqual(
        sent.filter((words) => words.includes('BLOCK')),
        [],
    );
});

test('an internal error fails the call with its cause', async () => {
    const cause = new RangeError('a bug');
    const broken = connect({ isOpen: true, sendCommand: () => Promise.reject(cause) });
    await assert.rejects(broken.lock('key'), { name: 'LockError', cause });
});

test('holders reads each form of a reply', async (t) => {
    const { owner, token } = await locks.lock(t.name);
    const typeMapping = { [RESP_TYPES.MAP]: Map, [RESP_TYPES.BLOB_STRING]: Buffer, [RESP_TYPES.NUMBER]: String };
    for (const options of [{ RESP: 2 }, { RESP: 3 }, { RESP: 3, commandOptions: { typeMapping } }]) {
        const [holder] = await connect(await newClient(t, createClient, options)).holders(t.name);
        assert.deepEqual([holder.owner, holder.token], [owner, token]);
    }
});

test('a Redis client with a keyPrefix is refused, unless connect has one too', async (t) => {
    const client = await newClient(t, createClient, { keyPrefix: 'shop:' });
    assert.throws(() => connect(client), /TypeError.*keyPrefix "shop:"/);
    for (const keyPrefix of ['', 'shop:']) {
        const own = connect(client, { keyPrefix });
        assert.deepEqual(await own.withLock(t.name, ({ keys }) => keys), [keyPrefix + t.name]);
    }
});

test('an unknown option is refused before the work runs', async ({ name }) => {
    assert.throws(() => connect(url, { keyprefix: 'shop:' }), /TypeError.*not the option keyprefix/);
    await assert.rejects(locks.withLock(name, { wait: 0 }, assert.fail), /TypeError.*waitMs.*not the option wait$/);
    await assert.rejects(locks.withLock(name, 500, assert.fail), /TypeError.*not a number/);
    await assert.rejects(locks.tryWithLock(name, { holdAtLeast: 9 }, assert.fail), /not the option holdAtLeast$/);
    assert.deepEqual(await locks.holders(name), []);
});

test('a listener that fails is logged', async ({ name }) => {
    for (const listener of [() => assert.fail('broken'), async () => assert.fail('broken')]) {
        const [own, log] = connectWithLog(url, { listener });
        assert.equal(await own.withLock(name, () => 7), 7);
        await until(() => log.filter((line) => line.endsWith('broken')).length === 2);
    }
});

test('a long wait gets one warning, unless it is a campaign', async (t) => {
    const [own, log] = connectWithLog(url);
    const holder = await own.lock(t.name, { ttlMs: 600_000 });
    const waits = [own.lock(t.name), own.campaign(t.name, 'me')].map(async (lock) => (await lock).release());
    const now = performance.now.bind(performance);
    t.mock.method(performance, 'now', () => now() + 60_000);
    await until(() => log.length > 0);
    await sleep(100);
    await holder.release();
    await Promise.all(waits);
    assert.deepEqual(log, [`${t.name}: still waiting for the lock after 60 s`]);
});

test('a dropped lock gets a warning and stays held', async ({ name }) => {
    setFlagsFromString('--expose-gc');
    const collect = runInNewContext('gc');
    const [own, log] = connectWithLog(url);
    const release = await own.lock(`kept ${name}`, { ttlMs: 6000 }).then((lock) => lock.release);
    await own.lock(name, { ttlMs: 6000 }).then(() => sleep(2000));
    await until(() => collect() || log.some((line) => line.startsWith(`${name}: the lock was dropped`)));
    assert.equal(await locks.tryLock(name), null);
    await release();
    assert.doesNotMatch(log.join('\n'), /^kept.*was dropped/m);
});

test('bad arguments are refused before they are sent', async () => {
    assert.throws(() => connect(undefined), TypeError);
    assert.throws(() => connect(url, { keyPrefix: 7 }), TypeError);
    for (const keys of [[], 7, undefined]) await assert.rejects(locks.lock(keys), TypeError);
    for (const options of [{ waitMs: NaN }, { holdAtMostMs: 0 }, { holdAtLeastMs: Infinity }]) {
        await assert.rejects(locks.lock('key', options), RangeError);
    }
    await assert.rejects(locks.drain(), RangeError);
});

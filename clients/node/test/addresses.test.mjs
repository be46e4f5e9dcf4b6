// The URLs that no test server can have. These tests open no connection.

import assert from 'node:assert/strict';
import { createRequire } from 'node:module';
import { test } from 'node:test';
import { inspect } from 'node:util';

const { parseAddresses } = createRequire(createRequire(import.meta.url).resolve('holdfast-lock'))('./addresses.js');

test('a host can have an underscore, or be an IPv6 address', () => {
    assert.deepEqual(
        parseAddresses('hold_fast, [::1]:7, redis://h:/, unix:///a@b%20c', {}).map(({ socket }) => socket),
        [{ host: 'hold_fast', port: 6379 }, { host: '::1', port: 7 }, { host: 'h', port: 6379 }, { path: '/a@b c' }],
    );
});

test('the first login passes on, but not out of TLS', () => {
    const logins = (...args) => parseAddresses(...args).map(({ password, tls }) => `${password} ${Boolean(tls)}`);
    assert.deepEqual(logins('rediss://:p@a,b,redis://c', {}), ['p true', 'p true', 'undefined false']);
    assert.deepEqual(logins(':p@a,b', { password: 'q' }), ['p false', 'p false']);
    assert.equal(parseAddresses('orders@a,b', { password: 'q' })[1].username, 'orders');
});

test('a bad URL is refused without its password', () => {
    const bad = ['', 'a,', 'a,,b', 'a:0', 'a:65536', 'a:x', '::1', '[a]', 'a b', 'a/1,b/2', 'a?db=x', 'a?b=c@d'];
    const whole = ['http://:secret@a', 'u:secret,x@a', 'a?password=a@secret', 'a:7?password=a@secret', 'unix://secret'];
    for (const urls of [...bad.map((rest) => `redis://:secret@${rest}`), ...whole]) {
        const isRefusal = (error) => /^TypeError: URL \d/.test(error) && !inspect(error).includes('secret');
        assert.throws(() => parseAddresses(urls, {}), isRefusal, urls);
    }
});

// The installed package in the projects of users. It needs jest, webpack, esbuild and redis, and no ioredis.
// HOLDFAST_MANUAL names the README of this library.

import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { createRequire } from 'node:module';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, test } from 'node:test';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';
import * as imported from 'holdfast-lock';

const require = createRequire(import.meta.url);
const project = mkdtempSync(fileURLToPath(new URL('project-', import.meta.url)));
/** No packages are installed there. */
const elsewhere = mkdtempSync(join(tmpdir(), 'bundles-'));
after(() => [project, elsewhere].forEach((folder) => rmSync(folder, { recursive: true })));

const IMPORT = "import { connect } from 'holdfast-lock';";
const REQUIRE = "const { connect } = require('holdfast-lock');";
const USE = "connect(process.env.HOLDFAST_URL).withLock('project', () => console.log('served'))";

function write(name, text) {
    writeFileSync(join(project, name), text);
    return join(project, name);
}

const node = (...words) => promisify(execFile)(process.execPath, words, { cwd: project, timeout: 300_000 });
const serves = async (...words) => assert.match((await node(...words)).stdout, /served/);

function esbuild(outfile, options) {
    require('esbuild').buildSync({
        entryPoints: [write('main.mjs', IMPORT + USE)],
        bundle: true,
        platform: 'node',
        outfile,
        ...options,
    });
    return outfile;
}

function recipe(name) {
    const page = readFileSync(process.env.HOLDFAST_MANUAL, 'utf8');
    return write(name, page.split(`title="${name}"\n`)[1].split('```')[0]);
}

test('import and require give the same classes', () => {
    for (const [name, value] of Object.entries(require('holdfast-lock'))) assert.equal(imported[name], value);
});

test('require needs no support for ES modules', async () => {
    const flags = process.features.require_module ? ['--no-experimental-require-module'] : [];
    await serves(...flags, write('main.cjs', REQUIRE + USE));
});

test('Jest runs it with its defaults', async () => {
    write('package.json', '{}');
    write('lock.test.js', `${REQUIRE} test('lock', () => ${USE}, 300_000);`);
    await serves(require.resolve('jest/bin/jest'));
});

test('webpack bundles it with one of its peers', async () => {
    const entry = write('main.mjs', IMPORT + USE);
    const stats = await promisify(require('webpack'))({
        entry,
        target: 'node',
        mode: 'none',
        output: { path: elsewhere },
    });
    assert.ok(!stats.hasErrors(), stats.toString('errors-only'));
    await serves(join(elsewhere, 'main.js'));
});

test('esbuild bundles it in both formats', async () => {
    await serves(esbuild(join(elsewhere, 'bundle.cjs')));
    await serves(esbuild(join(project, 'bundle.mjs'), { format: 'esm', external: ['redis'] }));
});

test('a peer that cannot load is reported with its own error', async () => {
    const bundle = esbuild(join(elsewhere, 'bundle.mjs'), { format: 'esm' });
    await assert.rejects(node(bundle), /cannot load the package redis or ioredis: Dynamic require/);
});

test('a wait keeps the process alive', async () => {
    await imported.connect(process.env.HOLDFAST_URL).withLock('project', { holdAtLeastMs: 3000 }, () => {});
    await serves(write('main.mjs', IMPORT + USE));
});

test('the scheduled job of the manual runs once', async () => {
    write('shop.mjs', "export const sendReport = () => console.log('sent');");
    assert.equal((await node(recipe('report.mjs'))).stdout, 'sent\n');
    assert.doesNotMatch((await node(recipe('report.mjs'))).stdout, /^sent/);
});

test('the worker of the manual finishes its work at SIGTERM', async () => {
    write(
        'shop.mjs',
        `export const shipNextOrder = () => new Promise((resolve) => {
            process.stdin.resume().on('end', resolve);
            process.once('SIGTERM', () => console.log('stopping'));
            console.log('working');
        });`,
    );
    const locks = imported.connect(process.env.HOLDFAST_URL);
    const worker = node(recipe('worker.mjs'));
    await once(worker.child.stdout, 'data');
    worker.child.kill('SIGTERM');
    await once(worker.child.stdout, 'data');
    assert.equal((await locks.holders('shipping')).length, 1);
    worker.child.stdin.end();
    assert.equal((await worker).stderr, '');
    assert.deepEqual(await locks.holders('shipping'), []);
});

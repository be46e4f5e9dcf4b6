// Builds dist/. Node.js loads dist/cjs for both `require` and `import`, so that a process has each error class once.
// It is CommonJS because Jest cannot `require` an ES module with its default settings.
// Bundlers take dist/esm, because a bundle in that format cannot `require` the modules of Node.js.

import { execFileSync } from 'node:child_process';
import { rmSync, writeFileSync } from 'node:fs';
import { fileURLToPath } from 'node:url';

// The package `typescript` is version 6, because typescript-eslint needs its API.
const compiler = fileURLToPath(new URL('bin/tsc', import.meta.resolve('@typescript/native/package.json')));
const compile = (flags) => execFileSync(process.execPath, [compiler, ...flags.split(' ')], { stdio: 'inherit' });

rmSync('dist', { recursive: true, force: true });
// `npm run check` checks the types.
compile('--noCheck --outDir dist/esm --declaration false');
compile('--noCheck --outDir dist/cjs --module commonjs --esModuleInterop --verbatimModuleSyntax false');
writeFileSync('dist/cjs/package.json', '{ "type": "commonjs" }\n');

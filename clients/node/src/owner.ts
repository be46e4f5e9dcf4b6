// The name of one request on the server.

import { randomFillSync } from 'node:crypto';
import { openSync, readSync } from 'node:fs';
import { hostname } from 'node:os';
import { StringDecoder } from 'node:string_decoder';

// The server reads an owner OUTER~~INNER as a lock inside that of OUTER, up to this length.
const NESTING_SEPARATOR = '~~';
const MAX_NESTED_OWNER_BYTES = 1024;
const MAX_NAME_BYTES = 64;

const PROCESS = `${hostname()}:${process.pid}:`;

const bytes = Buffer.alloc(12);
/** The open /dev/urandom, or `null` if the system has none for this process. */
let device: number | null | undefined;

/** `HOST:PID:RANDOM NAME`, or the last two parts after the `enclosing` owner. */
export function newOwner(name = '', enclosing?: string): string {
    if (typeof name !== 'string') throw new TypeError('name must be a string');
    // The decoder keeps back a character that was cut.
    const label = name && ' ' + new StringDecoder().write(Buffer.from(name).subarray(0, MAX_NAME_BYTES));
    const own = randomWord() + label;
    const nested = enclosing && enclosing + NESTING_SEPARATOR + own;
    if (nested && Buffer.byteLength(nested) <= MAX_NESTED_OWNER_BYTES) return nested;
    return PROCESS + own;
}

/** Asks the system each time. The generator of `node:crypto` is in memory, and so equal in all copies of a snapshot. */
function randomWord(): string {
    if (!readDevice()) randomFillSync(bytes);
    return bytes.toString('hex');
}

/** Also returns false in a test that has replaced `node:fs`. */
function readDevice(): boolean {
    try {
        if (device === undefined) device = process.platform === 'win32' ? null : openSync('/dev/urandom', 'r');
        return device !== null && readSync(device, bytes) === bytes.length;
    } catch {
        device ??= null;
        return false;
    }
}

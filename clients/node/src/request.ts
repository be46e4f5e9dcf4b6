import type { Claim } from './claim.js';
import type { Words } from './connection.js';
import { LockError } from './errors.js';
import type { Moment } from './time.js';

/** The longest BLOCK. */
export const BLOCK_MS = 1000;
/** The pause between the requests of a wait that can neither block nor get a message. */
export const POLL_MS = 100;
/** The limit of a call that makes one attempt. */
export const ATTEMPT_MS = 10_000;

export interface Reply {
    readonly value?: unknown;
    readonly error?: Error;
    /** The server ran the request after this moment. */
    readonly sent: Moment;
    /** The request may have run before. */
    readonly isRepeated: boolean;
}

export interface RequestOptions {
    /** No attempt begins after this time. */
    readonly lifetimeMs?: number;
    /** How long the server may delay the reply. */
    readonly blockMs?: number;
    /** The first failure of a connection is its reply. */
    readonly isOptional?: boolean;
    /** A withdrawn request of the same pipeline, which it must not overtake. A pool keeps no order by itself. */
    readonly after?: Request;
}

/** A function is called for each attempt. */
export type Command = Words | (() => Words);

/** A command that is safe to repeat. */
export class Request {
    attempts = 0;
    /** Of connections, while it waited or was in flight. */
    failures = 0;
    isInFlight = false;
    /** No further attempt, and no callback. */
    isWithdrawn = false;
    /** Is sent once this request is no longer in flight. */
    next: Request | undefined;
    readonly #expires: number;

    constructor(
        readonly command: Command,
        readonly onReply: (reply: Reply) => void,
        /** Other requests go first, and only few such requests are in flight at a time. */
        readonly isDeferred: boolean,
        readonly options: RequestOptions = {},
    ) {
        this.#expires = options.lifetimeMs === undefined ? Infinity : performance.now() + options.lifetimeMs;
    }

    get isWanted(): boolean {
        return !this.isWithdrawn && (this.#expires === Infinity || performance.now() < this.#expires);
    }

    finish(sent: Moment, value: unknown, error?: Error): void {
        if (!this.isWithdrawn) this.onReply({ value, error, sent, isRepeated: this.attempts > 1 });
    }
}

/** The tokens that LOCK or MLOCK has granted; none unless the reply has an integer for each key. */
export function tokensOf({ value }: Reply, { keys }: Claim): number[] {
    const values: unknown[] = Array.isArray(value) ? value : [value];
    return values.length === keys.length && values.every(isInteger) ? values.map(Number) : [];
}

/** A client of the user may return integers as strings or as BigInts. */
function isInteger(value: unknown): boolean {
    return typeof value === 'string' ? /^\d+$/.test(value) : typeof value === 'bigint' || Number.isInteger(value);
}

/** The error of a reply to LOCK or MLOCK that has no tokens. Only null says that the owner lacks the lock. */
export function errorOf({ value, error }: Reply, { subject }: Claim): Error | undefined {
    if (error || value === null) return error;
    const cause = value === 'QUEUED' ? 'other code has begun MULTI on the Redis client' : 'it has no fencing token';
    return new LockError(`${subject}: unexpected reply: ${cause}`);
}

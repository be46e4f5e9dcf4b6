import { types } from 'node:util';

/** The base of all errors of this package. If the Redis client reported the reason, its error is `cause`. */
export class LockError extends Error {
    override name = 'LockError';
}

/** Another owner held the lock until the end of the wait. */
export class LockBusy extends LockError {
    override name = 'LockBusy';
}

/** Why a lock was lost. */
export type LossReason = 'deleted' | 'no_server' | 'blocked' | 'no_right' | 'longest_hold' | 'closed';

const LOSSES: Record<LossReason, string> = {
    deleted: 'its key was removed or replaced',
    no_server: 'no server confirmed a renewal in time',
    blocked: 'the event loop or the process stood still',
    no_right: 'the server refused the login or the renewal',
    longest_hold: 'it has reached holdAtMostMs',
    closed: 'the client was closed',
};

/** The lock was lost before its release, so another owner may have worked at the same time. */
export class LockLost extends LockError {
    override name = 'LockLost';
    /** Missing if `check` throws this error for a lock that was released. */
    readonly reason?: LossReason;

    constructor(message?: string, options?: { cause?: unknown; reason?: LossReason }) {
        super(message, options);
        this.reason = options?.reason;
    }
}

/** The request would wait for a lock that encloses it. */
export class Deadlock extends LockError {
    override name = 'Deadlock';
}

/** No node with a leader has answered in time. */
export class Unavailable extends LockError {
    override name = 'Unavailable';
}

/** The login has failed, or the user lacks a right. */
export class AccessDenied extends LockError {
    override name = 'AccessDenied';
}

/** The key holds data instead of a lock. */
export class WrongType extends LockError {
    override name = 'WrongType';
}

/** The server does not know the commands of holdfast. */
export class NotHoldfast extends LockError {
    override name = 'NotHoldfast';
}

/** The client, or the Redis client that it uses, is closed. */
export class ClientClosed extends LockError {
    override name = 'ClientClosed';
}

export const NOT_HOLDFAST = 'this server is not holdfast, and this library works only with holdfast';

const TEMPORARY = /^(READONLY|LOADING|BUSY|CLUSTERDOWN|MASTERDOWN|TRYAGAIN|NOREPLICAS|ERR max number of clients) /;

/** Errors of a program, as opposed to those of a network. */
const INTERNAL = /^(Type|Range|Reference|Syntax)Error$/;

export function lossOf(subject: string, reason: LossReason, cause?: Error): LockLost {
    return new LockLost(`${subject}: the lock is lost (${reason}): ${LOSSES[reason]}`, {
        reason,
        ...(cause && { cause }),
    });
}

const SILENCE = 'no reply in time';

export function silence(): Error {
    return new Error(SILENCE);
}

export function isSilence(error: Error): boolean {
    return error.message === SILENCE;
}

/** The error for the user. `subject` names the keys. */
export function translate(cause: Error, subject: string): LockError {
    if (cause instanceof LockError) return cause;
    const { message } = cause.name === 'AggregateError' ? asError((cause as AggregateError).errors[0]) : cause;
    const as = (Kind: typeof LockError, text: string) => new Kind(`${subject}: ${text}`, { cause });
    if (isTemporary(cause)) return as(Unavailable, `no server: ${message}`);
    if (refusesLogin(cause) || lacksRight(cause)) return as(AccessDenied, message);
    if (isWrongType(cause)) return as(WrongType, 'the key holds data instead of a lock');
    if (message.startsWith('ERR unknown command')) return as(NotHoldfast, NOT_HOLDFAST);
    return as(LockError, message);
}

export function asError(thrown: unknown): Error {
    // Under Jest, the errors of Node.js itself are no instances of the global `Error`.
    return thrown instanceof Error || types.isNativeError(thrown) ? thrown : new Error(String(thrown));
}

/** An error of the server begins with a code in capitals. */
export function isFromServer(error: Error): boolean {
    return /^[A-Z]+ /.test(error.message);
}

/** Whether another node, or a later attempt, may succeed. */
export function isTemporary(error: Error | undefined): boolean {
    if (!error || error instanceof LockError || INTERNAL.test(error.name)) return false;
    return !isFromServer(error) || TEMPORARY.test(error.message);
}

export function refusesLogin(error: Error): boolean {
    return /^(NOAUTH|WRONGPASS|DENIED) /.test(error.message);
}

export function lacksRight(error: Error): boolean {
    return error.message.startsWith('NOPERM ');
}

export function isWrongType(error: Error): boolean {
    return error.message.startsWith('WRONGTYPE');
}

/** Whether the user may not use the channel of QUEUE. */
export function refusesQueue(error: Error): boolean {
    return /^NOPERM .* channels/.test(error.message);
}

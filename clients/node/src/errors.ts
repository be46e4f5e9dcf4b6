/** The base of all errors of this package. If the Redis client reported the reason, its error is `cause`. */
export class LockError extends Error {
    override name = 'LockError';
}

/** Another owner held the lock until the end of the wait. */
export class LockBusy extends LockError {
    override name = 'LockBusy';
}

/** The lock was lost before its release, so another owner may have worked at the same time. */
export class LockLost extends LockError {
    override name = 'LockLost';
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

const TEMPORARY = /^(READONLY|LOADING|BUSY|CLUSTERDOWN|MASTERDOWN|TRYAGAIN|NOREPLICAS|ERR max number of clients) /;

/** The error for the user. `subject` names the keys. */
export function translate(cause: Error, subject: string): LockError {
    if (cause instanceof LockError) return cause;
    const { message } = cause instanceof AggregateError ? asError(cause.errors[0]) : cause;
    const as = (Kind: typeof LockError, text: string) => new Kind(`${subject}: ${text}`, { cause });
    if (isTemporary(cause)) return as(Unavailable, `no server: ${message}`);
    if (/^(NOAUTH|WRONGPASS|NOPERM|DENIED) /.test(message)) return as(AccessDenied, message);
    if (isWrongType(cause)) return as(WrongType, 'the key holds data instead of a lock');
    if (message.startsWith('ERR unknown command')) return as(NotHoldfast, 'this server is not holdfast');
    return as(LockError, message);
}

export function asError(thrown: unknown): Error {
    return thrown instanceof Error ? thrown : new Error(String(thrown));
}

/** An error of the server begins with a code in capitals. */
export function isFromServer(error: Error): boolean {
    return /^[A-Z]+ /.test(error.message);
}

/** Whether another node, or a later attempt, may succeed. */
export function isTemporary(error: Error | undefined): boolean {
    if (!error || error instanceof LockError || error instanceof TypeError) return false;
    return !isFromServer(error) || TEMPORARY.test(error.message);
}

export function isWrongType(error: Error): boolean {
    return error.message.startsWith('WRONGTYPE');
}

/** Whether the server is too old for QUEUE, or the user may not use its channel. */
export function refusesQueue(error: Error): boolean {
    return /^(ERR syntax error|ERR 'queue' needs feature level|NOPERM .* channels)/.test(error.message);
}

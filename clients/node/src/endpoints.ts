// Where connections come from: an address, or a client of the user.

import type { Address } from './addresses.js';
import { type AnyClient, type Connection, OwnConnection, borrow } from './connection.js';
import { asError, lacksRight } from './errors.js';
import { newClient } from './peers.js';

/** A plain, Sentinel or cluster client of node-redis or ioredis. */
export interface RedisClient {
    sendCommand(...args: never[]): unknown;
}

/** Only a connection for `requests` may be shared with the user. */
export type Purpose = 'requests' | 'blocking' | 'subscription';

/** `shared` is a client that has no duplicates, such as a pool. No request may block it, and it cannot subscribe. */
export type EndpointKind = 'address' | 'client' | 'shared';

export interface Endpoint {
    /** For messages. */
    readonly name: string;
    readonly kind: EndpointKind;
    /** Returns without waiting for the server. */
    open(purpose: Purpose): Connection;
}

export function endpointAt(address: Address): Endpoint {
    return { name: address.name, kind: 'address', open: () => new OwnConnection(() => newClient(address)) };
}

export function endpointOf(redis: RedisClient): Endpoint {
    if (typeof redis?.sendCommand !== 'function')
        throw new TypeError('expected URLs, or a client of node-redis or ioredis');
    const client = redis as AnyClient;
    const shared = borrow(client);
    const duplicate = client.duplicate?.bind(client);
    return {
        name: 'the Redis client',
        kind: duplicate ? 'client' : 'shared',
        open(purpose) {
            if (purpose === 'requests' || !duplicate) return shared;
            return new OwnConnection(duplicate, purpose === 'blocking' ? selectedDatabase(shared) : undefined);
        },
    };
}

interface PrefixOptions {
    keyPrefix?: string | Buffer;
    redisOptions?: PrefixOptions;
}

/** The prefix that a client puts before the keys of the commands that it knows. LOCK is not among them. */
export function keyPrefixOf(redis: RedisClient): string {
    const { _options, options = _options } = redis as { options?: PrefixOptions; _options?: PrefixOptions };
    return String(options?.keyPrefix || options?.redisOptions?.keyPrefix || '');
}

/** A duplicate has the options of its original, but not the effect of its SELECT. */
async function selectedDatabase(connection: Connection): Promise<string | undefined> {
    try {
        return / db=(\d+)/.exec(String(await connection.send(['CLIENT', 'INFO'])))?.[1];
    } catch (error) {
        if (lacksRight(asError(error))) return undefined;
        throw error;
    }
}

// Where connections come from: URLs, or a client of the user.

import type { ConnectionOptions } from 'node:tls';
import { type AnyClient, type Connection, OwnConnection, borrow } from './connection.js';
import { LockError } from './errors.js';

/** A plain, Sentinel or cluster client of node-redis or ioredis. */
export interface RedisClient {
    sendCommand(...args: never[]): unknown;
}

/** Settings for URLs. */
export interface Login {
    /** For each URL that has none. */
    username?: string;
    /** For each URL that has none. */
    password?: string;
    /** Turns TLS on for all URLs. Without it, `rediss://` trusts the certificates that Node.js trusts. */
    tls?: ConnectionOptions;
}

/** Only a connection for `requests` may be shared with the user. */
export type Purpose = 'requests' | 'blocking' | 'subscription';

/** Returns a connection without waiting for the server. */
export type Endpoint = (purpose: Purpose) => Connection | Promise<Connection>;

interface Address extends Login {
    socket: { host: string; port: number } | { path: string };
    db: number;
}

export function endpointOf(redis: RedisClient): Endpoint {
    if (typeof redis?.sendCommand !== 'function')
        throw new TypeError('expected URLs, or a client of node-redis or ioredis');
    const client = redis as AnyClient;
    const shared = borrow(client);
    return (purpose) => {
        if (purpose === 'requests' || !client.duplicate) return shared;
        return new OwnConnection(client.duplicate(), purpose === 'blocking' ? selectedDatabase(shared) : undefined);
    };
}

/** A duplicate has the options of its original, but not the effect of its SELECT. */
async function selectedDatabase(connection: Connection): Promise<string | undefined> {
    try {
        return / db=(\d+)/.exec(String(await connection.send(['CLIENT', 'INFO'])))?.[1];
    } catch (error) {
        if (error instanceof Error && error.message.startsWith('NOPERM')) return undefined;
        throw error;
    }
}

export function endpointsAt(urls: string, login: Login): Endpoint[] {
    const addresses = urls.split(',').map((url, index) => {
        try {
            return parse(url.trim(), login);
        } catch {
            // The error can quote the password.
            throw new TypeError(`URL ${index + 1} is not redis[s]://[USER:PASSWORD@]HOST[:PORT][/DB]`);
        }
    });
    if (new Set(addresses.map(({ db }) => db)).size > 1) throw new TypeError('all URLs must name the same database');
    return addresses.map((address) => async () => new OwnConnection(await newClient(address)));
}

function parse(text: string, login: Login): Address {
    const url = new URL(text.includes('://') ? text : `redis://${text}`);
    if (url.search) throw new TypeError();
    if (url.protocol === 'unix:') return { ...login, socket: { path: decodeURIComponent(url.pathname) }, db: 0 };
    if (!/^rediss?:$/.test(url.protocol) || !url.hostname || !/^\/?\d*$/.test(url.pathname)) throw new TypeError();
    return {
        socket: { host: url.hostname.replace(/^\[|\]$/g, ''), port: Number(url.port || 6379) },
        db: Number(url.pathname.slice(1)),
        username: decodeURIComponent(url.username) || login.username,
        password: decodeURIComponent(url.password) || login.password,
        tls: login.tls ?? (url.protocol === 'rediss:' ? {} : undefined),
    };
}

/** A client of whichever peer is installed. It never reconnects, because the next attempt goes to another node. */
async function newClient({ socket, db, username, password, tls }: Address): Promise<AnyClient> {
    const nodeRedis = await import('redis').catch(() => undefined);
    if (nodeRedis) {
        const plain = { ...socket, reconnectStrategy: false } as const;
        return nodeRedis.createClient({
            socket: tls ? { ...tls, ...plain, tls: true } : plain,
            database: db,
            username,
            password,
            RESP: 2,
            disableClientInfo: true,
            commandOptions: { timeout: undefined },
        });
    }
    const { Redis } = await import('ioredis').catch((cause: unknown) => {
        throw new LockError('install the package redis or ioredis', { cause });
    });
    return new Redis({
        ...socket,
        db,
        username,
        password,
        tls,
        lazyConnect: true,
        retryStrategy: () => null,
        enableReadyCheck: false,
        disableClientInfo: true,
        disconnectTimeout: 0,
    });
}

// One interface for the clients of node-redis and ioredis.

import type { EventEmitter } from 'node:events';
import type { Socket } from 'node:net';
import { ClientClosed, asError } from './errors.js';

export type Words = readonly [command: string, ...args: string[]];

/** What this package uses of a plain, Sentinel or cluster client of node-redis. */
export interface NodeRedis extends EventEmitter {
    readonly isOpen: boolean;
    sendCommand(...args: unknown[]): Promise<unknown>;
    subscribe(channel: string, listener: (message: string) => void): Promise<unknown>;
    duplicate?(): NodeRedis;
    connect(): Promise<unknown>;
    destroy(): unknown;
    unref?(): void;
}

/** The same of ioredis. */
export interface IoRedis extends EventEmitter {
    readonly status: string;
    readonly stream?: Socket;
    call(command: string, args: string[]): Promise<unknown>;
    subscribe(channel: string): Promise<unknown>;
    duplicate(): IoRedis;
    connect(): Promise<unknown>;
    disconnect(): void;
}

export type AnyClient = NodeRedis | IoRedis;

export interface Connection {
    readonly isClosed?: boolean;
    send(words: Words): Promise<unknown>;
    /** Missing if the connection cannot subscribe. */
    subscribe?(channel: string, onMessage: (payload: string) => void, onFailure: () => void): Promise<void>;
    close(): void;
}

function isIoRedis(client: AnyClient): client is IoRedis {
    return 'call' in client;
}

async function send(client: AnyClient, words: Words): Promise<unknown> {
    if (isIoRedis(client)) {
        const socket = client.status === 'ready' && client.stream;
        const reply = await client.call(words[0].toLowerCase(), words.slice(1));
        // ioredis repeats requests on a new socket. An UNLOCK that was repeated unnoticed would look like a lost lock.
        if (socket && socket !== client.stream) throw new Error('the connection was replaced');
        return reply;
    }
    // A cluster client wants a key to find the shard, and holdfast has only one shard.
    if ('masters' in client) return client.sendCommand('any', false, words);
    if ('getMasterNode' in client) return client.sendCommand(false, words);
    return client.sendCommand(words);
}

/** The client of the user, who connects and closes it. */
export function borrow(client: AnyClient): Connection {
    return {
        send: (words) =>
            send(client, words).catch((cause: unknown) => {
                const isOpen = isIoRedis(client) ? client.status !== 'end' : client.isOpen;
                throw isOpen ? cause : new ClientClosed('the Redis client is not open', { cause });
            }),
        close() {},
    };
}

/** A new client, which this package connects. It closes at its first failure. */
export class OwnConnection implements Connection {
    readonly #client: AnyClient;
    readonly #ready: Promise<unknown>;
    #failure: Error | undefined;
    #onFailure: (() => void) | undefined;

    /** `database` is selected before the first request. */
    constructor(client: AnyClient, database?: Promise<string | undefined>) {
        this.#client = client;
        // A client of several nodes also reports the errors of those that it does not need.
        const hasOneSocket = !('masters' in client || 'getMasterNode' in client);
        client.on('error', (error) => hasOneSocket && this.close(asError(error)));
        this.#ready = Promise.all([database, this.#connect()]).then(([db]) => db && send(client, ['SELECT', db]));
        this.#ready.catch((error) => this.close(asError(error)));
    }

    get isClosed(): boolean {
        return this.#failure !== undefined;
    }

    send(words: Words): Promise<unknown> {
        return this.#whenReady(() => send(this.#client, words));
    }

    async subscribe(channel: string, onMessage: (payload: string) => void, onFailure: () => void): Promise<void> {
        const client = this.#client;
        this.#onFailure = onFailure;
        if (isIoRedis(client)) client.on('message', (_channel, payload: string) => onMessage(payload));
        await this.#whenReady(() =>
            isIoRedis(client) ? client.subscribe(channel) : client.subscribe(channel, onMessage),
        );
    }

    close(reason = new Error('the connection has closed')): void {
        if (this.#failure) return;
        this.#failure = reason;
        this.#onFailure?.();
        this.#destroy().catch(() => {}); // it was closed already
    }

    async #connect(): Promise<void> {
        const client = this.#client;
        if (!isIoRedis(client)) {
            client.unref?.();
            await client.connect();
            return;
        }
        client.on('connect', () => client.stream?.unref()).on('close', () => this.close());
        await new Promise((resolve, reject) => {
            client.once('ready', resolve).once('error', reject).once('close', reject);
            if (client.status === 'wait') client.connect().catch(reject);
        });
    }

    async #destroy(): Promise<void> {
        if (isIoRedis(this.#client)) this.#client.disconnect();
        else await this.#client.destroy();
    }

    async #whenReady(call: () => Promise<unknown>): Promise<unknown> {
        try {
            await this.#ready;
            if (this.#failure) throw this.#failure;
            return await call();
        } catch (error) {
            throw this.#failure ?? error; // the first error has the reason, such as a wrong password
        }
    }
}

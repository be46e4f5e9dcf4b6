// One interface for the clients of node-redis and ioredis.

import type { EventEmitter } from 'node:events';
import type { Socket } from 'node:net';
import { ClientClosed, asError } from './errors.js';
import { noteNewSocket, noteSocket, resetSocket } from './sockets.js';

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
    /** Await it before the first request. */
    readonly ready: Promise<unknown>;
    readonly isClosed?: boolean;
    /** Grows when a client of the user reconnects by itself. */
    readonly reconnects?: number;
    /** That of ioredis, which makes a system call for each request unless the socket is corked. */
    readonly socket?: Socket;
    send(words: Words): Promise<unknown>;
    /** Missing if the connection cannot subscribe. */
    subscribe?(channel: string, onMessage: (payload: string) => void, onFailure: () => void): Promise<void>;
    close(reason?: Error): void;
}

function isIoRedis(client: AnyClient): client is IoRedis {
    return 'call' in client;
}

function socketOf(client: AnyClient | undefined): Socket | undefined {
    return client && isIoRedis(client) && client.status === 'ready' ? client.stream : undefined;
}

function send(client: AnyClient, words: Words): Promise<unknown> {
    if (isIoRedis(client)) return client.call(words[0].toLowerCase(), words.slice(1));
    // A cluster client wants a key to find the shard, and holdfast has only one shard.
    if ('masters' in client) return client.sendCommand('any', false, words);
    if ('getMasterNode' in client) return client.sendCommand(false, words);
    return client.sendCommand(words);
}

/** By client, so that each gets only one listener, however many `Locks` use it. */
const reconnects = new WeakMap<AnyClient, number>();

/** The client of the user, who connects and closes it. */
export function borrow(client: AnyClient): Connection {
    if (!reconnects.has(client)) {
        reconnects.set(client, 0);
        client.on?.('ready', () => reconnects.set(client, reconnects.get(client)! + 1));
    }

    return {
        ready: Promise.resolve(),
        get reconnects() {
            return reconnects.get(client);
        },
        get socket() {
            return socketOf(client);
        },
        async send(words) {
            const socket = socketOf(client);
            try {
                const reply = await send(client, words);
                // ioredis repeats requests on a new socket. An UNLOCK that was repeated unnoticed would look like a loss.
                if (socket && socket !== (client as IoRedis).stream) throw new Error('the connection was replaced');
                return reply;
            } catch (cause) {
                const isOpen = isIoRedis(client) ? client.status !== 'end' : client.isOpen;
                throw isOpen ? cause : new ClientClosed('the Redis client is not open', { cause });
            }
        },
        close() {},
    };
}

/** A new client, which this package connects. It closes at its first failure. */
export class OwnConnection implements Connection {
    readonly ready: Promise<unknown>;
    #client: AnyClient | undefined;
    #failure: Error | undefined;
    #onFailure: ((reason: Error) => void) | undefined;

    /** `database` is selected before the first request. */
    constructor(newClient: () => AnyClient | Promise<AnyClient>, database?: Promise<string | undefined>) {
        this.ready = new Promise((resolve, reject) => {
            this.#onFailure = reject;
            Promise.all([database, this.#connect(newClient)])
                .then(([db]) => db && this.send(['SELECT', db]))
                .then(resolve, (error) => this.close(asError(error)));
        });
    }

    get isClosed(): boolean {
        return this.#failure !== undefined;
    }

    get socket(): Socket | undefined {
        return socketOf(this.#client);
    }

    async send(words: Words): Promise<unknown> {
        try {
            return await send(this.#openClient(), words);
        } catch (error) {
            throw this.#failure ?? error; // the first error has the reason, such as a wrong password
        }
    }

    async subscribe(channel: string, onMessage: (payload: string) => void, onFailure: () => void): Promise<void> {
        const client = this.#openClient();
        this.#onFailure = onFailure;
        if (isIoRedis(client)) client.on('message', (_channel, payload: string) => onMessage(payload));
        await (isIoRedis(client) ? client.subscribe(channel) : client.subscribe(channel, onMessage));
    }

    close(reason = new Error('the connection has closed')): void {
        if (this.#failure) return;
        this.#failure = reason;
        this.#onFailure?.(reason);
        this.#destroy().catch(() => {}); // it was closed already
    }

    #openClient(): AnyClient {
        if (this.#failure) throw this.#failure;
        return this.#client!;
    }

    async #connect(newClient: () => AnyClient | Promise<AnyClient>): Promise<void> {
        const client = (this.#client = await newClient());
        // A client of several nodes also reports the errors of those that it does not need.
        const hasOneSocket = !('masters' in client || 'getMasterNode' in client);
        client.on('error', (error) => hasOneSocket && this.close(asError(error)));
        if (this.#failure) return this.#destroy();
        if (!isIoRedis(client)) {
            client.unref?.();
            await (hasOneSocket ? noteNewSocket(client, () => client.connect()) : client.connect());
            return;
        }
        client.on('connect', () => noteSocket(client, client.stream?.unref())).on('close', () => this.close());
        await new Promise((resolve, reject) => {
            client.once('ready', resolve);
            if (client.status === 'wait') client.connect().catch(reject);
        });
    }

    async #destroy(): Promise<void> {
        if (!this.#client) return;
        resetSocket(this.#client);
        if (isIoRedis(this.#client)) this.#client.disconnect();
        else await this.#client.destroy();
    }
}

/** Reads a map of the server. By protocol and settings, a client returns a flat list, an object or a `Map`. */
export function fieldsOf(reply: unknown): Record<string, unknown> {
    const flat: unknown = reply instanceof Map ? [...reply].flat() : reply;
    if (!Array.isArray(flat)) return { ...(flat as object | null) };
    const fields: Record<string, unknown> = {};
    for (let index = 0; index < flat.length; index += 2) fields[String(flat[index])] = flat[index + 1];
    return fields;
}

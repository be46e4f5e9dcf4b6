import type { Connection } from './connection.js';
import type { Endpoint, Purpose } from './endpoints.js';
import { asError, isSilence, silence } from './errors.js';
import type { Holds } from './holds.js';
import { type Entry, List } from './list.js';
import type { Nodes, Renewer, Visitor } from './nodes.js';
import { type Command, type Reply, Request, type RequestOptions } from './request.js';
import { Moment, later, setImmediate } from './time.js';
import { Watchdog } from './watchdog.js';

const IDLE_MS = 30_000;
/** Short, because the duplicate of a Sentinel or cluster client keeps the process alive. */
const DUPLICATE_IDLE_MS = 1000;
/** A renewal can be behind so many requests of waits. */
const MAX_DEFERRED_IN_FLIGHT = 256;

/** A way to send requests in their order. */
export type Route = Pick<Pipeline, 'send'>;

/** One use of a connection. Replies that arrive after its end are ignored. */
interface Link {
    readonly connection: Connection;
    readonly inFlight: List<Request>;
    readonly idleTimer: NodeJS.Timeout;
    epoch: number;
    deferredInFlight: number;
    isReady: boolean;
    /** A full server accepts a connection only to refuse it. */
    hasReplied: boolean;
    /** Those of the connection at its last reply. */
    reconnects?: number;
}

/** Sends requests in their order without waiting for replies, and repeats them until a node replies. */
export class Pipeline implements Visitor, Renewer {
    /** Sends requests on the same connection, but so few at a time that they hardly delay the other ones. */
    readonly backlog: Route = {
        send: (command, onReply, options) => this.#submit(new Request(command, onReply, true, options)),
    };

    readonly #nodes: Nodes;
    readonly #purpose: Purpose;
    readonly #holds: Holds | undefined;
    readonly #watchdog: Watchdog;
    #queue: Request[] = [];
    #deferred: Request[] = [];
    #link: Link | undefined;
    #isFlushPlanned = false;
    #isSearching = false;

    /** `holds` are renewed through this pipeline. */
    constructor(nodes: Nodes, purpose: Purpose, holds?: Holds) {
        this.#nodes = nodes;
        this.#purpose = purpose;
        this.#holds = holds;
        this.#watchdog = new Watchdog(nodes, () => this.#fail(this.#link!, silence()));
    }

    get isIdle(): boolean {
        return !this.#hasQueued() && !this.#link?.inFlight.size;
    }

    get isRenewing(): boolean {
        const link = this.#link;
        return Boolean(this.#holds?.size && link?.hasReplied && !link.connection.isClosed && !this.#watchdog.isOverdue);
    }

    /** Never calls `onReply` before it returns. */
    send(command: Command, onReply: (reply: Reply) => void, options?: RequestOptions): Request {
        return this.#submit(new Request(command, onReply, false, options));
    }

    /** Closes the connection. Requests that are still wanted open the next one. */
    disconnect(): void {
        const link = this.#link;
        if (!link) return;
        this.#link = undefined;
        this.#nodes.visitors.delete(this);
        this.#watchdog.rest();
        clearTimeout(link.idleTimer);
        link.connection.close();
        const inFlight = link.inFlight.toArray();
        for (const request of inFlight) request.isInFlight = false;
        const unanswered = inFlight.map((request) => request.next ?? request);
        const wanted = [...unanswered, ...this.#queue, ...this.#deferred].filter(({ isWanted }) => isWanted);
        this.#queue = wanted.filter(({ isDeferred }) => !isDeferred);
        this.#deferred = wanted.filter(({ isDeferred }) => isDeferred);
        this.#planFlush();

        // If the server has restarted without its data, the holders must learn it.
        if (link.hasReplied) this.#holds?.renewNow();
    }

    onBreak(error: Error): void {
        // This connection is probably silent too, and a second timeout could outlast the leases.
        if (isSilence(error) && this.isIdle) this.disconnect();
        this.#holds?.renewNow();
    }

    onMove(): void {
        this.disconnect();
    }

    onClose(): void {
        if (this.isIdle) this.disconnect();
    }

    #hasQueued(): boolean {
        return this.#queue.length > 0 || this.#deferred.length > 0;
    }

    #submit(request: Request): Request {
        const { after } = request.options;
        if (after?.isInFlight) after.next = request;
        else this.#enqueue(request);
        return request;
    }

    #enqueue(request: Request): void {
        (request.isDeferred ? this.#deferred : this.#queue).push(request);
        this.#planFlush();
    }

    #planFlush(): void {
        if (this.#isFlushPlanned) return;
        this.#isFlushPlanned = true;
        const flush = () => {
            this.#isFlushPlanned = false;
            this.#flush();
        };
        // On a busy connection, the requests of one turn of the event loop travel together.
        if (this.#link?.inFlight.size) setImmediate(flush);
        else void Promise.resolve().then(flush);
    }

    #flush(): void {
        const { current, epoch } = this.#nodes;
        const link = this.#link;
        if (this.#isSearching) return;
        if (!this.#hasQueued()) return this.#proceed();
        if (!current) return void this.#pauseFor(this.#nodes.search(this.#needsServer));
        if (!link) return this.#connect(current);
        if (!link.isReady) return;

        // The connection for renewals outlasts the failure of another one, because a full server would not replace it.
        if (this.#holds && link.hasReplied) link.epoch = epoch;
        if (link.inFlight.size === 0 && (link.epoch !== epoch || link.connection.isClosed)) return this.disconnect();

        const sent = new Moment();
        const deferred = this.#deferred.splice(0, MAX_DEFERRED_IN_FLIGHT - link.deferredInFlight);
        const { socket } = link.connection;
        socket?.cork();
        for (const request of this.#queue.splice(0)) this.#write(link, request, sent);
        for (const request of deferred) this.#write(link, request, sent);
        socket?.uncork();
        if (link.inFlight.size === 0) this.#proceed();
    }

    #connect(endpoint: Endpoint): void {
        const isDuplicate = this.#purpose === 'blocking' && endpoint.kind === 'client';
        const link: Link = {
            connection: endpoint.open(this.#purpose),
            epoch: this.#nodes.epoch,
            inFlight: new List(),
            idleTimer: later(isDuplicate ? DUPLICATE_IDLE_MS : IDLE_MS, () => this.#onIdleTime(link)),
            deferredInFlight: 0,
            isReady: false,
            hasReplied: false,
        };
        this.#link = link;
        this.#nodes.visitors.add(this);
        this.#watchdog.expectReply();
        const { endpoints, membership } = this.#nodes;
        // A single address is its own majority.
        const ready = endpoints.length > 1 ? membership.verify(endpoint, link.connection) : link.connection.ready;
        ready.then(
            () => {
                if (link !== this.#link) return;
                if (link.connection.isClosed) return this.#fail(link, new Error('the connection has closed'));
                link.isReady = true;
                link.epoch = this.#nodes.epoch; // it has outlived the failures of others
                this.#watchdog.rest();
                this.#flush();
            },
            (error) => this.#fail(link, asError(error)),
        );
    }

    #onIdleTime(link: Link): void {
        // The next renewal may get no new connection, because the server is full by then.
        if (this.isRenewing) link.idleTimer.refresh();
        else if (this.isIdle) this.disconnect();
    }

    #write(link: Link, request: Request, sent: Moment): void {
        if (!request.isWanted) return;
        const { command, options } = request;
        if (link.inFlight.size === 0) this.#watchdog.expectReply(options.blockMs);
        const entry = link.inFlight.add(request);
        if (request.isDeferred) link.deferredInFlight++;
        request.isInFlight = true;
        request.attempts++;
        link.connection.send(typeof command === 'function' ? command() : command).then(
            (value) => this.#onReply(link, entry, sent, value),
            (error) => this.#onReply(link, entry, sent, undefined, asError(error)),
        );
    }

    #onReply(link: Link, entry: Entry<Request>, sent: Moment, value: unknown, error?: Error): void {
        if (link !== this.#link) return;
        if (error && this.#nodes.canRecoverFrom(error)) return this.#fail(link, error);

        const request = entry.item!;
        const wasOldest = request === link.inFlight.first;
        link.inFlight.remove(entry);
        if (request.isDeferred) link.deferredInFlight--;
        request.isInFlight = false;

        // In a pool, the replies to later requests say nothing about the connection of the oldest.
        const oldest = link.inFlight.first;
        if (!oldest) this.#watchdog.rest();
        else if (wasOldest) this.#watchdog.expectReply(oldest.options.blockMs);

        if (link.hasReplied && link.reconnects !== link.connection.reconnects) this.#holds?.renewNow();
        link.reconnects = link.connection.reconnects;
        link.hasReplied = true;

        this.#nodes.succeeded(request.options.blockMs ? undefined : sent.monotonicMs());
        if (request.next) this.#enqueue(request.next);
        request.finish(sent, value, error);
        this.#proceed();
    }

    /** Sends what is left, or begins the idle time. */
    #proceed(): void {
        if (this.#hasQueued()) this.#planFlush();
        else if (this.#nodes.isClosed) this.onClose();
        else if (this.isIdle) this.#link?.idleTimer.refresh();
    }

    #fail(link: Link, error: Error): void {
        if (link !== this.#link) return;
        const nodes = this.#nodes;
        this.disconnect();
        if (!nodes.canRecoverFrom(error)) return this.#refuse(error);

        nodes.failed(link.epoch, error);
        if (link.hasReplied) nodes.renewer?.onBreak(error);
        this.#refuse(error, (request) => request.options.isOptional || nodes.isHopeless(++request.failures));
        void this.#pauseFor(nodes.recover(this.#needsServer));
    }

    /** Gives `error` to the waiting requests, or to some of them. */
    #refuse(error: Error, isRefused: (request: Request) => boolean = () => true): void {
        const now = new Moment();
        for (const queue of [this.#queue, this.#deferred]) {
            for (const request of queue.splice(0)) {
                if (isRefused(request)) request.finish(now, undefined, error);
                else queue.push(request);
            }
        }
    }

    async #pauseFor(search: Promise<void>): Promise<void> {
        this.#isSearching = true;
        await search.catch((error) => this.#refuse(asError(error)));
        this.#isSearching = false;
        this.#flush();
    }

    /** Also drops the requests that have ended, so that they do not pile up during an outage. */
    readonly #needsServer = (): boolean => {
        this.#queue = this.#queue.filter(({ isWanted }) => isWanted);
        this.#deferred = this.#deferred.filter(({ isWanted }) => isWanted);
        return this.#hasQueued();
    };
}

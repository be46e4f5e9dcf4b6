import type { Connection } from './connection.js';
import type { Endpoint } from './endpoints.js';
import { asError, isTemporary, silence } from './errors.js';
import type { Answer } from './membership.js';
import type { Nodes } from './nodes.js';
import { TICK_MS, countDown, sleep } from './time.js';

const PROBE_PAUSE_MS = 75;
/** For a node that has refused the login, or that belongs to another cluster. */
const UNUSABLE_PAUSE_MS = 1000;
/** How long the other nodes may take after one has refused the login. */
const REFUSAL_GRACE_MS = 1000;

interface Candidate {
    readonly endpoint: Endpoint;
    connection?: Connection;
    answer?: Answer;
    /** The answer to the last probe, if it came from another cluster. */
    stranger?: Answer;
    /** That of the last probe. */
    error?: Error;
    failures: number;
    timeouts: number;
}

/** Probes all addresses at once until it can choose one. No address waits for another. */
export class Search {
    /** The search ends without a choice once none of these returns true. */
    readonly needs = new Set<() => boolean>();
    /** Rejects if no address can serve. */
    readonly ended: Promise<void>;
    isOver = false;

    readonly #nodes: Nodes;
    readonly #candidates: Candidate[];
    readonly #ticker = setInterval(() => this.#tick(), TICK_MS).unref();
    #settle: (error?: Error) => void = () => {};
    #elapsedMs = 0;
    #firstAnswerMs: number | undefined;

    constructor(nodes: Nodes) {
        this.#nodes = nodes;
        this.ended = new Promise((resolve, reject) => (this.#settle = (error) => (error ? reject(error) : resolve())));
        this.#candidates = nodes.endpoints.map((endpoint) => ({ endpoint, failures: 0, timeouts: 0 }));
        for (const candidate of this.#candidates) void this.#pursue(candidate);
    }

    async #pursue(candidate: Candidate): Promise<void> {
        const nodes = this.#nodes;
        while (!this.isOver) {
            const outcome = await this.#probe(candidate).catch(asError);
            if (this.isOver) return;
            if ('ids' in outcome && (!nodes.current || !nodes.membership.check(outcome))) {
                candidate.answer = outcome;
                this.#firstAnswerMs ??= this.#elapsedMs;
                return this.#decide();
            }
            candidate.failures++;
            candidate.stranger = 'ids' in outcome ? outcome : undefined;
            candidate.error = 'ids' in outcome ? undefined : outcome;
            if (candidate.error) nodes.probeFailed(candidate.error);
            this.#decide();
            await sleep(isTemporary(candidate.error) ? PROBE_PAUSE_MS : UNUSABLE_PAUSE_MS);
        }
    }

    async #probe(candidate: Candidate): Promise<Answer> {
        const connection = (candidate.connection = candidate.endpoint.open('requests'));
        const timer = countDown(this.#nodes.timeoutAfter(candidate.timeouts), () => {
            candidate.timeouts++;
            connection.close(silence());
        });
        try {
            return await this.#nodes.membership.probe(candidate.endpoint, connection);
        } finally {
            clearInterval(timer);
            connection.close();
        }
    }

    #tick(): void {
        this.#elapsedMs += TICK_MS;
        this.#decide();
    }

    #decide(): void {
        for (const isNeeded of this.needs) if (!isNeeded()) this.needs.delete(isNeeded);
        if (this.needs.size === 0) return this.#end();
        try {
            const answers = this.#usableAnswers();
            if (answers.length === 0) return this.#throwIfHopeless();
            const choice = this.#choose(answers);
            if (!choice) return;
            if (!this.#nodes.current) this.#nodes.membership.establish(answers);
            this.#end();

            // A full node fails each probe, but serves its open connections. Only a leader is worth giving those up.
            if (choice.isLeader || !this.#nodes.renewer?.isRenewing) this.#nodes.moveTo(choice.endpoint);
        } catch (error) {
            this.#end(asError(error));
        }
    }

    #usableAnswers(): Answer[] {
        const answers = this.#candidates.flatMap(({ answer }) => answer ?? []);
        if (answers.length > 0 || !this.#hasHeardAll()) return answers;
        const strangers = this.#candidates.flatMap(({ stranger }) => stranger ?? []);
        return this.#nodes.membership.adopt(strangers, this.#nodes.endpoints);
    }

    #hasHeardAll(): boolean {
        return this.#candidates.every(({ answer, failures }) => answer || failures > 0);
    }

    #choose(answers: Answer[]): Answer | undefined {
        const { current, patienceMs } = this.#nodes;
        const own = answers.find(({ endpoint }) => endpoint === current);
        const leader = own?.isLeader ? own : answers.find(({ isLeader }) => isLeader);
        // The first search also waits for the other addresses, because they may be separate servers.
        if (leader && current) return leader;
        if (!this.#hasHeardAll() && this.#elapsedMs - this.#firstAnswerMs! < patienceMs) return undefined;
        return leader ?? own ?? answers[0];
    }

    #throwIfHopeless(): void {
        const candidates = this.#candidates;
        const errors = candidates.flatMap(({ error }) => error ?? []);
        const refusals = errors.filter((error) => !isTemporary(error));
        const [refusal] = refusals;
        if (refusal && (refusals.length === candidates.length || this.#elapsedMs >= REFUSAL_GRACE_MS)) throw refusal;
        if (candidates.every(({ failures }) => this.#nodes.isHopeless(failures)))
            throw refusal ?? errors[0] ?? silence();
    }

    #end(error?: Error): void {
        this.isOver = true;
        clearInterval(this.#ticker);
        for (const { connection } of this.#candidates) connection?.close();
        this.#settle(error);
    }
}

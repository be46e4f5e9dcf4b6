import { type Connection, fieldsOf } from './connection.js';
import type { Endpoint } from './endpoints.js';
import { LockError, NOT_HOLDFAST, NotHoldfast, asError } from './errors.js';
import type { Reporter } from './reporter.js';

/** What a probe has learned. A follower forwards all requests, so each answer shows that a leader serves. */
export interface Answer {
    readonly endpoint: Endpoint;
    readonly isLeader: boolean;
    /** Its cluster and the members, or the run of a single server. Empty unless the server is holdfast. */
    readonly ids: readonly string[];
}

/** Remembers which cluster has the locks. Only ids count, because another server can take over an address. */
export class Membership {
    /** The result of the latest check. */
    mismatch: Error | undefined;
    readonly #reporter: Reporter;
    readonly #warned = new Set<string>();
    #reference: Answer | undefined;

    constructor(reporter: Reporter) {
        this.#reporter = reporter;
    }

    async probe(endpoint: Endpoint, connection: Connection): Promise<Answer> {
        await connection.ready;
        const { role, ids } = fieldsOf(
            await connection.send(['HELLO', '2', 'WITHIDS']).catch((error) => {
                if (!asError(error).message.startsWith('ERR Syntax error')) throw error;
                return []; // Redis does not know WITHIDS
            }),
        );
        return { endpoint, isLeader: role === 'master', ids: typeof ids === 'string' ? ids.split(' ') : [] };
    }

    /** Takes the answers of the first search. Throws unless they come from one cluster of holdfast. */
    establish(answers: readonly Answer[]): void {
        const redis = answers.find(({ ids }) => ids.length === 0);
        if (redis) throw new NotHoldfast(`${redis.endpoint.name}: ${NOT_HOLDFAST}`);
        for (const one of answers) {
            const other = answers.find((each) => areSeparate(one, each));
            if (other) throw new LockError(describe(one, other));
        }
        for (const answer of answers) this.check(answer);
    }

    /** Rejects unless a new connection leads to the known cluster. */
    async verify(endpoint: Endpoint, connection: Connection): Promise<void> {
        const mismatch = this.check(await this.probe(endpoint, connection));
        if (mismatch) throw mismatch;
    }

    /** Returns an error if the answer comes from another cluster. */
    check(answer: Answer): Error | undefined {
        const known = this.#reference ?? answer;
        const { name } = answer.endpoint;
        this.mismatch = undefined;
        if (areSeparate(known, answer)) {
            const conflict =
                name === known.endpoint.name
                    ? `${name} now belongs to another cluster, which grants its own locks`
                    : describe(known, answer);
            if (!this.#warned.has(name)) this.#reporter.warn(conflict);
            this.#warned.add(name);
            this.mismatch = new Error(`${conflict}. If the cluster was replaced on purpose, restart this client`);
        } else {
            this.#reference = answer;
        }
        return this.mismatch;
    }

    /**
     * Changes to the cluster at a majority of the addresses, if there is one, and returns its answers. Call it only if
     * no address reports the known cluster.
     */
    adopt(strangers: readonly Answer[], listed: readonly Endpoint[]): Answer[] {
        for (const candidate of strangers) {
            const group = strangers.filter((answer) => !areSeparate(candidate, answer));
            if (2 * countDistinct(group.map(({ endpoint }) => endpoint)) <= countDistinct(listed)) continue;
            this.#reference = candidate;
            this.mismatch = undefined;
            this.#warned.clear();
            this.#reporter.warn(`using the new cluster at ${candidate.endpoint.name}, which most addresses now report`);
            return group;
        }
        return [];
    }
}

function countDistinct(endpoints: readonly Endpoint[]): number {
    return new Set(endpoints.map(({ name }) => name)).size;
}

function areSeparate(one: Answer, other: Answer): boolean {
    return !one.ids.some((id) => other.ids.includes(id));
}

function describe(...answers: [Answer, Answer]): string {
    const names = answers.map(({ endpoint }) => endpoint.name).join(' and ');
    return `${names} are not nodes of the same cluster, so each grants its own locks`;
}

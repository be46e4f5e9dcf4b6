import { type Connection, fieldsOf } from './connection.js';
import type { Endpoint } from './endpoints.js';
import { LockError, asError, isTemporary, lacksRight } from './errors.js';
import type { Reporter } from './reporter.js';

/** What a probe has learned. A follower forwards all requests, so each answer shows that a leader serves. */
export interface Answer {
    readonly endpoint: Endpoint;
    readonly isLeader: boolean;
    /** The members of its cluster, or the run of a single server. Empty if they are unknown. */
    readonly ids: readonly string[];
}

/** Knows which addresses share their locks. A failover to any other would give a lock two holders. */
export class Membership {
    readonly #reporter: Reporter;
    /** These may change their ids, as after a restart or a restore. */
    readonly #trusted = new Set<Endpoint>();
    #reference: Answer | undefined;
    #mayAskForIds = true;

    constructor(reporter: Reporter) {
        this.#reporter = reporter;
    }

    async probe(endpoint: Endpoint, connection: Connection): Promise<Answer> {
        await connection.ready;
        const { role, ids } = fieldsOf(
            await connection.send(['HELLO', '2', 'WITHIDS']).catch((error) => {
                if (!asError(error).message.startsWith('ERR Syntax error')) throw error;
                return connection.send(['HELLO']); // a server before version 0.4
            }),
        );
        const isLeader = role === 'master';
        return {
            endpoint,
            isLeader,
            ids: typeof ids === 'string' ? ids.split(' ') : await this.#askForIds(connection),
        };
    }

    /** Takes the answers of the first search. Throws if they come from separate servers. */
    establish(chosen: Answer, answers: readonly Answer[]): void {
        for (const one of answers) {
            const other = answers.find((each) => areSeparate(one, each));
            if (other) throw new LockError(describe(one, other));
        }
        for (const answer of answers) if (answer === chosen || answer.ids.length > 0) this.#trust(answer);
    }

    /** Whether the client may move to the node that gave this answer in a later search. */
    admits(answer: Answer): boolean {
        if (this.#reference && !this.#trusted.has(answer.endpoint) && areSeparate(this.#reference, answer)) {
            this.#reporter.warnOnce(describe(this.#reference, answer));
            return false;
        }
        if (answer.ids.length > 0) this.#trust(answer);
        return true;
    }

    #trust(answer: Answer): void {
        this.#trusted.add(answer.endpoint);
        if (answer.ids.length > 0) this.#reference = answer;
    }

    async #askForIds(connection: Connection): Promise<string[]> {
        if (!this.#mayAskForIds) return [];
        try {
            const info = String(await connection.send(['INFO', 'server', 'nodes']));
            return info.match(/(?<=^node\d+:id=)[\da-f]+/gm) ?? info.match(/(?<=^run_id:)\w+/gm) ?? [];
        } catch (thrown) {
            const error = asError(thrown);
            if (isTemporary(error)) throw error;
            if (lacksRight(error)) this.#mayAskForIds = false; // each refusal adds to ACL LOG
            return [];
        }
    }
}

function areSeparate(one: Answer, other: Answer): boolean {
    return one.ids.length > 0 && other.ids.length > 0 && !one.ids.some((id) => other.ids.includes(id));
}

function describe(...answers: [Answer, Answer]): string {
    const names = answers.map(({ endpoint }) => endpoint.name).join(' and ');
    return `${names} are not nodes of the same cluster, so each grants its own locks`;
}

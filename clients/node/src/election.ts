import type { Words } from './connection.js';
import { translate } from './errors.js';
import { Pipeline } from './pipeline.js';
import { BLOCK_MS, POLL_MS, type Reply } from './request.js';
import type { Session } from './session.js';
import { keepAlive, sleep } from './time.js';

/** The candidate that holds the key of an election. */
export interface Leader {
    /** What the leader gave to `campaign`. */
    readonly name: string;
    /** Grows with each new leader. */
    readonly token: number;
}

export async function* observe(session: Session, key: string, signal?: AbortSignal): AsyncGenerator<Leader | null> {
    const pipeline = new Pipeline(session.nodes, 'blocking');
    const signals = signal ? [session.closed, signal] : [session.closed];
    let token = 1; // no leader has it, so the first reply comes at once
    const blockMs = session.nodes.kind === 'shared' ? 0 : BLOCK_MS;
    try {
        while (!session.closed.aborted) {
            signal?.throwIfAborted();
            const reply = await keepAlive(ask(pipeline, ['LOCKWATCH', key, String(token)], blockMs, signals));
            if (reply?.error) throw translate(reply.error, key);
            if (Array.isArray(reply?.value)) {
                token = Number(reply.value[0]);
                yield token === 0 ? null : { name: String(reply.value[1]).replace(/\/[^/]*$/, ''), token };
            } else if (reply && blockMs === 0) {
                await keepAlive(sleep(POLL_MS));
            }
        }
    } finally {
        pipeline.disconnect();
    }
}

/** Returns `undefined` as soon as one of the signals aborts. */
function ask(pipeline: Pipeline, words: Words, blockMs: number, signals: AbortSignal[]): Promise<Reply | undefined> {
    return new Promise((resolve) => {
        const request = pipeline.send(blockMs ? [...words, 'BLOCK', String(blockMs)] : words, finish, { blockMs });
        const abort = () => finish(undefined);
        for (const signal of signals) signal.addEventListener('abort', abort);

        function finish(reply: Reply | undefined) {
            request.isWithdrawn = true;
            for (const signal of signals) signal.removeEventListener('abort', abort);
            resolve(reply);
        }
    });
}

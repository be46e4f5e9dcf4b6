// Finds out who holds a lock shortly before a wait for it ends, so that `LockBusy` can say it without a delay.

import type { Claim } from './claim.js';
import { LockBusy, lacksRight } from './errors.js';
import { type Holder, readHolders } from './holders.js';
import type { Route } from './pipeline.js';
import type { Reply } from './request.js';
import { Moment, later } from './time.js';

/** How long before its timeout a wait asks. Other waits share the answer for as long, because it lists the queue. */
export const SIGHTING_MS = 250;
const MAX_KEYS = 8;

/** The holders of one key. It has none until the reply. */
export interface Sighting {
    readonly key: string;
    readonly asked: Moment;
    holders: Holder[];
}

/** The recent sightings of a client. */
export class Sightings {
    readonly #via: Route;
    readonly #recent = new Map<string, Sighting>();
    /** Each refusal adds to ACL LOG. */
    #isDenied = false;

    constructor(via: Route) {
        this.#via = via;
    }

    of({ keys }: Claim): Sighting[] {
        return this.#isDenied ? [] : keys.slice(0, MAX_KEYS).map((key) => this.#recent.get(key) ?? this.#ask(key));
    }

    #ask(key: string): Sighting {
        const sighting: Sighting = { key, asked: new Moment(), holders: [] };
        const onReply = ({ value, error }: Reply) => {
            if (error) this.#isDenied ||= lacksRight(error);
            else sighting.holders = readHolders(value);
        };
        this.#via.send(['LOCKS', 'GET', key], onReply, { lifetimeMs: SIGHTING_MS });
        this.#recent.set(key, sighting);
        later(SIGHTING_MS, () => this.#recent.delete(key));
        return sighting;
    }
}

/** The error at the end of a wait, with a holder if one is known. */
export function busy({ subject }: Claim, sightings: readonly Sighting[]): LockBusy {
    for (const { key, asked, holders } of sightings) {
        const [first, ...others] = holders;
        if (!first) continue;
        const who = others.length > 0 ? `${first.owner} and ${others.length} more` : first.owner;
        return new LockBusy(
            `${key} is held by ${who}, for ${((first.heldMs + asked.elapsedMs()) / 1000).toFixed(1)} s`,
        );
    }
    return new LockBusy(subject);
}

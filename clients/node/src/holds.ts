import type { Claim } from './claim.js';
import type { Hold } from './hold.js';
import { type Entry, List } from './list.js';
import { Moment, sleep, within } from './time.js';

const CLOCK_INTERVAL_MS = 100;
const CLOCK_TOLERANCE_MS = 10;

/** The holds of a client, from their grant until their loss or the end of their release. */
export class Holds {
    readonly #all = new List<Hold>();
    readonly #countByKey = new Map<string, number>();
    readonly #onEmpty: (() => void)[] = [];
    #watchesClocks = false;

    get size(): number {
        return this.#all.size;
    }

    /** Returns the entry for `delete`. */
    add(hold: Hold): Entry<Hold> {
        const entry = this.#all.add(hold);
        for (const key of hold.claim.keys) this.#countByKey.set(key, (this.#countByKey.get(key) ?? 0) + 1);
        if (!this.#watchesClocks) void this.#watchClocks();
        return entry;
    }

    /** The hold is lost, or its release has begun. */
    deactivate(hold: Hold): void {
        for (const key of hold.claim.keys) {
            const count = this.#countByKey.get(key)! - 1;
            if (count > 0) this.#countByKey.set(key, count);
            else this.#countByKey.delete(key);
        }
    }

    delete(entry: Entry<Hold>): void {
        this.#all.remove(entry);
        if (this.#all.size === 0) for (const resolve of this.#onEmpty.splice(0)) resolve();
    }

    /** Whether an active hold has one of the keys. */
    hasKeyOf(claim: Claim): boolean {
        return claim.keys.some((key) => this.#countByKey.has(key));
    }

    active(): Hold[] {
        return this.#all.toArray().filter(({ isActive }) => isActive);
    }

    renewNow(): void {
        for (const hold of this.active()) hold.renewNow();
    }

    /** Returns when no hold is left, or after `limitMs`. */
    async emptied(limitMs: number): Promise<void> {
        if (this.#all.size > 0) await within<void>(limitMs, (finish) => this.#onEmpty.push(finish));
    }

    /** Corrects the timers of the holds, which do not count a suspension of the machine. */
    async #watchClocks(): Promise<void> {
        this.#watchesClocks = true;
        while (this.#all.size > 0) {
            const last = new Moment();
            await sleep(CLOCK_INTERVAL_MS);
            if (last.elapsedMs() - last.monotonicMs() > CLOCK_TOLERANCE_MS)
                this.active().forEach((hold) => hold.tend());
        }
        this.#watchesClocks = false;
    }
}

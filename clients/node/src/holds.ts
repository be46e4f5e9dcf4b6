import type { Claim } from './claim.js';
import type { Hold } from './hold.js';
import { Moment, sleep } from './time.js';

const CLOCK_INTERVAL_MS = 100;
const CLOCK_TOLERANCE_MS = 10;

/** The holds of a client, from their grant until their loss or the end of their release. */
export class Holds {
    readonly #all = new Set<Hold>();
    readonly #countByKey = new Map<string, number>();
    readonly #onEmpty: (() => void)[] = [];
    #watchesClocks = false;

    get size(): number {
        return this.#all.size;
    }

    add(hold: Hold): void {
        this.#all.add(hold);
        for (const key of hold.claim.keys) this.#countByKey.set(key, (this.#countByKey.get(key) ?? 0) + 1);
        if (!this.#watchesClocks) void this.#watchClocks();
    }

    /** The hold is lost, or its release has begun. */
    deactivate(hold: Hold): void {
        for (const key of hold.claim.keys) {
            const count = this.#countByKey.get(key)! - 1;
            if (count > 0) this.#countByKey.set(key, count);
            else this.#countByKey.delete(key);
        }
    }

    delete(hold: Hold): void {
        this.#all.delete(hold);
        if (this.#all.size === 0) for (const resolve of this.#onEmpty.splice(0)) resolve();
    }

    /** Whether an active hold has one of the keys. */
    hasKeyOf(claim: Claim): boolean {
        return claim.keys.some((key) => this.#countByKey.has(key));
    }

    active(): Hold[] {
        return [...this.#all].filter(({ isActive }) => isActive);
    }

    renewNow(): void {
        for (const hold of this.#all) hold.renewNow();
    }

    async emptied(): Promise<void> {
        if (this.#all.size > 0) await new Promise<void>((resolve) => this.#onEmpty.push(resolve));
    }

    /** Corrects the timers of the holds, which do not count a suspension of the machine. */
    async #watchClocks(): Promise<void> {
        this.#watchesClocks = true;
        while (this.#all.size > 0) {
            const last = new Moment();
            await sleep(CLOCK_INTERVAL_MS);
            if (last.elapsedMs() - last.monotonicMs() > CLOCK_TOLERANCE_MS) this.#all.forEach((hold) => hold.tend());
        }
        this.#watchesClocks = false;
    }
}

import type { Words } from './connection.js';

export const DEFAULT_TTL_MS = 30_000;

/** What one owner asks for. */
export class Claim {
    /** Equal for claims that differ only in owner and times. */
    readonly line: string;

    constructor(
        readonly keys: readonly string[],
        /** Further arguments of LOCK. */
        readonly mode: readonly string[],
        readonly ttlMs: number,
        readonly owner: string,
        readonly holdAtLeastMs = 0,
        readonly holdAtMostMs = Infinity,
    ) {
        this.line = JSON.stringify([keys, mode]);
    }

    /** For messages. */
    get subject(): string {
        return this.keys.join(', ');
    }

    excludes(other: Claim): boolean {
        const canShare = this.mode.length > 0 && other.mode.length > 0;
        return !canShare && this.keys.some((key) => other.keys.includes(key));
    }

    lock(...how: (string | number)[]): Words {
        return [...this.#command('LOCK'), 'PX', String(Math.ceil(this.ttlMs)), ...how.map(String), ...this.mode];
    }

    renew(leaseMs: number, ...last: string[]): Words {
        return [...this.#command('LOCK'), 'PX', String(Math.ceil(leaseMs)), 'XX', ...this.mode, ...last];
    }

    unlock(): Words {
        return this.#command('UNLOCK');
    }

    #command(name: string): Words {
        const { keys, owner } = this;
        return keys.length === 1 ? [name, ...keys, owner] : [`M${name}`, String(keys.length), ...keys, owner];
    }
}

// Which hold encloses a request, and whether the request would wait for it.

import { AsyncLocalStorage } from 'node:async_hooks';
import type { Claim } from './claim.js';
import { Deadlock } from './errors.js';
import { Handle, type HeldLock } from './handle.js';
import type { Hold } from './hold.js';
import type { Session } from './session.js';

export interface Parent {
    readonly hold: Hold;
    /** Timers and event listeners inherit the scope of `withLock`, although the holder may not wait for them. */
    readonly isGuessed: boolean;
}

/** The innermost hold of each client. */
const scopes = new AsyncLocalStorage<readonly Hold[]>();

export function runInside<T>(hold: Hold, work: (lock: HeldLock) => T): T {
    const others = scopes.getStore()?.filter((each) => each.isActive && each.session !== hold.session) ?? [];
    return scopes.run([hold, ...others], work, new Handle(hold));
}

/** `given` is the option `parent`. */
export function parentOf(session: Session, given: HeldLock | null | undefined): Parent | undefined {
    const isGuessed = given === undefined;
    const hold = isGuessed ? scopes.getStore()?.find((each) => each.session === session) : Handle.holdOf(given);
    return hold?.isActive ? { hold, isGuessed } : undefined;
}

/** Whether `claim` would wait for its parent, or for a hold around that. */
export function conflictOf(claim: Claim, parent: Parent | undefined): 'certain' | 'guessed' | undefined {
    for (let isGuessed = false; parent?.hold.isActive; parent = parent.hold.parent) {
        isGuessed ||= parent.isGuessed;
        if (parent.hold.claim.excludes(claim)) return isGuessed ? 'guessed' : 'certain';
    }
    return undefined;
}

export function deadlockOf({ subject }: Claim): Deadlock {
    return new Deadlock(`${subject}: an enclosing lock holds it; if that does not wait, give parent: null`);
}

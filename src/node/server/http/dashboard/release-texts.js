// What the dialog of release.js says before and after it ends a hold.

import { h } from './dom.js';
import { client, doubt, name, otherOwners, owner, ownerAndClient } from './elements.js';
import { duration } from './format.js';
import { isShared } from './kinds.js';
import { redrawNextSecond } from './screen.js';

/** @import { RequestError } from './api.js' */
/** @import { Content } from './dom.js' */
/** @import { Holder, Lock, LockDetails } from './replies.js' */
/** @typedef {'release' | 'revoke'} Action */
/**
 * A hold as the server has shown it at `seenAt`. `isNewer` if the owner has taken the lock again since it was listed.
 * @typedef {{ lock: LockDetails, holder: Holder, isNewer: boolean, seenAt: number }} Hold
 */

const OVERLAP = 'If the holder is still running, two clients may do the same work at the same time.';

/** @param {Holder} holder */
export const canRevoke = holder => holder.revocable === 1 && !holder.revoked;

/**
 * The time until `end`; `undefined` once that has passed. A screen reader does not repeat a timer at each change.
 * @param {number} end
 */
function countdown(end) {
    const leftMs = end - Date.now();
    if (leftMs <= 0) return undefined;
    redrawNextSecond();
    return h('span', { role: 'timer', 'aria-live': 'off' }, duration(leftMs));
}

/** @param {Hold} hold @returns {Content} */
export function describe(hold) {
    const { lock, holder, isNewer } = hold;
    if (lock.unconfirmed) {
        const from = client(holder['client-name'], holder['client-addr']) || 'an unknown client';
        return [
            dataWarning(lock),
            h('p', '', isNewer && 'It has been stored again since it was listed. ', 'Its value is ',
                holder.owner ? owner(holder.owner) : 'empty', `, from ${from}.`),
            h('p', '', `If it is a lock, stop its holder first, who is not notified. ${OVERLAP}`),
        ];
    }

    const age = holder['held-ms'] === null ? ' holds it.' : ` has held it for ${duration(holder['held-ms'])}.`;
    return [
        isNewer && h('p', 'notice', 'The hold that was listed has ended. This is a newer one of the same owner.'),
        lock.likely && dataWarning(lock),
        h('p', '', ownerAndClient(holder), age, isShared(lock) && ' Any other holders keep the lock.'),
        advice(hold).map(text => text && h('p', '', text)),
    ];
}

/** @param {Lock} lock */
const dataWarning = lock => h('p', 'notice',
    `This key is ${lock.likely ? 'only ' : ''}${doubt(lock)}, and may be data such as an idempotency record. `,
    `${lock.owners > 1 ? 'This part of its' : 'Its'} value will be deleted.`);

/** @param {Hold} hold @returns {Content[]} */
function advice({ lock, holder, seenAt }) {
    const effect = isShared(lock) ? 'ends this hold at once' : 'frees the lock at once';
    if (holder.revoked) {
        const left = countdown(seenAt + holder['left-ms']);
        return [
            [holder['max-hold'] ? 'lock-max-hold has revoked this hold' : 'This hold is already revoked',
                ', and its lease ', left ? ['ends in ', left] : 'has ended', '.'],
            `“Release now” ${effect}, possibly before its holder finds out. ${OVERLAP}`,
        ];
    }

    // The holder may go on renewing, so its lease has no end to count down to.
    if (canRevoke(holder)) {
        const next = isShared(lock) ? 'its hold ends' : 'the next owner can get the lock';
        return [
            '“Revoke” is the safe way. The holder finds out at its next renewal, '
                + `and ${next} when the lease ends. It had ${duration(holder['left-ms'])} left just now.`,
            `“Release now” ${effect}, before the holder finds out. ${OVERLAP}`,
        ];
    }
    if (lock['reentered-ms'] !== undefined) {
        return [
            `The lease of this hold ended ${duration(lock['reentered-ms'])} ago, and only reentries have kept it. `
                + 'Unless a long job relies on that, its thread has forgotten it.',
            'The holder is not notified. If its thread is using the lock at this moment, two clients may do the same '
                + 'work at the same time.',
        ];
    }
    return [
        lock.owners === 0 && 'The server does not know this format, so a release deletes the whole key.',
        `The holder of this kind of lock is not notified, so stop it first. ${OVERLAP}`,
    ];
}

/** @param {RequestError} error */
export function refusal({ message }) {
    if (/^NOTHELD .*revoked/.test(message)) return 'This hold was revoked in the meantime.';
    if (message.startsWith('NOTHELD')) return 'This hold has ended in the meantime.';
    if (message.startsWith('UNKNOWNHOLD')) return 'The server has restarted or the leader has changed, so look again.';
    return message;
}

/**
 * @param {Hold} hold
 * @param {Action} action
 * @param {number} leaseEnd Only for a revocation.
 * @returns {Content}
 */
export function success({ lock, holder }, action, leaseEnd) {
    const what = isShared(lock) ? ['the hold of ', owner(holder.owner), ' on ', name(lock.key)] : name(lock.key);
    if (action === 'release') return [lock.unconfirmed ? 'Deleted ' : 'Released ', what, '.'];

    const left = countdown(leaseEnd);
    const next = isShared(lock) ? 'It ends in ' : 'The next owner can get the lock in ';
    return ['Revoked ', what, '. ', left ? [next, left] : 'Its lease has ended', '.'];
}

/**
 * @param {Lock | null} lock
 * @param {Hold} asked
 * @returns {Content}
 */
export function presentState(lock, asked) {
    if (!lock || lock['left-ms'] === 0) return !asked.lock.unconfirmed && 'The lock is free now.';
    if (lock.unconfirmed) return ['The key now has the value ', ownerAndClient(lock), '.'];
    if (lock.revoked) return `The lock stays taken for ${duration(lock['left-ms'])}, until the revoked lease ends.`;
    if (!lock.owners) return 'The key exists now, but has no known holder.';
    return ['The lock is now held by ', ownerAndClient(lock), otherOwners(lock), '.'];
}

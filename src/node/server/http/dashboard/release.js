// The dialog that revokes or releases a hold. It looks the hold up, shows it, and sends its identity, so the server
// ends no other. The outcome appears in the same dialog.

import * as api from './api.js';
import { h } from './dom.js';
import { name, owner, ownerAndClient } from './elements.js';
import { duration, plural } from './format.js';
import { bytesOf } from './names.js';
import { refreshAll } from './polling.js';
import { redraw } from './screen.js';

/** @import { Content } from './dom.js' */
/** @import { Holder, Lock, LockDetails, Name, Place } from './replies.js' */
/**
 * `isNewer` if the owner has taken the lock again since it was listed.
 * @typedef {{ lock: LockDetails, holder: Holder, isNewer: boolean }} Hold
 */
/** @typedef {{ className: string, text: Content }} Message */
/**
 * With a `hold` and without a `message`, it waits for the user.
 * @typedef {{ key: Name, hold?: Hold, message?: Message }} Question
 */

const OVERLAP = 'If the holder is still running, two clients may do the same work at the same time.';
/** The ages that the server reports are less exact than a millisecond. */
const AGE_TOLERANCE_MS = 100;

/** @type {Question | undefined} */
let shown;

/** @param {...Content} text @returns {Message} */
const failure = (...text) => ({ className: 'notice', text });

const dialog = () => /** @type {HTMLDialogElement} */ (document.querySelector('dialog'));

/**
 * @param {Place} place
 * @param {Lock | Holder} listed
 */
export const releaseButton = (place, listed) =>
    h('button', { class: 'release', onclick: () => ask(place, listed) }, 'Release');

/** @param {Question} question */
function open(question) {
    shown = question;
    if (!dialog().open) dialog().showModal();
    redraw();
}

/**
 * @param {Place} place
 * @param {Lock | Holder} listed
 */
async function ask(place, listed) {
    /** @type {Question} */
    const question = { key: place.key, message: { className: 'quiet', text: 'Looking up the holder…' } };
    open(question);

    const isListed = (/** @type {Holder} */ holder) => bytesOf(holder.owner) === bytesOf(listed.owner);
    try {
        const lock = await api.lock(place, 'holder', holders => holders.some(isListed)).load();
        const holder = lock?.holders.find(isListed);
        if (!lock || !holder) {
            question.message = failure(owner(listed.owner), ' no longer holds this lock.');
        } else {
            question.hold = { lock, holder, isNewer: holder['held-ms'] + AGE_TOLERANCE_MS < listed['held-ms'] };
            question.message = undefined;
        }
    } catch (error) {
        question.message = failure('The holder could not be looked up. ', api.RequestError.from(error).message);
    }
    redraw();
}

/**
 * @param {Question} question
 * @param {Hold} hold
 * @param {'release' | 'revoke'} action
 */
async function answer(question, hold, action) {
    // The button is still there until the next drawing.
    if (question.message) return;
    question.message = { className: 'quiet', text: 'Waiting for the server…' };
    dialog().querySelector('button')?.focus();
    redraw();

    try {
        const reply = await api.endHold(action, hold.lock, hold.holder);
        question.message = { className: 'notice done', text: success(hold, action, reply) };
    } catch (thrown) {
        const error = api.RequestError.from(thrown);
        question.message = error.isRefusal
            ? failure(`Nothing was ${action}d. ${refusal(error)}`)
            : failure(`The hold may or may not have been ${action}d, so look at the lock again. ${error.message}`);
    }

    // The user must learn the outcome, even after closing the dialog.
    open(shown ?? question);
    refreshAll();
}

/** @param {api.RequestError} error */
function refusal({ message }) {
    if (message.startsWith('NOTHELD')) return 'This hold has ended in the meantime.';
    if (message.startsWith('UNKNOWNHOLD')) return 'The server has restarted or the leader has changed, so look again.';
    return message;
}

/**
 * @param {Hold} hold
 * @param {'release' | 'revoke'} action
 * @param {number} reply After a revocation, the time until the lease ends.
 * @returns {Content}
 */
function success({ lock, holder }, action, reply) {
    const verb = action === 'revoke' ? 'Revoked' : 'Released';
    if (lock.owners > 1) {
        const end = action === 'revoke' && ` It ends in ${duration(reply)}.`;
        return [`${verb} the hold of `, owner(holder.owner), '.', end, ` ${othersKeepIt(lock)}`];
    }
    const when = action === 'revoke' ? `in ${duration(reply)}` : 'now';
    return [`${verb} `, name(lock.key), `. The next owner can get the lock ${when}.`];
}

/** @param {Lock} lock */
const othersKeepIt = ({ owners }) => `The lock stays with ${plural(owners - 1, 'other holder')}.`;

/** @param {Holder} holder */
const canRevoke = holder => holder.revocable === 1 && !holder.revoked;

/** @param {Hold} hold */
function advice({ lock, holder }) {
    const left = duration(holder['left-ms']);
    const effect = lock.owners > 1 ? 'ends this hold at once' : 'frees the lock at once';
    if (holder.revoked) {
        return [`This hold is already revoked, and its lease ends in ${left}.`,
            `“Release now” ${effect}, possibly before its holder finds out. ${OVERLAP}`];
    }
    if (canRevoke(holder)) {
        const next = lock.owners > 1 ? 'its hold ends' : 'the next owner can get the lock';
        return [
            '“Revoke” is the safe way. The holder finds out at its next renewal, '
                + `and ${next} when the lease ends, in about ${left}.`,
            `“Release now” ${effect}, before the holder finds out. ${OVERLAP}`,
        ];
    }
    return [lock.owners === 0 && 'The server does not know this format, so a release deletes the whole key.',
        `The holder of this kind of lock is not notified, so stop it first. ${OVERLAP}`];
}

/** @param {Hold} hold @returns {Content} */
function describe(hold) {
    const { lock, holder, isNewer } = hold;
    return [
        isNewer && h('p', 'notice', 'The hold that was listed has ended. This is a newer one of the same owner.'),
        h('p', '', ownerAndClient(holder), ` has held it for ${duration(holder['held-ms'])}.`,
            lock.owners > 1 && ` ${othersKeepIt(lock)}`),
        advice(hold).map(text => text && h('p', '', text)),
    ];
}

/** The first button is always there, so the focus begins and ends on it. */
export function releaseDialog() {
    const question = shown;
    const { hold, message } = question ?? {};
    const isRevocable = hold !== undefined && canRevoke(hold.holder);
    const choices = question && hold && !message && [
        h('button', { class: isRevocable ? 'release' : 'dangerous', onclick: () => answer(question, hold, 'release') },
            'Release now'),
        isRevocable && h('button', { class: 'safe', onclick: () => answer(question, hold, 'revoke') }, 'Revoke'),
    ];

    const onclose = () => {
        if (!dialog().open) shown = undefined;
        redraw();
    };
    return h('dialog', { 'aria-labelledby': 'question', onclose },
        h('h2', { id: 'question' },
            question && [isRevocable ? 'Revoke or release ' : 'Release ', name(question.key), '?']),
        h('div', { role: 'status' }, message ? h('p', message.className, message.text) : hold && describe(hold)),
        h('footer', '', h('button', { onclick: () => dialog().close() }, choices ? 'Cancel' : 'Close'), choices));
}

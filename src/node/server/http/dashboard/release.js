// The dialog that revokes or releases a hold. It looks the hold up, shows it, and sends its identity, so the server
// ends no other. The outcome appears in the same dialog, or at the top of the page if the dialog was closed first.

import * as api from './api.js';
import { h } from './dom.js';
import { name, owner } from './elements.js';
import { bytesOf, idOf } from './names.js';
import { poll, refreshAll } from './polling.js';
import { canRevoke, describe, presentState, refusal, success } from './release-texts.js';
import { redraw, toggle } from './screen.js';

/** @import { Content } from './dom.js' */
/** @import { Action, Hold } from './release-texts.js' */
/** @import { Holder, Lock, Place } from './replies.js' */
/** `text` is a function, because it may count down. @typedef {{ className: string, text: () => Content }} Message */
/**
 * With a `hold` and without a `message`, it waits for the user, whose answer counts once it `isArmed`.
 * @typedef {{
 *     place: Place, hold?: Hold, message?: Message, isArmed?: boolean,
 *     request?: 'sent' | 'done' | 'outdated' | 'failed',
 * }} Question
 */

/** The ages that the server reports are less exact than a millisecond. */
const AGE_TOLERANCE_MS = 100;
/** The buttons may appear under a finger that is still tapping. They work once it has rested for this long. */
const REST_MS = 800;
/** The server adds this to the owner of a hold when somebody revokes it. */
const REVOKED_MARK = ' (revoked)';

/** @type {Question | undefined} */
let shown;
/** The questions that were closed before the server replied. @type {Set<Question>} */
const unread = new Set();
let armingTimer = 0;

/** @param {string} text @returns {Message} */
const progress = text => ({ className: 'quiet', text: () => text });

/** @param {...Content} text @returns {Message} */
const failure = (...text) => ({ className: 'notice', text: () => text });

const dialog = () => /** @type {HTMLDialogElement} */ (document.querySelector('dialog'));

/**
 * @param {Lock} lock
 * @param {Lock | Holder} listed
 */
export const releaseButton = (lock, listed) =>
    h('button', { class: 'release', onclick: () => ask(lock, listed) }, lock.unconfirmed ? 'Delete' : 'Release');

/**
 * @param {Place} place
 * @param {Lock | Holder} listed
 */
async function ask(place, listed) {
    /** @type {Question} */
    const question = { place, message: progress('Looking up the holder…') };
    shown = question;
    dialog().showModal();
    redraw();

    /** @type {(mark: string) => (holder: Holder) => boolean} */
    const hasOwner = mark => holder => bytesOf(holder.owner) === bytesOf(listed.owner) + mark;
    try {
        const lock = await api.lock(place, 'holder', holders => holders.some(hasOwner(''))).load();
        const holder = lock?.holders.find(hasOwner('')) ?? lock?.holders.find(hasOwner(REVOKED_MARK));
        if (!lock || !holder) {
            question.message = failure(owner(listed.owner), ' no longer holds this lock.');
        } else {
            const isNewer = (holder['held-ms'] ?? Infinity) + AGE_TOLERANCE_MS < (listed['held-ms'] ?? 0);
            question.hold = { lock, holder, isNewer, seenAt: Date.now() };
            question.message = undefined;
            if (question === shown) armAfterRest();
        }
    } catch (error) {
        question.message = failure('The holder could not be looked up. ', api.RequestError.from(error).message);
    }
    redraw();
}

function armAfterRest() {
    const question = shown;
    clearTimeout(armingTimer);
    if (!question?.hold) return;
    armingTimer = setTimeout(() => {
        question.isArmed = true;
        redraw();
    }, REST_MS);
}

/**
 * @param {Question} question
 * @param {Hold} hold
 * @param {Action} action
 */
async function answer(question, hold, action) {
    // The button is still there until the next drawing.
    if (!question.isArmed || question.request) return;
    question.request = 'sent';
    question.message = progress('Waiting for the server…');
    dialog().querySelector('button')?.focus();
    redraw();

    try {
        const reply = await api.endHold(action, hold.lock, hold.holder);
        const leaseEnd = Date.now() + reply;
        question.message = { className: 'notice done', text: () => success(hold, action, leaseEnd) };
        question.request = 'done';
    } catch (thrown) {
        const error = api.RequestError.from(thrown);
        const [what, done] = hold.lock.unconfirmed ? ['key', 'deleted'] : ['hold', `${action}d`];
        question.message = error.isRefusal
            ? failure(`Nothing was ${done}. ${refusal(error)}`)
            : failure(`The ${what} may or may not have been ${done}, so look at the lock again. ${error.message}`);
        question.request = error.message.startsWith('NOTHELD') ? 'outdated' : 'failed';
    }

    if (question !== shown || !dialog().open) unread.add(question);
    refreshAll();
    redraw();
}

/** The outcomes that the dialog could not show. Each stays until the user dismisses it. */
export function unreadOutcomes() {
    return [...unread].map(question => h('p', { key: question.hold?.holder.hold, class: question.message?.className },
        question.request !== 'done' && h('b', '', name(question.place.key), ': '), question.message?.text(), ' ',
        h('button', { class: 'expand', onclick: () => toggle(unread, question) }, 'Dismiss')));
}

/**
 * @param {Question} question
 * @param {Hold} hold
 */
function choices(question, hold) {
    /** @type {(action: Action, className: string, text: string) => Content} */
    const button = (action, className, text) => h('button',
        { class: className, 'aria-disabled': !question.isArmed, onclick: () => answer(question, hold, action) }, text);
    return canRevoke(hold.holder)
        ? [button('release', 'release', 'Release now'), button('revoke', 'safe', 'Revoke')]
        : button('release', 'dangerous', hold.lock.unconfirmed ? 'Delete the key' : 'Release now');
}

/**
 * Others may have come or gone since the question, so only the server can say who has the lock now.
 * @param {Hold} hold
 */
function stateAfterwards(hold) {
    const part = poll(`after the release of ${idOf(hold.lock)}`, api.lock(hold.lock, 'state', () => true));
    return part.value !== undefined && !part.isStale && h('p', '', presentState(part.value, hold));
}

/** The first button is always there, so the focus begins and ends on it. */
export function releaseDialog() {
    const question = shown;
    const { place, hold, message } = question ?? {};
    const buttons = question && hold && !message && choices(question, hold);
    const verb = hold?.lock.unconfirmed ? 'Delete '
        : hold && canRevoke(hold.holder) ? 'Revoke or release ' : 'Release ';

    const props = {
        'aria-labelledby': 'question',
        onpointerdown: () => clearTimeout(armingTimer),
        onpointerup: armAfterRest,
        onpointercancel: armAfterRest,
        onclose: () => {
            if (!dialog().open) shown = undefined;
            redraw();
        },
    };
    return h('dialog', props,
        h('h2', { id: 'question' }, place && [verb, name(place.key), '? ', h('small', '', `in database ${place.db}`)]),
        h('div', { role: 'status' },
            message ? h('p', message.className, message.text()) : hold && describe(hold),
            hold && ['done', 'outdated'].includes(question?.request ?? '') && stateAfterwards(hold)),
        h('footer', '', h('button', { onclick: () => dialog().close() }, buttons ? 'Cancel' : 'Close'), buttons));
}

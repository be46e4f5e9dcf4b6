// The small elements that several views share.

import { h } from './dom.js';
import { commas, duration, plural } from './format.js';
import { readable, shortened, shortenedOwner } from './names.js';
import { searchHref } from './route.js';

/** @import { Content } from './dom.js' */
/** @import { Part } from './polling.js' */
/** @import { Lock, Name, Party } from './replies.js' */
/** @import { View } from './route.js' */

export const LIKELY = 'likely a lock';
export const UNCONFIRMED = 'not known to be a lock';
export const PAST_MAX_HOLD = 'past lock-max-hold';

/**
 * How sure the server is that a key is a lock; empty if it is certain.
 * @param {{ likely?: 1, unconfirmed?: 1 }} entry
 */
export const doubt = entry => entry.unconfirmed ? UNCONFIRMED : entry.likely ? LIKELY : '';

/**
 * How a hold has ended, in the word that the server, its log and `holdfast locks` use too.
 * @param {string} end
 */
export const ending = end => h('span', end, end);

/**
 * A name keeps its spaces, and its direction does not affect the text around it.
 * @param {Name} bytes
 */
export function name(bytes, text = shortened(bytes)) {
    const whole = readable(bytes);
    return h('bdi', { title: whole === text ? undefined : whole }, text);
}

/** @param {Name} bytes */
export const wholeName = bytes => name(bytes, readable(bytes));

/** @param {Name} bytes */
export const owner = bytes => bytes ? name(bytes, shortenedOwner(bytes)) : h('i', 'quiet', 'unnamed owner');

/**
 * @param {Name} clientName
 * @param {string} address
 */
export const client = (clientName, address) => commas(shortened(clientName), address);

/**
 * @param {Party} party
 * @param {(owner: Name) => Content} showOwner
 * @returns {Content}
 */
export function ownerAndClient(party, showOwner = owner) {
    const text = client(party['client-name'], party['client-addr']);
    return [showOwner(party.owner), ' ', h('span', 'quiet', `(${commas(text || 'unknown client', absence(party))})`)];
}

/** @param {Party} party */
export const absence = ({ 'disconnected-ms': ms }) => ms === undefined ? '' : `no connection for ${duration(ms)}`;

/**
 * The holders after the first. The server counts only those of its first page.
 * @param {Lock} lock
 */
export const otherOwners = lock =>
    lock.owners > 1 && ` and ${lock['next-from'] ? 'at least ' : ''}${plural(lock.owners - 1, 'other')}`;

/** @param {{ db: number }} place */
export const database = ({ db }) => db ? `database ${db}` : '';

/** @param {number} ms */
export const timeLeft = ms => ms < 0 ? h('span', 'warning', 'never expires') : duration(ms);

/** @param {string} text */
export const note = text => text && h('small', '', text);

/**
 * A link to another view, with a search for this key.
 * @param {View} view
 * @param {Name} key
 * @param {Content} content
 */
export const searchLink = (view, key, content = name(key)) => h('a', { href: searchHref(view, key) }, content);

/**
 * @param {string} title
 * @param {string} className
 * @param {...Content} content
 */
export const panel = (title, className, ...content) =>
    h('section', { key: title, class: className }, h('h3', '', title), content);

/**
 * Shows the value of a part, or in its place why there is none.
 * @template T
 * @param {Part<T>} part
 * @param {(value: T) => Content} show
 */
export function whenLoaded(part, show) {
    if (part.value !== undefined) return show(part.value);
    if (part.error && !part.isStale) {
        return h('p', { key: 'refusal', class: 'notice', role: 'alert' }, part.error.message,
            part.isStopped && note('Reload the page to try again.'));
    }
    return h('p', 'quiet', part.isStale ? 'No data.' : 'Loading…');
}

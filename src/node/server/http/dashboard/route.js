// The view and the search are a part of the URL, so that links, a reload and the Back button work.

import { readable } from './names.js';

/** @import { Name } from './replies.js' */
/** @typedef {keyof typeof VIEWS} View */
/** @typedef {typeof FIELDS[number]} Field */
/** @typedef {{ view: View, field: Field, text: string }} Route */

export const VIEWS = { age: 'Holders', waiters: 'Most waiters', names: 'By name', slow: 'Slow', history: 'History' };
export const FIELDS = /** @type {const} */ (['key', 'owner', 'client']);

/** @returns {Route} */
export function currentRoute() {
    const [view, query] = location.hash.slice(1).split('?');
    const parameters = new URLSearchParams(query);
    const field = FIELDS.find(one => parameters.has(one)) ?? 'key';
    return {
        view: Object.hasOwn(VIEWS, view) ? /** @type {View} */ (view) : 'age',
        field,
        text: parameters.get(field) ?? '',
    };
}

/** @param {Route} route */
export function hrefOf({ view, field, text }) {
    return text || field !== 'key' ? `#${view}?${new URLSearchParams({ [field]: text })}` : `#${view}`;
}

/**
 * The address of a search for a key, or for a pattern such as orders:*.
 * @param {View} view
 * @param {Name} key
 */
export const searchHref = (view, key) => hrefOf({ view, field: 'key', text: readable(key) });

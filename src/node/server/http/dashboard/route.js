// The view and the search are a part of the URL, so that links, a reload and the Back button work.

import { readable } from './names.js';

/** @import { Name } from './replies.js' */
/** @typedef {keyof typeof VIEWS} View */
/** @typedef {typeof FIELDS[number]} Field */
/**
 * `overlaps` and `page` belong to the history, whose newest page is 0.
 * @typedef {{ view: View, field: Field, text: string, overlaps?: boolean, page?: number }} Route
 */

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
        overlaps: parameters.has('overlaps'),
        page: Math.max(0, parseInt(parameters.get('page') ?? '') || 0),
    };
}

/** @param {Route} route */
export function hrefOf({ view, field, text, overlaps, page }) {
    const parameters = new URLSearchParams(text || field !== 'key' ? { [field]: text } : {});
    if (overlaps) parameters.set('overlaps', '1');
    if (page) parameters.set('page', String(page));
    const query = parameters.toString();
    return query ? `#${view}?${query}` : `#${view}`;
}

/**
 * The address of a search for a key, or for a pattern such as orders:*.
 * @param {View} view
 * @param {Name} key
 */
export const searchHref = (view, key) => hrefOf({ view, field: 'key', text: readable(key) });

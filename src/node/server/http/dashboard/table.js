// The table of a view, with its button for more rows. In a narrow window, the style sheet turns each row into a card.

import { COUNT_MAX } from './api.js';
import { h } from './dom.js';
import { LIKELY, UNCONFIRMED, absence, name, note } from './elements.js';
import { shortened } from './names.js';
import { redraw } from './screen.js';

/** @import { Content } from './dom.js' */
/** @import { Name, Party } from './replies.js' */
/** @import { Route, View } from './route.js' */
/** A title, and a width in percent. @typedef {[Content, number]} Column */

const FIRST_COUNT = 50;
const HOW_TO_CONFIRM =
    `A key that is only “${LIKELY}” raises no alert. To confirm it, add a pattern for it to the option lock-names.`;
const MAY_BE_DATA = `A key that is “${UNCONFIRMED}” was only created like one, with SET NX. So are idempotency `
    + 'records and sessions, and its “owner” is just its value.';

/** @type {Map<View, number>} */
const counts = new Map();

/** How many rows the user wants to see. @param {Route} route */
export const rowCount = ({ view }) => counts.get(view) ?? FIRST_COUNT;

/**
 * @template {object} T
 * @param {Route} route
 * @param {T[]} entries
 * @param {object} layout
 * @param {Column[]} layout.columns
 * @param {(entry: T) => Content} layout.rows
 * @param {string} layout.empty
 * @param {string} [layout.noMatch] Replaces `empty` during a search.
 * @param {string} [layout.unseen] Says what an empty table would not have shown.
 * @param {Content} [layout.rest] Leads to the entries after the most that a table shows.
 * @param {boolean} [layout.isCurrent] False if the entries are those of an earlier search.
 * @param {boolean} [layout.isWhole] Shows all entries at once.
 * @returns {Content}
 */
export function table(route, entries, layout) {
    const { columns, rows, empty, noMatch, unseen = '', rest, isCurrent = true, isWhole = false } = layout;
    const typed = route.text.trim();
    if (!entries.length) {
        const nothing = typed ? noMatch ?? `No ${route.field} matches “${typed}”.` : empty;
        return h('p', 'empty', isCurrent ? [h('span', '', nothing), note(unseen)] : 'Searching…');
    }

    const count = isWhole ? Infinity : rowCount(route);
    const shown = entries.slice(0, count);
    const titles = columns.map(([title, width]) => h('th', { vars: { width: `${width}%` } }, title));
    const showMore = () => {
        counts.set(route.view, Math.min(count * 4, COUNT_MAX));
        redraw();
    };
    return [
        !isCurrent && h('p', { class: 'searching', role: 'status' }, h('span', '', 'Searching…')),
        h('table', { 'aria-busy': !isCurrent }, h('thead', '', h('tr', '', titles)), h('tbody', '', shown.map(rows))),
        shown.length === count && (count < COUNT_MAX
            ? h('button', { class: 'more', onclick: showMore }, 'Show more')
            : rest ?? h('p', 'footnote', `These are the first ${count}. A search finds the others.`)),
        shown.some(entry => 'likely' in entry) && h('p', 'footnote', HOW_TO_CONFIRM),
        shown.some(entry => 'unconfirmed' in entry) && h('p', 'footnote', MAY_BE_DATA),
    ];
}

/**
 * @param {string} label Replaces the title of the column in a narrow window.
 * @param {string} className
 * @param {...Content} content
 */
export const cell = (label, className, ...content) =>
    h('td', { 'data-label': label || undefined, class: className }, content);

/**
 * @param {Party} party
 * @param {string} hint Explains an unknown client.
 */
export function clientCell(party, hint = '') {
    const { 'client-name': clientName, 'client-addr': address } = party;
    if (!address) return cell('Client', 'client', 'unknown', note(hint));
    return cell('Client', 'client', clientName ? [name(clientName), note(address)] : address,
        absence(party) && h('small', 'warning', absence(party)));
}

/**
 * The first cell of a row that has details.
 * @param {Name} title
 * @param {Content} about
 * @param {boolean} isOpen
 * @param {() => void} toggle
 */
export function openingCell(title, about, isOpen, toggle) {
    /** Selecting the key is no click. @param {MouseEvent} event */
    const onclick = event => {
        if (event.target instanceof HTMLButtonElement || getSelection()?.isCollapsed) toggle();
    };
    return h('td', { class: 'key opens wide', onclick },
        h('button', { class: 'open', 'aria-label': `Details of ${shortened(title)}`, 'aria-expanded': isOpen }),
        name(title), h('small', '', about));
}

/**
 * A row that continues the one above it.
 * @param {'detail' | 'finding'} kind
 * @param {string} id
 * @param {Column[]} columns
 * @param {Content} content
 */
export const wideRow = (kind, id, columns, content) =>
    h('tr', { key: `${kind} ${id}`, class: kind }, h('td', { class: 'wide', colspan: columns.length }, content));

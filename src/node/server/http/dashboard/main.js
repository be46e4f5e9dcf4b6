// The dashboard. A browser loads these modules as they are, and `.ci/lint/run` checks their types.
//
// The page is a function of its URL (route.js) and of the data that it polls (polling.js). Each view returns a
// description of its elements, and dom.js applies the difference.

import * as api from './api.js';
import { clusterView, pollNodes, reasonOf } from './cluster.js';
import { h, patch } from './dom.js';
import { restoreFocus, startTrackingFocus } from './focus.js';
import { plural, timeOfDay } from './format.js';
import { historyView } from './history.js';
import { locksView } from './locks.js';
import { poll, staleness, startPolling, withPolling } from './polling.js';
import { problems } from './problems.js';
import { releaseDialog, unreadOutcomes } from './release.js';
import { FIELDS, VIEWS, currentRoute, hrefOf } from './route.js';
import { redraw, startDrawing } from './screen.js';
import { slowView } from './slow.js';
import { statisticsView } from './statistics.js';

/** @import { Field, Route, View } from './route.js' */
/** @template T @typedef {{ target: { value: T } }} Input */

function page() {
    const route = currentRoute();
    const totals = poll('totals', api.slow({ count: 1 })).value;
    const summary = totals &&
        `${plural(totals.locks, 'known lock')} held, ${plural(totals.waiters, 'owner')} waiting`;
    const nodes = pollNodes();
    const cards = route.view === 'age' && !route.text.trim() && problems();
    const list = listOf(route, totals?.['slow-ms']);
    const dialog = releaseDialog();

    // Only now is it known which parts are on the screen.
    const stale = staleness();
    const main = h('main', stale ? 'stale' : '',
        h('header', '', h('h1', '', 'Locks'), h('span', 'quiet', summary)),
        h('div', { class: 'banner', role: 'alert' },
            stale && h('p', 'notice',
                h('b', '', `Not up to date since ${timeOfDay(stale.since)}. `), reasonOf(nodes, stale)),
            unreadOutcomes()),
        clusterView(nodes, stale),
        navigation(route),
        cards,
        h('div', { key: route.view, class: 'list' }, list));
    return [main, dialog];
}

/**
 * @param {Route} route
 * @param {number | null | undefined} slowMs
 */
function listOf(route, slowMs) {
    switch (route.view) {
        case 'names': return statisticsView(route);
        case 'slow': return slowView(route);
        case 'history': return historyView(route);
        default: return locksView(route, slowMs);
    }
}

/** @param {Route} route */
function navigation(route) {
    const { field, text } = route;
    const links = /** @type {View[]} */ (Object.keys(VIEWS)).map(view => h('a', {
        href: view === 'names' && field !== 'key' ? '#names' : hrefOf({ view, field, text }),
        'aria-current': view === route.view ? 'page' : undefined,
    }, VIEWS[view]));

    /**
     * Names have no owners or clients. Typing adds nothing to the browser's history.
     * @param {Partial<Route>} change
     */
    function changeSearch(change) {
        const next = { ...currentRoute(), ...change, page: 0 };
        location.replace(hrefOf(next.view === 'names' && next.field !== 'key' ? { ...next, view: 'age' } : next));
    }

    const label = `Search ${route.field}s`;
    return h('nav', '',
        h('div', 'tabs', links),
        h('input', {
            type: 'search', placeholder: label, 'aria-label': label, autocomplete: 'off', spellcheck: false,
            autocapitalize: 'none', autocorrect: 'off', value: route.text,
            oninput: (/** @type {Input<string>} */ event) => changeSearch({ text: event.target.value }),
        }),
        h('select', {
            'aria-label': 'Search by',
            value: route.field,
            onchange: (/** @type {Input<Field>} */ event) => changeSearch({ field: event.target.value }),
        }, FIELDS.map(field => h('option', { value: field }, `by ${field}`))));
}

addEventListener('hashchange', redraw);
startPolling();
startTrackingFocus();
startDrawing(() => {
    patch(document.body, withPolling(page));
    restoreFocus();
});

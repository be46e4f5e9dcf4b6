// The view Slow: holds and waits that are longer than lock-log-slower-than.

import * as api from './api.js';
import { h } from './dom.js';
import { database, doubt, ending, name, note, owner, whenLoaded } from './elements.js';
import { commas, duration } from './format.js';
import { poll } from './polling.js';
import { search } from './search.js';
import { cell, clientCell, rowCount, table } from './table.js';

/** @import { Slow } from './replies.js' */
/** @import { Route } from './route.js' */

/** The duration of an entry is final once it has ended. @param {Slow} slow */
const identify = slow => JSON.stringify([slow.db, slow.key, slow.owner, slow.what, slow.state !== 'lasts' && slow.ms]);

/** @param {Route} route */
export function slowView(route) {
    const part = poll('slow', search(route, rowCount(route), api.slow, identify));
    return whenLoaded(part, ({ found }) => table(route, found, {
        columns: [['Key', 30], ['Owner', 28], ['Client', 18], ['Duration', 12], ['State', 12]],
        empty: 'No slow holds or waits.',
        unseen: 'This view covers only the keys that the server knows to be locks.',
        isCurrent: part.isCurrent,
        rows: row,
    }));
}

/** @param {Slow} slow */
function row(slow) {
    const lasts = slow.state === 'lasts';
    const running = slow.what === 'hold' ? 'still held' : 'still waiting';
    return h('tr', { key: identify(slow) },
        cell('', 'key wide', name(slow.key), note(commas(database(slow), slow.what, doubt(slow)))),
        cell('Owner', 'owner wide', owner(slow.owner)),
        clientCell(slow),
        cell('Duration', lasts ? 'warning' : '', duration(slow.ms)),
        cell('State', '', lasts ? running : slow.state === 'taken' ? 'got the lock' : ending(slow.state)));
}

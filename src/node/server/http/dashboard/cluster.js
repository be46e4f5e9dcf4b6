// The nodes of the cluster, and the warnings of the server. A node answers for these also while none leads.

import * as api from './api.js';
import { h } from './dom.js';
import { commas, duration, number, timeOfDay } from './format.js';
import { poll } from './polling.js';

/** @import { Part, Staleness } from './polling.js' */
/** @import { Cluster, Member, Source } from './replies.js' */

export const pollNodes = () => poll('nodes', api.nodes);

/** The rest of the summary is about the source, which has its own notice. @param {Cluster} cluster */
const health = cluster => cluster.summary.split(';')[0];

/**
 * Why the page is not up to date. An error and the state of the cluster are from different moments, so only one of them
 * may count the nodes.
 * @param {Part<Cluster>} nodes
 * @param {Staleness} stale
 */
export function reasonOf({ value: cluster, isStale }, { error }) {
    if (error?.status !== 401 && cluster?.state === 'no-leader' && !isStale) return `This node has ${health(cluster)}.`;
    return error?.isLeaderless ? 'This node had no leader at the last request.' : error?.message ?? api.NO_RESPONSE;
}

/**
 * @param {Part<Cluster>} nodes
 * @param {Staleness | undefined} stale
 */
export function clusterView({ value: cluster, isStale, loadedAt }, stale) {
    if (!cluster) return undefined;

    const warnings = [cluster.source && following(cluster.source), ...cluster.warnings];
    // Another node may lead by now, so an old state is worse than none. And while requests fail, nothing is healthy.
    const [className, state] = isStale ? ['unknown', `cluster unknown since ${timeOfDay(loadedAt)}`]
        : stale && cluster.state !== 'no-leader' ? ['unknown', `the nodes as of ${timeOfDay(loadedAt)}`]
        : [cluster.state, health(cluster)];
    const ownId = cluster['seen-by'];

    return [
        warnings.map(text => text && h('p', 'notice', text)),
        // A single server has no nodes to show.
        ownId !== null && h('section', { class: 'cluster', 'aria-label': 'Nodes' },
            h('h2', className, state),
            // Hidden cards keep their place, so that the rows below them do not move.
            h('ul', `${cluster.state}${isStale ? ' outdated' : ''}`, cluster.nodes.map(node => nodeCard(node, ownId)))),
    ];
}

/** @param {Source} source */
function following({ address, state, 'lag-ms': lagMs }) {
    return `holdfast is replicating from the Redis server at ${address}, and refuses all locks until REPLICAOF NO ONE. `
        + `State: ${state}, lag\u00a0${lagMs === null ? 'unknown' : duration(lagMs)}.`;
}

/**
 * @param {Member} node
 * @param {string} ownId
 */
function nodeCard(node, ownId) {
    /** @param {string} label @param {number | null} us */
    const time = (label, us) => us !== null && `${label}\u00a0${(us / 1000).toFixed(1)}\u00a0ms`;

    return h('li', `${node.role} ${node.state}`,
        h('div', '', h('b', '', node.address), h('span', '', node.state)),
        commas(
            node.role,
            node.role !== 'leader' && `lag\u00a0${node.lag === null ? 'unknown' : number(node.lag)}`,
            node.version !== null && `version\u00a0${node.version}`,
            node['feature-level'] !== null && `level\u00a0${node['feature-level']}`,
            time('fsync', node['sync-us']),
            time('round\u00a0trip', node['round-trip-us'])),
        h('small', '', commas(node.id, node.id === ownId && 'serves this dashboard')));
}

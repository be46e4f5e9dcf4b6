// Checks that common searches lead to the right page, with the index and the search code of the built site.
//   node search.mjs SITE
import { readFileSync, readdirSync } from 'node:fs';
import { runInThisContext } from 'node:vm';

// The first result must be one of these pages.
const SEARCHES = {
    'Raft': ['start'],
    'failover': ['guides/agent'],
    'high availability': ['start', 'operating/cluster'],
    'reconnect': ['guides/agent'],
    'watchdog': ['guides/redisson', 'guides/libraries', 'operating/extend-leases'],
    'Redlock': ['concepts/choosing', 'guides/redis-clients'],
    'MySQL': ['guides/fencing', 'guides/spring'],
    'Helm': ['operating/kubernetes'],
    'environment variable': ['operating/install'],
    'Redisson in production': ['guides/redisson'],
    'rotate a password': ['operating/security'],
    'password rotation': ['operating/security'],
    'restore': ['operating/backup'],
    'release a stuck lock': ['operating/inspect-locks'],
    'upgrade from 0.7.0': ['operating/upgrade'],
    'NOAUTH': ['operating/troubleshooting'],
    'WRONGPASS': ['operating/troubleshooting'],
    'Connection refused': ['operating/troubleshooting'],
    'RedisResponseTimeoutException': ['operating/troubleshooting', 'guides/redisson'],
    'RedisTimeoutException': ['operating/troubleshooting', 'guides/redisson'],
    'needs 90 MB': ['operating/troubleshooting', 'operating/sizing'],
    'unused-XXXXXX': ['operating/troubleshooting'],
    'lockWatchdogTimeout': ['guides/redisson'],
    'Java 17': ['guides/languages', 'guides/redisson'],
    'REDIS_ARGS': ['operating/install', 'changelog'],
    'Compose replicas Sentinels': ['operating/install'],
};
const [SETUP, QUERY] = [0, 2];

const site = process.argv[2];
const workers = `${site}/assets/javascripts/workers`;
const worker = readdirSync(workers).find(name => name.endsWith('.js'));
let receive;
Object.assign(globalThis, { self: globalThis, addEventListener: (_, listener) => (receive = listener) });
runInThisContext(readFileSync(`${workers}/${worker}`, 'utf8'));

function ask(type, data) {
    return new Promise(resolve => {
        globalThis.postMessage = reply => resolve(reply.data);
        receive({ data: { type, data } });
    });
}

await ask(SETUP, { ...JSON.parse(readFileSync(`${site}/search/search_index.json`, 'utf8')), options: {} });
for (const [words, pages] of Object.entries(SEARCHES)) {
    const found = (await ask(QUERY, words)).items.map(sections => sections[0].location);
    if (!pages.some(page => found[0]?.startsWith(`${page}.html`))) {
        console.error(`A search for "${words}" must lead to ${pages.join(' or ')}, but finds`, found.slice(0, 4));
        process.exitCode = 1;
    }
}

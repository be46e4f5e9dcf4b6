// Takes new locks with ioredis or node-redis, which ask the Sentinel ports for the leader. Prints the time of each lock
// in ms. Arguments: the client, and the Sentinel ports. With DETECTS_FREEZE they use the settings of the manual.
// PASSWORD is that of the leader.

const { randomUUID } = require('node:crypto');
const { setTimeout: sleep } = require('node:timers/promises');

const [library, ...ports] = process.argv.slice(2);
const nodes = ports.map((port) => ({ host: '127.0.0.1', port: Number(port) }));
const password = process.env.PASSWORD;
const watched = { pingInterval: 1000, socket: { socketTimeout: 3000 } };
const recommended = {
  ioredis: { failoverDetector: true, sentinelCommandTimeout: 2000 },
  'node-redis': { nodeClientOptions: watched, sentinelClientOptions: watched },
};
const settings = process.env.DETECTS_FREEZE ? recommended[library] : {};

async function connect() {
  if (library === 'ioredis') {
    const { Redis } = require('ioredis');
    const client = new Redis({ sentinels: nodes, name: 'mymaster', password, ...settings });
    client.on('error', (error) => console.error(error.message));
    return (key) => client.set(key, 'token', 'PX', 30_000, 'NX');
  }
  const { createSentinel } = require('redis');
  const login = { nodeClientOptions: { password } };
  const client = createSentinel({ name: 'mymaster', sentinelRootNodes: nodes, ...login, ...settings });
  client.on('error', (error) => console.error(error.message));
  await client.connect();
  return (key) => client.set(key, 'token', { NX: true, PX: 30_000 });
}

(async () => {
  const lock = await connect();
  for (;;) {
    try {
      if (await lock(randomUUID())) console.log(Date.now());
    } catch (error) {
      console.error(error.message);
    }
    await sleep(10);
  }
})();

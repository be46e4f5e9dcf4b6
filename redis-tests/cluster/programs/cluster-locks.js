// Takes locks with the cluster client of ioredis. See cluster_mode.py.

const { randomUUID } = require('node:crypto');
const { setTimeout: sleep } = require('node:timers/promises');
const { Cluster } = require('ioredis');

const [first, ...ports] = process.argv.slice(2);
const client = new Cluster(ports.map((port) => ({ host: '127.0.0.1', port: Number(port) })));
client.on('error', (error) => console.error(error.message));

(async () => {
  for (let key = first; ; key = randomUUID()) {
    try {
      if (await client.call('LOCK', key, 'owner', 'PX', 600_000)) console.log(Date.now());
    } catch (error) {
      console.error(error.message);
    }
    await sleep(50);
  }
})();

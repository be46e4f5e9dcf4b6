// A healthy worker of BullMQ with one job that runs for an hour. For each line of its input, it adds a short job and a
// duplicate of the long one, and prints the number of finished jobs. Argument: the port.
const { randomUUID } = require('node:crypto');
const { createInterface } = require('node:readline');
const { setTimeout: sleep } = require('node:timers/promises');
const { Queue, Worker } = require('bullmq');

const connection = { host: '127.0.0.1', port: Number(process.argv[2]) };
const queue = new Queue('videos', { connection });
new Worker('videos', (job) => sleep(job.data.ms), { connection, concurrency: 3 });

let turn = 0;
createInterface({ input: process.stdin }).on('line', async () => {
  await queue.add('encode', { ms: 3_600_000 }, { deduplication: { id: 'video-0' } });
  await queue.add('encode', { ms: 10 }, { deduplication: { id: `video-${++turn}` }, jobId: randomUUID() });
  console.log(await queue.getCompletedCount());
});

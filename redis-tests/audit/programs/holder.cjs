// Holds the lock of a BullMQ job, and does not renew it. See frameworks.py for its arguments and its input.
const { randomUUID } = require('node:crypto');
const { createInterface } = require('node:readline');
const { Queue, Worker } = require('bullmq');

const connection = { host: '127.0.0.1', port: Number(process.argv[3]) };

async function main() {
  const queue = new Queue('reports', { connection });
  let worker, job;
  for await (const line of createInterface({ input: process.stdin })) {
    const [verb, key, leaseS] = line.split(' ');
    if (verb === 'take') {
      await worker?.close();
      worker = new Worker('reports', null, { connection, lockDuration: 1000 * leaseS, stalledInterval: 200 });
      await worker.startStalledCheckTimer();
      await queue.add('report', {}, { deduplication: { id: key } });
      job = await worker.getNextJob(randomUUID(), { block: false });
      console.log(Boolean(job));
    } else {
      await job.moveToCompleted('done', job.token, false).catch((lost) => console.error(lost.message));
      console.log('released');
    }
  }
}

main();

// Adds jobs with BullMQ and runs them. Prints each acknowledged job, and at the end the number of jobs that have the
// right result and an event. Arguments: the number of jobs, and the Sentinel ports.

const { setTimeout: sleep } = require('node:timers/promises');
const { Queue, QueueEvents, Worker } = require('bullmq');

const [jobs, ...ports] = process.argv.slice(2).map(Number);
const connection = { sentinels: ports.map((port) => ({ host: '127.0.0.1', port })), name: 'mymaster' };
// A worker that misses the reply for its next job leaves that job stalled. By default it returns after a minute.
const stalling = { lockDuration: 10_000, stalledInterval: 2000, maxStalledCount: 5 };

const queue = new Queue('squares', { connection });
const events = new QueueEvents('squares', { connection, lastEventId: '0-0' });
const worker = new Worker('squares', async (job) => job.data.n ** 2, { connection, concurrency: 4, ...stalling });
[queue, events, worker].forEach((part) => part.on('error', () => {}));

const announced = new Set();
events.on('completed', ({ jobId }) => announced.add(jobId));

async function add(n) {
  for (;;) {
    try {
      return await queue.add('square', { n }, { jobId: `job-${n}` });
    } catch {
      await sleep(100);
    }
  }
}

(async () => {
  for (let n = 1; n <= jobs; n++) {
    await add(n);
    console.log(`added ${n}`);
  }
  while (announced.size < jobs) await sleep(100);
  const completed = await queue.getCompleted();
  const right = completed.filter((job) => announced.has(job.id) && job.returnvalue === job.data.n ** 2);
  process.stdout.write(`finished ${right.length}\n`, () => process.exit());
})();

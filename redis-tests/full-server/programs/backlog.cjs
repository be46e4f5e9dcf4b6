// A producer and a worker of RSMQ, Bee-Queue or BullMQ with the default settings. backlogs.py describes the protocol.
const { appendFileSync } = require('node:fs');
const { createInterface } = require('node:readline');
const { setTimeout: sleep } = require('node:timers/promises');

const [name, role] = process.argv.slice(2);
const address = { host: '127.0.0.1', port: Number(process.env.PORT) };
const text = 'x'.repeat(4000);

async function work(job) {
  if (job.text !== text) throw new Error('the job is damaged');
  appendFileSync('done', `${job.number}\n`);
}

async function rsmq() {
  const queues = new (require('rsmq'))(address);
  const qname = 'jobs';
  if (role === 'producer') await queues.createQueueAsync({ qname });
  return {
    add: (job) => queues.sendMessageAsync({ qname, message: JSON.stringify(job) }),
    async start() {
      for (;;) {
        const { id, message } = await queues.receiveMessageAsync({ qname });
        if (id) await work(JSON.parse(message)).then(() => queues.deleteMessageAsync({ qname, id }));
        else await sleep(100);
      }
    },
    async kept() {
      const values = await new Promise((resolve) => queues.redis.hvals('rsmq:jobs:Q', (_, found) => resolve(found)));
      return values.filter((value) => value.startsWith('{')).map((value) => JSON.parse(value));
    },
  };
}

async function beeQueue() {
  const queue = new (require('bee-queue'))('jobs', { redis: address });
  await queue.ready();
  const jobsIn = (state) => queue.getJobs(state, { start: 0, end: 1e6 });
  return {
    add: (job) => queue.createJob(job).save(),
    start: () => queue.process((job) => work(job.data)),
    kept: async () => [...(await jobsIn('waiting')), ...(await jobsIn('active'))].map((job) => job.data),
  };
}

async function bullmq() {
  const { Queue, Worker } = require('bullmq');
  const queue = new Queue('jobs', { connection: address });
  return {
    add: (job) => queue.add('work', job),
    start: () => new Worker('jobs', (job) => work(job.data), { connection: address }),
    kept: async () => (await queue.getJobs(['waiting', 'active'])).map((job) => job.data),
  };
}

async function add(library, first, end) {
  const accepted = [];
  for (let number = first; number < end; number++) {
    try {
      await library.add({ number, text });
      accepted.push(number);
    } catch (error) {
      if (!/OOM|EXECABORT/.test(error.message)) throw error;
      break;
    }
  }
  return accepted;
}

async function main() {
  const library = await { rsmq, 'bee-queue': beeQueue, bullmq }[name]();
  if (role === 'worker') return library.start();
  for await (const line of createInterface({ input: process.stdin })) {
    const [verb, ...ends] = line.split(' ');
    const found = verb === 'add' ? await add(library, ...ends.map(Number)) : (await library.kept()).map((job) => job.number);
    console.log([verb, ...found].join(' '));
  }
}

main();

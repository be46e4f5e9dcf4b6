// Arguments: the port of the server, and `add` or `work`. The first adds five jobs of BullMQ. The second runs them, and
// prints their data.
const { Queue, Worker } = require('bullmq');

const JOBS = 5;
const [port, task] = process.argv.slice(2);
const connection = { host: '127.0.0.1', port: Number(port) };

async function add() {
  const queue = new Queue('mail', { connection });
  for (let letter = 0; letter < JOBS; letter++) {
    await queue.add('send', { letter });
  }
  await queue.close();
}

function work() {
  let done = 0;
  const worker = new Worker('mail', async (job) => console.log(JSON.stringify(job.data)), { connection });
  worker.on('completed', () => ++done === JOBS && worker.close());
}

void (task === 'add' ? add() : work());

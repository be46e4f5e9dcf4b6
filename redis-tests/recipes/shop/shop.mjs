// The same as shop.py.
import { appendFileSync, existsSync } from 'node:fs';
import { setTimeout as sleep } from 'node:timers/promises';

const record = (step, token) => appendFileSync('journal', `${process.env.PROGRAM} ${step} ${token}\n`);

export async function sell(_article, token) {
  record('begin', token);
  do await sleep(20);
  while (existsSync('pause'));
  record('end', token);
}

export async function sendReport() {
  record('report', 0);
}

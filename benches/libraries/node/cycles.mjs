// `cycles.mjs PACKAGE URL`. For each line `CALL TASKS CYCLES`, it prints the microseconds of CPU time of one cycle.

import { createInterface } from 'node:readline';

const locks = (await import(process.argv[2])).connect(process.argv[3]);
/** @type {Record<string, (key: string) => Promise<void>>} */
const calls = {
    lock: async (key) => (await locks.lock(key)).release(),
    withLock: (key) => locks.withLock(key, { waitMs: 30_000 }, () => {}),
};

for await (const line of createInterface({ input: process.stdin })) {
    const [call, tasks, cycles] = line.split(' ');
    let left = Number(cycles);
    const before = process.cpuUsage();
    await Promise.all(Array.from({ length: Number(tasks) }, async (_, task) => {
        while (left-- > 0) await calls[call](`key:${task}`);
    }));
    const { user, system } = process.cpuUsage(before);
    console.log((user + system) / Number(cycles));
}

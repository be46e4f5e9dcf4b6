"""`cycles.py URL COUNT` prints the microseconds of CPU time, of all threads, for one cycle."""

import asyncio
import json
import sys
import time
from collections.abc import Callable

import holdfast_lock

locks, count = holdfast_lock.connect(sys.argv[1]), int(sys.argv[2])


def in_thread(cycles: int) -> None:
    for _ in range(cycles):
        with locks.lock("key"):
            pass


async def in_tasks(tasks: int) -> None:
    async def work(number: int) -> None:
        for _ in range(number, count, tasks):
            async with locks.lock(f"key:{number}"):
                pass

    await asyncio.gather(*map(work, range(tasks)))


def measure(work: Callable[[], None]) -> float:
    start = time.process_time()
    work()
    return 1e6 * (time.process_time() - start) / count


in_thread(100)
print(json.dumps({
    "1 thread": measure(lambda: in_thread(count)),
    "1 task": measure(lambda: asyncio.run(in_tasks(1))),
    "50 tasks": measure(lambda: asyncio.run(in_tasks(50))),
}))

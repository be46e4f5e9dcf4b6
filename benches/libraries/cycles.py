"""cycles.py threads|asyncio holdfast|usual

Lock cycles with holdfast_lock or the `Lock` of redis-py, as ../tables/lock_libraries.py describes.
"""

import asyncio
import functools
import sys
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import holdfast_lock
import redis
import redis.asyncio

# Returns the context manager for a key.
type Locks = Callable[[str], Any]


@functools.cache
def connect(style: str, library: str, url: str) -> Locks:
    if library == "holdfast":
        return functools.partial(holdfast_lock.connect(url).lock, wait=60)

    client = redis.asyncio.Redis.from_url(url) if style == "asyncio" else redis.Redis.from_url(url)
    return functools.partial(client.lock, timeout=30, blocking_timeout=60)


def repeat(lock: Locks, key: str, work_s: float, end: float) -> list[float]:
    times, began = [], time.monotonic()
    while True:
        with lock(key):
            if work_s:
                time.sleep(work_s)
        now = time.monotonic()
        times.append(now - began)
        if now >= end:
            return times
        began = now


async def repeat_async(lock: Locks, key: str, work_s: float, end: float) -> list[float]:
    times, began = [], time.monotonic()
    while True:
        async with lock(key):
            if work_s:
                await asyncio.sleep(work_s)
        now = time.monotonic()
        times.append(now - began)
        if now >= end:
            return times
        began = now


async def run_caller(style: str, delay_s: float, lock: Locks, key: str, work_s: float, end: float) -> list[float]:
    await asyncio.sleep(delay_s)
    if style == "asyncio":
        return await repeat_async(lock, key, work_s, end)
    return await asyncio.to_thread(repeat, lock, key, work_s, end)


async def main(style: str, library: str) -> None:
    # Each caller needs a thread, and the default pool has only a few.
    asyncio.get_running_loop().set_default_executor(ThreadPoolExecutor(max_workers=1000))

    while line := await asyncio.to_thread(sys.stdin.readline):
        url, *numbers = line.split()
        round_ms, callers, keys, work_ms, gap_ms = map(int, numbers)
        lock = connect(style, library, url)

        cpu_before, end = time.process_time(), time.monotonic() + round_ms / 1000
        of_callers = await asyncio.gather(*(
            run_caller(style, caller * gap_ms / 1000, lock, f"lock:{caller % keys}", work_ms / 1000, end)
            for caller in range(callers)))
        times = [time.process_time() - cpu_before, *(took for of_caller in of_callers for took in of_caller)]
        print(" ".join(str(round(took * 1e6)) for took in times), flush=True)


asyncio.run(main(*sys.argv[1:]))

"""callers.py RECIPE COUNT: calls a recipe of docs/guides/libraries.md in so many threads, and prints each result."""

import os
import sys
from concurrent.futures import ThreadPoolExecutor

import bounded_queue
import holdfast_lock
import once
import pool
import rate_limit
from shop import sell


def work_once():
    sell("apple", 1)
    return os.environ["PROGRAM"]


def use_printer(printer, token):
    sell(printer, f"{printer}:{token}")
    return printer


def call():
    try:
        return RECIPES[sys.argv[1]]()
    except Exception as error:  # noqa: BLE001 - the scenario checks the text
        return f"error: {error}"


RECIPES = {
    "once": lambda: once.run_once("stock:apple", work_once),
    "queue": lambda: bounded_queue.order("apple"),
    "pool": lambda: pool.with_any_printer(use_printer),
    "rate": lambda: rate_limit.throttled(lambda: holdfast_lock.current_lock().token),
}

with ThreadPoolExecutor(count := int(sys.argv[2])) as threads:
    for future in [threads.submit(call) for _ in range(count)]:
        future.add_done_callback(lambda done: os.write(1, f"{done.result()}\n".encode()))

"""The one thread that runs all callbacks and timers of this package.

Only this thread changes pipelines, waits and holds. So they need no mutex, and neither a KeyboardInterrupt nor a
blocked event loop can disturb them. It never waits for a socket.
"""

import heapq
import itertools
import logging
import os
import queue
import sys
import threading
import time
from collections.abc import Callable
from concurrent.futures import Future
from functools import partial
from typing import Any, ParamSpec

# A sleep does not count a suspension of the machine, so the thread reads the clock this often.
_LONGEST_SLEEP_S = 0.1

_P = ParamSpec("_P")

log = logging.getLogger("holdfast_lock")


def now() -> float:
    """Seconds on a monotonic clock that counts a suspension."""
    if sys.platform == "linux":
        return time.clock_gettime(time.CLOCK_BOOTTIME)
    if sys.platform == "darwin":
        return time.clock_gettime(time.CLOCK_MONOTONIC)
    return time.monotonic()


def new_future() -> Future[Any]:
    """A future that the cancellation of an asyncio task leaves alone."""
    future: Future[Any] = Future()
    future.set_running_or_notify_cancel()
    return future


def start_thread(name: str, target: Callable[[], None]) -> None:
    threading.Thread(target=target, name=f"holdfast-{name}", daemon=True).start()


class Timer:
    """Makes one call later. Only the dispatcher's thread may set or cancel it."""

    def __init__(self) -> None:
        self._number = -1

    def set(self, deadline: float, callback: Callable[[], None]) -> None:
        """Replaces the earlier call."""
        self.cancel()
        self._number = next(dispatcher.numbers)
        dispatcher.timers[self._number] = callback
        heapq.heappush(dispatcher.deadlines, (deadline, self._number))

    def cancel(self) -> None:
        dispatcher.timers.pop(self._number, None)


class _Dispatcher:
    def __init__(self) -> None:
        self.numbers = itertools.count()
        self._reset()
        if sys.platform != "win32":
            os.register_at_fork(after_in_child=self._reset)

    def _reset(self) -> None:
        self.timers: dict[int, Callable[[], None]] = {}
        self.deadlines: list[tuple[float, int]] = []
        self._calls: queue.SimpleQueue[Callable[[], object]] = queue.SimpleQueue()
        self._starting = threading.Lock()
        self._is_started = False

    def post(self, callback: Callable[_P, object], /, *args: _P.args, **kwargs: _P.kwargs) -> None:
        """Makes the call after those that were posted before. Any thread may post."""
        if not self._is_started:
            with self._starting:
                if not self._is_started:
                    start_thread("dispatcher", self._run)
                    self._is_started = True
        self._calls.put(partial(callback, *args, **kwargs))

    def _run(self) -> None:
        while True:
            try:
                self._next_call()()
            except Exception:
                log.exception("a callback has failed")

    def _next_call(self) -> Callable[[], object]:
        if len(self.deadlines) > 2 * len(self.timers):  # most are cancelled
            self.deadlines = sorted(entry for entry in self.deadlines if entry[1] in self.timers)
        while self.deadlines:
            if (left := self.deadlines[0][0] - now()) > 0:
                try:
                    return self._calls.get(timeout=min(left, _LONGEST_SLEEP_S))
                except queue.Empty:
                    continue
            _, number = heapq.heappop(self.deadlines)
            if callback := self.timers.pop(number, None):
                return callback
        return self._calls.get()


dispatcher = _Dispatcher()

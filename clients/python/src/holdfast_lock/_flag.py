"""How the dispatcher wakes threads and tasks."""

import _thread
import asyncio
import math
import threading
import time
from collections.abc import Callable
from functools import partial
from types import BuiltinFunctionType

from ._dispatcher import Dispatcher
from ._errors import LockError

_GRACE_S = 10.0
_MIN_POLL_S, _MAX_POLL_S = 0.0005, 0.02


def _lock_would_block_greenlets() -> bool:
    """Whether gevent or eventlet has patched `time.sleep`, but not the threads."""
    is_green = str(getattr(time.sleep, "__module__", "")).startswith(("gevent", "eventlet"))
    return is_green and isinstance(_thread.allocate_lock, BuiltinFunctionType)


class Flag(threading.Event):
    """An event that tasks can await, too.

    It replaces all of its base class, whose mutex stays locked if a signal handler raises at the wrong moment.
    """

    def __init__(self) -> None:
        self._is_set = False
        self._wakers: dict[Callable[[], None], None] = {}

    def __repr__(self) -> str:
        return f"<Event: {'set' if self._is_set else 'unset'}>"

    def is_set(self) -> bool:
        return self._is_set

    def set(self) -> None:
        self._is_set = True
        while self._wakers:
            try:
                wake, _ = self._wakers.popitem()
            except KeyError:  # the last one has left meanwhile
                return
            wake()

    def set_without_waking(self) -> None:
        """For a forked child, where the waiters are those of the parent."""
        self._wakers, self._is_set = {}, True

    def clear(self) -> None:
        self._is_set = False

    def wait(self, timeout: float | None = None) -> bool:
        if _lock_would_block_greenlets():
            return self._poll(math.inf if timeout is None else timeout)
        sleep = _thread.allocate_lock()
        sleep.acquire()
        wake = sleep.release
        try:
            self._wakers[wake] = None
            if timeout is None or timeout > _thread.TIMEOUT_MAX:
                return self._is_set or sleep.acquire()
            return self._is_set or sleep.acquire(timeout=max(timeout, 0)) or self._is_set
        finally:
            self._wakers.pop(wake, None)

    def _poll(self, timeout: float) -> bool:
        deadline, pause = time.monotonic() + timeout, _MIN_POLL_S
        while not self._is_set and (rest := deadline - time.monotonic()) > 0:
            time.sleep(min(pause, rest))
            pause = min(2 * pause, _MAX_POLL_S)
        return self._is_set

    def expect(self, limit: float) -> None:
        """Waits for what the dispatcher does within `limit` seconds, and does not hang if it fails to."""
        # In two steps, because a pause of the whole process can use up one.
        if not (self.wait(limit + _GRACE_S) or self.wait(_GRACE_S)):
            raise LockError("internal error: the thread of the library does not respond")

    async def wait_async(self, dispatcher: Dispatcher) -> None:
        future = asyncio.get_running_loop().create_future()
        wake = partial(dispatcher.resumer.resume, future)
        try:
            self._wakers[wake] = None
            if not self._is_set:
                await future
        finally:
            self._wakers.pop(wake, None)


class Outcome[T](Flag):
    """A value that the dispatcher delivers once."""

    value: T

    def resolve(self, value: T) -> None:
        """A second call does nothing."""
        if not self._is_set:
            self.value = value
            self.set()

    def result(self, limit: float = math.inf) -> T:
        self.expect(limit)
        return self.value

    async def result_async(self, dispatcher: Dispatcher) -> T:
        await self.wait_async(dispatcher)
        return self.value

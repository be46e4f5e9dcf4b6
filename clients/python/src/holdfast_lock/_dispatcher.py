"""The one thread that runs all callbacks, timers and sockets of this package.

Only this thread changes pipelines, waits and holds. It shares no mutex with the application, so neither an exception
from a signal handler nor a blocked event loop can stop it.
"""

import _thread
import heapq
import itertools
import os
import selectors
import socket
import sys
import time
from collections import deque
from collections.abc import Callable
from functools import partial
from typing import Any

from ._reporter import Reporter, log
from ._resumer import Resumer

# A sleep does not count a suspension of the machine, so the thread reads the clock this often.
_LONGEST_SLEEP_S = 0.1
# Then sockets and timers get their turn.
_MAX_CALLS_IN_A_ROW = 1000

_CLOCK: int | None = None
if sys.platform == "linux":
    _CLOCK = time.CLOCK_BOOTTIME
elif sys.platform == "darwin":
    _CLOCK = time.CLOCK_MONOTONIC


def now() -> float:
    """Seconds on a monotonic clock that counts a suspension."""
    return time.monotonic() if _CLOCK is None else time.clock_gettime(_CLOCK)


class Dispatcher:
    """Any thread may use `post`, `resumer` and the properties. The rest is for the dispatcher's thread."""

    def __init__(self) -> None:
        self.reporter, self.resumer = Reporter(), Resumer(self.post)
        self.selector = selectors.DefaultSelector()  # the data of each socket is its callback
        self.failure_handlers: set[Callable[[BaseException], None]] = set()  # get the error of a callback
        self.numbers = itertools.count()
        self.timers: dict[int, Callable[[], object]] = {}
        self.deadlines: list[tuple[float, int]] = []
        self._calls: deque[tuple[Any, ...]] = deque()  # each is a callback and its arguments
        self._wakeups, self._waker = socket.socketpair()
        self._wakeups.setblocking(False)
        self._waker.setblocking(False)
        # Unlike `threading`, these take no mutex, and stay the same if gevent patches the process later.
        self._start_thread, self._identify_thread = _thread.start_new_thread, _thread.get_ident
        self._running = _thread.allocate_lock()
        self._pid, self._thread_id = os.getpid(), 0
        self._is_started = self._needs_wakeup = False

    @property
    def is_inherited(self) -> bool:
        """Whether it belongs to a parent process."""
        return self._pid != os.getpid()

    @property
    def can_be_awaited(self) -> bool:
        """False in a finalizer that runs in the dispatcher's thread, or after the interpreter has stopped that."""
        return not sys.is_finalizing() and self._identify_thread() != self._thread_id

    def post[*Args](self, callback: Callable[[*Args], object], *args: *Args) -> None:
        """Makes the call after those that were posted before."""
        if not self._is_started:
            self._start_thread(self._run, ())
            self._is_started = True
        self._calls.append((callback, *args))

        # Only the first caller wakes the thread, because each system call passes the GIL on.
        if self._needs_wakeup and not self.is_inherited:
            try:
                self._needs_wakeup = False
                self._waker.send(b"\0")
            except BlockingIOError:
                pass
            except BaseException:  # a signal handler can raise before gevent's `send` has sent anything
                self._needs_wakeup = True
                raise

    def run_blocking(self, work: Callable[[], None]) -> None:
        """Runs `work` in a new thread; in this one if the process can start none, as during its shutdown."""
        try:
            self._start_thread(work, ())
        except RuntimeError:
            work()

    def call(self, callback: Callable[..., object], *args: object) -> None:
        """Makes the call now. Its failure is a fault of this package, and must not leave callers waiting."""
        try:
            callback(*args)
        except Exception as error:  # noqa: BLE001 (the callers get it)
            self._fail(error)

    def _fail(self, error: BaseException) -> None:
        self.reporter.post(partial(log.error, "internal error", exc_info=error))
        for handler in list(self.failure_handlers):
            handler(error)

    def _run(self) -> None:
        if not self._running.acquire(blocking=False):
            return  # two callers have started a thread at the same time
        self.selector.register(self._wakeups, selectors.EVENT_READ, self._clear_wakeups)
        self._keep_running()

    def _keep_running(self) -> None:
        self._thread_id = self._identify_thread()
        try:
            self._loop()
        except (Exception, KeyboardInterrupt, SystemExit) as error:
            # Under gevent, a signal handler raises in any greenlet. gevent passes Ctrl-C on to the main one.
            self._start_thread(self._keep_running, ())
            self._fail(error)
            raise

    def _loop(self) -> None:
        while True:
            ready = self._sleep()
            if self.is_inherited:
                return  # a greenlet survives a fork, and must not read the replies of the parent
            # Sockets come first: after a pause of the process, a reply that has arrived is no timeout.
            for key, events in ready:
                self.call(key.data, events)
            self._run_timers()
            for _ in range(_MAX_CALLS_IN_A_ROW):
                if not self._calls:
                    break
                self.call(*self._calls.popleft())

    def _clear_wakeups(self, _events: int) -> None:
        try:
            self._wakeups.recv(256)
        except BlockingIOError:
            pass

    def _sleep(self) -> list[tuple[selectors.SelectorKey, int]]:
        self._needs_wakeup = True
        try:
            return self.selector.select(self._sleep_s())
        except (OSError, ValueError) as error:  # other code has closed a descriptor; timers must still signal losses
            self._fail(error)
            time.sleep(_LONGEST_SLEEP_S)
            return []
        finally:
            self._needs_wakeup = False

    def _sleep_s(self) -> float | None:
        if self._calls:
            return 0
        return min(self.deadlines[0][0] - now(), _LONGEST_SLEEP_S) if self.timers else None

    def _run_timers(self) -> None:
        if len(self.deadlines) > 2 * len(self.timers) + 100:  # most are cancelled
            self.deadlines = sorted([entry for entry in self.deadlines if entry[1] in self.timers])
        moment = now()
        while self.deadlines and self.deadlines[0][0] < moment:
            if callback := self.timers.pop(heapq.heappop(self.deadlines)[1], None):
                self.call(callback)


class Timer:
    """Makes one call later. Only the dispatcher's thread may set or cancel it."""

    __slots__ = "_deadline", "_dispatcher", "_number"

    def __init__(self, dispatcher: Dispatcher) -> None:
        self._dispatcher, self._number, self._deadline = dispatcher, -1, 0.0

    @property
    def is_set(self) -> bool:
        return self._number in self._dispatcher.timers

    def set(self, deadline: float, callback: Callable[[], object]) -> None:
        """Replaces the earlier call."""
        dispatcher = self._dispatcher
        dispatcher.timers.pop(self._number, None)
        self._number = number = next(dispatcher.numbers)
        self._deadline = deadline
        dispatcher.timers[number] = callback
        heapq.heappush(dispatcher.deadlines, (deadline, number))

    def set_by(self, deadline: float, callback: Callable[[], object]) -> None:
        """Like `set`, but keeps a call that is due sooner."""
        if deadline < self._deadline or not self.is_set:
            self.set(deadline, callback)

    def cancel(self) -> None:
        self._dispatcher.timers.pop(self._number, None)


# Those of a parent stay: their finalizers would close file descriptors that a daemon has closed and used again.
_dispatchers: dict[object, Dispatcher] = {}


def current_dispatcher() -> Dispatcher:
    """A new one after a fork, also if that ran no hooks, and after gevent or eventlet has patched the threads."""
    runtime = os.getpid(), _thread.allocate_lock
    return _dispatchers.get(runtime) or _dispatchers.setdefault(runtime, Dispatcher())

"""The thread that calls log handlers and listeners. They are code of the application, and must not delay a renewal."""

import _thread
import logging
import os
from collections import deque
from collections.abc import Callable
from contextlib import suppress
from functools import partial

log = logging.getLogger("holdfast_lock")


class Reporter:
    """Makes calls in their order. Only the dispatcher's thread may use it."""

    def __init__(self) -> None:
        self._calls: deque[Callable[[], object]] = deque()
        self._idle = _thread.allocate_lock()  # released when there is work
        self._start_thread, self._pid = _thread.start_new_thread, os.getpid()
        self._is_started = False

    @property
    def is_busy(self) -> bool:
        return self._is_started and bool(self._calls)

    def warn(self, message: str, *args: object) -> None:
        self.post(partial(log.warning, message, *args))

    def post(self, call: Callable[[], object]) -> None:
        self._calls.append(call)
        if not self._is_started:
            with suppress(RuntimeError):  # the process can start no thread now
                self._start_thread(self._run, ())
                self._is_started = True
        elif self._idle.locked():
            self._idle.release()

    def _run(self) -> None:
        while self._idle.acquire():
            while self._calls and self._pid == os.getpid():  # a greenlet survives a fork
                try:
                    self._calls[0]()
                except Exception, SystemExit:
                    log.exception("the listener has failed")
                self._calls.popleft()

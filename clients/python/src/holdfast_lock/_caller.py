"""The code that has asked for a lock, and whether it can still release it.

A signal handler can raise between any two instructions, also before the first line of `__exit__`. And a task of a
closed event loop never continues. No `finally` covers these cases, so the dispatcher looks for them.
"""

import asyncio
import math
import sys
import threading
import weakref
from collections.abc import Callable
from functools import partial
from opcode import opmap
from typing import Any, cast

from ._dispatcher import now

type Statement = weakref.ref[Any]
"""Alive while a `with` statement runs."""

# The instruction with which `with` and `async with` look up their methods.
_LOAD_SPECIAL = opmap.get("LOAD_SPECIAL")


def current_task() -> object:
    # Unlike `get_running_loop`, this raises no exception in a plain thread.
    loop = asyncio._get_running_loop()
    return (loop and asyncio.current_task(loop)) or threading.current_thread()


class Caller:
    """The caller's thread writes the public attributes, and the dispatcher reads them. Handle and task are weak."""

    def __init__(self, statement: Statement | None, loop: asyncio.AbstractEventLoop | None) -> None:
        """`loop` is `None` for a wait that blocks its thread."""
        self.task = weakref.ref(current_task())
        self.blocked_loop = None if loop else asyncio._get_running_loop()
        self.is_in_block = False
        self.handle: weakref.ref[Any] | None = None  # once the caller has seen the grant
        self.has_left = False  # it has asked for the release, or has given up its wait
        self._statement, self._loop = statement, loop
        self._stopped_since, self._was_warned = math.inf, False

    @property
    def is_gone(self) -> bool:
        """Whether it is certain that the caller no longer relies on the lock."""
        if self.has_left or (self._statement and self._statement() is None):
            return True
        # A plain handle may outlive its event loop.
        return bool(self._loop and self._loop.is_closed() and (self._statement or not self.handle))

    def needs_loop(self, loop: asyncio.AbstractEventLoop) -> bool:
        """Whether its block can end only while `loop` runs."""
        return self.is_in_block and not self.is_gone and loop is (self._loop or self.blocked_loop)

    def take_warning(self, lease: float) -> str | None:
        """Says once why the caller may never release its lock."""
        is_stopped = self.is_in_block and self._loop and not self._loop.is_running()
        self._stopped_since = min(self._stopped_since, now()) if is_stopped else math.inf
        if self._was_warned:
            return None
        if self.handle and self.handle() is None and not self.has_left:
            warning = "the handle was dropped without a release"
        elif now() > self._stopped_since + lease:
            warning = "the event loop has stopped inside the block"
        else:
            return None
        self._was_warned = True
        return warning


class Scope:
    """A context manager that can tell when its `with` statement has ended. Mark its exit with `tracks_statement`."""

    def __init__(self) -> None:
        self._statements: dict[int, Statement] = {}  # by thread

    def _entering_statement(self) -> Statement | None:
        """`None` if the program itself calls `__enter__`, as `ExitStack` does."""
        statement = self._statements.pop(threading.get_ident(), None)
        return statement if statement and statement() else None


class _TrackedExit:
    """A `with` statement looks up its exit method before it enters, and has the only reference until it ends."""

    def __init__(self, method: Callable[..., Any]) -> None:
        self._method = method

    def __get__(self, scope: Scope | None, _owner: type | None = None) -> Callable[..., Any]:
        if scope is None:
            return self._method
        bound = partial(self._method, scope)
        # `ExitStack` makes the same lookup, but a program may drop its stack and still rely on the lock.
        caller = sys._getframe().f_back
        if caller and caller.f_code.co_code[caller.f_lasti] == _LOAD_SPECIAL:
            scope._statements[threading.get_ident()] = weakref.ref(bound)
        return bound


def tracks_statement[F: Callable[..., Any]](method: F) -> F:
    return cast("F", _TrackedExit(method))

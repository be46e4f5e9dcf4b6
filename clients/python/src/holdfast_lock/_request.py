"""A wait for a lock, as its thread or task sees it."""

import asyncio
import threading
from collections.abc import Callable, Coroutine, Generator, Iterator
from typing import Any, ClassVar, cast

from . import _nesting
from ._caller import Caller, Scope, Statement, current_task, tracks_statement
from ._claim import Claim
from ._errors import Deadlock, LockBusy, LockError, LockLost, Unavailable, WaitCancelled, loss
from ._flag import Flag
from ._held import AsyncHeldLock, HeldLock
from ._hold import RELEASE_S, Hold
from ._reporter import log
from ._session import Session
from ._waiter import Waiter


class _Request[Sync: HeldLock | None, Async: AsyncHeldLock | None](Scope):
    _skips_if_busy: ClassVar[bool] = False

    def __init__(self, session: Session, claim: Claim, wait: float) -> None:
        super().__init__()
        self._session, self._claim, self._wait = session, claim, wait
        self._waiter: Waiter | None = None
        self._lock: HeldLock | AsyncHeldLock | None = None  # of the block
        self._unused = threading.Lock()
        self._is_cancelled = False

    def acquire(self) -> Sync:
        """Waits for the lock. The caller must release it."""
        return cast("Sync", self._acquire(None))

    async def acquire_async(self) -> Async:
        """Like `acquire`. If the task is cancelled, the owner leaves the queue and keeps no lock."""
        return cast("Async", await self._acquire_async(None))

    def cancel(self) -> None:
        """Ends the wait with `WaitCancelled`, from any thread. After the grant, it has no effect."""
        self._is_cancelled = True
        if self._waiter:
            self._session.dispatcher.post(self._session.waits.cancel, self._waiter)

    def __await__(self) -> Generator[Any, None, Async]:
        return self.acquire_async().__await__()

    def __enter__(self) -> Sync:
        return cast("Sync", self._enter(self._acquire(self._entering_statement())))

    @tracks_statement
    def __exit__(self, _type: object, error: BaseException | None, _traceback: object) -> None:
        if self._lock and (released := self._lock._begin_release()):
            _end_block(released.result(RELEASE_S), error)

    async def __aenter__(self) -> Async:
        return cast("Async", self._enter(await self._acquire_async(self._entering_statement())))

    @tracks_statement
    def __aexit__(self, _type: object, error: BaseException | None, _traceback: object) -> Coroutine[Any, Any, None]:
        # Not `async def`: the release must begin during this call, after which the statement counts as ended.
        released = self._lock._begin_release() if self._lock else None
        if self._lock and isinstance(error, GeneratorExit) and self._lock._hold.caller.task() is not current_task():
            released = None  # the garbage collector closes the coroutine, which then must not wait

        async def finish() -> None:
            if released:
                _end_block(await released.result_async(self._session.dispatcher), error)

        return finish()

    def _enter[Handle: HeldLock | AsyncHeldLock](self, lock: Handle | None) -> Handle | None:
        if lock:
            self._lock = lock
            _nesting.enter(lock._hold)
        return lock

    def _acquire(self, statement: Statement | None) -> HeldLock | None:
        caller = self._new_caller(statement, None)
        try:
            for step in self._steps(caller):
                step.expect(self._wait + self._claim.ttl)
            return self._result(HeldLock)
        except BaseException:  # also from a signal handler, such as KeyboardInterrupt
            self._abandon(caller)
            raise

    async def _acquire_async(self, statement: Statement | None) -> AsyncHeldLock | None:
        caller = self._new_caller(statement, asyncio.get_running_loop())
        try:
            for step in self._steps(caller):
                await step.wait_async(self._session.dispatcher)
            return self._result(AsyncHeldLock)
        except BaseException:
            self._abandon(caller)
            raise

    def _new_caller(self, statement: Statement | None, loop: asyncio.AbstractEventLoop | None) -> Caller:
        # The first of two blocks would release the lock of the second.
        if not self._unused.acquire(blocking=False) or self._session.dispatcher.is_inherited:
            raise RuntimeError("a request serves one hold in one process: call lock() again")
        return Caller(statement, loop)

    def _steps(self, caller: Caller) -> Iterator[Flag]:
        """Yields what the caller must wait for, until the request has failed or has a grant that is still fresh."""
        post, wait, is_last = self._session.dispatcher.post, self._wait, False
        while True:
            waiter = self._ask(caller, wait)
            yield waiter.outcome
            if not isinstance(hold := waiter.outcome.value, Hold):
                return
            if hold.is_renewal_due:
                post(hold.await_renewal, renewed := Flag())
                yield renewed
            if hold.is_valid:
                return
            if is_last:
                raise loss(hold.claim, hold.reason or hold.expiry_reason)
            post(hold.release)
            yield hold.released
            wait = max(waiter.time_left, 0)
            is_last = wait == 0

    def _ask(self, caller: Caller, wait: float) -> Waiter:
        session, claim = self._session, self._claim
        enclosing = _nesting.enclosing(session)
        conflicts = [hold for hold in enclosing if hold.claim.excludes(claim)]
        # A task that has only inherited a block may outlive it. So its wait is no deadlock, also not for the server.
        outer = enclosing[-1].claim.owner if enclosing and not conflicts else None
        claim = claim.with_new_owner(session.process, outer, session.encode)
        self._waiter = waiter = Waiter(session.dispatcher, claim, wait, caller, enclosing, conflicts)
        if wait and conflicts and any(hold.caller.task() is caller.task() for hold in conflicts):
            error = Deadlock(f"{claim}: this thread or task already holds the lock")
            session.dispatcher.post(session.refuse, waiter, error)
        else:
            session.dispatcher.post(self._begin, waiter)
        return waiter

    def _begin(self, waiter: Waiter) -> None:
        if self._is_cancelled:
            self._session.refuse(waiter, WaitCancelled(str(waiter.claim)))
        elif waiter.wait and self._blocks_its_holder(waiter):
            message = "a task of this event loop holds the lock, and cannot run during this wait: use `async with`"
            self._session.refuse(waiter, Deadlock(f"{waiter.claim}: {message}"))
        else:
            self._session.begin(waiter)

    def _blocks_its_holder(self, waiter: Waiter) -> bool:
        loop = waiter.caller.blocked_loop
        return loop is not None and any(
            hold.caller.needs_loop(loop) and hold.claim.excludes(waiter.claim) for hold in self._session.holds
        )

    def _result[Handle: HeldLock | AsyncHeldLock](self, new_handle: Callable[[Session, Hold], Handle]) -> Handle | None:
        assert self._waiter
        if isinstance(outcome := self._waiter.outcome.value, Hold):
            return new_handle(self._session, outcome)
        if self._skips_if_busy and isinstance(outcome, LockBusy):
            return None
        raise outcome

    def _abandon(self, caller: Caller) -> None:
        caller.handle, caller.has_left = None, True
        if self._waiter:
            self._session.dispatcher.post(self._session.abandon, self._waiter)


class LockRequest(_Request[HeldLock, AsyncHeldLock]):
    """One request for a lock. Begin it with `with`, `async with`, `acquire()` or `await`, and only once."""


class LockAttempt(_Request[HeldLock | None, AsyncHeldLock | None]):
    """Like `LockRequest`, but it does not wait, and gives `None` if the lock is busy."""

    _skips_if_busy = True


def _end_block(failure: LockError | None, error_of_block: BaseException | None) -> None:
    """A slow release does not undo finished work. And no failure replaces the exception of the block."""
    if failure and error_of_block is None and not isinstance(failure, Unavailable):
        raise failure
    if failure and not isinstance(error_of_block, LockLost):
        log.warning("the release of a lock has failed: %s", failure)

"""A wait for a lock, as its thread or task sees it."""

import asyncio
import concurrent.futures
import threading
from collections.abc import Generator, Iterator
from contextlib import contextmanager
from typing import Any

from . import _nesting
from ._claim import Claim
from ._dispatcher import dispatcher, log, new_future, now
from ._errors import Deadlock, LockError, LockLost, WaitCancelled
from ._held import AsyncHeldLock, HeldLock
from ._hold import Hold
from ._session import Session
from ._waits import LEAVE_S, Waiter


class LockRequest:
    """One request for a lock. Begin it with `with`, `async with`, `acquire()` or `await`, and only once."""

    def __init__(self, session: Session, claim: Claim, wait: float) -> None:
        session.check_words(claim.lock())
        self._session, self._waiter = session, Waiter(claim, wait)
        self._unused = threading.Lock()
        self._is_cancelled = False

    def acquire(self) -> HeldLock:
        """Waits for the lock. The caller must release it."""
        self._prepare()
        return HeldLock(self._session, self._wait())

    async def acquire_async(self) -> AsyncHeldLock:
        """Like `acquire`. If the task is cancelled, the owner leaves the queue and keeps no lock."""
        self._prepare()
        try:
            dispatcher.post(self._begin)
            return AsyncHeldLock(self._session, await asyncio.wrap_future(self._waiter.outcome))
        except asyncio.CancelledError:
            await asyncio.wrap_future(self._abandon())
            raise

    def cancel(self) -> None:
        """Ends the wait with `WaitCancelled`, from any thread. After the grant, it has no effect."""
        self._is_cancelled = True
        dispatcher.post(self._session.waits.cancel, self._waiter)

    def __await__(self) -> Generator[Any, None, AsyncHeldLock]:
        return self.acquire_async().__await__()

    def __enter__(self) -> HeldLock:
        self._lock = self.acquire()
        _nesting.enter(self._session, self._waiter.outcome.result())
        return self._lock

    def __exit__(self, _type: object, error: BaseException | None, _traceback: object) -> None:
        with _giving_way_to(error):
            self._lock.release()

    async def __aenter__(self) -> AsyncHeldLock:
        self._async_lock = await self
        _nesting.enter(self._session, self._waiter.outcome.result())
        return self._async_lock

    async def __aexit__(self, _type: object, error: BaseException | None, _traceback: object) -> None:
        with _giving_way_to(error):
            await self._async_lock.release()

    def _prepare(self) -> None:
        # Two users of one request would have the same owner, and so both get the lock.
        if not self._unused.acquire(blocking=False) or self._session.is_inherited:
            raise RuntimeError("a request serves one hold in one process: call lock() again")
        if self._waiter.wait and _nesting.waits_for_itself(self._session, self._waiter.claim):
            raise Deadlock(f"{self._waiter.claim}: this thread or task already holds the lock")

    def _wait(self) -> Hold:
        try:
            dispatcher.post(self._begin)
            self._waiter.outcome.exception()
        except BaseException:  # from a signal handler, such as KeyboardInterrupt
            concurrent.futures.wait([self._abandon()], LEAVE_S)
            raise
        return self._waiter.outcome.result()

    def _begin(self) -> None:
        if self._is_cancelled:
            self._waiter.outcome.set_exception(WaitCancelled(str(self._waiter.claim)))
        else:
            self._waiter.since = now()
            self._session.waits.add(self._waiter)

    def _abandon(self) -> concurrent.futures.Future[None]:
        done = new_future()
        dispatcher.post(self._session.abandon, self._waiter, done)
        return done


@contextmanager
def _giving_way_to(error: BaseException | None) -> Iterator[None]:
    """A failed release must not replace the exception of the block, which can be a cancellation."""
    try:
        yield
    except LockError as failure:
        if error is None:
            raise
        if not isinstance(error, LockLost):
            log.warning("the release of a lock has failed: %r", failure)

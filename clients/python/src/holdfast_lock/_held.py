"""A granted lock, as its thread or task sees it."""

import asyncio
import threading
from concurrent.futures import Future

from ._claim import Key
from ._dispatcher import dispatcher, new_future, now
from ._errors import LockError, LockLost
from ._hold import Hold
from ._session import Session

_RELEASE_S = 5.0


class _Held:
    key: Key
    """The key of the lock, or the first of several."""
    owner: str
    """The name of this hold on the server."""
    token: int
    """The fencing token of `key`. Send it with each write, and let the storage refuse a lower one than it has seen."""
    tokens: tuple[int, ...]
    """The fencing token of each key, in the order of the keys."""
    lost: threading.Event
    """Set when the lock is lost. Stop the work then, within a tenth of the lease."""

    def __init__(self, session: Session, hold: Hold) -> None:
        self.key, self.owner, self.lost = hold.claim.keys[0], hold.claim.owner, hold.lost
        self.token, self.tokens = hold.tokens[0], hold.tokens
        self._session, self._hold = session, hold
        self._is_released = False

    def __repr__(self) -> str:
        return f"<{type(self).__name__} {self._hold.claim} token={self.token}>"

    def check(self) -> None:
        """Raises `LockLost` unless the lock is held. It reads the clock, so it is right directly after a pause."""
        if self._session.is_inherited:
            raise LockLost(f"{self._hold.claim}: the parent process holds it")
        if not self._hold.is_active or now() >= self._hold.deadline:
            dispatcher.post(self._hold.lose)
            raise LockLost(str(self._hold.claim))

    def _begin_release(self, limit: float = _RELEASE_S) -> Future[LockError | None]:
        if self._is_released or self._session.is_inherited:
            nothing = new_future()
            nothing.set_result(None)
            return nothing
        dispatcher.post(self._session.release, self._hold, limit)
        self._is_released = True
        return self._hold.released


class HeldLock(_Held):
    """A lock of a thread. The library renews it until `release`."""

    def release(self) -> None:
        """Releases the lock. A second call does nothing, and neither does a call in a forked child.

        Raises `LockLost` if the lock was lost. Raises `Unavailable` if no server answers for five seconds; the library
        then keeps trying until the lease ends.
        """
        if error := self._begin_release().result():
            raise error


class AsyncHeldLock(_Held):
    """A lock of an asyncio task. A thread renews it until `release`, also while the event loop is blocked."""

    async def release(self) -> None:
        """Like `HeldLock.release`. A cancellation of the task does not stop the release."""
        if error := await asyncio.wrap_future(self._begin_release()):
            raise error

    async def wait_lost(self) -> None:
        """Returns when the lock is lost."""
        await asyncio.wrap_future(self._hold.loss)

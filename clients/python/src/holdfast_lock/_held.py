"""A granted lock, as its thread or task sees it."""

import threading
import weakref

from ._claim import Key
from ._errors import LockError, LockLost, LossReason, loss
from ._flag import Outcome
from ._hold import RELEASE_S, Hold
from ._session import Session


class _Held:
    key: Key
    """The key of the lock, or the first of several, with the key prefix of the client."""
    owner: str
    """The name of this hold on the server."""
    token: int
    """The fencing token of `key`. Send it with each write, and let the storage refuse a lower one than it has seen."""
    tokens: tuple[int, ...]
    """The fencing token of each key, in the order of the keys."""
    lost: threading.Event
    """Set when the lock is lost, and in a forked child. Stop the work then, within a tenth of the lease."""

    def __init__(self, session: Session, hold: Hold) -> None:
        self.key, self.owner, self.lost = hold.claim.keys[0], hold.claim.owner, hold.lost
        self.token, self.tokens = hold.tokens[0], hold.tokens
        self._session, self._hold = session, hold
        hold.caller.handle = weakref.ref(self)

    def __repr__(self) -> str:
        return f"<{type(self).__name__} {self._hold.claim} token={self.token}>"

    @property
    def reason(self) -> LossReason | None:
        """Why the lock was lost, or `None`."""
        return self._hold.reason

    def check(self) -> None:
        """Raises `LockLost` unless the lock is held. It reads the clock, so it is right directly after a pause."""
        hold, dispatcher = self._hold, self._session.dispatcher
        if dispatcher.is_inherited:
            raise LockLost(f"{hold.claim}: the parent process holds it")
        if hold.caller.is_gone and not hold.reason:
            raise LockLost(f"{hold.claim}: the lock was released")
        if not hold.is_valid:
            reason = hold.reason or hold.expiry_reason
            dispatcher.post(hold.lose, reason)
            raise loss(hold.claim, reason)

    def _begin_release(self) -> Outcome[LockError | None] | None:
        """Returns what the caller must wait for, if anything."""
        hold, dispatcher = self._hold, self._session.dispatcher
        if hold.caller.has_left or dispatcher.is_inherited:
            return None
        dispatcher.post(hold.release)
        hold.caller.has_left = True
        return hold.released if dispatcher.can_be_awaited else None


class HeldLock(_Held):
    """A lock of a thread. The library renews it until `release`."""

    def release(self) -> None:
        """Releases the lock. A second call does nothing, and neither does a call in a forked child.

        Raises `LockLost` if the lock was lost. Raises `Unavailable` if no server answers for five seconds; the library
        then keeps trying until the lease ends.
        """
        if (released := self._begin_release()) and (error := released.result(RELEASE_S)):
            raise error


class AsyncHeldLock(_Held):
    """A lock of an asyncio task. A thread renews it until `release`, also while the event loop is blocked."""

    async def release(self) -> None:
        """Like `HeldLock.release`. A cancellation of the task does not stop the release."""
        if (released := self._begin_release()) and (error := await released.result_async(self._session.dispatcher)):
            raise error

    async def wait_lost(self) -> None:
        """Returns when the lock is lost."""
        await self._hold.lost.wait_async(self._session.dispatcher)

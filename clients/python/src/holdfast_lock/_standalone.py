"""A lock that needs no `connect`."""

import math
import time
from collections.abc import Sequence
from typing import TYPE_CHECKING

import redis

from . import _addresses, _nesting
from ._claim import Claim
from ._dispatcher import Dispatcher, current_dispatcher, now
from ._errors import LockError, LockLost, Unavailable
from ._held import HeldLock
from ._hold import Hold
from ._request import LockRequest
from ._search import FAILOVER_PAUSE_S
from ._session import DEFAULT_TIMEOUT_S, Session

if TYPE_CHECKING:
    from typing_extensions import Self

_RELEASE_S = 2.0

# By process and settings, because a program may make a new client of redis-py for each lock.
_sessions: dict[tuple[Dispatcher, str], Session] = {}


class _PatientRequest(LockRequest):
    _refuses_deadlock = False


class Lock(HeldLock):
    """Takes a lock with the settings of `client`, or raises `LockBusy` after `wait` seconds.

    `ttl` is the lease in seconds. `options` are further arguments of LOCK, such as `["SHARED", "LIMIT", "3"]`. Unlike
    `Locks.lock`, it raises the errors of redis-py as they are, and waits for a server that it has never reached.
    """

    key: str

    def __init__(
        self, client: redis.Redis, key: str, *, ttl: float = 30, wait: float = math.inf, options: Sequence[str] = ()
    ) -> None:
        addresses, end = _addresses.from_client(client), now() + wait
        dispatcher = current_dispatcher()
        name = dispatcher, repr(addresses)
        session = _sessions.get(name) or _sessions.setdefault(name, Session(dispatcher, addresses, DEFAULT_TIMEOUT_S))
        claim = Claim((key,), tuple(options), float(ttl))
        while True:
            try:
                _PatientRequest(session, claim, max(0, end - now()))._acquire(self._adopt, None)
                return
            except LockError as error:
                if not isinstance(error, Unavailable) or now() >= end:
                    raise (error.__cause__ or error) from None
            time.sleep(FAILOVER_PAUSE_S)

    def release(self) -> None:
        """Releases the lock. Raises `LockLost` if it was lost. If no server answers, the lease ends the lock."""
        released = self._begin_release(_RELEASE_S)
        if released and isinstance(error := released.result(_RELEASE_S), LockLost):
            raise error

    def __enter__(self) -> "Self":
        _nesting.enter(self._hold)
        return self

    def __exit__(self, *_: object) -> None:
        self.release()

    def _adopt(self, session: Session, hold: Hold) -> "Self":
        super().__init__(session, hold)
        return self

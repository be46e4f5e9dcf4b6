"""A lock that needs no `connect`."""

import math
import os
import time
from collections.abc import Sequence
from typing import TYPE_CHECKING

import redis

from . import _addresses, _nesting
from ._claim import Claim, new_owner
from ._dispatcher import now
from ._errors import LockError, LockLost, Unavailable
from ._held import HeldLock
from ._nodes import FAILOVER_PAUSE_S
from ._request import LockRequest
from ._session import DEFAULT_TIMEOUT_S, Session
from ._waits import LEAVE_S

if TYPE_CHECKING:
    from typing_extensions import Self

# By process and settings, because a program may make a new client of redis-py for each lock.
_sessions: dict[tuple[int, str], Session] = {}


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
        name = os.getpid(), repr(addresses)
        session = _sessions.get(name) or _sessions.setdefault(name, Session(addresses, DEFAULT_TIMEOUT_S))
        while True:
            claim = Claim((key,), tuple(options), float(ttl), new_owner(_nesting.enclosing_owner(session)))
            try:
                super().__init__(session, LockRequest(session, claim, max(0, end - now()))._wait())
                return
            except LockError as error:
                if not isinstance(error, Unavailable) or now() >= end:
                    raise (error.__cause__ or error) from None
            time.sleep(FAILOVER_PAUSE_S)

    def release(self) -> None:
        """Releases the lock. Raises `LockLost` if it was lost. If no server answers, the lease ends the lock."""
        if isinstance(error := self._begin_release(LEAVE_S).result(), LockLost):
            raise error

    def __enter__(self) -> "Self":
        _nesting.enter(self._session, self._hold)
        return self

    def __exit__(self, *_: object) -> None:
        self.release()

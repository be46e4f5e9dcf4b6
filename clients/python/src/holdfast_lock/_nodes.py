"""Chooses the node that all connections of a client use."""

from collections.abc import Sequence
from typing import NamedTuple

import redis

from ._addresses import Address
from ._dispatcher import now
from ._errors import LockError, is_from_server, translate

FAILOVER_PAUSE_S = 0.05
# After whole rounds of failures, the timeout grows up to this factor, so that a slow cluster still serves.
_MAX_TIMEOUT_FACTOR = 3
# The longer timeout lasts this long after the last failure. Under overload, each move would add to the load.
_FAILURE_MEMORY_S = 30.0


class Visit(NamedTuple):
    """The stay at one node."""

    number: int
    address: Address
    timeout: float


class Nodes:
    def __init__(self, addresses: Sequence[Address], timeout: float) -> None:
        self._addresses, self._timeout = addresses, timeout
        self._moves = 0
        self._failures = 0  # recent ones
        self._failed_at = 0.0
        self._has_contact = False
        self.failure: Exception | None = None
        self.is_closed = False

    def current(self) -> Visit:
        if now() - self._failed_at > _FAILURE_MEMORY_S:
            self._failures = 0
        count = len(self._addresses)
        factor = min(1 + self._failures // count, _MAX_TIMEOUT_FACTOR)
        return Visit(self._moves, self._addresses[self._moves % count], factor * self._timeout)

    def succeeded(self) -> None:
        self.failure, self._has_contact = None, True

    def failed(self, visit: Visit, error: Exception) -> None:
        """Moves to the next node, unless another connection has already ended this visit."""
        self._has_contact |= is_from_server(error)
        if visit.number == self._moves:
            self._moves += 1
            self._failures += 1
            self.failure, self._failed_at = error, now()

    def is_hopeless(self, attempts: int) -> bool:
        """Whether the client is closed, or no server has ever replied although a request tried each address twice."""
        return self.is_closed or (not self._has_contact and attempts >= 2 * len(self._addresses))

    def unavailable(self, subject: str) -> LockError:
        return translate(self.failure or redis.TimeoutError("no reply in time"), subject)

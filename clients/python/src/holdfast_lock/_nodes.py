"""Chooses the node that all connections of a client use, and how long they wait for it."""

import math
from collections.abc import Collection, Sequence
from typing import Protocol

import redis

from ._addresses import Address, Node
from ._dispatcher import Dispatcher, now
from ._errors import LockError, is_from_server, is_refused_login, is_temporary, translate
from ._membership import Membership
from ._search import ATTEMPTS_WITHOUT_CONTACT, MAX_TIMEOUT_FACTOR, Search

# A longer timeout lasts this long. Under overload, each new connection would add to the load.
_TIMEOUT_MEMORY_S = 30.0
_MIN_PATIENCE_S, _MAX_PATIENCE_S = 0.3, 2.0


class User(Protocol):
    """A pipeline that has or wants a connection."""

    @property
    def needs_server(self) -> bool: ...
    @property
    def is_releasing(self) -> bool: ...
    @property
    def is_healthy(self) -> bool: ...
    def resume(self) -> None: ...
    def reconnect(self) -> None: ...
    def give_up(self, error: Exception) -> None: ...


class Renewable(Protocol):
    def renew_now(self) -> None: ...


class Nodes:
    def __init__(
        self, dispatcher: Dispatcher, addresses: Sequence[Address], timeout: float, holds: Collection[Renewable]
    ) -> None:
        self.dispatcher, self.addresses = dispatcher, addresses
        self.membership = Membership(dispatcher.reporter, addresses)
        self.users: set[User] = set()
        self.holds = holds
        self.main: User | None = None  # the pipeline that renews them
        self.current = addresses[0] if len(addresses) == 1 and isinstance(addresses[0], Node) else None
        self.failure: Exception | None = None  # since the last success
        self.is_closed = self.has_contact = False
        self.has_choice = self._must_search = self.current is None
        self._search: Search | None = None
        self._timeout, self._timeout_factor, self._timed_out = timeout, 1, -math.inf
        self._reply_time = 0.0  # smoothed

    @property
    def timeout(self) -> float:
        """The silence after which a connection counts as dead. It grows, so that a slow cluster still serves."""
        if now() - self._timed_out > _TIMEOUT_MEMORY_S:
            self._timeout_factor = 1
        return self._timeout_factor * self._timeout

    @property
    def patience(self) -> float:
        """The silence after which the client asks all nodes."""
        return min(max(4 * self._reply_time, _MIN_PATIENCE_S), _MAX_PATIENCE_S, self._timeout)

    @property
    def gives_up_early(self) -> bool:
        """Whether the client is closed, or no server has ever replied."""
        return self.is_closed or not self.has_contact

    @property
    def is_renewing(self) -> bool:
        """Whether holds depend on a connection to the current node that still works."""
        return bool(self.holds and self.main and self.main.is_healthy)

    def check_holds(self) -> None:
        """A working connection has ended. If the server has restarted without its data, the holders must learn it."""
        for hold in self.holds:
            hold.renew_now()

    def choose(self) -> Node | None:
        """The node for a new connection. After `None`, all users get a call of `resume` or `give_up`."""
        if self._must_search:
            self.search()
            return None
        return self.current

    def search(self) -> None:
        if self.has_choice and not self._search:
            self._search = Search(self, self._on_search_end)

    def succeeded(self, reply_time: float | None) -> None:
        self.failure, self.has_contact = None, True
        if reply_time is not None:
            self._reply_time += (min(reply_time, _MAX_PATIENCE_S) - self._reply_time) / 8
        if self._search and not self._must_search:
            self._search.end(None)

    def failed(self, error: Exception) -> None:
        """A connection to the current node has failed."""
        self.failure, self._must_search = error, self.has_choice
        self.has_contact |= is_from_server(error)
        # Connections that time out together count once.
        if isinstance(error, redis.TimeoutError) and now() - self._timed_out > self.timeout / 2:
            self._timeout_factor, self._timed_out = min(self._timeout_factor + 1, MAX_TIMEOUT_FACTOR), now()

    def may_repeat(self, error: Exception, attempts: int) -> bool:
        if self.gives_up_early and attempts >= ATTEMPTS_WITHOUT_CONTACT:
            return False
        return is_temporary(error) or (self.has_choice and is_refused_login(error))

    def unavailable(self, subject: str) -> LockError:
        cause = self.membership.mismatch or self.failure or (self._search.failure if self._search else None)
        return translate(cause or redis.TimeoutError("no reply in time"), subject)

    def close(self) -> None:
        self.is_closed = True
        for user in list(self.users):
            user.resume()

    def _on_search_end(self, result: Node | Exception | None) -> None:
        self._search = None
        if isinstance(result, Node):
            if self.current and result != self.current:
                cause = self.failure or "no reply in time"
                self.dispatcher.reporter.warn("%s", f"moved from node {self.current} to node {result} ({cause})")
            self.current, self.failure, self.has_contact, self._must_search = result, None, True, False
        elif result and self._must_search:
            self.failure = result
        for user in list(self.users):
            if isinstance(result, Exception) and self._must_search:
                user.give_up(result)
            else:
                user.resume()

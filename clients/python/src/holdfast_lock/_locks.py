"""The client."""

import math
import os
import socket
from collections.abc import Iterable, Sequence
from typing import Any

from . import _addresses, _nesting
from ._addresses import Address, RedisClient
from ._claim import Claim, Key, new_owner
from ._dispatcher import dispatcher
from ._election import Observer
from ._request import LockRequest
from ._session import DEFAULT_TIMEOUT_S, Session

_MIN_TTL_S = 0.1


def connect(
    servers: str | RedisClient = "redis://127.0.0.1", *, timeout: float = DEFAULT_TIMEOUT_S, **settings: Any
) -> "Locks":
    """Returns a client. Its first request opens a connection.

    Args:
        servers: The URLs of the nodes, separated by commas: `[redis[s]://][USER:PASSWORD@]HOST[:PORT][/DB]` or
            `unix://PATH`. Or a plain, Sentinel or cluster client of redis-py, also of `redis.asyncio`: the library
            copies its addresses, database, login and TLS settings, and takes nothing from its pool.
        timeout: The seconds that a node may take to reply before the library tries the next one.
        settings: For URLs, as in redis-py: `username`, `password`, `credential_provider`, `client_name`, and
            `ssl_ca_certs` and the others that begin with `ssl_`.
    """
    if not 0 < timeout < math.inf:
        raise ValueError(f"timeout must be a positive number of seconds, not {timeout}")
    if isinstance(servers, str):
        return Locks(_addresses.from_urls(servers, settings), timeout)
    if settings:
        raise TypeError("settings apply only to URLs: give them to your client")
    return Locks(_addresses.from_client(servers), timeout)


class Locks:
    """Takes locks; `connect` returns it. One serves all threads and event loops of a process, and its forked children.

    Any number of holds and waits share three connections.
    """

    def __init__(self, addresses: Sequence[Address], timeout: float) -> None:
        self._addresses, self._timeout = addresses, timeout
        self._sessions = {os.getpid(): Session(addresses, timeout)}

    def lock(
        self,
        keys: Key | Iterable[Key],
        *,
        ttl: float = 30,
        wait: float | None = None,
        shared: bool = False,
        limit: int | None = None,
    ) -> LockRequest:
        """Returns a request for a lock, for `with` or `async with`. Each request has a new owner.

        Args:
            keys: One key, or several, of which it takes all or none.
            ttl: The lease in seconds: how long the lock outlives a holder that has crashed.
            wait: The seconds until `LockBusy`. With 0, it makes one attempt. With `None`, it waits without a limit.
            shared: Takes the lock as a reader, together with other readers.
            limit: Takes the lock as a semaphore with at most so many holders.
        """
        names = (keys,) if isinstance(keys, str | bytes) else tuple(keys)
        if not names:
            raise ValueError("a lock needs a key")
        mode: tuple[str | int, ...] = ("SHARED",) if shared else ()
        if limit is not None:
            if limit < 1:
                raise ValueError(f"limit must be at least 1, not {limit}")
            mode = "SHARED", "LIMIT", limit
        return self._request(Claim(names, mode, float(ttl), new_owner(_nesting.enclosing_owner(self._session))), wait)

    def campaign(self, key: Key, name: str | None = None, *, ttl: float = 30, wait: float | None = None) -> LockRequest:
        """Like `lock`: the holder leads the election on `key`. Observers see `name`, by default the host name."""
        name = socket.gethostname() if name is None else name
        return self._request(Claim((key,), (), float(ttl), f"{name}/{new_owner()}"), wait)

    def observe(self, key: Key) -> Observer:
        """Returns the leaders of the election on `key`, for `for` or `async for`."""
        return Observer(self._session.nodes, key)

    def close(self) -> None:
        """Ends all waits, observers and connections. A program can also end without it.

        Locks that are still held are lost. Their work may still run, so `close` does not release them.
        """
        dispatcher.post(self._session.close)

    @property
    def _session(self) -> Session:
        pid = os.getpid()
        return self._sessions.get(pid) or self._sessions.setdefault(pid, Session(self._addresses, self._timeout))

    def _request(self, claim: Claim, wait: float | None) -> LockRequest:
        if not all(isinstance(key, str | bytes) for key in claim.keys):
            raise TypeError("a key must be str or bytes")
        if not _MIN_TTL_S <= claim.ttl < math.inf:
            raise ValueError(f"ttl must be finite and at least {_MIN_TTL_S} seconds, not {claim.ttl}")
        if wait is not None and not wait >= 0:
            raise ValueError(f"wait must be None or at least 0, not {wait}")
        return LockRequest(self._session, claim, math.inf if wait is None else float(wait))

"""The client."""

import inspect
import math
import socket
from collections.abc import Callable, Iterable, Sequence
from typing import Any, Self

from . import _addresses, _urls
from ._addresses import Address, RedisClient
from ._claim import Claim, Key, Words
from ._decorator import KeyFunction, synchronize
from ._dispatcher import Dispatcher, current_dispatcher
from ._election import Observer
from ._errors import LockError
from ._events import Listener
from ._flag import Outcome
from ._holders import Holder, read_holders
from ._pipeline import Reply
from ._request import LockAttempt, LockRequest
from ._session import DEFAULT_TIMEOUT_S, Session

_MIN_TTL_S = 0.1


def connect(
    servers: str | RedisClient = "redis://127.0.0.1",
    *,
    timeout: float = DEFAULT_TIMEOUT_S,
    key_prefix: str = "",
    listener: Listener | None = None,
    **settings: Any,
) -> Locks:
    """Returns a client. Its first request opens a connection.

    Args:
        servers: The URLs of the nodes, separated by commas: `[redis[s]://][USER:PASSWORD@]HOST[:PORT][/DB]` or
            `unix://PATH`, where a single word before `@` is the password, unless `settings` have one. Or a plain,
            Sentinel or cluster client of redis-py, also of `redis.asyncio`: the library copies its addresses, database,
            login and TLS settings, and takes nothing from its pool.
            redis-py 5 does not verify host names by default, and the library keeps that setting of your client.
        timeout: The seconds that a node may take to reply before the library replaces the connection.
        key_prefix: Stands before each key on the server.
        listener: Gets a `LockEvent` for each grant, refusal, release and loss, in a thread of the library.
        settings: For URLs, as in redis-py: `username`, `password`, `credential_provider`, `client_name`, and
            `ssl_ca_certs` and the others that begin with `ssl_`. The host name is verified unless you pass
            `ssl_check_hostname=False`. A renewed certificate needs no restart.
    """
    if not 0 < timeout < math.inf:
        raise ValueError(f"timeout must be a positive number of seconds, not {timeout}")
    if not isinstance(key_prefix, str):
        raise TypeError("key_prefix must be str")
    if listener is not None and (not callable(listener) or inspect.iscoroutinefunction(listener)):
        raise TypeError("listener must be a function, and not an `async def`")
    if settings and not isinstance(servers, str):
        raise TypeError("settings apply only to URLs: give them to your client")
    addresses = _urls.from_urls(servers, settings) if isinstance(servers, str) else _addresses.from_client(servers)
    return Locks(addresses, timeout, key_prefix, listener)


class Locks:
    """Takes locks; `connect` returns it. One serves all threads and event loops of a process, and its forked children.

    Any number of holds and waits share at most seven connections. `with` and `async with` close it at their end.
    To give it to a spawned process, pickle it.
    """

    def __init__(
        self, addresses: Sequence[Address], timeout: float, key_prefix: str = "", listener: Listener | None = None
    ) -> None:
        self._addresses, self._timeout, self._key_prefix, self._listener = addresses, timeout, key_prefix, listener
        self._encode = _addresses.encoder_of(addresses[0])
        self._sessions: dict[Dispatcher, Session] = {}

    def lock(
        self,
        keys: Key | Iterable[Key],
        *,
        ttl: float = 30,
        wait: float | None = None,
        shared: bool = False,
        limit: int | None = None,
        hold_at_most: float | None = None,
        hold_at_least: float = 0,
        name: str = "",
    ) -> LockRequest:
        """Returns a request for a lock, for `with` or `async with`. Each request has a new owner.

        Args:
            keys: One key, or several, of which it takes all or none.
            ttl: The lease in seconds: how long the lock outlives a holder that has crashed.
            wait: The seconds until `LockBusy`. With 0, it makes one attempt. With `None`, it waits without a limit.
            shared: Takes the lock as a reader, together with other readers.
            limit: Takes the lock as a semaphore with at most so many holders.
            hold_at_most: The seconds after which the lock is free, also if the work hangs. It is lost shortly before.
            hold_at_least: The seconds for which the lock stays taken, also after an earlier release.
            name: Says which code asks. Its first 64 bytes become the end of the owner, which the dashboard shows.
        """
        claim = self._claim(self._keys(keys), ttl, shared, limit, hold_at_most, hold_at_least, name)
        return LockRequest(self._session, claim, _seconds("wait", wait))

    def try_lock(
        self,
        keys: Key | Iterable[Key],
        *,
        ttl: float = 30,
        shared: bool = False,
        limit: int | None = None,
        hold_at_most: float | None = None,
        hold_at_least: float = 0,
        name: str = "",
    ) -> LockAttempt:
        """Like `lock` with `wait=0`, but a busy lock gives `None`. The block runs in both cases, so test the result."""
        claim = self._claim(self._keys(keys), ttl, shared, limit, hold_at_most, hold_at_least, name)
        return LockAttempt(self._session, claim, 0)

    def synchronized[Function: Callable[..., Any]](
        self,
        key: str | KeyFunction,
        *,
        ttl: float = 30,
        wait: float | None = None,
        shared: bool = False,
        limit: int | None = None,
        hold_at_most: float | None = None,
        hold_at_least: float = 0,
        name: str | None = None,
    ) -> Callable[[Function], Function]:
        """Returns a decorator that runs each call of a `def` or `async def` inside `lock`. See also `current_lock`.

        `key` is a format string with the names of parameters, such as `"orders:{order.id}"`. Or it is a function that
        gets the same arguments, and returns one key or several. The default `name` is that of the function.

        It rejects a generator, also under `@contextmanager`, because its code would run after the release: use a
        `with` block inside it. It also rejects a key whose text would differ between processes, such as a set.
        """
        if not isinstance(key, str) and not callable(key):
            raise TypeError("the key of synchronized() must be a format string or a function")
        terms, wait_s = (ttl, shared, limit, hold_at_most, hold_at_least), _seconds("wait", wait)
        self._claim((), *terms, name or "")  # raises now, instead of at the first call

        def lock(keys: Key | Iterable[Key], function_name: str) -> LockRequest:
            claim = self._claim(self._keys(keys), *terms, function_name if name is None else name)
            return LockRequest(self._session, claim, wait_s)

        return lambda function: synchronize(function, key, lock)

    def campaign(self, key: Key, name: str | None = None, *, ttl: float = 30, wait: float | None = None) -> LockRequest:
        """Like `lock`: the holder leads the election on `key`. Observers see `name`, by default the host name."""
        claim = self._claim((self._key(key),), ttl, candidate=socket.gethostname() if name is None else f"{name}")
        return LockRequest(self._session, claim, _seconds("wait", wait))

    def observe(self, key: Key) -> Observer:
        """Returns the leaders of the election on `key`, for `for` or `async for`."""
        return Observer(self._session.nodes, self._encode(self._key_prefix) + self._encode(key))

    def holders(self, key: Key) -> list[Holder]:
        """Returns the holders of a lock; none if it is free. The user needs the right `+locks|get`."""
        return read_holders(self._ask_for_holders(key).result())

    async def holders_async(self, key: Key) -> list[Holder]:
        """Like `holders`."""
        return read_holders(await self._ask_for_holders(key).result_async(self._session.dispatcher))

    def drain(self, limit: float | None) -> bool:
        """Ends all waits, refuses new requests, waits up to `limit` seconds for the open holds, and closes the client.

        The waits raise `WaitCancelled`. Code inside an open block may still wait for further locks, so that its work
        can finish.

        Returns whether all holds have ended. The others are lost, as after `close`.
        """
        return False not in [outcome.result() for outcome in self._begin_drain(limit).values()]

    async def drain_async(self, limit: float | None) -> bool:
        """Like `drain`."""
        outcomes = self._begin_drain(limit)
        return False not in [await outcome.result_async(dispatcher) for dispatcher, outcome in outcomes.items()]

    def close(self) -> None:
        """Ends all waits, observers and connections, and does not block. A program can also end without it.

        Locks that are still held are lost. Their work may still run, so `close` does not release them. A later
        release still frees the key.
        """
        for session in self._own_sessions():
            session.dispatcher.post(session.close)

    def __reduce__(self) -> tuple[Any, ...]:
        """A copy, such as that of a spawned process, has the same settings and its own connections."""
        return type(self), (self._addresses, self._timeout, self._key_prefix, self._listener)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        self.close()

    @property
    def _session(self) -> Session:
        dispatcher = current_dispatcher()
        return self._sessions.get(dispatcher) or self._sessions.setdefault(
            dispatcher, Session(dispatcher, self._addresses, self._timeout, self._listener)
        )

    def _own_sessions(self) -> list[Session]:
        """There are two if gevent has patched this process after its first lock."""
        return [each for each in {self._session, *self._sessions.values()} if not each.dispatcher.is_inherited]

    def _begin_drain(self, limit: float | None) -> dict[Dispatcher, Outcome[bool]]:
        outcomes: dict[Dispatcher, Outcome[bool]] = {}
        for session in self._own_sessions():
            outcomes[session.dispatcher] = Outcome()
            session.dispatcher.post(session.drain, _seconds("limit", limit), outcomes[session.dispatcher])
        return outcomes

    def _ask_for_holders(self, key: Key) -> Outcome[Reply | LockError]:
        session, key = self._session, self._key(key)
        outcome: Outcome[Reply | LockError] = Outcome()
        session.dispatcher.post(session.query, (b"LOCKS", b"GET", self._encode(key)), str(key), outcome)
        return outcome

    def _keys(self, keys: Key | Iterable[Key]) -> tuple[Key, ...]:
        if isinstance(keys, (str, bytes)):
            return (self._key(keys),)
        if not (names := tuple(map(self._key, keys))):
            raise ValueError("a lock needs a key")
        return names

    def _key(self, key: Key) -> Key:
        if not isinstance(key, (str, bytes)):
            raise TypeError("a key must be str or bytes")
        if not self._key_prefix:
            return key
        return self._key_prefix + key if isinstance(key, str) else self._encode(self._key_prefix) + key

    def _claim(
        self,
        keys: tuple[Key, ...],
        ttl: float,
        shared: bool = False,
        limit: int | None = None,
        hold_at_most: float | None = None,
        hold_at_least: float = 0,
        name: str = "",
        candidate: str | None = None,
    ) -> Claim:
        """Checks the options of a request, and encodes them here, so that the caller gets the error."""
        mode: Words = (b"SHARED",) if shared else ()
        if limit is not None:
            if limit < 1:
                raise ValueError(f"limit must be at least 1, not {limit}")
            mode = b"SHARED", b"LIMIT", self._encode(limit)

        if not (lease := float(ttl)) >= _MIN_TTL_S or 1000 * lease == math.inf:
            raise ValueError(f"ttl must be finite and at least {_MIN_TTL_S} seconds, not {ttl}")
        longest = _seconds("hold_at_most", hold_at_most, _MIN_TTL_S)
        if not 0 <= hold_at_least <= longest or 1000 * hold_at_least == math.inf:
            raise ValueError(f"hold_at_least must be finite and from 0 to hold_at_most, not {hold_at_least}")

        if not isinstance(name, str):
            raise TypeError("name must be str")
        if text := candidate or name:
            self._encode(text)  # it becomes a part of the owner

        encoded_keys = tuple([self._encode(key) for key in keys])
        return Claim(keys, encoded_keys, mode, min(lease, longest), longest, float(hold_at_least), candidate, name)


def _seconds(name: str, limit: float | None, least: float = 0) -> float:
    if limit is not None and not limit >= least:
        raise ValueError(f"{name} must be None or at least {least}, not {limit}")
    return math.inf if limit is None else float(limit)

"""A connection that never blocks the dispatcher. redis-py opens it and logs in; then the dispatcher uses its socket."""

import math
import socket
import struct
import sys
from collections.abc import Callable
from contextlib import suppress
from selectors import EVENT_READ, EVENT_WRITE
from typing import Any, cast

import redis
from redis.connection import AbstractConnection

from . import _resp
from ._addresses import Node
from ._dispatcher import Dispatcher, now
from ._membership import Membership
from ._probe import Answer, identify

_WOULD_BLOCK: tuple[type[OSError], ...]
try:
    from ssl import SSLWantReadError, SSLWantWriteError

    _WOULD_BLOCK = BlockingIOError, SSLWantReadError, SSLWantWriteError
except ImportError:  # a Python without TLS
    _WOULD_BLOCK = (BlockingIOError,)

# More than a TLS record, so that no decrypted bytes stay where the selector cannot see them.
_READ_BYTES = 65536
# After a normal close, the kernel keeps sending a lost LOCK, which could arrive after its owner has finished.
_RESET_ON_CLOSE = socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("HH" if sys.platform == "win32" else "ii", 1, 0)


class Link:
    """Append to `output`, and call `flush`. It makes no callback after a failure or `close`.

    With `membership`, it sends no output to a server of another cluster.
    """

    def __init__(
        self,
        dispatcher: Dispatcher,
        node: Node,
        timeout: float,
        membership: Membership | None,
        on_reply: Callable[[Any], None],
        on_failure: Callable[[Exception], None],
    ) -> None:
        self.node, self.output = node, bytearray()
        self.opened = math.inf
        self._membership = membership
        self._dispatcher, self._on_reply, self._on_failure = dispatcher, on_reply, on_failure
        self._socket: socket.socket | None = None
        self._input, self._events = b"", EVENT_READ
        self._is_closed = False
        dispatcher.run_blocking(lambda: self._open(timeout))

    def flush(self) -> None:
        if not self._socket or not self.output:
            return
        try:
            del self.output[: self._socket.send(self.output)]
        except _WOULD_BLOCK:
            pass
        except OSError as error:
            self._fail(redis.ConnectionError(f"{self.node}: {error}"))
            return
        if (events := EVENT_READ | (EVENT_WRITE if self.output else 0)) != self._events:
            self._events = events
            self._dispatcher.selector.modify(self._socket, events, self._on_ready)

    def close(self) -> None:
        self._is_closed = True
        if self._socket:
            with suppress(KeyError, ValueError):  # an internal error may have left it unregistered
                self._dispatcher.selector.unregister(self._socket)
            self._socket = None
            self._connection.disconnect()

    def _open(self, timeout: float) -> None:
        connection = None
        try:
            connection = self.node.connection(timeout)
            connection.connect()
            answer = identify(self.node, connection) if self._membership else None
            # redis-py has no public name for the socket.
            self._dispatcher.post(self._adopt, connection, cast("socket.socket", connection._sock), answer)
        except Exception as error:  # noqa: BLE001 (the callers get it)
            self._dispatcher.post(self._fail, error)
            if connection:
                connection.disconnect()

    def _adopt(self, connection: AbstractConnection, opened: socket.socket, answer: Answer | None) -> None:
        if self._membership and answer and (mismatch := self._membership.check(answer)):
            self._fail(mismatch)
        if self._is_closed:
            connection.disconnect()
            return
        self.opened = now()
        opened.setblocking(False)
        with suppress(OSError):  # macOS refuses it for a broken connection, which the first read reports
            opened.setsockopt(*_RESET_ON_CLOSE)
        self._dispatcher.selector.register(opened, self._events, self._on_ready)
        self._connection, self._socket = connection, opened
        self.flush()

    def _on_ready(self, events: int) -> None:
        if events & EVENT_WRITE:
            self.flush()
        if not self._socket or not events & EVENT_READ:
            return
        try:
            if not (data := self._socket.recv(_READ_BYTES)):
                raise ConnectionError("the server has closed the connection")
            replies, self._input = _resp.parse(self._input + data)
        except _WOULD_BLOCK:
            pass
        except OSError as error:
            self._fail(redis.ConnectionError(f"{self.node}: {error}"))
        except Exception as error:  # noqa: BLE001 (later replies would reach the wrong requests)
            self._fail(error)
        else:
            for reply in replies:
                if not self._is_closed:
                    self._dispatcher.call(self._on_reply, reply)

    def _fail(self, error: Exception) -> None:
        if not self._is_closed:
            self.close()
            self._on_failure(error)

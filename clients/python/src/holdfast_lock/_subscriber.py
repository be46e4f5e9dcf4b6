"""The subscription to the channel on which the server announces turns."""

import secrets
from collections.abc import Callable
from typing import Any

from ._dispatcher import Timer, now
from ._errors import is_temporary
from ._nodes import Nodes
from ._pipeline import Pipeline, Reply, Request

_PING_INTERVAL_S = 1.0


class Subscriber(Pipeline):
    """Has a connection from `start` on, while `is_needed()`.

    `on_hint` gets the owner whose turn has come, or "" if all owners must ask again.
    """

    def __init__(
        self,
        nodes: Nodes,
        is_needed: Callable[[], bool],
        on_hint: Callable[[str], None],
        on_refusal: Callable[[], None],
    ) -> None:
        super().__init__(nodes)
        self.channel = f"holdfast_queue:{secrets.token_hex(12)}".encode()
        self.is_subscribed = False
        self._is_needed, self._on_hint, self._on_refusal = is_needed, on_hint, on_refusal
        self._was_needed = False  # since the last ping
        self._pings = Timer(nodes.dispatcher)

    def start(self) -> None:
        if not self._is_needed():
            return
        self._was_needed = True
        if not self._pings.is_set:
            self._pings.set(now() + _PING_INTERVAL_S, self._ping)
            self._subscribe()

    def close(self) -> None:
        self.is_subscribed = False
        self._pings.cancel()
        super().close()

    def _subscribe(self) -> None:
        self.send(Request((b"SUBSCRIBE", self.channel), self._on_subscription))

    def _on_subscription(self, reply: Reply) -> None:
        if not reply.error:
            self.is_subscribed = True
            self._on_hint("")
            return
        self.close()  # the waits repeat their requests, and each refusal calls `start`
        if not is_temporary(reply.error):
            self._on_refusal()

    def _ping(self) -> None:
        if not self._was_needed and not self._is_needed():
            self.close()
            return
        self._was_needed = False
        self._pings.set(now() + _PING_INTERVAL_S, self._ping)
        if not self.needs_server:
            self.send(Request((b"PING",), lambda _: None))  # a refused PING is a sign of life, too

    def _on_reply(self, value: Any) -> None:
        match value:
            case [b"message", _, owner]:
                self._on_hint(owner.decode(errors="replace"))
            case _:
                super()._on_reply(value)

    def _disconnect(self) -> None:
        super()._disconnect()
        if self.is_subscribed:
            self.is_subscribed = False
            self._subscribe()

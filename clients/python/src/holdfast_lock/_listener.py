"""The subscription to the channel on which the server announces turns."""

import secrets
from collections.abc import Callable
from functools import partial

from redis.connection import AbstractConnection
from redis.exceptions import NoPermissionError

from ._dispatcher import Timer, dispatcher, now, start_thread
from ._errors import is_temporary
from ._nodes import FAILOVER_PAUSE_S, Nodes, Visit

_PING_INTERVAL_S = 1.0


class Listener:
    """Has a connection and a thread while `is_needed()`, which that thread calls too.

    `on_hint` gets the owner whose turn has come, or "" if all owners must ask again.
    """

    def __init__(
        self,
        nodes: Nodes,
        is_needed: Callable[[], bool],
        on_hint: Callable[[str], None],
        on_refusal: Callable[[], None],
    ) -> None:
        self.channel = f"holdfast_queue:{secrets.token_hex(12)}"
        self._nodes, self._is_needed, self._on_hint, self._on_refusal = nodes, is_needed, on_hint, on_refusal
        self._is_running = self.is_subscribed = False

    def start(self) -> None:
        if self._is_running or not self._is_needed():
            return
        try:
            start_thread("listener", partial(self._run, self._nodes.current()))
        except RuntimeError:
            return  # the waits repeat their requests, and each refusal calls this again
        self._is_running = True

    def _subscribed(self) -> None:
        self.is_subscribed = True
        self._on_hint("")

    def _ended(self, visit: Visit, error: Exception | None) -> None:
        self.is_subscribed = False
        if error and is_temporary(error):
            self._nodes.failed(visit, error)
        elif error:
            self._on_refusal()
        Timer().set(now() + FAILOVER_PAUSE_S, self._restart)

    def _restart(self) -> None:
        self._is_running = False
        self.start()

    def _run(self, visit: Visit) -> None:
        try:
            connection = visit.address.connection(visit.timeout)
            try:
                self._listen(connection)
            finally:
                connection.disconnect()
        except Exception as error:  # noqa: BLE001 (the dispatcher decides)
            dispatcher.post(self._ended, visit, error)
        else:
            dispatcher.post(self._ended, visit, None)

    def _listen(self, connection: AbstractConnection) -> None:
        connection.send_command("SUBSCRIBE", self.channel)
        connection.read_response()
        dispatcher.post(self._subscribed)
        while True:
            if not connection.can_read(_PING_INTERVAL_S):
                if not self._is_needed():
                    return
                connection.send_command("PING")
            try:
                kind, *_, payload = connection.read_response()
            except NoPermissionError:
                continue  # a refused PING is a sign of life, too
            if kind == b"message":
                dispatcher.post(self._on_hint, payload.decode(errors="replace"))

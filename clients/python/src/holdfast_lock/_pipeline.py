"""Sends requests in their order, one batch at a time, and repeats them until a node replies."""

import math
import queue
from collections import deque
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from typing import Any, NamedTuple

import redis
from redis.connection import AbstractConnection

from ._dispatcher import Timer, dispatcher, now, start_thread
from ._errors import is_temporary
from ._nodes import FAILOVER_PAUSE_S, Nodes, Visit

_MAX_BATCH = 256
_IDLE_S = 30.0


class Reply(NamedTuple):
    value: Any
    error: Exception | None
    sent: float  # the server ran the request after this time
    is_repeated: bool  # the request may have run before

    @property
    def tokens(self) -> tuple[int, ...]:
        """Those that LOCK or MLOCK has granted."""
        return (self.value,) if isinstance(self.value, int) else tuple(self.value or ())


@dataclass(slots=True)
class Request:
    """A command that is safe to repeat."""

    words: Sequence[object]
    on_reply: Callable[[Reply], None]
    blocks: float = 0  # how long a healthy server may delay the reply
    expires: float = math.inf  # no attempt begins later
    attempts: int = 0
    is_in_flight: bool = False
    is_withdrawn: bool = False  # no further attempt, and no callback


class Pipeline:
    """Has one connection and one thread, and neither after some time without a request."""

    def __init__(self, nodes: Nodes) -> None:
        self._nodes = nodes
        self._queue: deque[Request] = deque()
        self._is_busy = False
        self._sender: _Sender | None = None
        self._timer = Timer()

    def send(self, request: Request) -> None:
        self._queue.append(request)
        if not self._is_busy:
            self._is_busy = True
            self._timer.cancel()
            dispatcher.post(self._send_batch)  # later, so that more requests can join

    def disconnect(self) -> None:
        """Ends the thread after the batch in flight. A later request starts another."""
        if self._sender:
            self._sender.batches.put(None)
            self._sender = None

    def _send_batch(self) -> None:
        batch: list[Request] = []
        while self._queue and len(batch) < _MAX_BATCH:
            request = self._queue.popleft()
            if not request.is_withdrawn and now() < request.expires:
                request.attempts += 1
                request.is_in_flight = True
                batch.append(request)
        if not batch:
            self._is_busy = False
            self._timer.set(now() + (0 if self._nodes.is_closed else _IDLE_S), self.disconnect)
            return
        visit = self._nodes.current()
        try:
            self._sender = self._sender or _Sender(self._deliver)
        except RuntimeError as error:  # the process cannot start a thread
            self._deliver(visit, batch, [Reply(None, error, now(), False)] * len(batch))
        else:
            self._sender.batches.put((visit, batch))

    def _deliver(self, visit: Visit, batch: list[Request], replies: list[Reply]) -> None:
        if failure := next((reply.error for reply in replies if is_temporary(reply.error)), None):
            self._nodes.failed(visit, failure)
            self._timer.set(now() + FAILOVER_PAUSE_S, self._send_batch)
        else:
            self._nodes.succeeded()
            dispatcher.post(self._send_batch)
        failed = []
        for request, reply in zip(batch, replies, strict=True):
            request.is_in_flight = False
            if failure and is_temporary(reply.error) and not self._nodes.is_hopeless(request.attempts):
                failed.append(request)
            elif not request.is_withdrawn:
                request.on_reply(reply)
        self._queue.extendleft(reversed(failed))


class _Sender:
    """The thread of a pipeline."""

    def __init__(self, deliver: Callable[[Visit, list[Request], list[Reply]], None]) -> None:
        self.batches: queue.SimpleQueue[tuple[Visit, list[Request]] | None] = queue.SimpleQueue()
        self._deliver = deliver
        self._connection: AbstractConnection | None = None
        self._visit_number = -1
        start_thread("pipeline", self._run)

    def _run(self) -> None:
        while job := self.batches.get():
            visit, batch = job
            dispatcher.post(self._deliver, visit, batch, self._exchange(visit, batch))
        self._disconnect()

    def _exchange(self, visit: Visit, batch: list[Request]) -> list[Reply]:
        replies: list[Reply] = []
        sent = now()
        try:
            if not self._connection or visit.number != self._visit_number:
                self._disconnect()
                self._connection, self._visit_number = visit.address.connection(visit.timeout), visit.number
            self._connection.send_packed_command(self._connection.pack_commands([each.words for each in batch]))
            for request in batch:
                if request.blocks:
                    self._connection.can_read(request.blocks)  # the timeout begins after this
                try:
                    replies.append(Reply(self._connection.read_response(), None, sent, request.attempts > 1))
                except redis.ResponseError as error:
                    replies.append(Reply(None, error, sent, request.attempts > 1))
        except Exception as error:  # noqa: BLE001 (the callers get it)
            self._disconnect()
            replies += [Reply(None, error, sent, True)] * (len(batch) - len(replies))
        return replies

    def _disconnect(self) -> None:
        if self._connection:
            self._connection.disconnect()
            self._connection = None

"""Sends requests in their order, without waiting for replies, and repeats them until a node replies."""

import math
from collections import deque
from collections.abc import Callable
from dataclasses import dataclass
from typing import Any

import redis

from . import _resp
from ._claim import Words
from ._dispatcher import Timer, now
from ._errors import ends_connection
from ._link import Link
from ._nodes import Nodes
from ._search import FAILOVER_PAUSE_S

_IDLE_S = 30.0
_MAX_DEFERRED_IN_FLIGHT = 256


@dataclass(slots=True)
class Reply:
    value: Any
    error: Exception | None
    sent: float  # the server ran the request after this time
    received: float
    is_repeated: bool  # the request may have run before

    @property
    def tokens(self) -> tuple[int, ...]:
        """Those that LOCK or MLOCK has granted; none unless the reply consists of integers."""
        if isinstance(value := self.value, list):
            return tuple(value) if all(isinstance(item, int) for item in value) else ()
        return (value,) if isinstance(value, int) else ()


@dataclass(slots=True)
class Request:
    """A command that is safe to repeat."""

    words: Words | Callable[[], Words]  # a function is called for each attempt
    on_reply: Callable[[Reply], None]
    blocks: float = 0  # how long a healthy server may delay the reply
    expires: float = math.inf  # no attempt begins later; only releases expire
    is_optional: bool = False  # without a working connection, it gets a nil reply instead of another attempt
    is_deferred: bool = False  # it came through a `Backlog`
    attempts: int = 0
    sent: float = 0
    is_in_flight: bool = False
    is_withdrawn: bool = False  # no further attempt, and no callback

    @property
    def is_wanted(self) -> bool:
        return not self.is_withdrawn and now() < self.expires

    def answer(self, value: Any, error: Exception | None, moment: float) -> None:
        self.is_in_flight = False
        if not self.is_withdrawn:
            self.on_reply(Reply(value, error, self.sent, moment, self.attempts > 1))


class Pipeline:
    """Has one connection, and none after some time without a request. It follows the choice of `nodes`."""

    def __init__(self, nodes: Nodes) -> None:
        self._nodes = nodes
        self._queue: deque[Request] = deque()
        self._deferred: deque[Request] = deque()
        self._in_flight: deque[Request] = deque()
        self._deferred_in_flight = 0
        self._link: Link | None = None
        self._has_replied = False  # on this link; a full server accepts a connection only to refuse it
        self._silent_since = 0.0
        self._is_flush_posted = False
        self._watchdog, self._pause = Timer(nodes.dispatcher), Timer(nodes.dispatcher)

    @property
    def needs_server(self) -> bool:
        self._queue = deque(request for request in self._queue if request.is_wanted)
        self._deferred = deque(request for request in self._deferred if request.is_wanted)
        return bool(self._queue or self._deferred or self._in_flight)

    @property
    def is_releasing(self) -> bool:
        requests = *self._in_flight, *self._queue, *self._deferred
        return any(request.expires < math.inf and request.is_wanted for request in requests)

    @property
    def is_healthy(self) -> bool:
        """Whether its connection has replied, and no further reply is overdue."""
        return self._has_replied and (not self._in_flight or now() < self._silent_since + self._nodes.patience)

    def send(self, request: Request) -> None:
        self._queue_for(request).append(request)
        self._nodes.users.add(self)
        self._flush_soon()

    def resume(self) -> None:
        """Continues after a search has ended, or the client was closed."""
        if self._link and self._link.node != self._nodes.current:
            self._disconnect()
        self._flush_soon()

    def reconnect(self) -> None:
        """Repeats the requests in flight on a new connection, after a pause."""
        self._disconnect()
        self._pause.set(now() + FAILOVER_PAUSE_S, self._flush)

    def give_up(self, error: Exception) -> None:
        """Fails the requests that wait for a connection."""
        if not self._link:
            failed = *self._queue, *self._deferred
            self._queue.clear()
            self._deferred.clear()
            for request in failed:
                request.answer(None, error, now())
            self._flush_soon()

    def close(self) -> None:
        """Drops the connection and all requests. A later request opens another."""
        self._disconnect()
        self._queue.clear()
        self._deferred.clear()
        self._nodes.users.discard(self)

    def _queue_for(self, request: Request) -> deque[Request]:
        return self._deferred if request.is_deferred else self._queue

    def _flush_soon(self) -> None:
        if not self._is_flush_posted:
            self._is_flush_posted = True
            self._nodes.dispatcher.post(self._flush)  # later, so that more requests can join

    def _flush(self) -> None:
        self._is_flush_posted = False
        if not (link := self._link or self._connect()):
            return
        moment = now()
        if not self._in_flight:
            self._silent_since = moment
            # `_watch` sets its timer again if it comes too early, so a busy pipeline rarely sets it here.
            self._watchdog.set_by(moment + self._nodes.patience, self._watch)

        while self._queue or (self._deferred and self._deferred_in_flight < _MAX_DEFERRED_IN_FLIGHT):
            if (request := (self._queue or self._deferred).popleft()).is_wanted:
                words = request.words() if callable(request.words) else request.words
                link.output += _resp.pack(words)
                request.attempts += 1
                request.sent, request.is_in_flight = moment, True
                self._in_flight.append(request)
                self._deferred_in_flight += request.is_deferred

        link.flush()
        if self._nodes.is_closed and not self.needs_server:
            self.close()

    def _connect(self) -> Link | None:
        nodes = self._nodes
        if self._pause.is_set:
            return None
        if not self.needs_server:
            nodes.users.discard(self)
            return None
        if node := nodes.choose():
            membership = nodes.membership if nodes.has_choice else None  # a single address is its own majority
            self._link = Link(nodes.dispatcher, node, nodes.timeout, membership, self._on_reply, self._on_failure)
        elif self._queue and self._queue[-1].is_optional:
            self._queue.pop().answer(None, None, now())  # a search can last for as long as the nodes are full
        return self._link

    def _disconnect(self) -> None:
        """Puts the requests in flight back into the queue."""
        if self._link:
            self._link.close()
            self._link = None
        self._watchdog.cancel()
        while self._in_flight:
            request = self._in_flight.pop()
            request.is_in_flight = False
            self._queue_for(request).appendleft(request)
        self._deferred_in_flight = 0

        if self._has_replied and self is self._nodes.main:
            self._nodes.check_holds()
        self._has_replied = False

    def _on_reply(self, value: Any) -> None:
        error = value if isinstance(value, Exception) else None
        if not self._in_flight or (error and ends_connection(error)):
            self._on_failure(error or redis.InvalidResponse("a reply without a request"))
            return

        request = self._in_flight.popleft()
        self._deferred_in_flight -= request.is_deferred
        self._silent_since = moment = now()
        self._has_replied = True
        self._nodes.succeeded(None if request.blocks else moment - request.sent)

        if self._queue or self._deferred or self._nodes.is_closed:
            self._flush_soon()
        request.answer(None if error else value, error, moment)

    def _on_failure(self, error: Exception) -> None:
        failed, self._in_flight = self._in_flight, deque()
        if failed:  # a server may close an idle connection
            self._nodes.failed(error)
            if self._has_replied:
                self._nodes.check_holds()

        hopeless: list[Request] = []
        for request in failed:
            may_repeat = not request.is_optional and self._nodes.may_repeat(error, request.attempts)
            (self._in_flight if may_repeat else hopeless).append(request)
        self.reconnect()
        for request in hopeless:
            request.answer(None, None if request.is_optional else error, now())

    def _watch(self) -> None:
        assert self._link
        moment, nodes = now(), self._nodes
        if not self._in_flight:
            # The next renewal may get no new connection, because the server is full by then.
            is_kept = self is nodes.main and nodes.holds
            if is_kept or self._queue or self._deferred or moment < self._silent_since + _IDLE_S:
                self._watchdog.set(moment + _IDLE_S, self._watch)
            else:
                self.close()
            return
        blocks = self._in_flight[0].blocks
        # Until the connection is open, the timeouts of redis-py apply.
        limit = max(self._silent_since, self._link.opened) + blocks + nodes.timeout
        if moment >= limit:
            self._on_failure(redis.TimeoutError(f"{self._link.node}: no reply in time"))
            return
        if moment >= (due := self._silent_since + blocks + nodes.patience):
            nodes.search()
            due = moment + nodes.patience
        self._watchdog.set(min(due, limit), self._watch)


class Backlog:
    """Sends requests through a pipeline in their order, but so few at a time that they hardly delay its other ones."""

    def __init__(self, pipeline: Pipeline) -> None:
        self._pipeline = pipeline

    def send(self, request: Request) -> None:
        request.is_deferred = True
        self._pipeline.send(request)


type Route = Pipeline | Backlog

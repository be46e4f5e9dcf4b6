"""The owners of a client that wait for a lock.

LOCK with QUEUE gives an owner a place and replies at once. The server publishes the owner when its turn comes, and the
same request then takes the lock. A message is only a hint: nothing but a reply grants a lock.

If the server refuses QUEUE, only the first waiter of each line asks, with BLOCK.
"""

import enum
import math
from collections import OrderedDict
from collections.abc import Callable
from concurrent.futures import Future
from functools import partial

from ._claim import Claim
from ._dispatcher import Timer, new_future, now
from ._errors import LockBusy, LockError, WaitCancelled, refuses_queue, translate
from ._hold import Hold
from ._listener import Listener
from ._nodes import Nodes
from ._pipeline import Pipeline, Reply, Request

_PLACE_TTL_S = 30
_REPEAT_S = 5.0
_ATTEMPT_S = 10.0  # the limit of `wait=0`
_FIRST_REPLY_S = 2.0  # a shorter wait is extended until its first reply
LEAVE_S = 2.0

# For a server that refuses QUEUE.
_FALLBACK_S = 60.0
_MAX_BLOCKED = 4
_POLL_S = 0.1
BLOCK_MS = 1000


class Method(enum.Enum):
    """How a request waits."""

    TRY = enum.auto()  # not at all
    QUEUE = enum.auto()
    BLOCK = enum.auto()  # on a connection of its own
    POLL = enum.auto()  # with the shortest BLOCK, which keeps the place


class Waiter:
    """Has at most one request under way."""

    def __init__(self, claim: Claim, wait: float) -> None:
        self.claim, self.wait, self.since = claim, wait, now()
        self.outcome: Future[Hold] = new_future()
        self.pending: Request | None = None
        self.method = Method.TRY  # of the last request
        self.via: Pipeline | None = None  # of the last request
        self.again: Pipeline | None = None  # where to ask once more, because a hint has overtaken the reply
        self.was_refused = False
        self.repetition, self.limit = Timer(), Timer()


class Waits:
    def __init__(self, nodes: Nodes, urgent: Pipeline, new_hold: Callable[[Claim, Reply], Hold]) -> None:
        self._nodes, self._urgent, self._new_hold = nodes, urgent, new_hold
        self._ordinary = Pipeline(nodes)
        self._spare = [Pipeline(nodes) for _ in range(_MAX_BLOCKED)]
        self._by_owner: dict[str, Waiter] = {}  # oldest first, as is each line
        self._lines: dict[object, OrderedDict[Waiter, None]] = {}
        self._fallback_until = -math.inf
        self._listener = Listener(nodes, self._needs_hints, self._on_hint, self._fall_back)

    def add(self, waiter: Waiter) -> None:
        if self._nodes.is_closed:
            waiter.outcome.set_exception(WaitCancelled(f"{waiter.claim}: the client is closed"))
            return
        self._by_owner[waiter.claim.owner] = waiter
        self._lines.setdefault(waiter.claim.line, OrderedDict())[waiter] = None
        waiter.limit.set(waiter.since + (waiter.wait or _ATTEMPT_S), partial(self._on_limit, waiter))
        self._ask(waiter, self._ordinary)

    def cancel(self, waiter: Waiter) -> None:
        if waiter.claim.owner in self._by_owner:
            self._fail(waiter, WaitCancelled(str(waiter.claim)))

    def close(self) -> None:
        for waiter in reversed(list(self._by_owner.values())):
            self.cancel(waiter)
        for pipeline in (self._ordinary, *self._spare):
            pipeline.disconnect()

    def anticipate_turn(self, released: Claim) -> None:
        """Asks for the likely successor. If that travels with the release, the hand-over costs one commit, not two."""
        # Without a subscription, older places may have ended, and the successor would overtake them.
        if (successor := self._first(released)) and (self._listener.is_subscribed or self._is_falling_back()):
            self._ask(successor, self._urgent)

    def _ask(self, waiter: Waiter, via: Pipeline) -> None:
        """Sends the request of the waiter, now or after the reply that is under way."""
        if waiter.pending and waiter.pending.is_in_flight:
            waiter.again = self._urgent if waiter.again is self._urgent else via
            return
        if waiter.pending and not (via is self._urgent and waiter.via is self._ordinary):
            return
        self._settle(waiter)
        how: tuple[str | int, ...]
        if waiter.wait == 0:
            waiter.method, how = Method.TRY, ()
        elif not self._is_falling_back():
            waiter.method, how = Method.QUEUE, ("QUEUE", 1000 * _PLACE_TTL_S, self._listener.channel)
        elif waiter is not self._first(waiter.claim):
            self._repeat_after(waiter, _REPEAT_S)
            return
        elif self._spare:
            waiter.method, how, via = Method.BLOCK, ("BLOCK", BLOCK_MS), self._spare.pop()
        else:
            waiter.method, how, via = Method.POLL, ("BLOCK", 1), self._ordinary
        blocks = BLOCK_MS / 1000 if waiter.method is Method.BLOCK else 0
        waiter.pending, waiter.via = Request(waiter.claim.lock(*how), partial(self._on_reply, waiter), blocks), via
        via.send(waiter.pending)

    def _on_reply(self, waiter: Waiter, reply: Reply) -> None:
        claim, again = waiter.claim, waiter.again
        self._settle(waiter)
        if waiter.method is Method.QUEUE and refuses_queue(reply.error):
            self._fallback_until = now() + _FALLBACK_S
            self._ask(waiter, self._ordinary)
        elif reply.error:
            self._fail(waiter, translate(reply.error, str(claim)))
        elif not reply.tokens:
            self._on_refusal(waiter, again)
        elif now() - reply.sent < claim.ttl / 3:
            self._remove(waiter)
            waiter.outcome.set_result(self._new_hold(claim, reply))
        else:
            self._ask(waiter, self._urgent)  # little of the lease may be left, and this renews it

    def _on_refusal(self, waiter: Waiter, again: Pipeline | None) -> None:
        waiter.was_refused = True
        if waiter.method is Method.TRY:
            self._remove(waiter)
            waiter.outcome.set_exception(LockBusy(str(waiter.claim)))
        elif now() >= waiter.since + waiter.wait:
            self._on_limit(waiter)
        elif again or waiter.method is Method.BLOCK:
            self._ask(waiter, again or self._ordinary)
        else:
            self._repeat_after(waiter, _POLL_S if waiter.method is Method.POLL else self._repeat_pause())
        self._listener.start()

    def _on_limit(self, waiter: Waiter) -> None:
        if self._nodes.failure is None and (waiter.was_refused or (waiter.wait and self._is_falling_back())):
            self._fail(waiter, LockBusy(str(waiter.claim)))
        elif self._nodes.failure is None and now() < waiter.since + _FIRST_REPLY_S:
            waiter.limit.set(waiter.since + _FIRST_REPLY_S, partial(self._on_limit, waiter))
        else:
            self._fail(waiter, self._nodes.unavailable(str(waiter.claim)))

    def _on_hint(self, owner: str) -> None:
        if waiter := self._by_owner.get(owner):
            self._ask(waiter, self._urgent)
        elif not owner:
            for waiter in self._by_owner.values():
                self._ask(waiter, self._ordinary)

    def _fail(self, waiter: Waiter, error: LockError) -> None:
        """Gives up the place, or the lock that was granted meanwhile. Then the waiter gets the error."""

        def report(_: Reply | None = None) -> None:
            waiter.limit.cancel()
            if not waiter.outcome.done():
                waiter.outcome.set_exception(error)

        if waiter.via:
            words, expires = waiter.claim.unlock(), now() + max(_PLACE_TTL_S, waiter.claim.ttl)
            if waiter.method is Method.BLOCK:
                self._urgent.send(Request(words, lambda _: None, expires=expires))  # ends the blocked request
            # In the same pipeline, UNLOCK cannot overtake the last LOCK.
            waiter.via.send(Request(words, report, expires=expires))
        self._remove(waiter)
        waiter.limit.set(now() + (LEAVE_S if waiter.via and not self._nodes.failure else 0), report)

    def _remove(self, waiter: Waiter) -> None:
        claim, was_first = waiter.claim, waiter is self._first(waiter.claim)
        self._settle(waiter)
        waiter.limit.cancel()
        del self._by_owner[claim.owner], self._lines[claim.line][waiter]
        if not (successor := self._first(claim)):
            del self._lines[claim.line]
        elif was_first and (waiter.method is not Method.QUEUE or self._is_falling_back()):
            self._ask(successor, self._ordinary)

    def _settle(self, waiter: Waiter) -> None:
        """Ends the pending request, and what was planned after it."""
        if waiter.pending and waiter.via:
            waiter.pending.is_withdrawn = True
            if waiter.method is Method.BLOCK:
                self._spare.insert(0, waiter.via)
        waiter.pending = waiter.again = None
        waiter.repetition.cancel()

    def _repeat_after(self, waiter: Waiter, pause: float) -> None:
        waiter.repetition.set(now() + pause, partial(self._ask, waiter, self._ordinary))

    def _repeat_pause(self) -> float:
        """Above 1,000 waits the repetitions slow down, so that new requests do not wait for them."""
        return min(_REPEAT_S * max(len(self._by_owner) / 1000, 1), _PLACE_TTL_S / 2)

    def _first(self, claim: Claim) -> Waiter | None:
        return next(iter(self._lines.get(claim.line, ())), None)

    def _fall_back(self) -> None:
        self._fallback_until = now() + _FALLBACK_S
        self._on_hint("")

    def _is_falling_back(self) -> bool:
        return now() < self._fallback_until

    def _needs_hints(self) -> bool:
        return bool(self._by_owner) and not self._is_falling_back()

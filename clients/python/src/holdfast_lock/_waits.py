"""The owners of a client that wait for a lock.

LOCK with QUEUE gives an owner a place and replies at once. The server publishes the owner when its turn comes, and the
same request then takes the lock. A message is only a hint: nothing but a reply grants a lock.

That costs two commits for a hand-over, and BLOCK costs one. So the first waiter of a line repeats its request once with
a short BLOCK.

If the server refuses QUEUE, only the first waiter of each line asks, with BLOCK.
"""

import math
from collections import OrderedDict
from functools import partial
from typing import TYPE_CHECKING

from ._claim import Claim, Words
from ._dispatcher import now
from ._errors import LockError, WaitCancelled, refuses_queue, translate
from ._pipeline import Backlog, Pipeline, Reply, Request, Route
from ._sightings import SIGHTING_S, Sightings
from ._subscriber import Subscriber
from ._waiter import Method, Waiter

if TYPE_CHECKING:
    from ._session import Session

_PLACE_TTL_S = 30
_REPEAT_S = 5.0
ATTEMPT_S = 10.0  # the limit of `wait=0`
_FIRST_REPLY_S = 1.0  # a shorter wait is extended until its first reply
_LATE_TIMER_S = 0.1  # shows that the process could not run

_MAX_BLOCKED = 4
_MIN_BLOCK_MS = 10
BLOCK_MS = 1000

# For a server that refuses QUEUE.
_FALLBACK_S = 60.0
_POLL_S = 0.1


class Waits:
    def __init__(self, session: Session) -> None:
        self.by_owner: dict[str, Waiter] = {}  # oldest first, as is each line
        self._session, self._nodes = session, session.nodes
        self._urgent, self._ordinary = session.urgent, session.ordinary
        self._polls = Backlog(Pipeline(self._nodes))  # even the shortest BLOCK would delay renewals
        self._spare: list[Route] = [Pipeline(self._nodes) for _ in range(_MAX_BLOCKED)]
        self._lines: dict[tuple[Words, Words], OrderedDict[Waiter, None]] = {}  # by keys and mode
        self._fallback_until = -math.inf
        self._sightings = Sightings(session.dispatcher, self._ordinary)
        self._subscriber = Subscriber(self._nodes, self._needs_hints, self._on_hint, self._fall_back)
        self._queue_option = b"QUEUE", b"%d" % (1000 * _PLACE_TTL_S), self._subscriber.channel

    def add(self, waiter: Waiter) -> None:
        claim = waiter.claim
        self.by_owner[claim.owner] = waiter
        self._lines.setdefault((claim.encoded_keys, claim.mode), OrderedDict())[waiter] = None
        if waiter.wait == 0:
            self._set_limit(waiter, waiter.since + ATTEMPT_S)
        elif waiter.wait < math.inf:
            early = waiter.since + waiter.wait - min(SIGHTING_S, waiter.wait / 2)
            waiter.timeout_timer.set(early, partial(self._approach_limit, waiter))
        self._ask(waiter, self._ordinary)

    def cancel(self, waiter: Waiter) -> None:
        if waiter.claim.owner in self.by_owner:
            self._fail(waiter, WaitCancelled(str(waiter.claim)))

    def cancel_all(self, spares_nested: bool) -> None:
        for waiter in reversed(list(self.by_owner.values())):
            if not (spares_nested and waiter.is_inside_hold):
                self._fail(waiter, WaitCancelled(f"{waiter.claim}: the client is closed"))

    def close(self) -> None:
        self.cancel_all(spares_nested=False)
        self._subscriber.close()

    def anticipate_turn(self, released: Claim) -> None:
        """Asks for the likely successor. If that travels with the release, the hand-over costs one commit, not two."""
        # Without a subscription, older places may have ended, and the successor would overtake them.
        if (successor := self._first(released)) and (self._subscriber.is_subscribed or self._is_falling_back()):
            self._ask(successor, self._urgent)

    def _ask(self, waiter: Waiter, via: Route) -> None:
        """Sends the request of the waiter, now or after the reply that is under way."""
        if waiter.pending and waiter.pending.is_in_flight:
            waiter.retry_route = self._urgent if waiter.retry_route is self._urgent else via
            return
        if waiter.pending and not (via is self._urgent and waiter.route is self._ordinary):
            return
        self._settle(waiter)
        if waiter.wait == 0:
            self._send(waiter, via, Method.TRY, ())
        elif not self._is_falling_back():
            self._send(waiter, via, Method.QUEUE, self._queue_option)
        elif waiter is not self._first(waiter.claim):
            self._repeat_after(waiter, _REPEAT_S)
        elif self._spare:
            self._block(waiter, BLOCK_MS)
        else:
            self._send(waiter, self._polls, Method.POLL, (b"BLOCK", b"1"))

    def _block(self, waiter: Waiter, block_ms: int) -> None:
        waiter.has_blocked = True
        self._send(waiter, self._spare.pop(), Method.BLOCK, (b"BLOCK", b"%d" % block_ms), blocks=block_ms / 1000)

    def _send(self, waiter: Waiter, via: Route, method: Method, how: Words, blocks: float = 0) -> None:
        waiter.route = via
        waiter.method = method
        waiter.pending = Request(waiter.claim.lock(how, waiter.claim.ttl), partial(self._on_reply, waiter), blocks)
        # If a full server refuses the spare connection, the waiter continues with QUEUE.
        waiter.pending.is_optional = method is Method.BLOCK and not self._is_falling_back()
        via.send(waiter.pending)

    def _short_block_ms(self, waiter: Waiter) -> int:
        """0 if the waiter should not block. After a holder of this client, `anticipate_turn` saves the commit."""
        claim = waiter.claim
        if waiter.has_blocked or waiter is not self._first(claim) or claim.keys in self._session.held_keys:
            return 0
        block_ms = int(min(BLOCK_MS, 1000 * claim.ttl / 4, 1000 * waiter.time_left / 2))
        return block_ms if self._spare and block_ms >= _MIN_BLOCK_MS else 0

    def _on_reply(self, waiter: Waiter, reply: Reply) -> None:
        claim = waiter.claim
        retry_route = waiter.retry_route
        self._settle(waiter)
        if reply.error and waiter.method is Method.QUEUE and refuses_queue(reply.error):
            self._fallback_until = now() + _FALLBACK_S
            self._ask(waiter, self._ordinary)
        elif reply.error:
            self._fail(waiter, translate(reply.error, str(claim)))
        elif reply.value is None:
            self._on_refusal(waiter, retry_route)
        elif len(reply.tokens) != len(claim.keys):
            self._fail(waiter, LockError(f"{claim}: unexpected reply {reply.value!r}"))
        elif reply.received - reply.sent < claim.ttl / 3:
            self._session.grant(waiter, reply)
            self._remove(waiter)
        else:
            self._ask(waiter, self._urgent)  # little of the lease may be left, and this renews it

    def _on_refusal(self, waiter: Waiter, retry_route: Route | None) -> None:
        waiter.was_refused = True
        if waiter.method is Method.TRY:
            self._remove(waiter)
            self._session.refuse(waiter, waiter.busy())
        elif waiter.time_left <= 0:
            self._fail(waiter, waiter.busy())
        elif block_ms := self._short_block_ms(waiter):
            self._block(waiter, block_ms)
        elif retry_route or waiter.method is Method.BLOCK:
            self._ask(waiter, retry_route or self._ordinary)
        else:
            self._repeat_after(waiter, _POLL_S if waiter.method is Method.POLL else self._repeat_pause())
        self._subscriber.start()

    def _approach_limit(self, waiter: Waiter) -> None:
        if waiter.was_refused:
            waiter.sightings = self._sightings.of(waiter.claim)
        self._set_limit(waiter, waiter.since + waiter.wait)

    def _set_limit(self, waiter: Waiter, deadline: float) -> None:
        waiter.timeout_timer.set(deadline, partial(self._on_limit, waiter, deadline))

    def _on_limit(self, waiter: Waiter, deadline: float) -> None:
        if self._nodes.failure is None and (waiter.was_refused or (waiter.wait and self._is_falling_back())):
            self._fail(waiter, waiter.busy())
        elif not waiter.was_refused and now() < waiter.since + _FIRST_REPLY_S:
            self._set_limit(waiter, waiter.since + _FIRST_REPLY_S)
        elif not waiter.was_refused and not waiter.was_extended and now() > deadline + _LATE_TIMER_S:
            waiter.was_extended = True
            self._set_limit(waiter, now() + _FIRST_REPLY_S)
        else:
            self._fail(waiter, self._nodes.unavailable(str(waiter.claim)))

    def _on_hint(self, owner: str) -> None:
        if waiter := self.by_owner.get(owner):
            self._ask(waiter, self._urgent)
        elif not owner:
            for waiter in self.by_owner.values():
                self._ask(waiter, self._ordinary)

    def _fail(self, waiter: Waiter, error: LockError) -> None:
        """Gives up the place, or the lock that was granted meanwhile. The caller does not wait for the reply."""
        if waiter.route:
            words, expires = waiter.claim.unlock(), now() + max(_PLACE_TTL_S, waiter.claim.ttl)
            if waiter.method is Method.BLOCK:
                self._urgent.send(Request(words, lambda _: None, expires=expires))  # ends the blocked request
            # In the same pipeline, UNLOCK cannot overtake the last LOCK.
            waiter.route.send(Request(words, lambda _: None, expires=expires))
        self._settle(waiter)
        self._remove(waiter)
        self._nodes.dispatcher.post(self._session.refuse, waiter, error)  # after the pipeline has written UNLOCK

    def _remove(self, waiter: Waiter) -> None:
        """Call `_settle` first."""
        claim = waiter.claim
        waiter.timeout_timer.cancel()
        line = self._lines[claim.encoded_keys, claim.mode]
        was_first = waiter is next(iter(line))
        del self.by_owner[claim.owner], line[waiter]

        if not line:
            del self._lines[claim.encoded_keys, claim.mode]
        elif was_first and ((successor := next(iter(line))).method is not Method.QUEUE or self._is_falling_back()):
            self._ask(successor, self._ordinary)

    def _settle(self, waiter: Waiter) -> None:
        """Ends the pending request, and what was planned after it."""
        if waiter.pending and waiter.route:
            waiter.pending.is_withdrawn = True
            if waiter.method is Method.BLOCK:
                # An open and free connection is used again first, and one that still blocks last.
                self._spare.insert(0 if waiter.pending.is_in_flight else len(self._spare), waiter.route)
        waiter.pending = waiter.retry_route = None
        waiter.repeat_timer.cancel()

    def _repeat_after(self, waiter: Waiter, pause: float) -> None:
        waiter.repeat_timer.set(now() + pause, partial(self._ask, waiter, self._ordinary))

    def _repeat_pause(self) -> float:
        """Above 1,000 waits the repetitions slow down, so that new requests do not wait for them."""
        return min(_REPEAT_S * max(len(self.by_owner) / 1000, 1), _PLACE_TTL_S / 2)

    def _first(self, claim: Claim) -> Waiter | None:
        return next(iter(self._lines.get((claim.encoded_keys, claim.mode), ())), None)

    def _fall_back(self) -> None:
        self._fallback_until = now() + _FALLBACK_S
        self._on_hint("")

    def _is_falling_back(self) -> bool:
        return now() < self._fallback_until

    def _needs_hints(self) -> bool:
        return bool(self.by_owner) and not self._is_falling_back()

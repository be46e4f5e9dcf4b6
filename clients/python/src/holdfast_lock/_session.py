"""The connections, waits and holds of one client in one process."""

import atexit
import os
import socket
from collections.abc import Callable, Sequence
from functools import partial

from ._addresses import Address, encoder_of
from ._claim import Claim, Key, Words
from ._dispatcher import Dispatcher, Timer, now
from ._errors import LockError, LockLost, LossReason, WaitCancelled, translate
from ._events import EventKind, Listener, LockEvent
from ._flag import Flag, Outcome
from ._hold import Hold
from ._nodes import Nodes
from ._pipeline import Backlog, Pipeline, Reply, Request
from ._waiter import Waiter
from ._waits import ATTEMPT_S, Waits

DEFAULT_TIMEOUT_S = 2.0
_CLEAN_UP_S = 1.0
_SWEEP_S = 0.25  # for each 1,000 waits and holds
_POLL_S = 0.02

# Those with waits, holds or releases under way.
_busy: set[Session] = set()


class Session:
    """Post its methods to the dispatcher."""

    def __init__(
        self, dispatcher: Dispatcher, addresses: Sequence[Address], timeout: float, listener: Listener | None = None
    ) -> None:
        self.dispatcher, self.warn, self._listener = dispatcher, dispatcher.reporter.warn, listener
        self.holds: set[Hold] = set()  # the active ones
        self.held_keys: dict[tuple[Key, ...], int] = {}  # how many of them have these keys
        self.nodes = Nodes(dispatcher, addresses, timeout, self.holds)
        self.encode = encoder_of(addresses[0])
        self.process = f"{socket.gethostname()}:{os.getpid()}"  # the start of each owner

        # Both use one connection, so a client that could ask for a lock can also renew it.
        self.urgent = Pipeline(self.nodes)  # for renewals, releases, and the requests whose turn has come
        self.ordinary = Backlog(self.urgent)
        self.nodes.main = self.urgent

        self.waits = Waits(self)
        self._sweeps = Timer(dispatcher)
        self._accepts_requests = True
        self._has_closed_holds = False

    def begin(self, waiter: Waiter) -> None:
        self._keep_sweeping()
        if self._accepts_requests or waiter.is_inside_hold:
            self.waits.add(waiter)
        else:
            self.refuse(waiter, WaitCancelled(f"{waiter.claim}: the client is closed"))

    def grant(self, waiter: Waiter, reply: Reply) -> None:
        claim = waiter.claim
        waiter.hold = hold = Hold(self, claim, waiter.caller, reply)
        self.holds.add(hold)
        self.held_keys[claim.keys] = self.held_keys.get(claim.keys, 0) + 1
        self.tell("granted", claim, reply.received - waiter.since)
        waiter.outcome.resolve(hold)

    def refuse(self, waiter: Waiter, error: LockError) -> None:
        if not waiter.outcome.is_set():
            self.tell("refused", waiter.claim, now() - waiter.since, error)
            waiter.outcome.resolve(error)

    def remove(self, hold: Hold) -> None:
        self.holds.remove(hold)
        if others := self.held_keys.pop(hold.claim.keys) - 1:
            self.held_keys[hold.claim.keys] = others

    def abandon(self, waiter: Waiter) -> None:
        """Ends a wait whose caller has left, or releases the lock that was granted meanwhile."""
        if waiter.hold:
            waiter.hold.release()
        else:
            self.waits.cancel(waiter)

    def query(self, words: Words, subject: str, outcome: Outcome[Reply | LockError]) -> None:
        """Sends a command that changes nothing."""

        def finish(result: Reply | LockError) -> None:
            request.is_withdrawn = True
            limit.cancel()
            outcome.resolve(result)

        request = Request(words, lambda reply: finish(translate(reply.error, subject) if reply.error else reply))
        limit = Timer(self.dispatcher)
        limit.set(now() + ATTEMPT_S, lambda: finish(self.nodes.unavailable(subject)))
        self.ordinary.send(request)

    def tell(self, kind: EventKind, claim: Claim, duration: float, error: LockError | None = None) -> None:
        if self._listener is not None:
            reason = error.reason if isinstance(error, LockLost) else None
            event = LockEvent(kind, claim.keys, claim.owner, duration, reason, error)
            self.dispatcher.reporter.post(partial(self._listener, event))

    def drain(self, limit: float, outcome: Outcome[bool]) -> None:
        def finish() -> None:
            self.close()
            self.clean_up(partial(outcome.resolve, not self._has_closed_holds))

        self._accepts_requests = False
        self.waits.cancel_all(spares_nested=True)
        self._when(lambda: not self.holds, now() + limit, finish)

    def close(self) -> None:
        self._accepts_requests = False
        self._has_closed_holds |= bool(self.holds)
        self.waits.close()
        for hold in list(self.holds):
            hold.lose(LossReason.CLOSED)
        self.nodes.close()

    def clean_up(self, then: Callable[[], None]) -> None:
        """Gives releases, log records and events a moment to arrive."""
        self._inspect_callers()
        self._when(lambda: not self._is_cleaning_up(), now() + _CLEAN_UP_S, then)

    def _when(self, condition: Callable[[], bool], deadline: float, then: Callable[[], None]) -> None:
        if condition() or now() >= deadline:
            then()
        else:
            Timer(self.dispatcher).set(now() + _POLL_S, partial(self._when, condition, deadline, then))

    def _is_cleaning_up(self) -> bool:
        return self.dispatcher.reporter.is_busy or any(user.is_releasing for user in self.nodes.users)

    def _keep_sweeping(self) -> None:
        if not self._sweeps.is_set:
            _busy.add(self)
            self.dispatcher.failure_handlers.add(self._recover)
            count = len(self.holds) + len(self.waits.by_owner)
            self._sweeps.set(now() + _SWEEP_S * max(count / 1000, 1), self._sweep)

    def _sweep(self) -> None:
        if self.holds or self.waits.by_owner or self._is_cleaning_up():
            self._keep_sweeping()
            self._inspect_callers()
        else:
            _busy.discard(self)
            self.dispatcher.failure_handlers.discard(self._recover)

    def _inspect_callers(self) -> None:
        for waiter in list(self.waits.by_owner.values()):
            if waiter.caller.is_gone:
                self.waits.cancel(waiter)
            elif warning := waiter.take_warning():
                self.warn("%s: %s", waiter.claim, warning)
        for hold in list(self.holds):
            if hold.caller.is_gone:
                if not hold.caller.has_left:
                    self.warn("%s: released, because its block was interrupted or its event loop is closed", hold.claim)
                hold.release()
            elif warning := hold.caller.take_warning(hold.claim.ttl):
                self.warn("%s: %s; the lock is still renewed", hold.claim, warning)

    def _recover(self, cause: BaseException) -> None:
        """Fails the waits, which their callers then abandon. Holds continue."""
        for user in list(self.nodes.users):
            user.reconnect()  # if a reply was dropped, the later ones would reach the wrong requests
        self.nodes.check_holds()  # the failed callback may have been the timer of a hold, and this sets it again
        for waiter in self.waits.by_owner.values():
            error = LockError(f"{waiter.claim}: internal error: {cause!r}")
            error.__cause__ = cause
            self.refuse(waiter, error)


@atexit.register
def _clean_up_at_exit() -> None:
    """A wait that was interrupted leaves its queue in the background, also if the program then ends."""
    deadline = now() + _CLEAN_UP_S
    for session in _busy.copy():
        if not session.dispatcher.is_inherited and not session.nodes.failure:
            done = Flag()
            session.dispatcher.post(session.clean_up, done.set)
            done.wait(deadline - now())


def _lose_inherited_holds() -> None:
    """A forked child renews no lock of its parent."""
    for session in _busy:
        for hold in session.holds:
            hold.lost.set_without_waking()


if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=_lose_inherited_holds)

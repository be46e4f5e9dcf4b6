"""The lease of a granted lock: its renewals, its loss and its release."""

import threading
from concurrent.futures import Future

from ._claim import Claim
from ._dispatcher import Timer, new_future, now
from ._errors import LockError, LockLost, is_wrong_type, translate
from ._nodes import Nodes
from ._pipeline import Pipeline, Reply, Request

_RENEWAL_PAUSE_S = 0.1  # after an error


class Hold:
    """Any thread may read the public attributes. The hold is in `active` for as long as it is renewed."""

    def __init__(self, claim: Claim, grant: Reply, nodes: Nodes, pipeline: Pipeline, active: set["Hold"]) -> None:
        self.claim, self.tokens = claim, grant.tokens
        self.lost = threading.Event()
        self.loss: Future[None] = new_future()  # the same signal, for asyncio
        self.released: Future[LockError | None] = new_future()
        self._nodes, self._pipeline, self._active = nodes, pipeline, active
        self._renewal: Request | None = None
        self._renewal_timer, self._limit = Timer(), Timer()
        self._is_releasing = False
        active.add(self)
        self._confirm(grant.sent)

    @property
    def is_active(self) -> bool:
        return self in self._active

    def lose(self) -> None:
        if self.is_active:
            self._stop()
            self.lost.set()
            self.loss.set_result(None)

    def release(self, limit: float) -> None:
        """`released` gets its result within `limit` seconds. The attempts continue for one lease."""
        if self._is_releasing:
            return
        self._is_releasing = True
        if now() >= self.deadline:
            self.lose()
        self._stop()
        self._pipeline.send(Request(self.claim.unlock(), self._on_unlock, expires=now() + self.claim.ttl))
        self._limit.set(now() + limit, lambda: self._report(self._nodes.unavailable(str(self.claim))))

    def _confirm(self, sent: float) -> None:
        # The lease began after the request was sent. The last tenth is for stopping the work, and for clock drift.
        self.deadline = sent + 0.9 * self.claim.ttl
        self._limit.set(self.deadline, self.lose)
        self._renewal_timer.set(sent + self.claim.ttl / 3, self._renew)

    def _renew(self) -> None:
        self._renewal = Request(self.claim.lock("XX"), self._on_renewal)
        self._pipeline.send(self._renewal)

    def _on_renewal(self, reply: Reply) -> None:
        if reply.tokens == self.tokens:
            self._confirm(reply.sent)
        elif not reply.error or is_wrong_type(reply.error):
            self.lose()
        else:
            self._renewal_timer.set(now() + _RENEWAL_PAUSE_S, self._renew)

    def _stop(self) -> None:
        self._active.discard(self)
        self._renewal_timer.cancel()
        self._limit.cancel()
        if self._renewal:
            self._renewal.is_withdrawn = True

    def _on_unlock(self, reply: Reply) -> None:
        if reply.error and not is_wrong_type(reply.error):
            self._report(translate(reply.error, str(self.claim)))
        # If the request was repeated, its first attempt may have released the keys.
        elif reply.error or (reply.value != len(self.tokens) and not reply.is_repeated):
            self._report(LockLost(str(self.claim)))
        else:
            self._report(None)

    def _report(self, error: LockError | None) -> None:
        self._limit.cancel()
        if not self.released.done():
            self.released.set_result(LockLost(str(self.claim)) if self.lost.is_set() else error)

"""The lease of a granted lock: its renewals, its loss and its release."""

import math
from typing import TYPE_CHECKING

from ._caller import Caller
from ._claim import Claim, Words
from ._dispatcher import Timer, now
from ._errors import LockError, LockLost, LossReason, is_denial, is_wrong_type, loss, translate
from ._flag import Flag, Outcome
from ._pipeline import Reply, Request

if TYPE_CHECKING:
    from ._session import Session

RELEASE_S = 5.0
_RENEWAL_PAUSE_S = 0.1  # after an error


class Hold:
    """Any thread may read the public attributes and properties."""

    def __init__(self, session: Session, claim: Claim, caller: Caller, grant: Reply) -> None:
        self.claim, self.caller, self.tokens = claim, caller, grant.tokens
        self.is_active = True  # neither lost nor released
        self.lost = Flag()
        self.reason: LossReason | None = None
        self.released: Outcome[LockError | None] = Outcome()
        self._session, self._granted = session, grant.received
        self._lease = claim.ttl  # of the latest request
        # Whether that lease lasts to the longest hold. After a BLOCK it does not, because it counts from the request.
        self._reaches_end = self._granted + claim.hold_at_most <= grant.sent + claim.ttl + claim.ttl / 50
        self._renewal: Request | None = None
        self._confirmation: Flag | None = None
        # For the next renewal, for the deadline while a renewal is under way, and at last for the release.
        self._timer = Timer(session.dispatcher)
        self._is_releasing = False
        self._confirm(grant.sent)

    @property
    def is_valid(self) -> bool:
        return self.is_active and now() < self.deadline

    @property
    def is_renewal_due(self) -> bool:
        return not self._is_last_lease and now() >= self._confirmed + self.claim.ttl / 3

    @property
    def expiry_reason(self) -> LossReason:
        """Why the deadline has passed."""
        if self._is_last_lease:
            return LossReason.LONGEST_HOLD
        if self._was_denied:
            return LossReason.NO_RIGHT
        if not self._began_in_time or now() > self.deadline + self.claim.ttl / 3:
            return LossReason.BLOCKED
        return LossReason.NO_SERVER

    def await_renewal(self, done: Flag) -> None:
        """Sets `done` when the renewal that is due has succeeded, or the hold has ended."""
        if self.is_active and self.is_renewal_due:
            self._confirmation = done
        else:
            done.set()

    def renew_now(self) -> None:
        """Renews the lease before that is due, unless a renewal is under way."""
        if not self._renewal:
            self._renew()

    def lose(self, reason: LossReason) -> None:
        if self.is_active:
            self.reason = reason
            self._stop()
            self._tell_loss(loss(self.claim, reason))
            self.lost.set()

    def release(self) -> None:
        """`released` gets its result within `RELEASE_S`. The attempts continue for one lease."""
        if self._is_releasing:
            return
        self._is_releasing = True
        self._ended = moment = now()
        if moment >= self.deadline:
            self._expire()
        stays = self.is_active and self.caller.handle and self._granted + self.claim.hold_at_least - moment >= 0.001
        if self.is_active:
            self._stop()
        self._timer.set(moment + RELEASE_S, self._on_release_timeout)
        if stays:
            self._keep()
        else:
            self._session.urgent.send(Request(self.claim.unlock(), self._on_unlock, expires=moment + self.claim.ttl))
            self._session.waits.anticipate_turn(self.claim)

    def _confirm(self, sent: float) -> None:
        # The lease began after the request was sent. The last tenth is for stopping the work, and for clock drift.
        self._confirmed, self.deadline = sent, sent + self._lease - self.claim.ttl / 10
        self._is_last_lease = self._reaches_end
        self._was_denied = self._began_in_time = False
        self._renew_at(math.inf if self._is_last_lease else sent + self.claim.ttl / 3)
        if self._confirmation:
            self._confirmation.set()

    def _renew_at(self, moment: float) -> None:
        if moment < self.deadline:
            self._timer.set(moment, self._renew)
        else:
            self._timer.set(self.deadline, self._expire)

    def _is_late(self) -> bool:
        return now() > self._confirmed + 2 * self.claim.ttl / 3

    def _renew(self) -> None:
        if not self.caller.handle and not (self._confirmation and not self._confirmation.is_set()):
            # The caller has not seen the grant, and may never run again. Unless it comes, the lease ends the lock.
            self._renew_at(now() + min(_RENEWAL_PAUSE_S, self.claim.ttl / 30))
            return
        self._timer.set(self.deadline, self._expire)
        self._began_in_time |= not self._is_late()
        self._renewal = Request(self._renewal_words, self._on_renewal)
        self._session.urgent.send(self._renewal)

    def _renewal_words(self) -> Words:
        rest = self._granted + self.claim.hold_at_most - now()
        self._lease, self._reaches_end = min(self.claim.ttl, rest), rest <= self.claim.ttl
        return self.claim.lock((b"XX",), self._lease)

    def _on_renewal(self, reply: Reply) -> None:
        self._renewal = None
        if reply.tokens == self.tokens:
            if self._is_late():
                message = "%s: late renewal, after %.1f s of a lease of %g s"
                self._session.warn(message, self.claim, now() - self._confirmed, self.claim.ttl)
            self._confirm(reply.sent)
        elif not reply.error or is_wrong_type(reply.error):
            self.lose(LossReason.DELETED if self.is_valid else self.expiry_reason)
        else:
            self._was_denied = is_denial(reply.error)
            self._renew_at(now() + _RENEWAL_PAUSE_S)

    def _expire(self) -> None:
        self.lose(self.expiry_reason)

    def _stop(self) -> None:
        self.is_active = False
        self._timer.cancel()
        if self._renewal:
            self._renewal.is_withdrawn = True
        if self._confirmation:
            self._confirmation.set()
        self._session.remove(self)

    def _tell_loss(self, error: LockLost) -> None:
        self._session.warn("%s", error)
        self._session.tell("lost", self.claim, now() - self._granted, error)

    def _rest_of_shortest_hold(self) -> float:
        return self._granted + self.claim.hold_at_least - now()

    def _keep(self) -> None:
        """Lets the lease end with the shortest hold. In the pipeline of the renewals, it overtakes none of them."""

        def words() -> Words:
            return self.claim.lock((b"XX",), self._rest_of_shortest_hold()) + (b"FINAL",)

        self._session.urgent.send(Request(words, self._on_kept, expires=now() + self.claim.ttl))

    def _on_kept(self, reply: Reply) -> None:
        may_have_ended = reply.is_repeated and self._rest_of_shortest_hold() <= 0
        self._on_release(reply.error, reply.tokens == self.tokens or may_have_ended)

    def _on_unlock(self, reply: Reply) -> None:
        # If the request was repeated, its first attempt may have released the keys.
        self._on_release(reply.error, reply.value == len(self.tokens) or reply.is_repeated)

    def _on_release(self, error: Exception | None, was_held: bool) -> None:
        if error and not is_wrong_type(error):
            self._report(translate(error, str(self.claim)))
        else:
            self._report(None if was_held and not error else loss(self.claim, LossReason.DELETED))

    def _on_release_timeout(self) -> None:
        self._report(self._session.nodes.unavailable(str(self.claim)))

    def _report(self, error: LockError | None) -> None:
        self._timer.cancel()
        if self.released.is_set():
            return
        if self.reason:
            error = loss(self.claim, self.reason)
        elif isinstance(error, LockLost):
            self.reason = error.reason
            self._tell_loss(error)
        else:
            self._session.tell("released", self.claim, self._ended - self._granted)
        self.released.resolve(error)

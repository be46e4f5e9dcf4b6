"""Finds out who holds a lock shortly before a wait for it ends, so that `LockBusy` can say it without a delay."""

from functools import partial

from ._claim import Claim, Key
from ._dispatcher import Dispatcher, Timer, now
from ._errors import is_denial
from ._holders import Holder, read_holders
from ._pipeline import Backlog, Reply, Request

# How long before its timeout a wait asks. Other waits share the answer for as long, because it lists the whole queue.
SIGHTING_S = 0.25
_MAX_KEYS = 8


class Sighting:
    """The holders of one key. It has none until the reply."""

    def __init__(self, key: Key) -> None:
        self.key, self.asked = key, now()
        self.holders: list[Holder] = []

    def __str__(self) -> str:
        first, *others = self.holders
        who = f"{first.owner} and {len(others)} more" if others else first.owner
        return f"{self.key!s} is held by {who}, for {first.held + now() - self.asked:.1f} s"


class Sightings:
    def __init__(self, dispatcher: Dispatcher, via: Backlog) -> None:
        self._dispatcher, self._via = dispatcher, via
        self._recent: dict[Key, Sighting] = {}
        self._is_denied = False  # each refusal would add to the ACL LOG of the server

    def of(self, claim: Claim) -> list[Sighting]:
        keys = zip(claim.keys[:_MAX_KEYS], claim.encoded_keys, strict=False)
        return [] if self._is_denied else [self._recent.get(key) or self._ask(key, encoded) for key, encoded in keys]

    def _ask(self, key: Key, encoded_key: bytes) -> Sighting:
        self._recent[key] = sighting = Sighting(key)
        request = Request((b"LOCKS", b"GET", encoded_key), partial(self._on_reply, sighting))

        def forget() -> None:
            request.is_withdrawn = not request.is_in_flight
            del self._recent[key]

        self._via.send(request)
        Timer(self._dispatcher).set(now() + SIGHTING_S, forget)
        return sighting

    def _on_reply(self, sighting: Sighting, reply: Reply) -> None:
        if reply.error:
            self._is_denied |= is_denial(reply.error)
        else:
            sighting.holders = read_holders(reply)

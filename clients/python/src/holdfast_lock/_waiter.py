"""The state of one wait."""

import enum
from collections.abc import Sequence

from ._caller import Caller
from ._claim import Claim
from ._dispatcher import Dispatcher, Timer, now
from ._errors import LockBusy, LockError
from ._flag import Outcome
from ._hold import Hold
from ._pipeline import Request, Route
from ._sightings import Sighting

_GUESSED_DEADLOCK_S = 1.0
_LONG_WAIT_S = 60.0


class Method(enum.Enum):
    """How a request waits."""

    TRY = enum.auto()  # not at all
    QUEUE = enum.auto()
    BLOCK = enum.auto()  # on a connection of its own
    POLL = enum.auto()  # with the shortest BLOCK, which keeps the place


class Waiter:
    """Has at most one request under way. `enclosing` are the holds of the blocks around its caller."""

    def __init__(
        self, dispatcher: Dispatcher, claim: Claim, wait: float, caller: Caller, enclosing: Sequence[Hold]
    ) -> None:
        self.claim, self.wait, self.caller, self.since = claim, wait, caller, now()
        self.outcome: Outcome[Hold | LockError] = Outcome()
        self.hold: Hold | None = None
        self.pending: Request | None = None
        self.method = Method.TRY  # of the last request
        self.via: Route | None = None  # of the last request
        self.again: Route | None = None  # where to ask once more, because a hint has overtaken the reply
        self.was_refused = self.has_blocked = self.was_extended = False
        self.sightings: list[Sighting] = []
        self.repetition, self.limit = Timer(dispatcher), Timer(dispatcher)
        self._enclosing, self._may_wait_long = enclosing, claim.candidate is not None
        self._conflicts: Sequence[Hold] = [hold for hold in enclosing if hold.claim.excludes(claim)]

    @property
    def time_left(self) -> float:
        return self.since + self.wait - now()

    @property
    def is_inside_hold(self) -> bool:
        return any(hold.is_active for hold in self._enclosing)

    def busy(self) -> LockBusy:
        return LockBusy(str(next((each for each in self.sightings if each.holders), self.claim)))

    def take_warning(self) -> str | None:
        """Returns each warning once, when it is due."""
        waited = now() - self.since
        if self._conflicts and waited >= _GUESSED_DEADLOCK_S:
            conflicts, self._conflicts = self._conflicts, ()
            if any(hold.is_active for hold in conflicts):
                return "possible deadlock: the request comes from inside a block that holds this lock"
        if not self._may_wait_long and waited >= _LONG_WAIT_S:
            self._may_wait_long = True
            return f"still waiting after {waited:.0f} s"
        return None

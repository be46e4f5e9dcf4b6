"""The state of one call that waits for a lock. `Waits` sends its requests and handles the replies."""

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

_DEADLOCK_WARNING_S = 1.0
_LONG_WAIT_WARNING_S = 60.0


class Method(enum.Enum):
    """What a LOCK request does if the lock is busy."""

    # The server replies with nil, and the owner gets no place in the lock's queue.
    TRY = enum.auto()
    # The server replies with nil, keeps a place for the owner, and publishes a message when its turn comes.
    QUEUE = enum.auto()
    # The server delays its reply, as for BLPOP. So the request needs a connection of its own.
    BLOCK = enum.auto()
    # BLOCK for one millisecond, which is short enough to share a connection, but keeps the place for the next request.
    POLL = enum.auto()


class Waiter:
    """One call, from its start until its grant or its error.

    `wait` is its timeout in seconds, and 0 means a single attempt. `enclosing` are the locks of the `with` blocks
    around the call, and `conflicts` those of them that exclude it. The caller waits for `outcome`, and only the
    dispatcher's thread changes a waiter.
    """

    def __init__(
        self,
        dispatcher: Dispatcher,
        claim: Claim,
        wait: float,
        caller: Caller,
        enclosing: Sequence[Hold],
        conflicts: Sequence[Hold],
    ) -> None:
        self.claim = claim
        self.wait = wait
        self.caller = caller
        self.since = now()

        self.outcome: Outcome[Hold | LockError] = Outcome()
        # The caller may be interrupted just as its lock is granted. `Session.abandon` then releases this hold.
        self.hold: Hold | None = None

        # At most one request awaits its reply. A wait that gives up sends UNLOCK by the route of its last request, so
        # that the UNLOCK cannot overtake a LOCK and leave the lock with an owner that has gone.
        self.pending: Request | None = None
        self.method = Method.TRY
        self.route: Route | None = None

        # The message that announces the owner's turn uses another connection, so it can arrive while `pending` is in
        # flight. That request may have run before the turn came. After a refusal, it is repeated by this route.
        self.retry_route: Route | None = None

        # The server has replied that the lock is busy, so a timeout can raise `LockBusy` instead of `Unavailable`.
        self.was_refused = False
        # While QUEUE works, each waiter uses BLOCK only once, because the client has few connections for it.
        self.has_blocked = False
        # If the process was paused at the timeout, a reply may be waiting unread. The timeout is extended once for it.
        self.was_extended = False
        # Who held each key shortly before the timeout, for the text of `LockBusy`.
        self.sightings: list[Sighting] = []

        # Repeats the request, which renews the place in the queue and makes up for a lost message.
        self.repeat_timer = Timer(dispatcher)
        self.timeout_timer = Timer(dispatcher)

        self._enclosing = enclosing
        self._conflicting_holds = conflicts
        # A candidate in an election is expected to wait for as long as another one leads.
        self._warns_of_long_wait = claim.candidate is None

    @property
    def time_left(self) -> float:
        """Seconds until the timeout; negative after it."""
        return self.since + self.wait - now()

    @property
    def is_inside_hold(self) -> bool:
        """Whether an enclosing lock is still held. `drain` serves such a call, so that the block can finish."""
        return any(hold.is_active for hold in self._enclosing)

    def busy(self) -> LockBusy:
        """The error for a busy lock. It names a holder if one is known, and otherwise only the keys."""
        for sighting in self.sightings:
            if sighting.holders:
                return LockBusy(str(sighting))

        return LockBusy(str(self.claim))

    def take_warning(self) -> str | None:
        """Returns each warning once, when it is due. The session calls this periodically."""
        waited = now() - self.since

        # A task inherits the blocks of its parent, but the parent may release its lock without waiting for the task.
        # So a wait for an enclosing lock is not certain to be a deadlock, and gets a warning instead of an error.
        if self._conflicting_holds and waited >= _DEADLOCK_WARNING_S:
            is_still_held = any(hold.is_active for hold in self._conflicting_holds)
            self._conflicting_holds = []
            if is_still_held:
                return "possible deadlock: the request comes from inside a block that holds this lock"

        if self._warns_of_long_wait and waited >= _LONG_WAIT_WARNING_S:
            self._warns_of_long_wait = False
            return f"still waiting after {waited:.0f} s"

        return None

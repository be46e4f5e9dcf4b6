"""The connections, waits and holds of one client in one process."""

import os
from collections.abc import Sequence
from concurrent.futures import Future

from ._addresses import Address, SentinelMaster
from ._claim import Claim
from ._hold import Hold
from ._nodes import Nodes
from ._pipeline import Pipeline, Reply
from ._waits import LEAVE_S, Waiter, Waits

DEFAULT_TIMEOUT_S = 2.0


class Session:
    """Post its methods to the dispatcher, except `check_words`."""

    def __init__(self, addresses: Sequence[Address], timeout: float) -> None:
        self._pid = os.getpid()
        self._holds: set[Hold] = set()
        self.nodes = Nodes(addresses, timeout)
        # For renewals, releases, and the requests whose turn has come. Other waits cannot delay it.
        self._urgent = Pipeline(self.nodes)
        self.waits = Waits(self.nodes, self._urgent, self._new_hold)
        node = addresses[0].master if isinstance(addresses[0], SentinelMaster) else addresses[0]
        self._encoder = node.connection(timeout).encoder

    @property
    def is_inherited(self) -> bool:
        """Whether it belongs to a parent process."""
        return self._pid != os.getpid()

    def check_words(self, words: Sequence[object]) -> None:
        """Raises if redis-py cannot encode the request. In a pipeline, that would fail the whole batch."""
        for word in words:
            self._encoder.encode(word)

    def release(self, hold: Hold, limit: float) -> None:
        hold.release(limit)
        self.waits.anticipate_turn(hold.claim)

    def abandon(self, waiter: Waiter, done: Future[None]) -> None:
        """Ends a wait whose caller has left, and releases the lock if it was granted meanwhile."""

        def clean_up(outcome: Future[Hold]) -> None:
            if outcome.exception():
                done.set_result(None)
            else:
                self.release(outcome.result(), LEAVE_S)
                outcome.result().released.add_done_callback(lambda _: done.set_result(None))

        self.waits.cancel(waiter)
        waiter.outcome.add_done_callback(clean_up)

    def close(self) -> None:
        self.nodes.is_closed = True
        self.waits.close()
        for hold in list(self._holds):
            hold.lose()
        self._urgent.disconnect()

    def _new_hold(self, claim: Claim, grant: Reply) -> Hold:
        return Hold(claim, grant, self.nodes, self._urgent, self._holds)

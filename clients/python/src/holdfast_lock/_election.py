"""Observers of an election."""

from collections.abc import AsyncIterator, Iterator
from dataclasses import dataclass

from ._errors import translate
from ._flag import Outcome
from ._nodes import Nodes
from ._pipeline import Pipeline, Reply, Request
from ._waits import BLOCK_MS


@dataclass(frozen=True)
class Leader:
    """The holder of the key of an election."""

    name: str
    """What the leader gave to `Locks.campaign`."""
    token: int
    """Grows with each new leader."""


class Observer:
    """Yields the present leader and then each change, in `for` or `async for`. `None` says that no candidate leads.

    It can miss a leader, but never the present one. Each loop uses one connection, and ends with `Locks.close`.
    """

    def __init__(self, nodes: Nodes, key: bytes) -> None:
        self._nodes, self._key = nodes, key

    def __iter__(self) -> Iterator[Leader | None]:
        watch = _Watch(self._nodes, self._key)
        try:
            while not self._nodes.is_closed:
                if watch.update(watch.ask().result()):
                    yield watch.leader
        finally:
            self._nodes.dispatcher.post(watch.pipeline.close)

    async def __aiter__(self) -> AsyncIterator[Leader | None]:
        watch = _Watch(self._nodes, self._key)
        try:
            while not self._nodes.is_closed:
                if watch.update(await watch.ask().result_async(self._nodes.dispatcher)):
                    yield watch.leader
        finally:
            self._nodes.dispatcher.post(watch.pipeline.close)


class _Watch:
    def __init__(self, nodes: Nodes, key: bytes) -> None:
        self.leader: Leader | None = None
        self.pipeline, self._nodes, self._key = Pipeline(nodes), nodes, key
        self._token = 1  # no leader has it, so the first reply comes at once

    def ask(self) -> Outcome[Reply]:
        reply: Outcome[Reply] = Outcome()
        words = b"LOCKWATCH", self._key, b"%d" % self._token, b"BLOCK", b"%d" % BLOCK_MS
        self._nodes.dispatcher.post(self.pipeline.send, Request(words, reply.resolve, blocks=BLOCK_MS / 1000))
        return reply

    def update(self, reply: Reply) -> bool:
        """Returns whether the leader has changed."""
        if reply.error and not self._nodes.is_closed:
            raise translate(reply.error, self._key.decode(errors="replace"))
        if reply.value is None:
            return False
        self._token, owner = reply.value
        self.leader = Leader(owner.decode(errors="replace").rsplit("/", 1)[0], self._token) if owner else None
        return True

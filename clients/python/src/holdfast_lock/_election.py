"""Observers of an election."""

import asyncio
from collections.abc import AsyncIterator, Iterator
from concurrent.futures import Future
from dataclasses import dataclass

from ._claim import Key
from ._dispatcher import dispatcher, new_future
from ._errors import translate
from ._nodes import Nodes
from ._pipeline import Pipeline, Reply, Request
from ._waits import BLOCK_MS


@dataclass(frozen=True)
class Leader:
    name: str
    """What the leader gave to `Locks.campaign`."""
    token: int
    """Grows with each new leader."""


class Observer:
    """Yields the present leader and then each change, in `for` or `async for`. `None` says that no candidate leads.

    It can miss a leader, but never the present one. Each loop uses one connection, and ends with `Locks.close`.
    """

    def __init__(self, nodes: Nodes, key: Key) -> None:
        self._nodes, self._key = nodes, key

    def __iter__(self) -> Iterator[Leader | None]:
        watch = _Watch(self._nodes, self._key)
        try:
            while not self._nodes.is_closed:
                if watch.update(watch.ask().result()):
                    yield watch.leader
        finally:
            dispatcher.post(watch.close)

    async def __aiter__(self) -> AsyncIterator[Leader | None]:
        watch = _Watch(self._nodes, self._key)
        try:
            while not self._nodes.is_closed:
                if watch.update(await asyncio.wrap_future(watch.ask())):
                    yield watch.leader
        finally:
            dispatcher.post(watch.close)


class _Watch:
    def __init__(self, nodes: Nodes, key: Key) -> None:
        self.leader: Leader | None = None
        self._pipeline, self._key = Pipeline(nodes), key
        self._token = 1  # no leader has it, so the first reply comes at once
        self._request: Request | None = None

    def ask(self) -> Future[Reply]:
        reply = new_future()
        words = "LOCKWATCH", self._key, self._token, "BLOCK", BLOCK_MS
        self._request = Request(words, reply.set_result, blocks=BLOCK_MS / 1000)
        dispatcher.post(self._pipeline.send, self._request)
        return reply

    def update(self, reply: Reply) -> bool:
        """Returns whether the leader has changed."""
        if reply.error:
            raise translate(reply.error, str(self._key))
        if reply.value is None:
            return False
        self._token, owner = reply.value
        self.leader = Leader(owner.decode(errors="replace").rsplit("/", 1)[0], self._token) if owner else None
        return True

    def close(self) -> None:
        if self._request:
            self._request.is_withdrawn = True
        self._pipeline.disconnect()

"""Resumes the tasks that await a flag. Waking an event loop costs system calls, so all tasks that are due share one."""

from asyncio import AbstractEventLoop, Future
from collections import deque
from collections.abc import Callable


class Resumer:
    """Any thread may use it. `post` is that of the dispatcher."""

    def __init__(self, post: Callable[[Callable[[], None]], None]) -> None:
        self._post = post
        self._due: deque[Future[None]] = deque()

    def resume(self, future: Future[None]) -> None:
        self._due.append(future)
        self._post(self._wake_loops)  # later, so that the tasks of the other replies can join

    def _wake_loops(self) -> None:
        batches: dict[AbstractEventLoop, list[Future[None]]] = {}
        while self._due:
            future = self._due.popleft()
            batches.setdefault(future.get_loop(), []).append(future)

        for loop, futures in batches.items():
            try:
                loop.call_soon_threadsafe(_complete, loop, futures)
            except RuntimeError:  # the loop is closed
                pass


def _complete(loop: AbstractEventLoop, futures: list[Future[None]]) -> None:
    try:
        for future in futures:
            if not future.done():
                future.set_result(None)
    except BaseException:  # from a signal handler; the loop may continue, and the other tasks must not hang then
        loop.call_soon(_complete, loop, futures)
        raise

"""A lock of holdfast for redis-py. It renews its lease, and sets an event when it is lost. Copy this file.

    with Lock(redis.Redis(), "orders:42") as lock:
        while not lock.lost.is_set() and has_work():
            work_a_little(lock.token)
"""

import math
import threading
import time
import uuid
from collections.abc import Sequence
from typing import Self

import redis
from redis.exceptions import ClusterDownError

BLOCK_S = 1.0  # shorter than the socket timeout of the client
RETRY_S = 0.1
UNLOCK_S = 2.0


class LockBusy(Exception):
    """Another owner held the lock until the end of the wait."""


class LockLost(Exception):
    """The lock was lost before its release, so another owner may have worked at the same time."""


class _Moment:
    """A time on two clocks: the monotonic one stops while the machine is suspended, and the other can step back."""

    def __init__(self) -> None:
        self._monotonic, self._wall = time.monotonic(), time.time()

    def elapsed(self) -> float:
        return max(time.monotonic() - self._monotonic, time.time() - self._wall)


def _is_temporary(error: Exception) -> bool:
    if isinstance(error, redis.AuthenticationError):
        return False
    return isinstance(error, redis.ConnectionError | redis.TimeoutError | redis.ReadOnlyError | ClusterDownError)


def _is_replaced(error: Exception) -> bool:
    """Whether the key holds data instead of a lock."""
    return str(error).startswith("WRONGTYPE")


class Lock:
    """A held lock. `token` is its fencing token. Stop the work when the event `lost` is set."""

    def __init__(
        self, client: redis.Redis, key: str, *, ttl: float = 30, wait: float = math.inf, options: Sequence[str] = ()
    ) -> None:
        """Takes the lock, or raises `LockBusy` after `wait` seconds. `ttl` is the lease in seconds. `options` are
        further arguments of LOCK, such as `["SHARED", "LIMIT", "3"]`."""
        self.key, self.owner, self.lost = key, str(uuid.uuid4()), threading.Event()
        self._client, self._ttl, self._options = client, ttl, options
        self._released = threading.Event()
        try:
            self.token, self._confirmed = self._acquire(time.monotonic() + wait)
        except BaseException:
            self._unlock()  # leaves the queue
            raise
        # Two threads, because a renewal can hang.
        threading.Thread(target=self._renew, daemon=True).start()
        threading.Thread(target=self._watch_deadline, daemon=True).start()

    def release(self) -> None:
        """Releases the lock. Raises `LockLost` if it was lost. If no server answers, the lease ends the lock."""
        if self._released.is_set():
            return
        is_lost = self.lost.is_set() or self._time_left() <= 0
        self._released.set()
        if self._unlock() or is_lost:
            raise LockLost(self.key)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.release()

    def _lock(self, *more: str | int) -> int | None:
        lease_ms = round(1000 * self._ttl)
        token = self._client.execute_command("LOCK", self.key, self.owner, "PX", lease_ms, *more, *self._options)
        return None if token is None else int(token)

    def _acquire(self, end: float) -> tuple[int, _Moment]:
        """Returns the token, and the time at which the request for it was sent."""
        while True:
            sent, block_ms = _Moment(), int(1000 * min(BLOCK_S, end - time.monotonic()))
            is_last = block_ms <= 0
            try:
                token = self._lock() if is_last else self._lock("BLOCK", block_ms)
            except redis.RedisError as error:
                if is_last or not _is_temporary(error):
                    raise
                time.sleep(RETRY_S)
                continue
            # After a late reply, little of the lease may be left. The next request renews it.
            if token is not None and sent.elapsed() < self._ttl / 3:
                return token, sent
            if is_last:
                raise LockBusy(self.key)

    def _renew(self) -> None:
        while not self._released.wait(max(RETRY_S, self._ttl / 3 - self._confirmed.elapsed())):
            if self.lost.is_set():
                return
            sent = _Moment()
            try:
                token = self._lock("XX")
            except redis.RedisError as error:
                if not _is_replaced(error):
                    continue  # no loss: the lock outlasts a connection, and a leader
                token = None
            if token == self.token:
                self._confirmed = sent
            elif not self._released.is_set():
                self.lost.set()

    def _time_left(self) -> float:
        """The lease began after the request was sent. The last tenth is for stopping the work, and for clock drift."""
        return 0.9 * self._ttl - self._confirmed.elapsed()

    def _watch_deadline(self) -> None:
        # In short steps, because a timer does not count a suspension.
        while (left := self._time_left()) > 0:
            if self._released.wait(min(left, RETRY_S)):
                return
        self.lost.set()

    def _unlock(self) -> bool:
        """Returns whether the server says that the owner did not hold the lock."""
        end, was_lost = time.monotonic() + UNLOCK_S, threading.Event()

        def send() -> None:
            is_repeated = False  # then the first request may have released the lock
            while time.monotonic() < end:
                try:
                    if self._client.execute_command("UNLOCK", self.key, self.owner) == 0 and not is_repeated:
                        was_lost.set()
                    return
                except redis.RedisError as error:
                    if _is_replaced(error):
                        was_lost.set()
                    if not _is_temporary(error):
                        return
                    is_repeated = True
                    time.sleep(RETRY_S)

        sender = threading.Thread(target=send, daemon=True)
        sender.start()
        sender.join(UNLOCK_S)
        return was_lost.is_set()

"""Locks on a holdfast server, for threads and asyncio. The library renews leases, fails over, and signals a loss.

::

    locks = holdfast_lock.connect("redis://a,redis://b,redis://c")

    with locks.lock("orders:42", wait=5) as lock:  # or: async with
        for step in steps:
            lock.check()
            step(lock.token)
"""

from ._election import Leader, Observer
from ._errors import (
    AccessDenied,
    Deadlock,
    LockBusy,
    LockError,
    LockLost,
    LossReason,
    NotHoldfast,
    Unavailable,
    WaitCancelled,
    WrongType,
)
from ._events import LockEvent
from ._held import AsyncHeldLock, HeldLock
from ._holders import Holder
from ._locks import Locks, connect
from ._nesting import current_lock
from ._request import LockAttempt, LockRequest

__version__ = "0.13.0"

__all__ = [
    "AccessDenied",
    "AsyncHeldLock",
    "Deadlock",
    "HeldLock",
    "Holder",
    "Leader",
    "LockAttempt",
    "LockBusy",
    "LockError",
    "LockEvent",
    "LockLost",
    "LockRequest",
    "Locks",
    "LossReason",
    "NotHoldfast",
    "Observer",
    "Unavailable",
    "WaitCancelled",
    "WrongType",
    "connect",
    "current_lock",
]

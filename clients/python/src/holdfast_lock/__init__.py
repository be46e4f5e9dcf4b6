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
    NotHoldfast,
    Unavailable,
    WaitCancelled,
    WrongType,
)
from ._held import AsyncHeldLock, HeldLock
from ._locks import Locks, connect
from ._request import LockRequest
from ._standalone import Lock

__version__ = "0.2.0"

__all__ = [
    "AccessDenied",
    "AsyncHeldLock",
    "Deadlock",
    "HeldLock",
    "Leader",
    "Lock",
    "LockBusy",
    "LockError",
    "LockLost",
    "LockRequest",
    "Locks",
    "NotHoldfast",
    "Observer",
    "Unavailable",
    "WaitCancelled",
    "WrongType",
    "connect",
]

"""Which `with` blocks enclose the running code. A task, and some threads, inherit the blocks of their creator."""

from contextvars import ContextVar

from ._held import AsyncHeldLock, HeldLock
from ._hold import Hold
from ._session import Session

# Outermost first. A block counts until its caller has left, so its end need not run in the same context.
_blocks: ContextVar[tuple[Hold, ...]] = ContextVar("holdfast_lock.blocks", default=())


def enter(hold: Hold) -> None:
    hold.caller.is_in_block = True
    _blocks.set((*[outer for outer in _blocks.get() if not outer.caller.is_gone], hold))


def enclosing(session: Session) -> list[Hold]:
    return [hold for hold in _blocks.get() if hold.is_active and hold in session.holds and not hold.caller.is_gone]


def current_lock() -> HeldLock | AsyncHeldLock:
    """Returns the lock of the innermost `with` block or `Locks.synchronized` function. Raises `LookupError` outside."""
    for hold in reversed(_blocks.get()):
        lock: HeldLock | AsyncHeldLock | None = hold.caller.handle() if hold.caller.handle else None
        if lock and not hold.caller.is_gone:
            return lock
    raise LookupError("this code runs inside no lock")

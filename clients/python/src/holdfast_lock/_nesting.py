"""Which `with` blocks enclose the running code."""

import asyncio
import threading
from contextvars import ContextVar
from typing import NamedTuple

from ._claim import Claim
from ._hold import Hold
from ._session import Session


class _Block(NamedTuple):
    session: Session
    hold: Hold
    task: object


# Outermost first. A block counts until its hold ends, so its end need not run in the same context.
_blocks: ContextVar[tuple[_Block, ...]] = ContextVar("holdfast_lock.blocks", default=())


def enter(session: Session, hold: Hold) -> None:
    outer = (block for block in _blocks.get() if block.hold.is_active)
    _blocks.set((*outer, _Block(session, hold, _current_task())))


def enclosing_owner(session: Session) -> str | None:
    blocks = _open_blocks(session)
    return blocks[-1].hold.claim.owner if blocks else None


def waits_for_itself(session: Session, claim: Claim) -> bool:
    """A task that has only inherited a block may outlive it, and so may wait for its lock."""
    return any(block.task is _current_task() and block.hold.claim.excludes(claim) for block in _open_blocks(session))


def _open_blocks(session: Session) -> list[_Block]:
    return [block for block in _blocks.get() if block.session is session and block.hold.is_active]


def _current_task() -> object:
    try:
        return asyncio.current_task()
    except RuntimeError:
        return threading.current_thread()

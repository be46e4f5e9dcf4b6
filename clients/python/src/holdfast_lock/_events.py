"""What a listener gets."""

from collections.abc import Callable
from dataclasses import dataclass
from typing import Literal

from ._claim import Key
from ._errors import LockError, LossReason

type EventKind = Literal["granted", "refused", "released", "lost"]


@dataclass(frozen=True, slots=True)
class LockEvent:
    """The end of a wait or of a hold. Each `granted` is followed by one `released` or one `lost`."""

    kind: EventKind
    """`refused` is any request that ends without the lock."""
    keys: tuple[Key, ...]
    """With the key prefix of the client."""
    owner: str
    """The name of the request on the server."""
    duration: float
    """The seconds of the wait, for `granted` and `refused`; otherwise those of the hold."""
    reason: LossReason | None = None
    """Only for `lost`."""
    error: LockError | None = None
    """Only for `refused` and `lost`."""


type Listener = Callable[[LockEvent], object]

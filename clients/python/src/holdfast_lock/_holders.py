"""Who holds a lock."""

from dataclasses import dataclass

from ._errors import LockError
from ._pipeline import Reply
from ._resp import fields


@dataclass(frozen=True)
class Holder:
    """One holder of a lock, at the moment of the reply."""

    owner: str
    """Its name on the server. That of a library has the host name, the process id and the name of the request."""
    token: int | None
    """Its fencing token, if this kind of lock has one."""
    held: float
    """The seconds for which the key has been locked. A holder of a shared lock may have joined later."""
    left: float | None
    """The seconds until its lease ends, if it has one."""


def read_holders(reply: Reply | LockError) -> list[Holder]:
    """Reads the reply of LOCKS GET."""
    if isinstance(reply, LockError):
        raise reply
    lock = fields(reply.value or ())
    return [
        Holder(
            owner=holder[b"owner"].decode(errors="replace"),
            token=holder[b"token"],
            held=lock[b"held-ms"] / 1000,
            left=holder[b"left-ms"] / 1000 if holder[b"left-ms"] >= 0 else None,
        )
        for holder in map(fields, lock.get(b"holders", ()))
    ]

"""The errors of this package, and what those of redis-py mean."""

import enum

from redis import exceptions


class LossReason(enum.StrEnum):
    """Why a lock was lost. Each member equals its text, such as `"deleted"`."""

    DELETED = "deleted"
    NO_SERVER = "no_server"
    BLOCKED = "blocked"
    NO_RIGHT = "no_right"
    LONGEST_HOLD = "longest_hold"
    CLOSED = "closed"


_EXPLANATIONS = {
    LossReason.DELETED: "the server no longer has it for this owner",
    LossReason.NO_SERVER: "no server has confirmed a renewal in time",
    LossReason.BLOCKED: "this process could not run, and so could not renew it",
    LossReason.NO_RIGHT: "the server has refused the login or the renewal",
    LossReason.LONGEST_HOLD: "it has reached hold_at_most",
    LossReason.CLOSED: "the client was closed",
}


class LockError(Exception):
    """The base of all errors of this package. If redis-py reported the reason, its error is `__cause__`."""


class LockBusy(LockError):
    """Another owner held the lock until the end of the wait. The text names it, if the user may see that."""


class LockLost(LockError):
    """The lock was lost before its release, so another owner may have worked at the same time."""

    reason: LossReason | None
    """`None` only from `check()` after the release, or in a forked child."""

    def __init__(self, *args: object, reason: LossReason | None = None) -> None:
        super().__init__(*args)
        self.reason = reason


class Deadlock(LockError):
    """The thread or task would wait for a lock that it holds, or would block the event loop of the holder."""


class WaitCancelled(LockError):
    """`LockRequest.cancel`, `Locks.drain` or `Locks.close` has ended the wait."""


class Unavailable(LockError):
    """No node with a leader has answered in time."""


class AccessDenied(LockError):
    """The login has failed, or the user lacks a right."""


class WrongType(LockError):
    """The key holds data instead of a lock."""


class NotHoldfast(LockError):
    """The server does not know the commands of holdfast."""


def loss(subject: object, reason: LossReason) -> LockLost:
    return LockLost(f"{subject}: the lock is lost ({reason}): {_EXPLANATIONS[reason]}", reason=reason)


def translate(cause: Exception, subject: str) -> LockError:
    """The error for the user. `subject` names the keys."""
    error: LockError
    if is_temporary(cause):
        error = Unavailable(f"{subject}: no server: {cause}")
    elif is_denial(cause):
        error = AccessDenied(f"{subject}: {cause}")
    elif is_wrong_type(cause):
        error = WrongType(f"{subject}: the key holds data instead of a lock")
    elif isinstance(cause, NotHoldfast) or str(cause).startswith("unknown command"):
        error = NotHoldfast(f"{subject}: this server is not holdfast, and this library works only with holdfast")
    else:
        error = LockError(f"{subject}: {cause}")
    error.__cause__ = cause
    return error


def is_temporary(error: Exception | None) -> bool:
    """Whether another node, or a later attempt, may succeed."""
    if isinstance(error, exceptions.ReadOnlyError | exceptions.ClusterDownError):
        return True
    if isinstance(error, exceptions.ResponseError):
        return str(error).startswith(("BUSY ", "CLUSTERDOWN", "NOREPLICAS"))
    return isinstance(error, exceptions.ConnectionError | exceptions.TimeoutError | OSError) and not is_denial(error)


def is_from_server(error: Exception) -> bool:
    return isinstance(error, exceptions.ResponseError | exceptions.BusyLoadingError)


def ends_connection(reply: Exception) -> bool:
    """Whether an error reply concerns the node or the login, and not only its request."""
    return is_temporary(reply) or is_refused_login(reply)


def is_refused_login(error: Exception) -> bool:
    return isinstance(error, exceptions.AuthenticationError) or str(error).startswith("DENIED")


def is_denial(error: Exception) -> bool:
    return isinstance(error, exceptions.NoPermissionError) or is_refused_login(error)


def is_wrong_type(error: Exception | None) -> bool:
    return str(error).startswith("WRONGTYPE")


def refuses_queue(error: Exception | None) -> bool:
    """Whether the user may not use the channel of QUEUE."""
    return isinstance(error, exceptions.NoPermissionError) and "channels" in str(error)

"""The errors of this package, and what those of redis-py mean."""

from redis import exceptions


class LockError(Exception):
    """The base of all errors of this package. If redis-py reported the reason, its error is `__cause__`."""


class LockBusy(LockError):
    """Another owner held the lock until the end of the wait."""


class LockLost(LockError):
    """The lock was lost before its release, so another owner may have worked at the same time."""


class Deadlock(LockError):
    """The thread or task would wait for a lock that it holds."""


class WaitCancelled(LockError):
    """`LockRequest.cancel` or `Locks.close` has ended the wait."""


class Unavailable(LockError):
    """No node with a leader has answered in time."""


class AccessDenied(LockError):
    """The login has failed, or the user lacks a right."""


class WrongType(LockError):
    """The key holds data instead of a lock."""


class NotHoldfast(LockError):
    """The server does not know the commands of holdfast."""


def translate(cause: Exception, subject: str) -> LockError:
    """The error for the user. `subject` names the keys."""
    error: LockError
    if is_temporary(cause):
        error = Unavailable(f"{subject}: no server: {cause}")
    elif is_denial(cause):
        error = AccessDenied(f"{subject}: {cause}")
    elif is_wrong_type(cause):
        error = WrongType(f"{subject}: the key holds data instead of a lock")
    elif str(cause).startswith("unknown command"):
        error = NotHoldfast(f"{subject}: this server is not holdfast")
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


def is_denial(error: Exception) -> bool:
    return isinstance(error, exceptions.AuthenticationError | exceptions.NoPermissionError) or str(error).startswith(
        "DENIED"
    )


def is_wrong_type(error: Exception | None) -> bool:
    return str(error).startswith("WRONGTYPE")


def refuses_queue(error: Exception | None) -> bool:
    """Whether the server is too old for QUEUE, or the user may not use its channel."""
    if isinstance(error, exceptions.NoPermissionError):
        return "channels" in str(error)
    return str(error).startswith(("syntax error", "'queue' needs feature level"))

"""What one owner asks for, and its commands."""

import os
import secrets
import socket
from dataclasses import dataclass
from typing import TypeAlias

Key: TypeAlias = str | bytes

# The server reads an owner OUTER~~INNER as a lock inside that of OUTER, up to this length.
_NESTING_SEPARATOR = "~~"
_MAX_NESTED_OWNER = 1024


def new_owner(enclosing: str | None = None) -> str:
    unique = secrets.token_hex(12)
    if enclosing and len(nested := enclosing + _NESTING_SEPARATOR + unique) <= _MAX_NESTED_OWNER:
        return nested
    return f"{socket.gethostname()}:{os.getpid()}:{unique}"


@dataclass(frozen=True, slots=True)
class Claim:
    keys: tuple[Key, ...]
    mode: tuple[str | int, ...]  # further arguments of LOCK
    ttl: float
    owner: str

    def __str__(self) -> str:
        return ", ".join(map(str, self.keys))

    @property
    def line(self) -> object:
        """Equal for claims that differ only in owner and lease."""
        return self.keys, self.mode

    def excludes(self, other: "Claim") -> bool:
        return not (self.mode and other.mode) and not set(self.keys).isdisjoint(other.keys)

    def lock(self, *how: str | int) -> tuple[object, ...]:
        return *self._command("LOCK"), "PX", round(1000 * self.ttl), *how, *self.mode

    def unlock(self) -> tuple[object, ...]:
        return self._command("UNLOCK")

    def _command(self, name: str) -> tuple[object, ...]:
        if len(self.keys) == 1:
            return name, *self.keys, self.owner
        return f"M{name}", len(self.keys), *self.keys, self.owner

"""What one owner asks for, and its commands."""

import math
import os
import secrets
import socket
from typing import NamedTuple

type Key = str | bytes

# The server reads an owner OUTER~~INNER as a lock inside that of OUTER, up to this length.
_NESTING_SEPARATOR = "~~"
_MAX_NESTED_OWNER = 1024
_MAX_NAME_BYTES = 64


class Claim(NamedTuple):
    keys: tuple[Key, ...]
    mode: tuple[str | int, ...]  # further arguments of LOCK
    ttl: float
    hold_at_most: float = math.inf
    hold_at_least: float = 0
    candidate: str | None = None  # its name in an election
    name: str = ""  # of the code that asks
    owner: str = ""

    def __str__(self) -> str:
        return ", ".join(map(str, self.keys))

    @property
    def line(self) -> object:
        """Equal for claims that differ only in owner and lease."""
        return self.keys, self.mode

    def with_new_owner(self, enclosing: str | None) -> Claim:
        name = self.name.encode()[:_MAX_NAME_BYTES].decode(errors="ignore")
        unique = f"{secrets.token_hex(12)} {name}" if name else secrets.token_hex(12)
        owner = f"{socket.gethostname()}:{os.getpid()}:{unique}"
        if self.candidate is not None:
            owner = f"{self.candidate}/{owner}"
        elif enclosing and len((nested := enclosing + _NESTING_SEPARATOR + unique).encode()) <= _MAX_NESTED_OWNER:
            owner = nested
        return self._replace(owner=owner)

    def excludes(self, other: Claim) -> bool:
        return not (self.mode and other.mode) and not set(self.keys).isdisjoint(other.keys)

    def lock(self, *how: str | int, ttl: float | None = None) -> tuple[object, ...]:
        ttl_ms = max(round(1000 * (self.ttl if ttl is None else ttl)), 1)
        return *self._command("LOCK"), "PX", ttl_ms, *how, *self.mode

    def unlock(self) -> tuple[object, ...]:
        return self._command("UNLOCK")

    def _command(self, name: str) -> tuple[object, ...]:
        if len(self.keys) == 1:
            return name, *self.keys, self.owner
        return f"M{name}", len(self.keys), *self.keys, self.owner

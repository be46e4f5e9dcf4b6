"""What one owner asks for, and its commands."""

import math
import os
from collections.abc import Callable
from dataclasses import dataclass

type Key = str | bytes
type Words = tuple[bytes, ...]

# The server reads an owner OUTER~~INNER as a lock inside that of OUTER, up to this length.
_NESTING_SEPARATOR = "~~"
_MAX_NESTED_OWNER = 1024
_MAX_NAME_BYTES = 64


@dataclass(slots=True)
class Claim:
    """Threads share it, so it must not change. It is not frozen only because that makes its creation slow."""

    keys: tuple[Key, ...]
    encoded_keys: Words
    mode: Words  # further arguments of LOCK
    ttl: float
    hold_at_most: float = math.inf
    hold_at_least: float = 0
    candidate: str | None = None  # its name in an election
    name: str = ""  # of the code that asks
    owner: str = ""
    encoded_owner: bytes = b""

    def __str__(self) -> str:
        return ", ".join(map(str, self.keys))

    def with_new_owner(self, process: str, enclosing: str | None, encode: Callable[[str], bytes]) -> Claim:
        # Not a counter, which would repeat in each process that is restored from the same snapshot.
        unique = os.urandom(12).hex()
        if self.name:
            unique += " " + self.name.encode()[:_MAX_NAME_BYTES].decode(errors="ignore")

        owner = f"{process}:{unique}"
        if self.candidate is not None:
            owner = f"{self.candidate}/{owner}"
        elif enclosing and len((nested := enclosing + _NESTING_SEPARATOR + unique).encode()) <= _MAX_NESTED_OWNER:
            owner = nested

        return Claim(
            self.keys,
            self.encoded_keys,
            self.mode,
            self.ttl,
            self.hold_at_most,
            self.hold_at_least,
            self.candidate,
            self.name,
            owner,
            encode(owner),
        )

    def excludes(self, other: Claim) -> bool:
        return not (self.mode and other.mode) and not set(self.keys).isdisjoint(other.keys)

    def lock(self, how: Words, ttl: float) -> Words:
        return self._command(b"LOCK") + (b"PX", b"%d" % max(round(1000 * ttl), 1)) + how + self.mode

    def unlock(self) -> Words:
        return self._command(b"UNLOCK")

    def _command(self, name: bytes) -> Words:
        if len(keys := self.encoded_keys) == 1:
            return name, keys[0], self.encoded_owner
        return b"M" + name, b"%d" % len(keys), *keys, self.encoded_owner

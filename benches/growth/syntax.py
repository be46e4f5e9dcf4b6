"""Generates requests from the arguments that the server declares in COMMAND DOCS."""

from collections.abc import Iterator
from dataclasses import dataclass
from typing import Any

from lib.resp import Connection, fields
from shapes import Shape

Word = str | bytes | int | float
Declaration = dict[str, Any]

# These connect to another server, wait for one, or only test the server.
OMITTED = {"migrate", "wait", "waitaof", "pfdebug", "pfselftest"}
# The commands of these groups combine several keys.
COMBINING = {"set", "sorted-set", "hyperloglog", "bitmap"}
# The optional arguments that make a command read or change many elements.
COUNTS = {"count", "options"}
ELEMENTS = {"field", "member", "member1", "member2", "element", "pivot"}
DESTINATIONS = {"destination", "destkey", "dst", "newkey"}
# By the name of an argument. Any other is 1, or a word.
VALUES: dict[str, Word] = {
    "start": 0, "stop": -1, "end": -1, "cursor": 0, "ttl": 0, "min-idle-time": 0, "db": 2, "timeout": 0.01,
    "seconds": 90_000, "milliseconds": 90_000_000, "unix-time-seconds": 4 * 10**9, "unix-time-milliseconds": 4 * 10**12,
    "longitude": 10, "latitude": 10, "radius": 100_000, "operation": "XOR", "pattern": "none", "threshold": 1,
    "group": "group", "consumer": "consumer", "consumername": "consumer",
    "last-id": "9999999-0",
}


@dataclass(frozen=True)
class Command:
    # With a space before a subcommand.
    name: str
    group: str
    flags: list[bytes]
    arguments: list[Any]


def declared_commands(server: Connection) -> Iterator[Command]:
    docs = fields(server.ask("COMMAND", "DOCS"))
    for parent, declared in sorted(docs.items()):
        for name, doc in fields(fields(declared).get("subcommands", [parent.encode(), declared])).items():
            if name not in OMITTED and not name.endswith("|help"):
                flags = server.ask("COMMAND", "INFO", name)[0][2]
                group, arguments = fields(doc)["group"].decode(), fields(doc).get("arguments", [])
                yield Command(name.replace("|", " "), group, flags, arguments)


@dataclass(frozen=True)
class Request:
    """A command for a value with `size` elements. It names `width` of them, wherever it can name several."""

    command: Command
    shape: Shape
    size: int
    width: int
    # The reply to DUMP of that value.
    payload: bytes

    def words(self, key: str) -> list[Word]:
        return [*self.command.name.split(), *self._expand(self.command.arguments, key, self.size // 2 + 1)]

    def _expand(self, arguments: list[Any], key: str, nth: int) -> Iterator[Word]:
        for argument in map(fields, arguments):
            name, kind, flags = argument["name"].decode(), argument["type"], argument.get("flags", [])
            if b"optional" in flags and not (self.width > 1 and name in COUNTS):
                continue
            if "token" in argument:
                yield argument["token"]

            repeats = b"multiple" in flags and self.width > 1 and self.command.group != "string"
            for element in range(1, self.width + 1) if repeats and kind != b"key" else [nth]:
                if name == "streams":
                    yield from (key, 0)
                elif kind in (b"block", b"oneof"):
                    yield from self._expand(argument["arguments"][: 1 if kind == b"oneof" else None], key, element)
                elif kind == b"key":
                    yield from self._keys(name, key, b"multiple" in flags)
                elif kind != b"pure-token":
                    yield self._value(name, kind, element)

    def _keys(self, name: str, key: str, are_several: bool) -> list[str]:
        if name in DESTINATIONS or self.command.name == "restore":
            return [f"{key}:result"]
        return [key, "other"] if are_several and self.command.group in COMBINING else [key]

    def _value(self, name: str, kind: bytes, nth: int) -> Word:
        if name in ELEMENTS:
            return f"{self.shape.prefix}{nth}"
        if name in ("min", "max"):
            bounds = ("-", "+") if "lex" in self.command.name else ("-inf", "+inf") if kind == b"double" else (0, -1)
            return bounds[name == "max"]
        if name in ("start", "end") and self.command.group == "stream":
            return "-" if name == "start" else "+"

        own: dict[str, Word] = {
            # A negative count allows repetitions, so each pick is a random one.
            "count": -self.width if "rand" in self.command.name else self.width,
            "numkeys": 2 if self.command.group in COMBINING else 1,
            "numfields": self.width,
            "index": nth - 1,
            "score": nth,
            "id": f"{nth}-0",
            "groupname": "new" if self.command.name == "xgroup create" else "group",
            "serialized-value": self.payload,
        }
        return own.get(name, VALUES.get(name, 1 if kind != b"string" else "value"))

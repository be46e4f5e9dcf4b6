"""RESP2 without I/O. The parsers of redis-py read from a socket that blocks."""

from collections.abc import Sequence
from typing import Any

from redis import InvalidResponse
from redis.connection import DefaultParser


class _Incomplete(Exception):
    pass


def pack(words: Sequence[bytes]) -> bytes:
    return b"*%d\r\n%b" % (len(words), b"".join([b"$%d\r\n%b\r\n" % (len(word), word) for word in words]))


def parse(data: bytes) -> tuple[list[Any], bytes]:
    """Returns the complete replies, and the rest of `data`. An error reply becomes the exception of redis-py."""
    replies, start = [], 0
    try:
        while start < len(data):
            reply, start = _parse_at(data, start)
            replies.append(reply)
    except _Incomplete:
        pass
    except ValueError as error:
        raise InvalidResponse("the reply is not in the Redis protocol") from error
    return replies, data[start:]


def fields(reply: Sequence[Any]) -> dict[bytes, Any]:
    """Reads a map, which RESP2 sends as a list of names and values."""
    return dict(zip(reply[::2], reply[1::2], strict=True))


def _parse_at(data: bytes, start: int) -> tuple[Any, int]:
    if (end := data.find(b"\r\n", start)) < 0:
        raise _Incomplete
    kind, line, after = data[start : start + 1], data[start + 1 : end], end + 2
    match kind:
        case b":":
            return int(line), after
        case b"+":
            return line, after
        case b"-":
            return DefaultParser.parse_error(line.decode(errors="replace")), after  # type: ignore[no-untyped-call]
        case b"$" | b"*" if int(line) < 0:
            return None, after
        case b"$":
            if (end := after + int(line)) + 2 > len(data):
                raise _Incomplete
            return data[after:end], end + 2
        case b"*":
            items = []
            for _ in range(int(line)):
                item, after = _parse_at(data, after)
                items.append(item)
            return items, after
    raise ValueError(f"unknown type {kind!r}")

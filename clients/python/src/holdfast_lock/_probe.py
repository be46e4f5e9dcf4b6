"""Asks an address whether a leader serves through it, and to which cluster it belongs."""

import re
from typing import Any, NamedTuple

from redis import exceptions
from redis.connection import AbstractConnection

from ._addresses import Address, Node
from ._errors import ends_connection
from ._reporter import Reporter
from ._resp import fields


class Answer(NamedTuple):
    node: Node
    leads: bool
    ids: frozenset[bytes]  # of the members of its cluster, or of the single server; empty if they are unknown
    refuses_info: bool

    def conflict(self, other: "Answer") -> str | None:
        if self.ids and other.ids and self.ids.isdisjoint(other.ids):
            return f"{self.node} and {other.node} are not nodes of the same cluster, so each grants its own locks"
        return None


def probe(address: Address, timeout: float, asks_info: bool) -> Answer:
    """Blocks. A follower forwards each request, so a node without a leader gives no answer."""
    node = address.resolve(timeout)
    connection, info = node.connection(timeout), None
    try:
        if not isinstance(hello := _call(connection, "HELLO", "2", "WITHIDS"), list):  # a server before version 0.4
            hello = _call(connection, "HELLO")
            info = _call(connection, "INFO", "server", "nodes") if asks_info else None
    finally:
        connection.disconnect()
    told = fields(hello) if isinstance(hello, list) else {}
    ids = told.get(b"ids", b"").split()
    if isinstance(info, bytes):
        ids = re.findall(rb"(?m)^node\d+:id=(\w+)", info) or re.findall(rb"(?m)^run_id:(\w+)", info)
    return Answer(node, told.get(b"role") != b"replica", frozenset(ids), isinstance(info, exceptions.NoPermissionError))


def _call(connection: AbstractConnection, *words: str) -> Any:
    connection.send_command(*words)
    try:
        return connection.read_response()
    except exceptions.ResponseError as error:
        if ends_connection(error):
            raise
        return error


class Membership:
    """Which addresses, by their index, share the locks of the node that the client chose first."""

    def __init__(self, reporter: Reporter) -> None:
        self.may_ask_info = True  # each refusal would add to the ACL LOG of the server
        self._reporter = reporter
        self._known: Answer | None = None
        self._trusted: set[int] = set()
        self._warned: set[int] = set()

    def trust(self, index: int, answer: Answer) -> None:
        """A trusted address may change its ids, after a restart or a restore."""
        self._trusted.add(index)
        if answer.ids:
            self._known = answer

    def admits(self, index: int, answer: Answer) -> bool:
        self.may_ask_info &= not answer.refuses_info
        if index not in self._trusted and self._known and (conflict := self._known.conflict(answer)):
            if index not in self._warned:
                self._warned.add(index)
                self._reporter.warn("%s; the client does not use the second", conflict)
            return False
        if index in self._trusted or (self._known and answer.ids):
            self.trust(index, answer)
        return True

"""Asks an address whether a leader serves through it, and to which cluster it belongs."""

from typing import NamedTuple

from redis import exceptions
from redis.connection import AbstractConnection

from ._addresses import Address, Node
from ._errors import ends_connection
from ._resp import fields


class Answer(NamedTuple):
    node: Node
    leads: bool
    ids: frozenset[bytes]  # of its cluster and the members, or of the single server; empty unless it is holdfast

    def conflict(self, other: Answer) -> str | None:
        if self.ids.isdisjoint(other.ids):
            return f"{self.node} and {other.node} are not nodes of the same cluster, so each grants its own locks"
        return None


def probe(address: Address, timeout: float) -> Answer:
    """Blocks. A follower forwards each request, so a node without a leader gives no answer."""
    node = address.resolve(timeout)
    connection = node.connection(timeout)
    try:
        return identify(node, connection)
    finally:
        connection.disconnect()


def identify(node: Node, connection: AbstractConnection) -> Answer:
    """Blocks, and leaves the connection open."""
    connection.send_command("HELLO", "2", "WITHIDS")
    try:
        told = fields(connection.read_response())
    except exceptions.ResponseError as error:
        if ends_connection(error):
            raise
        told = {}  # Redis does not know WITHIDS
    return Answer(node, told.get(b"role") == b"master", frozenset(told.get(b"ids", b"").split()))

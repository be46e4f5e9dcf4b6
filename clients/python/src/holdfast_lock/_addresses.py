"""Where the nodes are and how to log in, and how to copy that from a client of redis-py."""

from collections.abc import Callable, Mapping
from contextlib import suppress
from dataclasses import dataclass, replace
from typing import Any, cast

import redis
import redis.asyncio
from redis.connection import AbstractConnection

from ._tls import with_shared_context

type RedisClient = redis.Redis | redis.RedisCluster | redis.asyncio.Redis | redis.asyncio.RedisCluster

# With all that begin with `ssl_`. Timeouts, retries and the protocol are the business of this package.
_SETTINGS = {"host", "port", "path", "db", "username", "password", "credential_provider", "client_name", "encoding"}


@dataclass(frozen=True)
class Node:
    connection_class: type[AbstractConnection]
    settings: Mapping[str, Any]

    def __str__(self) -> str:
        host, port = self.settings.get("host", "localhost"), self.settings.get("port", 6379)
        return str(self.settings.get("path") or (f"[{host}]:{port}" if ":" in host else f"{host}:{port}"))

    def resolve(self, _timeout: float) -> Node:
        return self

    def connection(self, timeout: float) -> AbstractConnection:
        """A connection that opens at its first use, and repeats nothing."""
        connection_class = with_shared_context(self.connection_class, self.settings)
        return connection_class(**self.settings, protocol=2, socket_timeout=timeout, socket_connect_timeout=timeout)

    def at(self, host: str, port: int) -> Node:
        return replace(self, settings={**self.settings, "host": host, "port": port})


@dataclass(frozen=True)
class SentinelMaster:
    """The node that one Sentinel port names."""

    sentinel: Node
    name: str
    master: Node

    def __str__(self) -> str:
        return str(self.sentinel)

    def resolve(self, timeout: float) -> Node:
        sentinel = self.sentinel.connection(timeout)
        try:
            sentinel.send_command("SENTINEL", "GET-MASTER-ADDR-BY-NAME", self.name)
            found = sentinel.read_response()
        except redis.ResponseError as error:
            if not str(error).startswith("IDONTKNOW"):
                raise
            raise redis.ConnectionError("the Sentinel port knows no leader") from error
        finally:
            sentinel.disconnect()
        if not found:
            raise redis.ConnectionError(f"the Sentinel port knows no master {self.name!r}")
        return self.master.at(found[0].decode(), int(found[1]))


type Address = Node | SentinelMaster


def encoder_of(address: Address) -> Callable[[Any], bytes]:
    """Encodes a word of a request as the user's client does. Raises if redis-py refuses the settings."""
    node = address.master if isinstance(address, SentinelMaster) else address
    return cast("Callable[[Any], bytes]", node.connection(timeout=1).encoder.encode)


def from_client(client: Any) -> list[Address]:
    # Each node of holdfast serves each key, so the nodes of a cluster client are only a list of addresses.
    if isinstance(client, redis.RedisCluster):
        return [_node_of(client.get_redis_connection(node)) for node in client.get_nodes()]
    if isinstance(client, redis.asyncio.RedisCluster):
        nodes = client.get_nodes() or client.nodes_manager.startup_nodes.values()
        return [_node(node.connection_class, node.connection_kwargs) for node in nodes]
    if not hasattr(client, "connection_pool"):
        raise TypeError(f"expected URLs or a client of redis-py, not {type(client).__name__}")
    pool = client.connection_pool
    if manager := getattr(pool, "sentinel_manager", None):
        return [SentinelMaster(_node_of(each), pool.service_name, _node_of(client)) for each in manager.sentinels]
    return [_node_of(client)]


def _node_of(client: Any) -> Node:
    settings = client.connection_pool.connection_kwargs
    if isinstance(client, redis.Redis) and client.connection:
        # A client with a single connection may have called select(). Its user may lack the right to ask.
        with suppress(redis.exceptions.NoPermissionError):
            settings = {**settings, "db": cast("dict[str, Any]", client.client_info())["db"]}
    return _node(client.connection_pool.connection_class, settings)


def _node(connection_class: type, settings: Mapping[str, Any]) -> Node:
    kept = {name: value for name, value in settings.items() if is_setting(name)}
    if issubclass(connection_class, AbstractConnection) and "connection_pool" not in settings:
        return Node(connection_class, {**kept, "redis_connect_func": settings.get("redis_connect_func")})
    # A connection of asyncio or of Sentinel: take the plain one for the same kind of socket.
    if any(base.__name__ == "SSLConnection" for base in connection_class.__mro__):
        return Node(redis.SSLConnection, kept)
    return Node(redis.UnixDomainSocketConnection if "path" in kept else redis.Connection, kept)


def is_setting(name: str) -> bool:
    return name in _SETTINGS or name.startswith("ssl_")

"""Where the nodes are and how to log in, from URLs or from a client of redis-py."""

from collections.abc import Mapping
from contextlib import suppress
from dataclasses import dataclass, replace
from typing import Any, TypeAlias, cast

import redis
import redis.asyncio
from redis.connection import AbstractConnection, parse_url

RedisClient: TypeAlias = redis.Redis | redis.RedisCluster | redis.asyncio.Redis | redis.asyncio.RedisCluster

# With all that begin with `ssl_`. Timeouts, retries and the protocol are the business of this package.
_SETTINGS = {"host", "port", "path", "db", "username", "password", "credential_provider", "client_name", "encoding"}


@dataclass(frozen=True)
class Node:
    connection_class: type[AbstractConnection]
    settings: Mapping[str, Any]

    def connection(self, timeout: float) -> AbstractConnection:
        """A connection that opens at its first use, and repeats nothing."""
        return self.connection_class(
            **self.settings, protocol=2, socket_timeout=timeout, socket_connect_timeout=timeout
        )

    def at(self, host: str, port: int) -> "Node":
        return replace(self, settings={**self.settings, "host": host, "port": port})


@dataclass(frozen=True)
class SentinelMaster:
    """The node that one Sentinel port names."""

    sentinel: Node
    name: str
    master: Node

    def connection(self, timeout: float) -> AbstractConnection:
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
        return self.master.at(found[0].decode(), int(found[1])).connection(timeout)


Address: TypeAlias = Node | SentinelMaster


def from_urls(urls: str, defaults: Mapping[str, Any]) -> list[Address]:
    if unknown := [name for name in defaults if not _is_setting(name)]:
        raise TypeError(f"connect() has no setting {unknown[0]!r}")
    nodes = []
    for number, url in enumerate(map(str.strip, urls.split(",")), 1):
        try:
            settings = {**defaults, **parse_url(url if "://" in url else f"redis://{url}")}
        except ValueError:  # which can quote the password
            settings = {}
        if not settings.keys() & {"host", "path"}:
            raise ValueError(f"URL {number} is not redis[s]://[USER:PASSWORD@]HOST[:PORT][/DB]")
        connection_class = settings.get("connection_class", redis.Connection)
        if connection_class is not redis.SSLConnection and any(name.startswith("ssl_") for name in settings):
            raise ValueError("with settings for TLS, each URL must begin with rediss://")
        nodes.append(_node(connection_class, settings))
    if len({node.settings.get("db", 0) for node in nodes}) > 1:
        raise ValueError("all URLs must name the same database")
    return [*nodes]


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
    kept = {name: value for name, value in settings.items() if _is_setting(name)}
    if issubclass(connection_class, AbstractConnection) and "connection_pool" not in settings:
        return Node(connection_class, {**kept, "redis_connect_func": settings.get("redis_connect_func")})
    # A connection of asyncio or of Sentinel: take the plain one for the same kind of socket.
    if any(base.__name__ == "SSLConnection" for base in connection_class.__mro__):
        return Node(redis.SSLConnection, kept)
    return Node(redis.UnixDomainSocketConnection if "path" in kept else redis.Connection, kept)


def _is_setting(name: str) -> bool:
    return name in _SETTINGS or name.startswith("ssl_")

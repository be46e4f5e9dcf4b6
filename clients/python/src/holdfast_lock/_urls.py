"""Reads a list of URLs. No error quotes a part of one, because any part can belong to a password."""

import re
from collections.abc import Mapping
from contextlib import suppress
from typing import Any, NamedTuple
from urllib.parse import unquote

import redis
from redis.connection import parse_url

from ._addresses import Address, Node, is_setting

_FORM = "redis[s]://[USER:PASSWORD@]HOST[:PORT][/DB], with rediss:// for TLS"
_CUT_PASSWORD = (
    "it may be the rest of a password. Write a comma in a password as %2C, and begin an address that has its own login "
    "with redis:// or rediss://"
)
# The login is cut off before redis-py reads the rest, because a password may contain `/`, `?`, `#` and `@`. The path of
# a socket is no login, and an option before the first colon ends it.
_PARTS = re.compile(r"(?is)(?:([a-z][a-z0-9+.-]*)://)?((?!(?<=^unix://)/)(?:(?!\?\w+=)[^:])*(?::.*)?@)?([^?]*)(.*)")
# A login that may end in the value of an option. The password would then go to the wrong host.
_AMBIGUOUS_LOGIN = re.compile(r"(@.*|^\[.*|^[^:]*:[0-9]+(/[0-9]*)?)\?\w+=")
# redis-py would replace port 0 and a database such as `/db2` with its defaults. With `=`, a host is an option.
_LOCATION = re.compile(r"[^\s/#=]+(?<!:0)(?P<db>/[0-9]+)?/?")


class _Url(NamedTuple):
    """Each part can be empty. The login includes its `@`, and the query its `?`."""

    scheme: str
    login: str
    location: str
    query: str


def from_urls(text: str, defaults: Mapping[str, Any]) -> list[Address]:
    if unknown := [name for name in defaults if not is_setting(name)]:
        raise TypeError(f"connect() has no setting {unknown[0]!r}")

    urls = [_split(each.strip()) for each in text.split(",")]
    for number, url in enumerate(urls, 1):
        # A connection string of StackExchange.Redis can begin with `password=`.
        if url.login and not url.scheme and (number > 1 or re.match(r"\w+=", url.login)):
            raise ValueError(f"URL {number}: {_CUT_PASSWORD}")

    nodes: list[Node] = []
    for number, url in enumerate(urls, 1):
        node = None
        with suppress(ValueError):  # its text can quote the URL
            node = _read(_inherit(url, urls[0]) if nodes else url, defaults)
        if not node:
            raise ValueError(f"URL {number}: it is invalid, or has an option that does not apply; write {_FORM}")
        if nodes and _database(node) != _database(nodes[0]):
            raise ValueError(f"URL {number}: all URLs must name the same database, as in a/2,b/2")
        nodes.append(node)
    return [*nodes]


def _split(text: str) -> _Url:
    parts = _PARTS.fullmatch(text)
    assert parts, "each text matches"
    scheme, *rest = parts.groups("")
    return _Url(scheme.lower().replace("valkey", "redis"), *rest)


def _inherit(url: _Url, first: _Url) -> _Url:
    """A login for TLS never passes to an address without TLS."""
    if not url.scheme:
        url = url._replace(scheme="rediss" if first.scheme == "rediss" else "redis", query=url.query or first.query)
    would_expose_login = (first.scheme, url.scheme) == ("rediss", "redis")
    return url if url.login or would_expose_login else url._replace(login=first.login)


def _read(url: _Url, defaults: Mapping[str, Any]) -> Node | None:
    """Returns `None` if the URL is ambiguous, or if a part of it or a setting for TLS would be ignored."""
    location = _LOCATION.fullmatch(url.location)
    if not (url.location.startswith("/") if url.scheme == "unix" else location):
        return None
    if _AMBIGUOUS_LOGIN.search(url.login) or (location and location["db"] and re.search(r"[?&]db=", url.query)):
        return None

    # After a comma, the rest of a password in the query would be the next host.
    if "password=" in unquote(url.query):
        return None

    settings = {**defaults, **parse_url(f"{url.scheme or 'redis'}://{url.location}{url.query}")}
    connection_class = settings.pop("connection_class", redis.Connection)
    username, colon, password = url.login.removesuffix("@").partition(":")
    if not colon and not settings.get("password"):
        # As a user name, the password would appear in the server's ACL LOG.
        username, password = "", username
    settings |= {name: unquote(value) for name, value in (("username", username), ("password", password)) if value}

    if url.scheme == "rediss":
        # redis-py 5 checks no host name by default. `ssl.CERT_NONE` is 0.
        settings.setdefault("ssl_check_hostname", settings.get("ssl_cert_reqs", "required") not in (None, "none", 0))
    elif any(name.startswith("ssl_") for name in settings):
        return None
    return Node(connection_class, settings) if all(map(is_setting, settings)) else None


def _database(node: Node) -> int:
    return int(node.settings.get("db") or 0)

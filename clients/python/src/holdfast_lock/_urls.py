"""Reads a list of URLs. No error quotes a part of one, because any part can belong to a password."""

import re
from collections.abc import Mapping
from typing import Any, NamedTuple
from urllib.parse import unquote

import redis
from redis.connection import parse_url

from ._addresses import Address, Node, is_setting
from ._reporter import log

_FORM = "redis[s]://[USER:PASSWORD@]HOST[:PORT][/DB]"
_CLASSES = {"redis": redis.Connection, "rediss": redis.SSLConnection, "unix": redis.UnixDomainSocketConnection}
_LOGIN = {"username", "password"}
_SCHEME = re.compile(r"([a-zA-Z][a-zA-Z0-9+.-]*)://")
_LOCATION = re.compile(r"(?:\[(?P<ipv6>[^\]]+)\]|(?P<host>[^\s:/\[\]]*))(?::(?P<port>[0-9]*))?(?P<path>/.*)?")


class _Invalid(Exception):
    pass


class _Url(NamedTuple):
    scheme: str  # empty if it has none
    has_login: bool
    settings: dict[str, Any]


def from_urls(text: str, defaults: Mapping[str, Any]) -> list[Address]:
    if unknown := [name for name in defaults if not is_setting(name)]:
        raise TypeError(f"connect() has no setting {unknown[0]!r}")
    urls: list[_Url] = []
    nodes: list[Node] = []
    try:
        for each in text.split(","):
            url = _parse(each.strip())
            urls.append(_inherit(url, urls[0], defaults) if urls else url)
            node = _node(urls[-1], defaults)
            if nodes and _database(node) != _database(nodes[0]):
                raise _Invalid("all URLs must name the same database")
            nodes.append(node)
    except _Invalid as error:
        problem = str(error)
    else:
        for name in sorted({name for url in urls for name in url.settings if not is_setting(name)}):
            log.warning("the option %r of a URL is ignored", name)
        return [*nodes]
    raise ValueError(f"URL {len(nodes) + 1}: {problem}; write {_FORM}")  # out here, it has no context


def _parse(text: str) -> _Url:
    scheme = ""
    if found := _SCHEME.match(text):
        scheme, text = found[1].lower(), text[found.end() :]
        if scheme not in _CLASSES:
            raise _Invalid("the scheme is unknown")
    at = -1 if scheme == "unix" and text.startswith("/") else _end_of_login(text)
    location, _, query = text[at + 1 :].partition("#")[0].partition("?")
    try:
        settings = dict(parse_url(f"unix://?{query}"))
    except ValueError:
        raise _Invalid("an option has an invalid value") from None
    del settings["connection_class"]
    username, _, password = text[: max(at, 0)].partition(":")
    if not (parts := _LOCATION.fullmatch(location)):
        raise _Invalid("the host or the port is invalid")
    texts = {"username": username, "password": password}
    if scheme == "unix":
        texts["path"] = parts["path"]
    else:
        texts["host"] = parts["ipv6"] or parts["host"]
        if parts["port"]:
            settings["port"] = int(parts["port"])
            if not 0 < settings["port"] < 65536:
                raise _Invalid("the port is not from 1 to 65535")
        if database := unquote(parts["path"] or "").strip("/"):
            if not database.isdecimal():
                raise _Invalid("the database is not a number")
            if settings.setdefault("db", int(database)) != int(database):
                raise _Invalid("it names two databases")
    settings |= {name: unquote(value) for name, value in texts.items() if value}
    return _Url(scheme, at >= 0 or not _LOGIN.isdisjoint(settings), settings)


def _end_of_login(text: str) -> int:
    """The index of the last `@` that is not in the value of an option, or -1."""
    head, _, query = text.partition("?")
    parts = _LOCATION.fullmatch(head.rpartition("@")[2])
    has_options = re.match(r"\w+=", query) and parts and any(parts.group("ipv6", "host", "path"))
    return (head if has_options else text).rfind("@")


def _inherit(url: _Url, first: _Url, defaults: Mapping[str, Any]) -> _Url:
    scheme = url.scheme or ("rediss" if first.scheme == "rediss" else "redis")
    names = set() if url.scheme else {name for name in first.settings if name.startswith("ssl_")}
    would_expose_login = (first.scheme, scheme) == ("rediss", "redis")
    has_other_password = "password" in first.settings and defaults.get("password")
    if not (url.has_login or would_expose_login or has_other_password):
        names |= _LOGIN
    inherited = {name: value for name, value in first.settings.items() if name in names}
    return url._replace(scheme=scheme, settings=inherited | url.settings)


def _node(url: _Url, defaults: Mapping[str, Any]) -> Node:
    settings = {**defaults, **url.settings}
    if (needed := "path" if url.scheme == "unix" else "host") not in settings:
        raise _Invalid(f"it has no {needed}")
    asks_for_tls = any(settings.get(name, "no").lower() not in ("0", "no", "false") for name in ("ssl", "tls"))
    if url.scheme == "rediss":
        # redis-py 5 checks no host name by default. `ssl.CERT_NONE` is 0.
        settings.setdefault("ssl_check_hostname", settings.get("ssl_cert_reqs", "required") not in (None, "none", 0))
    elif asks_for_tls or any(name.startswith("ssl_") for name in settings):
        raise _Invalid("for TLS, it must begin with rediss://")
    return Node(_CLASSES[url.scheme or "redis"], {name: settings[name] for name in filter(is_setting, settings)})


def _database(node: Node) -> int:
    return int(node.settings.get("db") or 0)

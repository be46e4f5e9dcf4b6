"""Lets connections share their TLS context.

Older versions of redis-py build one for each connection, which loads all of the system's certificates. A failover opens
several connections, so that would take most of its time.
"""

import _thread
import os
import socket
from collections.abc import Mapping
from contextlib import suppress
from functools import lru_cache
from pathlib import PurePath
from typing import Any, NamedTuple

import redis
from redis.connection import AbstractConnection

with suppress(ImportError):  # in a Python without TLS, redis-py refuses the settings
    import ssl

# Stays the same if gevent patches the process later. No greenlet yields while it holds such a mutex.
_allocate_lock = _thread.allocate_lock
# By process, because a forked child can inherit a locked mutex.
_building: dict[int, _thread.LockType] = {}


class _Settings(NamedTuple):
    """The arguments of `redis.SSLConnection` that this module implements, without their prefix `ssl_`."""

    cert_reqs: ssl.VerifyMode
    check_hostname: bool
    ca_certs: str | None = None
    ca_path: str | None = None
    ca_data: str | bytes | None = None
    certfile: str | None = None
    keyfile: str | None = None
    password: str | bytes | None = None
    min_version: ssl.TLSVersion | None = None
    ciphers: str | None = None


def with_shared_context(original: type[AbstractConnection], settings: Mapping[str, Any]) -> type[AbstractConnection]:
    """Keeps a subclass of the user, and leaves other TLS settings such as OCSP to redis-py, so no check is skipped."""
    if original is not redis.SSLConnection:
        return original

    is_implemented = all(
        name in _Settings._fields and isinstance(value, str | bytes | int | PurePath)
        for name, value in _tls_settings(settings).items()
    )
    return _Connection if is_implemented else original


def _tls_settings(settings: Mapping[str, Any]) -> dict[str, Any]:
    """Omits those that are turned off, because a client of redis-py passes on all of its defaults."""
    return {
        name.removeprefix("ssl_"): value
        for name, value in settings.items()
        if name.startswith("ssl_") and value is not None and value is not False
    }


class _Connection(redis.SSLConnection):
    def __init__(self, **settings: Any) -> None:
        super().__init__(**settings)
        # redis-py has interpreted these two, and their defaults depend on its version.
        checks = {"cert_reqs": self.cert_reqs, "check_hostname": self.check_hostname}
        self._tls = _Settings(**(_tls_settings(settings) | checks))

    def _connect(self) -> socket.socket:
        # The probes of a search begin together, and only the first should build the context.
        with _building.setdefault(os.getpid(), _allocate_lock()):
            context = _context(self._tls, _file_versions(self._tls))

        # `wrap_socket` takes over the descriptor, so this block closes it only after an early failure.
        with redis.Connection._connect(self) as plain:
            return context.wrap_socket(plain, server_hostname=self.host)


@lru_cache(maxsize=16)
def _context(settings: _Settings, _versions: object) -> ssl.SSLContext:
    context = ssl.create_default_context()
    context.check_hostname = settings.check_hostname
    context.verify_mode = settings.cert_reqs

    authorities = settings.ca_certs, settings.ca_path, settings.ca_data
    if authorities != (None, None, None):
        context.load_verify_locations(*authorities)
    if settings.certfile or settings.keyfile:
        context.load_cert_chain(settings.certfile or "", settings.keyfile, settings.password)

    if settings.min_version is not None:
        context.minimum_version = settings.min_version
    if settings.ciphers:
        context.set_ciphers(settings.ciphers)
    return context


def _file_versions(settings: _Settings) -> tuple[object, ...]:
    """Changes when a certificate or a key is rewritten, or replaced through a link as in Kubernetes."""
    system = ssl.get_default_verify_paths()
    paths = [settings.ca_certs, settings.certfile, settings.keyfile, system.cafile, system.capath]
    if settings.ca_path:
        with suppress(OSError), os.scandir(settings.ca_path) as entries:
            paths += sorted(entry.path for entry in entries)

    versions = []
    for path in filter(None, paths):
        with suppress(OSError):  # `_context` reports a missing file
            status = os.stat(path)
            versions.append((path, status.st_ino, status.st_size, status.st_ctime_ns))
    return tuple(versions)

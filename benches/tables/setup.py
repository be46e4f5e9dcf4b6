"""The programs that a run needs, its length, and the cores on which they run."""

import contextlib
import os
import re
import subprocess
from collections.abc import Iterator
from pathlib import Path

from lib import BINARY, ROOT
from lib.jvm import OLD_REDISSON, REDISSON, redisson_class_path
from network.clusters import Etcd

SERVER_CORE, CLIENT_CORE = min(os.sched_getaffinity(0)), max(os.sched_getaffinity(0))
# The name of a server in the output of `--version`, and in the tables.
NAMES = {"holdfast_version=": "holdfast", "Redis server v=": "Redis", "Valkey server v=": "Valkey",
         "etcd Version: ": "etcd"}


def version(binary: Path) -> str:
    """As `Redis 8.8.0`."""
    output = subprocess.check_output([binary, "--version"], text=True)
    return next(f"{name} {found[1]}" for mark, name in NAMES.items() if (found := re.search(mark + r"(\S+)", output)))


def short_version(binary: Path) -> str:
    return version(binary).rpartition(".")[0]


def from_conda(name: str) -> Path:
    folder = subprocess.check_output([ROOT / "redis-tests" / "conda-server", name], text=True).strip()
    return Path(folder, f"{name}-server")


class RedisSetup:
    """Downloads what a comparison with the newest Redis needs."""

    def __init__(self, is_short: bool) -> None:
        self.is_short = is_short
        self.new_redis = from_conda("redis")

    def rounds(self, count: int) -> range:
        return range(1 if self.is_short else count)

    def count(self, count: int) -> int:
        return count // 10 if self.is_short else count

    def seconds(self, seconds: float) -> float:
        return seconds / 5 if self.is_short else seconds


class RedissonSetup(RedisSetup):
    """Downloads what a comparison with Redisson needs."""

    def __init__(self, is_short: bool) -> None:
        super().__init__(is_short)
        self.redissons = {release: redisson_class_path(release) for release in (REDISSON, OLD_REDISSON)}


class Setup(RedissonSetup):
    """Downloads what is missing. That must precede the first lab, which has no route to the outside."""

    def __init__(self, is_short: bool) -> None:
        super().__init__(is_short)
        self.etcd = Path(Etcd.program())
        peers = Path("redis-server"), self.new_redis, from_conda("valkey")
        self.peers = {short_version(peer): peer for peer in peers}
        self.servers = {"holdfast": BINARY, **self.peers}


@contextlib.contextmanager
def on_server_core() -> Iterator[None]:
    """Processes that start meanwhile run on the core of the servers. This one, and later ones, run on another core."""
    os.sched_setaffinity(0, {SERVER_CORE})
    yield
    os.sched_setaffinity(0, {CLIENT_CORE})

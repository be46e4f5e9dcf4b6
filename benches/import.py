#!/usr/bin/env python3
"""Measures how the time of an import grows with the data. Fails if ten times the keys take over twelve times as long.

    import.py BINARY [KEYS]

Redis 8.8 writes the files, with KEYS keys (default: 50,000) and with ten times as many. The time runs from the start of
holdfast to its first reply, minus that of an empty server. Each figure is the best of three runs.
"""

import shutil
import socket
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

RATIO_MAX = 12
RUNS = 3
KEYS_PER_SCRIPT = 1000
# Locks, strings, jobs with a field that expires, and sets. One list, sorted set and stream grow with the keys.
FILL = """
for i = tonumber(ARGV[1]), ARGV[2] - 1, 4 do
    redis.call('hset', 'lock:' .. i, '8743c9c0-0795-4907-87fd-6c719a6b4586:' .. i % 100, 1)
    redis.call('pexpire', 'lock:' .. i, 3600000)
    redis.call('set', 'cache:' .. i, redis.sha1hex(i))
    redis.call('hset', 'job:' .. i, 'name', 'mail', 'data', redis.sha1hex(-i), 'attempts', 0)
    redis.call('hpexpire', 'job:' .. i, 3600000 + i, 'FIELDS', 1, 'data')
    redis.call('sadd', 'tags:' .. i, 'red', 'green', i)
    redis.call('rpush', 'waiting', i)
    redis.call('zadd', 'delayed', i * 7919 % 100003, i)
    redis.call('xadd', 'events', '*', 'job', i)
end
"""
SOURCES = {"`dump.rdb`": "no", "`appendonlydir` with commands": "yes"}


def ask(path: Path, *words: str | int) -> bytes:
    with socket.socket(socket.AF_UNIX) as client:
        client.connect(str(path))
        parts = [f"*{len(words)}\r\n", *(f"${len(str(word))}\r\n{word}\r\n" for word in words)]
        client.sendall("".join(parts).encode())
        reply = client.makefile("rb").readline()
    assert reply and not reply.startswith(b"-"), reply
    return reply


@contextmanager
def server(binary: str, directory: Path, *options: str) -> Iterator[Path]:
    """Yields the socket of a server that has loaded its data."""
    path = directory / "socket"
    command = [binary, "--port", "0", "--unixsocket", str(path), "--dir", str(directory), "--save", "", *options]
    with (directory / "log").open("wb") as log, subprocess.Popen(command, stdout=log, stderr=log) as process:
        try:
            while True:
                assert process.poll() is None, (directory / "log").read_text()
                try:
                    ask(path, "PING")
                    break
                except OSError:
                    time.sleep(0.001)
            yield path
        finally:
            process.kill()
            path.unlink(missing_ok=True)


def write_files(redis: str, directory: Path, keys: int) -> int:
    """Returns the number of keys in the files."""
    with server(redis, directory, "--appendonly", "yes", "--auto-aof-rewrite-percentage", "0") as path:
        for first in range(0, keys, KEYS_PER_SCRIPT):
            ask(path, "EVAL", FILL, 0, first, min(keys, first + KEYS_PER_SCRIPT))
        ask(path, "SAVE")
        return int(ask(path, "DBSIZE")[1:])


def import_seconds(binary: str, files: Path, keys: int, appendonly: str) -> float:
    with tempfile.TemporaryDirectory() as copy:
        shutil.copytree(files, copy, dirs_exist_ok=True)
        start = time.monotonic()
        with server(binary, Path(copy), "--appendonly", appendonly) as path:
            seconds = time.monotonic() - start
            assert int(ask(path, "DBSIZE")[1:]) == keys
    return seconds


def main() -> bool:
    if len(sys.argv) not in (2, 3):
        sys.exit(__doc__)
    binary, keys = sys.argv[1], int(sys.argv[2]) if len(sys.argv) > 2 else 50_000
    install = Path(__file__).resolve().parent.parent / "redis-tests/conda-server"
    redis = subprocess.check_output([install, "redis"], text=True).strip() + "/redis-server"
    ratios = []
    with tempfile.TemporaryDirectory() as root:
        sets = []
        for count in (0, keys, 10 * keys):
            directory = Path(root) / str(count)
            directory.mkdir()
            sets.append((directory, write_files(redis, directory, count)))
        print(f"| source | {keys:,} keys | {10 * keys:,} keys | ratio |\n|---|---:|---:|---:|")
        for name, appendonly in SOURCES.items():
            empty, small, large = (min(import_seconds(binary, *each, appendonly) for _ in range(RUNS)) for each in sets)
            ratios.append((large - empty) / (small - empty))
            print(f"| {name} | {small - empty:.3f} s | {large - empty:.3f} s | {ratios[-1]:.1f} |", flush=True)
    return not all(0 < ratio <= RATIO_MAX for ratio in ratios)


if __name__ == "__main__":
    sys.exit(main())

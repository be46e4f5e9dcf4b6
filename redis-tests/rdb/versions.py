"""Moves data from each supported version of Redis and Valkey to holdfast and back.

For Redis 7.0, also runs the tests of rdb.py.
"""

import argparse
import shutil
import socket
import subprocess
import sys
import tempfile
import time
from contextlib import contextmanager
from pathlib import Path

import rdb
from rdb import HOLDFAST, Data, Server, carry, check, compare, content

VERSIONS = ["redis 6.2", "redis 7.0", "redis 7.4", "redis 8.8", "valkey 9.1"]
WITH_FIELD_DEADLINES = VERSIONS[2:]
ROUNDS = 2
COMMANDS = 300

# Commands that an append-only file of Redis 7.0 never contains. A server that lacks one replies with an error.
LATER_COMMANDS = """
SET later 1 ; SET later 2 IFEQ 1 EX 100000 ; SET later 3 IFDNE 0123456789abcdef KEEPTTL ; SET gone 1 ; DELEX gone
SET gone 1 ; DELIFEQ gone 1 ; MSETEX 2 m1 1 m2 2 NX EX 100000 ; MSETEX 1 m1 3 KEEPTTL ; INCREX count BYINT 2 EX 100000
HSETEX fields FNX EX 100000 FIELDS 3 a 1 b 2 c 3 ; HSETEX fields FIELDS 1 d 4 PX 90000000 ; HINCRBYFLOAT fields a 0.5
HINCRBY fields b 1 ; HGETEX fields PERSIST FIELDS 2 b z ; HGETDEL fields FIELDS 2 c z ; HEXPIRE fields 0 FIELDS 1 d
XADD log 1-1 a 1 ; XADD log KEEPREF MAXLEN 9 2-1 a 2 ; XADD log IDMP producer 1 * a 3 ; XADD log IDMPAUTO producer * a 4
XCFGSET log IDMP-DURATION 10 ; XTRIM log MAXLEN 3 KEEPREF
"""


def program(version):
    name, number = version.split()
    if number == "7.0":
        return rdb.REDIS
    directory = subprocess.check_output([Path(__file__).parent.parent / "conda-server", name, number], text=True)
    return f"{directory.strip()}/{name}-server"


@contextmanager
def fresh(binary, *options):
    with tempfile.TemporaryDirectory() as directory, Server(binary, directory, "--save", "", *options) as server:
        yield server


@contextmanager
def started_on(directory, binary, *options):
    """A server with a copy of the files in `directory`."""
    with tempfile.TemporaryDirectory() as copy:
        shutil.copytree(directory, copy, dirs_exist_ok=True, ignore=shutil.ignore_patterns("log"))
        with Server(binary, copy, "--save", "", *options) as server:
            yield server


def wait_for(client, section, text):
    deadline = time.monotonic() + 120
    while text not in client.ask(*section):
        assert time.monotonic() < deadline, f"no {text} in {section}"
        time.sleep(0.02)


def rewrite_log(client):
    client.ask("BGREWRITEAOF")
    wait_for(client, ["INFO", "persistence"], b"aof_rewrite_in_progress:0\r\naof_rewrite_scheduled:0")


def fill(source, data):
    """Writes data before and after a rewrite, so that the append-only file has a base and commands."""
    client = source.connect()
    for at in range(COMMANDS):
        if at == COMMANDS // 2:
            rewrite_log(client)
        client.ask(*data.command())
    for command in LATER_COMMANDS.strip().replace("\n", ";").split(";"):
        client.ask(*command.split())
    assert client.ask("SAVE") == b"+OK"


def migrate(source, target):
    client = source.connect()
    target.connect().ask("FLUSHALL")
    for db in range(3):
        client.ask("SELECT", db)
        keys = client.ask("KEYS", "*")
        answer = client.ask("MIGRATE", "127.0.0.1", target.port, "", db, 60_000, "COPY", "KEYS", *keys)
        assert answer == (b"+OK" if keys else b"+NOKEY"), answer


def without_key_deadlines(keys):
    return {key: (kind, value, deadline > 0) for key, (kind, value, deadline) in keys.items()}


def round_trip(version, binary, seed):
    name = f"{version}, seed {seed}"
    # With odd seeds, the base of the append-only file is an image.
    options = ["--appendonly", "yes", "--appendfsync", "always", "--aof-use-rdb-preamble", "yes" if seed % 2 else "no"]
    with fresh(binary, *options) as source:
        fill(source, Data(seed, has_field_deadlines=version in WITH_FIELD_DEADLINES))
        expected = content(source)
        with started_on(source.directory, HOLDFAST) as loaded:
            compare(f"{name}: dump.rdb", expected, content(loaded))
            migrate(source, loaded)
            # MIGRATE sends the time that a key has left.
            compare(f"{name}: MIGRATE", without_key_deadlines(expected), without_key_deadlines(content(loaded)))
            carry(source, loaded)
            compare(f"{name}: RESTORE", expected, content(loaded))
        with started_on(source.directory, HOLDFAST, "--appendonly", "yes") as loaded:
            compare(f"{name}: append-only file", expected, content(loaded))
            if version != "redis 6.2":
                way_back(name, loaded, source, expected)


def way_back(name, holdfast, source, expected):
    binary = source.binary
    with tempfile.TemporaryDirectory() as directory:
        command = [HOLDFAST, "export-aof", f"{directory}/appendonlydir", "--appendonly", "yes"]
        subprocess.run([*command, "--dir", holdfast.directory], capture_output=True, check=True)
        with started_on(directory, binary, "--appendonly", "yes") as back:
            compare(f"{name}: export-aof", expected, content(back))
    # Valkey reads no deadlines of fields in the format of Redis.
    if name.startswith("redis"):
        carry(holdfast, source)
        compare(f"{name}: DUMP in holdfast", expected, content(source))
        with tempfile.TemporaryDirectory() as directory:
            (Path(directory) / "dump.rdb").write_bytes(holdfast.connect().image())
            with started_on(directory, binary) as back:
                compare(f"{name}: image of holdfast", expected, content(back))


def cluster_node(version, binary):
    """The image of a node of a cluster also describes its slots."""
    with socket.socket() as probe:
        probe.bind(("127.0.0.1", 0))
        bus_port = probe.getsockname()[1]
    with fresh(binary, "--cluster-enabled", "yes", "--cluster-port", str(bus_port)) as source:
        client = source.connect()
        client.ask("CLUSTER", "ADDSLOTSRANGE", 0, 16383)
        wait_for(client, ["CLUSTER", "INFO"], b"cluster_state:ok")
        client.ask("SET", "a", 1, "EX", 100_000), client.ask("SET", "b", 2), client.ask("SAVE")
        with started_on(source.directory, HOLDFAST) as loaded:
            check(f"{version}: image of a cluster", loaded.connect().ask("MGET", "a", "b") == [b"1", b"2"])


def unsupported_types(binary):
    for kind, command in [("array", "ARSET odd 5 x 12 1.5"), ("vectorset", "VADD odd VALUES 2 1 2 x")]:
        with fresh(binary, "--appendonly", "yes", "--appendfsync", "always") as source:
            client = source.connect()
            client.ask(*command.split()), client.ask("SET", "kept", 1), client.ask("SAVE")
            for options in ([], ["--appendonly", "yes"]):
                try:
                    with started_on(source.directory, HOLDFAST, *options):
                        log = "it has started"
                except RuntimeError as error:
                    log = str(error)
                check(f"{kind} {options}: refused", f"key 'odd' has the type {kind}," in log, log)
                with started_on(source.directory, HOLDFAST, *options, "--import-skip-unsupported", "yes") as loaded:
                    log = (loaded.directory / "log").read_text()
                    check(f"{kind} {options}: logged", f"Skipped key 'odd' of the type {kind}" in log, log)
                    check(f"{kind} {options}: skipped", loaded.connect().ask("KEYS", "*") == [b"kept"])
                    answer = loaded.connect().ask("RESTORE", "odd", 0, client.ask("DUMP", "odd"))
                    check(f"{kind}: RESTORE", f"'odd': the type {kind} is not supported".encode() in answer, answer)


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--only", choices=VERSIONS, help="only this version")
    parser.add_argument("seed", type=int, nargs="?", default=1)
    arguments = parser.parse_args()
    for version in [arguments.only] if arguments.only else VERSIONS:
        binary = program(version)
        for seed in range(arguments.seed, arguments.seed + ROUNDS):
            round_trip(version, binary, seed)
        if version in WITH_FIELD_DEADLINES:
            cluster_node(version, binary)
        if version == "redis 7.0":
            rdb.run(arguments.seed)
        if version == "redis 8.8":
            unsupported_types(binary)
    print(f"{rdb.passed} passed, {rdb.failed} failed")
    return rdb.failed > 0


if __name__ == "__main__":
    sys.exit(main())

"""Moves data from each supported version of Redis and Valkey to holdfast and back."""

import shutil
import subprocess
import tempfile
from contextlib import contextmanager
from pathlib import Path

import pytest
from lib import BINARY, SEED
from lib.processes import free_port
from lib.resp import Status
from lib.server import Server, StartFailed
from lib.waiting import wait_until
from rdb.data import OK, REDIS, Data, carry, compare, connect, content, image_of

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
        return REDIS
    directory = subprocess.check_output([Path(__file__).parent.parent / "conda-server", name, number], text=True)
    return f"{directory.strip()}/{name}-server"


@contextmanager
def started_on(directory, binary, *options):
    """A server with a copy of the files in `directory`."""
    with tempfile.TemporaryDirectory() as copy:
        shutil.copytree(directory, copy, dirs_exist_ok=True, ignore=shutil.ignore_patterns("log"))
        with Server(*options, binary=binary, directory=copy) as server:
            yield server


def rewrite_log(client):
    client.ask("BGREWRITEAOF")
    done = b"aof_rewrite_in_progress:0\r\naof_rewrite_scheduled:0"
    wait_until("the log is rewritten", lambda: done in client.ask("INFO", "persistence"), 120)


def fill(source, data):
    """Writes data before and after a rewrite, so that the append-only file has a base and commands."""
    client = connect(source)
    for at in range(COMMANDS):
        if at == COMMANDS // 2:
            rewrite_log(client)
        client.ask(*data.command())
    for command in LATER_COMMANDS.strip().replace("\n", ";").split(";"):
        client.ask(*command.split())
    assert client.ask("SAVE") == OK


def migrate(source, target):
    client = connect(source)
    connect(target).ask("FLUSHALL")
    for db in range(3):
        client.ask("SELECT", db)
        keys = client.ask("KEYS", "*")
        answer = client.ask("MIGRATE", "127.0.0.1", target.port, "", db, 60_000, "COPY", "KEYS", *keys)
        assert answer == (OK if keys else Status(b"NOKEY")), answer


def without_key_deadlines(keys):
    return {key: (kind, value, deadline > 0) for key, (kind, value, deadline) in keys.items()}


@pytest.mark.parametrize("number", range(ROUNDS))
@pytest.mark.parametrize("version", [pytest.param(it, marks=[pytest.mark.gate] * ("7.0" in it)) for it in VERSIONS])
def test_round_trip(version, number):
    binary, seed = program(version), SEED + number
    name = f"{version}, seed {seed}"
    # With odd seeds, the base of the append-only file is an image.
    options = ["--appendonly", "yes", "--appendfsync", "always", "--aof-use-rdb-preamble", "yes" if seed % 2 else "no"]
    with Server(*options, binary=binary) as source:
        fill(source, Data(seed, has_field_deadlines=version in WITH_FIELD_DEADLINES))
        expected = content(source)
        with started_on(source.directory, BINARY) as loaded:
            compare(f"{name}: dump.rdb", expected, content(loaded))
            migrate(source, loaded)
            # MIGRATE sends the time that a key has left.
            compare(f"{name}: MIGRATE", without_key_deadlines(expected), without_key_deadlines(content(loaded)))
            carry(source, loaded)
            compare(f"{name}: RESTORE", expected, content(loaded))
        with started_on(source.directory, BINARY, "--appendonly", "yes") as loaded:
            compare(f"{name}: append-only file", expected, content(loaded))
            if version != "redis 6.2":
                way_back(name, loaded, source, expected)


def way_back(name, holdfast, source, expected):
    binary = source.binary
    with tempfile.TemporaryDirectory() as directory:
        command = [BINARY, "export-aof", f"{directory}/appendonlydir", "--appendonly", "yes"]
        subprocess.run([*command, "--dir", holdfast.directory], capture_output=True, check=True)
        with started_on(directory, binary, "--appendonly", "yes") as back:
            compare(f"{name}: export-aof", expected, content(back))
    # Valkey reads no deadlines of fields in the format of Redis.
    if name.startswith("redis"):
        carry(holdfast, source)
        compare(f"{name}: DUMP in holdfast", expected, content(source))
        with tempfile.TemporaryDirectory() as directory:
            (Path(directory) / "dump.rdb").write_bytes(image_of(holdfast))
            with started_on(directory, binary) as back:
                compare(f"{name}: image of holdfast", expected, content(back))


@pytest.mark.parametrize("version", WITH_FIELD_DEADLINES)
def test_image_of_a_cluster_node(version):
    """The image of a node of a cluster also describes its slots."""
    with Server("--cluster-enabled", "yes", "--cluster-port", free_port(), binary=program(version)) as source:
        client = connect(source)
        client.ask("CLUSTER", "ADDSLOTSRANGE", 0, 16383)
        wait_until("the node has its slots", lambda: b"cluster_state:ok" in client.ask("CLUSTER", "INFO"))
        client.ask("SET", "a", 1, "EX", 100_000), client.ask("SET", "b", 2), client.ask("SAVE")
        with started_on(source.directory, BINARY) as loaded:
            assert connect(loaded).ask("MGET", "a", "b") == [b"1", b"2"], f"{version}: image of a cluster"


def test_libraries_of_valkey():
    """Libraries that use the name `server` arrive by each way of a migration."""
    def load(name):
        release = "function(keys, args) return server.call('delifeq', keys[1], args[1]) end"
        source.ask("FUNCTION", "LOAD", f"#!lua name={name}\nserver.register_function('{name}', {release})")

    def check(target):
        for name in ("early", "late"):
            target.ask("SET", "lock", "mine")
            assert target.ask("FCALL", name, 1, "lock", "mine") == 1

    options = ["--appendonly", "yes", "--appendfsync", "always", "--repl-diskless-sync-delay", 0]
    with Server(*options, binary=program("valkey 9.1")) as source, Server("--appendonly", "yes") as target:
        load("early")
        target.ask("REPLICAOF", "127.0.0.1", source.port)
        wait_until("holdfast follows", lambda: b"source_state:following" in target.ask("INFO", "replication"))
        load("late")
        wait_until("both libraries arrive", lambda: len(target.ask("FUNCTION", "LIST")) == 2)
        target.ask("REPLICAOF", "NO", "ONE")
        check(target)

        target.kill()
        check(target.start())

        target.ask("FUNCTION", "RESTORE", source.ask("FUNCTION", "DUMP"), "FLUSH")
        check(target)

        source.ask("SAVE")
        for appendonly in ("no", "yes"):
            with started_on(source.directory, BINARY, "--appendonly", appendonly) as loaded:
                check(loaded)


def test_unsupported_types():
    binary = program("redis 8.8")
    for kind, command in [("array", "ARSET odd 5 x 12 1.5"), ("vectorset", "VADD odd VALUES 2 1 2 x")]:
        with Server("--appendonly", "yes", "--appendfsync", "always", binary=binary) as source:
            client = connect(source)
            client.ask(*command.split()), client.ask("SET", "kept", 1), client.ask("SAVE")
            for options in ([], ["--appendonly", "yes"]):
                try:
                    with started_on(source.directory, BINARY, *options):
                        log = "it has started"
                except StartFailed as error:
                    log = str(error)
                assert f"key 'odd' has the type {kind}," in log, f"{kind} {options}: refused"
                with started_on(source.directory, BINARY, *options, "--import-skip-unsupported", "yes") as loaded:
                    log = loaded.log_file.read_text()
                    assert f"Skipped key 'odd' of the type {kind}" in log, f"{kind} {options}: logged"
                    assert connect(loaded).ask("KEYS", "*") == [b"kept"], f"{kind} {options}: skipped"
                    answer = connect(loaded).ask("RESTORE", "odd", 0, client.ask("DUMP", "odd"))
                    assert f"'odd': the type {kind} is not supported".encode() in answer, f"{kind}: RESTORE"

"""Copies random data between Redis 7.0 and holdfast, with DUMP and RESTORE and with files.

Each round builds random data on redis-server, in compact and in full encodings, and copies it in every supported way.
"""

import random
import shutil
import struct
import subprocess
import tempfile
import threading
import time
from pathlib import Path

import pytest
from lib import BINARY, SEED
from lib.payloads import sealed
from lib.resp import Status, TypedConnection
from lib.server import ConfiguredServer, Server
from rdb.data import OK, REDIS, Data, carry, compare, connect, content, image_of, is_error

pytestmark = pytest.mark.gate

ROUNDS = 12
COMMANDS = 400


@pytest.fixture
def redis():
    with Server(binary=REDIS) as started:
        yield started


def old_formats():
    """Yields values in the formats of older servers: types 1, 3, 9, 10 and 12 to 14."""

    def element(value):
        if isinstance(value, int):
            return bytes([0xF1 + value]) if 0 <= value <= 12 else b"\xd0" + struct.pack("<i", value)
        if len(value) < 64:
            return bytes([len(value)]) + value
        return struct.pack(">H", 0x4000 | len(value)) + value

    def ziplist(*values):
        body, previous, last = b"", 0, 0
        for value in values:
            last = len(body)
            before = bytes([previous]) if previous < 254 else b"\xfe" + struct.pack("<I", previous)
            body += before + element(value)
            previous = len(body) - last
        return struct.pack("<IIH", len(body) + 11, last + 10, len(values)) + body + b"\xff"

    def string(value):
        return struct.pack(">H", 0x4000 | len(value)) + value

    long = b"l" * 300
    yield b"\x0a" + string(ziplist(b"a", 1, -70000, long, b"end"))
    yield b"\x0d" + string(ziplist(b"f", 12, b"g", long))
    yield b"\x0c" + string(ziplist(b"a", b"-1.5", b"b", 3))
    yield b"\x0e\x02" + string(ziplist(b"a", 2)) + string(ziplist(long))
    yield b"\x09" + string(b"\x02\x01a\x02\x02xy__\x01b\x01\x001\xff")
    yield b"\x01\x02\x01a\xc0\x07"
    yield b"\x03\x02\x01a\x032.5\x01b\xfe"


def one_round(seed, redis, holdfast):
    data, client = Data(seed), connect(redis)
    client.ask("FLUSHALL")
    for _ in range(COMMANDS):
        answer = client.ask(*data.command())
        if is_error(answer) and not answer.startswith((b"WRONGTYPE", b"BUSYGROUP", b"NOGROUP")):
            raise AssertionError(f"redis-server refused: {answer}")
    expected = content(redis)
    carry(redis, holdfast)
    compare(f"seed {seed}: DUMP in redis-server, RESTORE in holdfast", expected, content(holdfast))
    carry(holdfast, redis)
    compare(f"seed {seed}: DUMP in holdfast, RESTORE in redis-server", expected, content(redis))
    # Both servers now have only values from RESTORE, so that earlier commands do not affect the encodings.
    encodings(seed, redis, holdfast)
    with tempfile.TemporaryDirectory() as directory:
        (Path(directory) / "dump.rdb").write_bytes(image_of(holdfast))
        with Server(binary=REDIS, directory=directory) as loaded:
            compare(f"seed {seed}: RDB file from SYNC, loaded by redis-server", expected, content(loaded))
    files(seed, redis, holdfast, expected)


def files(seed, redis, holdfast, expected):
    """Each server loads the file that the other has saved, and redis-server loads the export of holdfast."""
    with tempfile.TemporaryDirectory() as directory:
        assert connect(redis).ask("SAVE") == OK, f"seed {seed}: SAVE in redis-server"
        shutil.copy(redis.directory / "dump.rdb", directory)
        with Server(directory=directory) as loaded:
            compare(f"seed {seed}: saved by redis-server, loaded by holdfast", expected, content(loaded))
    with tempfile.TemporaryDirectory() as directory:
        client = connect(holdfast)
        before = client.ask("LASTSAVE")
        time.sleep(max(0, before + 1.05 - time.time()))
        assert client.ask("BGSAVE") == Status(b"Background saving started"), f"seed {seed}: BGSAVE"
        # The file must contain the data at the start of BGSAVE, without these changes.
        client.ask("SWAPDB", 0, 1), client.ask("FLUSHDB"), client.ask("SET", "late", "1")
        for _ in range(500):
            if client.ask("LASTSAVE") != before:
                break
            time.sleep(0.01)
        shutil.copy(holdfast.directory / "dump.rdb", directory)
        with Server(binary=REDIS, directory=directory) as loaded:
            compare(f"seed {seed}: saved by holdfast, loaded by redis-server", expected, content(loaded))
        aof = Path(directory) / "aof"
        command = [BINARY, "export-aof", str(aof / "appendonlydir"), "--dir", str(directory)]
        done = subprocess.run(command, capture_output=True, text=True, check=False)
        output = done.stdout + done.stderr
        assert output.startswith(f"{len(expected)} keys written"), f"seed {seed}: export-aof"
        with Server("--appendonly", "yes", binary=REDIS, directory=aof) as loaded:
            compare(f"seed {seed}: exported by holdfast, loaded by redis-server", expected, content(loaded))


def test_save_under_load():
    """Saves files under load. Each file must contain both changes of a transaction or neither."""
    pairs, stop = 20000, threading.Event()

    def load(port, seed):
        client, chosen = TypedConnection(port), random.Random(seed)
        while not stop.is_set():
            n = chosen.randrange(pairs)
            change = ["INCR"] if chosen.random() < 0.8 else ["DEL"]
            for words in (["MULTI"], [*change, f"left:{n}"], [*change, f"{n}:right"], ["EXEC"]):
                client.ask(*words)

    with tempfile.TemporaryDirectory() as one, tempfile.TemporaryDirectory() as other:
        with Server("--rdb-key-save-delay", "-10", directory=one) as server:
            client = connect(server)
            for n in range(pairs):
                client.ask("MSET", f"left:{n}", 1, f"{n}:right", 1)
            threads = [threading.Thread(target=load, args=(server.port, seed)) for seed in range(3)]
            for thread in threads:
                thread.start()
            files = []
            for at in range(3):
                saves = client.ask("BGSAVE")
                while b"rdb_bgsave_in_progress:1" in client.ask("INFO", "persistence"):
                    time.sleep(0.01)
                files.append(Path(other) / f"{at}.rdb")
                shutil.copy(server.directory / "dump.rdb", files[-1])
                assert saves == Status(b"Background saving started"), "BGSAVE under load"
            stop.set()
            for thread in threads:
                thread.join()
        for file in files:
            with Server("--dbfilename", file.name, binary=REDIS, directory=other) as loaded:
                client, different = connect(loaded), []
                for n in range(pairs):
                    left, right = client.ask("MGET", f"left:{n}", f"{n}:right")
                    if left != right:
                        different.append((n, left, right))
            assert not different, f"{file.name} contains whole transactions"


def encodings(seed, redis, holdfast):
    one, other = connect(redis), connect(holdfast)
    for key in one.ask("KEYS", "*"):
        names = one.ask("OBJECT", "ENCODING", key), other.ask("OBJECT", "ENCODING", key)
        assert names[0] == names[1], f"seed {seed}: encoding of {key}"


def test_random_data(redis, server):
    for seed in range(SEED, SEED + ROUNDS):
        one_round(seed, redis, server)


def test_old_formats(redis, server):
    connect(redis).ask("FLUSHALL"), connect(server).ask("FLUSHALL")
    for at, body in enumerate(old_formats()):
        answers = [connect(each).ask("RESTORE", f"old{at}", 0, sealed(body, 9)) for each in (redis, server)]
        assert answers == [OK] * 2, f"old format {at}"
    compare("values of old servers", content(redis), content(server))


def test_redis_that_has_written_both_files_is_imported_with_no_option(tmp_path):
    """Its dump and its append-only file must count as equal, although it writes them in different ways."""
    file, data = tmp_path / "empty.conf", Data(SEED)
    file.touch()
    with ConfiguredServer(REDIS, file, "--appendonly", "yes") as redis:
        client = connect(redis)
        for _ in range(3 * COMMANDS):
            client.ask(*data.command())
        for request in ("PFADD visitors a b c", "PFCOUNT visitors", "GEOADD places 13.36 38.11 Palermo",
                        "INCRBYFLOAT price 0.1", "SETEX lease 600 owner", "XADD jobs * a 1", "XGROUP CREATE jobs all 0",
                        "XREADGROUP GROUP all worker STREAMS jobs >"):
            assert not is_error(client.ask(*request.split())), request
        client.ask("FUNCTION", "LOAD", "#!lua name=library\nredis.register_function('f', function() end)")
        expected = content(redis)
        client.ask("SET", "expires", "soon", "PX", 30)
        redis.terminate()
    time.sleep(0.03)
    assert (tmp_path / "dump.rdb").exists()
    with ConfiguredServer(BINARY, file) as loaded:
        compare(f"seed {SEED}: both files of redis-server", expected, content(loaded))

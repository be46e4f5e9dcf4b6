"""A server keeps its data with the settings that users have: none, or the config file of Redis."""

import re
import subprocess
from pathlib import Path

import pytest
from lib import BINARY, ROOT, releases
from lib.server import ConfiguredServer, StartFailed
from lib.waiting import wait_until

LOCKS = [f"lock:{number}" for number in range(100)]


def take(server, owner):
    """The number of locks that this owner gets."""
    with server.connect() as client:
        return sum(client.ask("SET", lock, owner, "NX", "PX", 600_000) is not None for lock in LOCKS)


@pytest.fixture
def empty_file(tmp_path):
    file = tmp_path / "empty.conf"
    file.touch()
    return file


@pytest.fixture(params=[pytest.param("7.0", marks=pytest.mark.gate), "8.8"])
def file_of_redis(request, client, tmp_path):
    if request.param == "7.0":
        original = client.debian("redis-server").parents[2] / "etc/redis/redis.conf"
    else:
        original = Path(client.fetch([ROOT / "redis-tests/conda-server", "redis"]).strip()).parent / "etc/redis.conf"
    file = tmp_path / "redis.conf"
    # These lines name places that only the installed package has.
    file.write_text(re.sub(r"(?m)^(dir|daemonize) .*", "", original.read_text()))
    return file


def test_file_of_redis_keeps_locks_through_sigterm(file_of_redis):
    for owner, granted in ("a", len(LOCKS)), ("b", 0), ("c", 0):
        with ConfiguredServer(BINARY, file_of_redis) as server:
            assert take(server, owner) == granted
            assert server.ask("CONFIG", "GET", "save") == [b"save", b"3600 1 300 100 60 10000"]
            if owner == "b":
                server.ask("CONFIG", "REWRITE")
            server.terminate()


@pytest.mark.gate
def test_default_server_takes_over_the_dump_of_redis(empty_file):
    with ConfiguredServer("redis-server", empty_file) as redis:
        assert take(redis, "a") == len(LOCKS)
        redis.terminate()
    with ConfiguredServer(BINARY, empty_file) as server:
        assert take(server, "b") == 0
        server.ask("DEL", LOCKS[0])
        server.kill()
        assert take(server.start(), "b") == 1


@pytest.mark.gate
def test_default_server_rolls_back_as_the_manual_says(empty_file):
    with ConfiguredServer(BINARY, empty_file) as server:
        token = server.ask("LOCK", "job", "a", "PX", 600_000)
        assert take(server, "a") == len(LOCKS)
        server.terminate()

        server.options = ["--cluster-feature-level-max", releases.LAST_LEVEL]
        server.start().ask("BGREWRITEAOF")
        wait_until("the journal is compacted", server.has_snapshot)
        server.terminate()

        server.binary, server.options = releases.program(), []
        assert take(server.start(), "b") == 0
        assert server.ask("LOCK", "job", "a", "PX", 600_000, "XX") == token
        assert server.ask("LOCK", "later", "a", "PX", 600_000) > token
        server.terminate()

        server.binary, server.options = BINARY, []
        assert server.start().ask("LOCK", "later", "b", "PX", 1000) is None


@pytest.mark.gate
@pytest.mark.parametrize("write", ["SAVE", "backup"])
def test_upgrade_and_rollback_refuse_no_dump_of_the_same_server(empty_file, write):
    dump = empty_file.with_name("dump.rdb")

    def dump_of_redis(starts):
        with ConfiguredServer("redis-server", empty_file) as redis:
            redis.ask("SET", "starts", starts)
            redis.terminate()
        return dump.read_bytes()

    unknown, imported = dump_of_redis(100), dump_of_redis(0)

    for count, binary in enumerate([releases.program(), BINARY] * 2 + [BINARY], start=1):
        with ConfiguredServer(binary, empty_file) as server:
            if count > 1 and write == "SAVE":
                server.ask("SAVE")
            elif count > 1:
                subprocess.run([binary, "backup", dump, "--url", server.address], check=True, capture_output=True)
            assert server.ask("INCR", "starts") == count
            server.kill()

    # Through all these starts, the journal has remembered which dump it has replaced. It accepts no other one.
    dump.write_bytes(imported)
    with ConfiguredServer(BINARY, empty_file) as server:
        assert server.ask("INCR", "starts") == count + 1
    dump.write_bytes(unknown)
    with pytest.raises(StartFailed, match="is not from the journal"), ConfiguredServer(BINARY, empty_file):
        pass

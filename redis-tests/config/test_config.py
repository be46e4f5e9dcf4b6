"""Starts holdfast with the config and ACL files of Redis and Valkey."""

import re
from pathlib import Path

import pytest
from lib import BINARY, ROOT
from lib.server import ConfiguredServer


@pytest.fixture(params=["redis", "valkey"])
def binary(request, client):
    return Path(client.fetch([ROOT / "redis-tests/conda-server", request.param]).strip(), f"{request.param}-server")


def starts_and_rewrites(file, ineffective):
    """The log names `ineffective` in its only line about such settings, also after CONFIG REWRITE."""
    for _ in range(2):
        with ConfiguredServer(BINARY, file) as server:
            lines = [line for line in server.log_file.read_text().splitlines() if "have no effect" in line]
            assert len(lines) == 1 and ineffective in lines[0], lines
            assert server.ask("CONFIG", "REWRITE") == b"OK"


def test_file_with_all_settings(binary, tmp_path):
    file = tmp_path / "all.conf"
    file.touch()
    with ConfiguredServer(binary, file, "--enable-debug-command", "yes") as server:
        server.ask("DEBUG", "CONFIG-REWRITE-FORCE-ALL")
    starts_and_rewrites(file, "max-new-connections-per-cycle")


def test_acl_file_with_all_commands(binary, tmp_path):
    file, users = tmp_path / "users.conf", tmp_path / "users.acl"
    file.write_text(f"aclfile {users}\n")
    users.touch()
    with ConfiguredServer(binary, file) as server:
        names = [*server.ask("COMMAND", "LIST"), *(b"@" + category for category in server.ask("ACL", "CAT"))]
        server.ask("ACL", "SETUSER", "app", "on", ">secret", "~lock:*", *(b"-" + name for name in names), "+set")
        server.ask("ACL", "SAVE")
    with ConfiguredServer(BINARY, file) as server:
        assert server.ask("ACL", "DRYRUN", "app", "SET", "lock:1", "a") == b"OK"
        assert b"no permissions" in server.ask("ACL", "DRYRUN", "app", "GET", "lock:1")


# The package of Valkey has no config file.
@pytest.mark.parametrize("binary", ["redis"], indirect=True)
def test_file_in_the_package(binary, tmp_path):
    file = tmp_path / "redis.conf"
    # The package does not create its `dir`.
    file.write_text(re.sub(r"(?m)^dir .*", "", (binary.parents[1] / "etc" / "redis.conf").read_text()))
    starts_and_rewrites(file, "array-slice-size")

"""Starts holdfast with the config and ACL files of Redis and Valkey. See `run`."""

import re
from pathlib import Path

from lib import BINARY, harness
from lib.server import Server

HERE = Path(__file__).resolve().parent


class ConfiguredServer(Server):
    """A server in the directory of its config file, with a new log."""

    def __init__(self, binary, file, *options):
        super().__init__(*options, binary=binary, directory=file.parent)
        self.file = file
        self.log_file.unlink(missing_ok=True)

    def arguments(self):
        return [self.file, "--port", self.port, "--bind", self.host, "--dir", self.directory, "--pidfile", "",
                "--logfile", ""]


def starts_and_rewrites(file, ineffective):
    """The log names `ineffective` in its only line about such settings, also after CONFIG REWRITE."""
    for _ in range(2):
        with ConfiguredServer(BINARY, file) as server:
            lines = [line for line in server.log_file.read_text().splitlines() if "have no effect" in line]
            assert len(lines) == 1 and ineffective in lines[0], lines
            assert server.ask("CONFIG", "REWRITE") == b"OK"


def all_settings(binary, folder):
    file = folder / "all.conf"
    file.touch()
    with ConfiguredServer(binary, file, "--enable-debug-command", "yes") as server:
        server.ask("DEBUG", "CONFIG-REWRITE-FORCE-ALL")
    starts_and_rewrites(file, "hide-user-data-from-log")


def all_rules(binary, folder):
    file, users = folder / "users.conf", folder / "users.acl"
    file.write_text(f"aclfile {users}\n")
    users.touch()
    with ConfiguredServer(binary, file) as server:
        names = [*server.ask("COMMAND", "LIST"), *(b"@" + category for category in server.ask("ACL", "CAT"))]
        server.ask("ACL", "SETUSER", "app", "on", ">secret", "~lock:*", *(b"-" + name for name in names), "+set")
        server.ask("ACL", "SAVE")
    with ConfiguredServer(BINARY, file) as server:
        assert server.ask("ACL", "DRYRUN", "app", "SET", "lock:1", "a") == b"OK"
        assert b"no permissions" in server.ask("ACL", "DRYRUN", "app", "GET", "lock:1")


def main(client):
    for name in ("redis", "valkey"):
        binary = Path(client.fetch([HERE.parent / "conda-server", name]).strip(), f"{name}-server")
        with client.check(f"{name}: a file with all settings"):
            all_settings(binary, client.folder(f"{name}-settings"))
        with client.check(f"{name}: an ACL file with all commands"):
            all_rules(binary, client.folder(f"{name}-rules"))
        # The package of Valkey has no config file.
        if name == "redis":
            with client.check("redis: the file in the package"):
                file = client.folder("package") / "redis.conf"
                # The package does not create its `dir`.
                file.write_text(re.sub(r"(?m)^dir .*", "", (binary.parents[1] / "etc" / "redis.conf").read_text()))
                starts_and_rewrites(file, "array-slice-size")


if __name__ == "__main__":
    harness.run("config", "config and ACL files of Redis and Valkey", main)

"""Sends random commands to holdfast and to a reference server, and compares replies and data. See README.md."""

import argparse
import importlib
import itertools
import random
import subprocess
import sys
from pathlib import Path

from lib.resp import Error, TypedConnection, word
from lib.server import Server
from lib.waiting import wait_until

HERE = Path(__file__).resolve().parent
COMMANDS_PER_SEED = 1000
FAILURES_SHOWN = 5
# A server that needs longer for a reply, a start or a compaction counts as hung.
HANG_S = 600

# For each type, the command that returns the whole value, and the number of elements that belong together if their
# order is not defined.
READERS = {
    "string": (["GET"], None),
    "list": (["LRANGE", 0, -1], None),
    "set": (["SMEMBERS"], 1),
    "hash": (["HGETALL"], 2),
    "zset": (["ZRANGE", 0, -1, "WITHSCORES"], None),
    "stream": (["XRANGE", "-", "+"], None),
}


class Family:
    """A file of families/, with defaults for what it leaves out."""

    def __init__(self, name):
        module = importlib.import_module(f"families.{name}")
        self.name, self.reference, self.commands = name, module.REFERENCE, module.commands
        self.normalize = getattr(module, "normalize", lambda command, reply: reply)
        self.inspect = getattr(module, "inspect", lambda key, kind: [])
        self.options = getattr(module, "OPTIONS", [])

    def exchange(self, client, commands):
        """Returns each command with its normalised reply."""
        commands = [[word(part) for part in command] for command in commands]
        replies = client.ask_all(commands)
        return [(command, self.normalize(command, reply)) for command, reply in zip(commands, replies)]

    def data(self, server, db):
        """Returns commands that describe all keys of a database, each with its reply."""
        with connect(server, db) as client:
            keys = sorted(client.ask("KEYS", "*"))
            found = [([b"KEYS", b"*"], keys)]
            for key, kind in zip(keys, client.ask_all([["TYPE", key] for key in keys])):
                (name, *arguments), width = READERS[kind.decode()]
                commands = [[name, key, *arguments], ["PEXPIRETIME", key], *self.inspect(key, kind.decode())]
                (command, value), *others = self.exchange(client, commands)
                found += [(command, sorted(zip(*[iter(value)] * width)) if width else value), *others]
            return found


def connect(server, db, protocol=2):
    client = TypedConnection(server.port, timeout=HANG_S)
    for reply in client.ask_all([["HELLO", protocol], ["SELECT", db]]):
        assert not isinstance(reply, Error), reply
    return client


def reference_program(version):
    if version == "7.0":
        return "redis-server"
    assert version == "8.8", f"no reference server {version}"
    return subprocess.check_output([HERE.parent / "conda-server", "redis"], text=True).strip() + "/redis-server"


def first_difference(expected, found):
    """Describes the first reply that differs; returns None if there is none."""
    for number, ((command, one), (_, other)) in enumerate(zip(expected, found)):
        if one != other:
            shown = b" ".join(command)
            return f"command {number}: {shown!r:.600}\n  expected {one!r:.600}\n  found    {other!r:.600}"
    return None


def compact(server):
    server.ask("BGREWRITEAOF")
    wait_until("the compaction ends", lambda: b"aof_rewrite_in_progress:0" in server.ask("INFO", "persistence"), HANG_S)
    info = server.ask("INFO", "persistence")
    assert b"aof_last_bgrewrite_status:ok" in info, info


def compare(family, seeds, reference, holdfast):
    """Returns the first failure of each seed that has one."""
    failures, data = {}, []

    def check(seed, what, expected, found):
        if difference := first_difference(expected, found):
            failures.setdefault(seed, f"{what}, {difference}")

    for db, seed in enumerate(seeds):
        commands = list(itertools.islice(family.commands(random.Random(seed)), COMMANDS_PER_SEED))
        with connect(reference, db, 2 + seed % 2) as one, connect(holdfast, db, 2 + seed % 2) as other:
            check(seed, "replies", family.exchange(one, commands), family.exchange(other, commands))
        data.append(family.data(holdfast, db))
        check(seed, "data", family.data(reference, db), data[db])
    for what, prepare in [("after a replay", lambda server: None), ("after a compaction", compact)]:
        prepare(holdfast)
        holdfast.kill()
        holdfast.start(HANG_S)
        for db, seed in enumerate(seeds):
            check(seed, f"data {what}", data[db], family.data(holdfast, db))
    return failures


def run_family(family, seeds):
    options = ["--databases", str(len(seeds)), "--bind", "127.0.0.1", *family.options]
    with (
        Server(*options, binary=reference_program(family.reference)) as reference,
        Server(*options, "--appendonly", "yes") as holdfast,
    ):
        return compare(family, seeds, reference, holdfast)


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--seeds", type=int, default=100)
    parser.add_argument("--first-seed", type=int, default=1)
    parser.add_argument("--reference", choices=["7.0", "8.8"], help="only the families with this reference")
    parser.add_argument("families", nargs="*", default=sorted(path.stem for path in HERE.glob("families/*.py")))
    arguments = parser.parse_args()
    seeds = range(arguments.first_seed, arguments.first_seed + arguments.seeds)
    passed = failed = 0
    for family in map(Family, arguments.families):
        if arguments.reference in (None, family.reference):
            failures = run_family(family, seeds)
            for seed in sorted(failures)[:FAILURES_SHOWN]:
                print(f"FAILED {family.name}, seed {seed}: {failures[seed]}")
            good = len(seeds) - len(failures)
            print(f"{family.name}: {good} of {len(seeds)} seeds agree with Redis {family.reference}", flush=True)
            passed, failed = passed + good, failed + len(failures)
    print(f"{passed} passed, {failed} failed")
    return failed > 0 or passed == 0


if __name__ == "__main__":
    sys.exit(main())

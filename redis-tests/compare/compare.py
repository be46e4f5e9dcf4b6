"""The families of random commands, and how their replies and data are read and compared."""

import importlib
import subprocess
from pathlib import Path

from lib.resp import Error, TypedConnection, word

HERE = Path(__file__).resolve().parent
COMMANDS_PER_SEED = 1000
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
        module = importlib.import_module(f"compare.families.{name}")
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


FAMILIES = [Family(path.stem) for path in sorted(HERE.glob("families/*.py"))]


def connect(server, db, protocol=2):
    client = TypedConnection(server.port, timeout=HANG_S)
    for reply in client.ask_all([["HELLO", protocol], ["SELECT", db]]):
        assert not isinstance(reply, Error), reply
    return client


def reference_program(version):
    if version == "7.0":
        return "redis-server"
    name = {"8.8": "redis", "valkey": "valkey"}[version]
    return subprocess.check_output([HERE.parent / "conda-server", name], text=True).strip() + f"/{name}-server"


def first_difference(expected, found):
    """Describes the first reply that differs; returns None if there is none."""
    for number, ((command, one), (_, other)) in enumerate(zip(expected, found)):
        if one != other:
            shown = b" ".join(command)
            return f"command {number}: {shown!r:.600}\n  expected {one!r:.600}\n  found    {other!r:.600}"
    return None

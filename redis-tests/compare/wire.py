"""Servers, and a client that sends pipelines and keeps the protocol type of each reply."""

import socket
import subprocess
import time
from pathlib import Path

PIPELINE = 250
# A server that needs longer for a reply, a start or a compaction counts as hung.
HANG_S = 600


class Typed:
    """A reply that equals only replies of its own type."""

    def __eq__(self, other):
        return type(self) is type(other) and super().__eq__(other)

    def __ne__(self, other):
        return not self == other

    def __hash__(self):
        return super().__hash__()

    def __repr__(self):
        return f"{type(self).__name__}({super().__repr__()})"


class Status(Typed, bytes):
    pass


class Error(Typed, bytes):
    pass


class Double(Typed, bytes):
    pass


class Verbatim(Typed, bytes):
    pass


class Constant(Typed, bytes):
    """A boolean of RESP3, or the null array of RESP2."""


class Set(Typed, list):
    pass


class Map(Typed, list):
    """Keys and values, alternating."""


LINES = {b"+": Status, b"-": Error, b",": Double, b"#": Constant}


def word(value):
    return value if isinstance(value, bytes) else str(value).encode()


def encode(command):
    return b"*%d\r\n" % len(command) + b"".join(b"$%d\r\n%s\r\n" % (len(part), part) for part in map(word, command))


class Connection:
    def __init__(self, port):
        self.socket = socket.create_connection(("127.0.0.1", port), timeout=HANG_S)
        self.file = self.socket.makefile("rb")

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.file.close()
        self.socket.close()

    def ask(self, *command):
        return self.ask_all([command])[0]

    def ask_all(self, commands):
        replies = []
        for start in range(0, len(commands), PIPELINE):
            part = commands[start : start + PIPELINE]
            self.socket.sendall(b"".join(map(encode, part)))
            replies += [self.reply() for _ in part]
        return replies

    def reply(self):
        line = self.file.readline()
        if not line:
            raise ConnectionError("the server closed the connection")
        kind, rest = line[:1], line[1:-2]
        if kind in LINES:
            return LINES[kind](rest)
        if kind == b"_" or line == b"$-1\r\n":
            return None
        if line == b"*-1\r\n":
            return Constant(b"null array")
        number = int(rest)
        if kind == b":":
            return number
        if kind in b"$=":
            return (bytes if kind == b"$" else Verbatim)(self.file.read(number + 2)[:-2])
        container, count = {b"*": (list, number), b"~": (Set, number), b"%": (Map, 2 * number)}[kind]
        return container(self.reply() for _ in range(count))


class Server:
    """A server on a free port of the loopback interface."""

    def __init__(self, program, directory, options):
        self.program, self.directory, self.options = program, Path(directory), options
        self.start()

    def start(self):
        with socket.socket() as probe:
            probe.bind(("127.0.0.1", 0))
            self.port = probe.getsockname()[1]
        log = self.directory / "log"
        # The server ends with this process, even if this process is killed.
        command = ["setpriv", "--pdeathsig", "KILL", self.program, "--bind", "127.0.0.1", "--port", str(self.port)]
        with log.open("ab") as output:
            command += ["--dir", str(self.directory), *self.options]
            self.process = subprocess.Popen(command, stdout=output, stderr=output)
        deadline = time.monotonic() + HANG_S
        while self.process.poll() is None and time.monotonic() < deadline:
            try:
                with Connection(self.port) as client:
                    if client.ask("PING") == Status(b"PONG"):
                        return
            except OSError:
                pass
            time.sleep(0.05)
        self.kill()
        raise RuntimeError(f"{self.program} did not start:\n" + log.read_text(errors="replace")[-2000:])

    def kill(self):
        self.process.kill()
        self.process.wait()

    def connect(self, db=0, protocol=2):
        client = Connection(self.port)
        for reply in client.ask_all([["HELLO", protocol], ["SELECT", db]]):
            assert not isinstance(reply, Error), reply
        return client

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.kill()

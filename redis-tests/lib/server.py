"""Starts, ends and pauses a server: holdfast, or another program with the options of redis-server."""

import os
import shutil
import signal
import subprocess
import tempfile
from pathlib import Path

from lib import BINARY, crashes, evidence
from lib.processes import bound, children, free_port, stop
from lib.resp import Connection, ErrorReply
from lib.waiting import LIMIT_S, wait_until

# For a server that the tests of another project start, in a directory that it may share with others.
IN_MEMORY = {"HOLDFAST_SAVE": '""'}


class StartFailed(RuntimeError):
    """The server has ended instead of answering. The text has the end of its log."""


class ServerProcess:
    """What a single server and a node have in common. A change of an attribute applies from the next start."""

    def __init__(self, directory, host, port):
        self.directory, self.host, self.port = Path(directory), host, port
        self.log_file = self.directory / "log"
        self.binary, self.process = BINARY, None
        # Further arguments and variables of the server.
        self.options, self.environment = [], {}
        # A command that starts the server, such as strace.
        self.wrapper = []

    @property
    def address(self):
        return f"{self.host}:{self.port}"

    @property
    def title(self):
        return f"{type(self).__name__} {self.address}"

    def arguments(self):
        return ["--port", self.port, "--dir", self.directory, "--save", ""]

    def spawn(self, *arguments, stdin=None):
        """Starts the process, and does not wait for it."""
        command = bound(self.binary, *self.arguments(), *arguments, *self.options)
        if self.wrapper:
            command = bound(*self.wrapper, *command)
        with self.log_file.open("ab") as log:
            offset = log.tell()
            self.process = subprocess.Popen(command, stdin=stdin, stdout=log, stderr=log,
                                            env={**os.environ, **self.environment})
        evidence.keep_log(self.title, self.log_file)
        crashes.watch(self.title, self.log_file, self.process, offset)

    def connect(self, timeout=LIMIT_S):
        return Connection(self.port, self.host, timeout)

    def ask(self, *words):
        """Sends one request on a connection of its own."""
        with self.connect(LIMIT_S) as connection:
            return connection.ask(*words)

    def runs(self):
        return self.process is not None and self.process.poll() is None

    def kill(self):
        if self.wrapper and self.runs():
            for child in children(self.process.pid):
                os.kill(child, signal.SIGKILL)
        self.process.kill()
        self.process.wait()

    def terminate(self, timeout=20):
        """Ends the process as a service manager does."""
        self.process.terminate()
        self.process.wait(timeout)

    def stop(self):
        """Freezes the process until `resume`. On a busy machine, its threads run on for a moment after the signal."""
        def is_frozen():
            threads = Path(f"/proc/{self.process.pid}/task").glob("*/stat")
            return all(stat.read_text().rpartition(") ")[2][0] not in "RS" for stat in threads)

        self.process.send_signal(signal.SIGSTOP)
        wait_until("the server is frozen", is_frozen, pause_s=0.001)

    def resume(self):
        self.process.send_signal(signal.SIGCONT)

    def has_snapshot(self):
        return any(self.directory.glob("*/*.snapshot"))

    def log(self):
        """The newest lines of the log, without stack traces."""
        lines = self.log_file.read_text(errors="replace").splitlines()
        return "\n".join([line for line in lines if line[:1].strip()][-25:])


class Server(ServerProcess):
    """A single server on a free port. `with` starts and ends it. Without `directory` it has a temporary one.
    It keeps its data in memory, unless its options say otherwise."""

    def __init__(self, *options, binary=BINARY, directory=None, wrapper=()):
        super().__init__(directory or tempfile.mkdtemp(prefix="holdfast-"), "127.0.0.1", free_port())
        self.options, self.binary, self.wrapper = list(options), binary, list(wrapper)
        self.is_temporary = directory is None

    def start(self, seconds=LIMIT_S):
        """Returns the server once it answers. Raises `StartFailed` if it ends instead."""
        self.spawn()
        wait_until(lambda: f"the server answers:\n{self.log()}", lambda: not self.runs() or self.answers(), seconds)
        if not self.runs():
            raise StartFailed(f"{self.binary} did not start:\n{self.log()}")
        return self

    def answers(self):
        """An error is an answer too: the server may ask for a password, or its disk may be full."""
        try:
            with Connection(self.port, self.host, LIMIT_S) as connection:
                return connection.ask("PING")
        except ErrorReply as error:
            return not str(error).startswith("LOADING")

    def __enter__(self):
        try:
            return self.start()
        except BaseException:
            self.__exit__()
            raise

    def __exit__(self, *_):
        if self.process:
            stop(self.process)
        if self.is_temporary:
            shutil.rmtree(self.directory, ignore_errors=True)


class ConfiguredServer(Server):
    """A server in the directory of its config file, with a new log."""

    def __init__(self, binary, file, *options):
        super().__init__(*options, binary=binary, directory=file.parent)
        self.file = file
        self.log_file.unlink(missing_ok=True)

    def arguments(self):
        return [self.file, "--port", self.port, "--bind", self.host, "--dir", self.directory, "--pidfile", "",
                "--logfile", ""]

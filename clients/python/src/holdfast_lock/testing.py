"""A real server for the tests of an application. `holdfast_lock.pytest_plugin` has fixtures that use it."""

import os
import secrets
import shutil
import socket
import subprocess
import sysconfig
import tempfile
import time
from contextlib import ExitStack, suppress
from pathlib import Path
from typing import Any, Self

import redis

__all__ = ["Server"]

_HOST = "127.0.0.1"
_LIMIT_S = 60
_ATTEMPTS = 3  # another process can take the free port first


class Server:
    """A holdfast server on a free port of 127.0.0.1, in a temporary directory. `with` starts and ends it.

    `options` are further arguments of the server. The program is the one in the variable `HOLDFAST_BIN`, or else
    `holdfast` in the scripts of this Python environment or on the path.
    """

    url: str
    """For `holdfast_lock.connect` or any Redis client. It has a password, which no other server accepts."""

    def __init__(self, *options: str) -> None:
        self._options, self._password = options, secrets.token_hex(12)
        self._resources = ExitStack()

    def __enter__(self) -> Self:
        program = _find_program()
        for _ in range(_ATTEMPTS):
            with ExitStack() as resources:
                log = Path(resources.enter_context(tempfile.TemporaryDirectory(prefix="holdfast-"))) / "log"
                process = resources.enter_context(self._spawn(program, log))
                resources.callback(process.kill)
                # Its input ends with this process, also after `os._exit` or SIGKILL.
                watchdog = ["/bin/sh", "-c", f"read line; kill -9 {process.pid}"]
                resources.callback(resources.enter_context(subprocess.Popen(watchdog, stdin=subprocess.PIPE)).kill)
                if self._answers(process):
                    self._resources = resources.pop_all()
                    return self
                output = log.read_text(errors="replace")
        raise RuntimeError(f"{program} did not start:\n{output[-2000:]}")

    def __exit__(self, *_: object) -> None:
        self._resources.close()

    def reset(self) -> None:
        """Deletes all locks and data."""
        self._ask("FLUSHALL")

    def _spawn(self, program: str, log: Path) -> subprocess.Popen[bytes]:
        with socket.create_server((_HOST, 0)) as free:
            self._port = free.getsockname()[1]
        self.url = f"redis://:{self._password}@{_HOST}:{self._port}"
        command = [program, "--bind", _HOST, "--port", str(self._port), "--dir", str(log.parent), "--save", ""]
        command += ["--requirepass", self._password, *self._options]
        # These variables describe the application's real servers.
        environment = {name: value for name, value in os.environ.items() if not name.startswith("HOLDFAST_")}
        with log.open("wb") as output:
            return subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=output, stderr=output, env=environment)

    def _answers(self, process: subprocess.Popen[bytes]) -> bool:
        deadline = time.monotonic() + _LIMIT_S
        while process.poll() is None and time.monotonic() < deadline:
            with suppress(redis.RedisError):
                return bool(self._ask("PING"))
            time.sleep(0.01)
        return False

    def _ask(self, command: str) -> Any:
        connection = redis.Connection(_HOST, self._port, password=self._password, protocol=2, socket_timeout=_LIMIT_S)
        try:
            connection.send_command(command)
            return connection.read_response()
        finally:
            connection.disconnect()


def _find_program() -> str:
    name = os.environ.get("HOLDFAST_BIN") or "holdfast"
    if program := shutil.which(name, path=sysconfig.get_path("scripts")) or shutil.which(name):
        return program
    raise FileNotFoundError(f"there is no program {name!r}: install the server, or set HOLDFAST_BIN to its path")

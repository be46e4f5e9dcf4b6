"""Ports, and processes that do not outlive the test."""

import contextlib
import fcntl
import itertools
import multiprocessing
import os
import random
import select
import signal
import socket
import subprocess
import time
import traceback
from pathlib import Path

from lib import crashes
from lib.waiting import LIMIT_S

# The cluster port and the Sentinel port of a node are its port plus these numbers.
CLUSTER_OFFSET, SENTINEL_OFFSET = 10_000, 20_000
# With each offset, these are below the ports of outgoing connections. Browsers refuse 10080, and some below 7000.
PORTS = [port for port in range(7000, 12700) if port != 10080]
unused_ports = itertools.cycle(random.sample(PORTS, len(PORTS)))
# A lock on one byte of this file keeps other test runs from a port, also while its server is down.
reservations = os.open(f"/tmp/holdfast-ports-{os.getuid()}", os.O_RDWR | os.O_CREAT | os.O_NOFOLLOW, 0o600)
reserved_ports, RESERVED_PORTS_MAX = [], 300
forks = multiprocessing.get_context("fork")


def free_port():
    """A port that is free together with the other ports of a node, and that no test run has got recently."""
    while True:
        port = next(unused_ports)
        with contextlib.suppress(OSError):
            # The reservation comes first, because a trial bind could make the server of another run fail.
            fcntl.lockf(reservations, fcntl.LOCK_EX | fcntl.LOCK_NB, 1, port)
            reserved_ports.append(port)
            if len(reserved_ports) > RESERVED_PORTS_MAX:
                fcntl.lockf(reservations, fcntl.LOCK_UN, 1, reserved_ports.pop(0))
            for offset in (0, CLUSTER_OFFSET, SENTINEL_OFFSET):
                try_to_bind("127.0.0.1", port + offset)
            return port


def try_to_bind(host, port):
    """Raises an `OSError` if the port is in use. Otherwise, a server with `SO_REUSEADDR` can bind it at once."""
    with socket.socket() as trial:
        trial.bind((host, port))
        # A process that another thread starts keeps this socket open until its `exec`, so it must share the port.
        trial.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)


def listens(port):
    with socket.socket() as probe:
        return probe.connect_ex(("127.0.0.1", port)) == 0


def bound(*command):
    """The same command, but its process ends with the thread that starts it, even if that is killed."""
    return ["setpriv", "--pdeathsig", "KILL", *map(str, command)]


@contextlib.contextmanager
def running(command, **options):
    """Yields a process, and kills it afterwards. `options` are those of `Popen`."""
    with subprocess.Popen(bound(*command), **options) as process:
        try:
            yield process
        finally:
            process.kill()


@contextlib.contextmanager
def dialogue(command, **options):
    """Yields a function that sends a line to the program, and returns the line with which it answers."""
    with running(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True, **options) as process:
        def tell(line):
            print(line, file=process.stdin, flush=True)
            assert select.select([process.stdout], [], [], 3 * LIMIT_S)[0], f"no answer to {line}"
            return process.stdout.readline().strip()

        yield tell


def children(pid):
    return [int(child) for child in Path(f"/proc/{pid}/task/{pid}/children").read_text().split()]


def stop(process):
    if process.poll() is None:
        process.terminate()
        try:
            process.wait(5)
        except subprocess.TimeoutExpired:
            process.kill()
            process.wait()


def end_group(process):
    for number in (signal.SIGTERM, signal.SIGKILL):
        try:
            os.killpg(process.pid, number)
        except ProcessLookupError:
            return
        time.sleep(0.2)


class Worker:
    """Runs `work(*arguments)` in a new process."""

    def __init__(self, work, *arguments, daemon=True):
        self.receiver, sender = forks.Pipe(duplex=False)
        self.process = forks.Process(target=_run, args=(sender, work, arguments), daemon=daemon)
        self.process.start()
        sender.close()
        self.pid = self.process.pid

    def result(self, seconds=LIMIT_S):
        """Returns the result of `work`. Raises an error if `work` failed or the process died."""
        if not self.receiver.poll(seconds):
            raise RuntimeError(f"a process has not ended after {seconds} s")
        done, result = self.receiver.recv()
        if not done:
            raise RuntimeError(f"in a process: {result}")
        return result


def _run(sender, work, arguments):
    crashes.forget()
    try:
        result = work(*arguments)
        crashes.check()
        sender.send((True, result))
    except Exception:  # noqa: BLE001 - `result` raises it
        sender.send((False, traceback.format_exc()))

"""Talks to the driver of a library. README.md has the protocol."""

import contextlib
import itertools
import os
import queue
import subprocess
import tempfile
import threading
from pathlib import Path

from lib.processes import bound
from lib.waiting import LIMIT_S


class Task:
    """A thread, goroutine or task in a driver."""

    def __init__(self, driver, name):
        self.driver, self.name = driver, name
        self.lines, self.lost = queue.SimpleQueue(), threading.Event()

    def line(self):
        try:
            return self.lines.get(timeout=LIMIT_S)
        except queue.Empty:
            raise AssertionError(f"task {self.name} is silent; {self.driver.state()}") from None

    def expect(self, *start):
        """Returns the rest of the next line."""
        words = self.line()
        assert words[:len(start)] == list(start), f"task {self.name}: {' '.join(words)!r}, not {' '.join(start)!r}"
        return words[len(start):]

    def held(self):
        tokens, self.owner = self.expect("held")
        self.tokens = [int(token) for token in tokens.split(",")]
        self.token = self.tokens[0]
        return self

    def fails(self, kind):
        return " ".join(self.expect("error", kind))

    def is_quiet(self):
        return self.lines.empty() and not self.lost.is_set()

    def tell(self, command):
        self.driver.send(command, self.name)
        return self

    def release(self):
        self.tell("release").expect("released")
        assert not self.lost.is_set(), "a released lock has signalled a loss"

    def loses(self):
        assert self.lost.wait(LIMIT_S), "no signal of the loss"
        self.tell("release").fails("lost")


class Driver:
    def __init__(self, command, how, addresses, environment=()):
        self.errors = tempfile.TemporaryFile("w+")  # noqa: SIM115 - `close` closes it
        self.process = subprocess.Popen(bound(*command, how, addresses), stdin=subprocess.PIPE, stdout=subprocess.PIPE,
                                        stderr=self.errors, text=True, env={**os.environ, **dict(environment)})
        self.tasks, self.numbers = {"-": Task(self, "-")}, itertools.count(1)
        # Each task that has got its lock, in that order.
        self.grants = queue.SimpleQueue()
        threading.Thread(target=self.read, daemon=True).start()

    def ready(self):
        self.tasks["-"].expect("ready")
        return self

    def read(self):
        for line in self.process.stdout:
            name, *words = line.split()
            task = self.tasks[name]
            if words == ["lost"]:
                task.lost.set()
            else:
                task.lines.put(words)
            if words[0] == "held":
                self.grants.put(task)
        with contextlib.suppress(ValueError):  # after `close`
            state = self.state()
            for task in list(self.tasks.values()):
                task.lines.put(["ended:", state])

    def send(self, *words):
        print(*words, file=self.process.stdin, flush=True)

    def begin(self, command, *words):
        name = str(next(self.numbers))
        self.tasks[name] = Task(self, name)
        self.send(command, name, *words)
        return self.tasks[name]

    def lock(self, *keys, ttl_s=600, wait_s=None, mode="exclusive", inside=None):
        """The default lease outlasts each wait of a test, so that its end cannot hide a missing release."""
        wait_ms = -1 if wait_s is None else round(1000 * wait_s)
        return self.begin("lock", ",".join(keys), 1000 * ttl_s, wait_ms, mode, inside.name if inside else "-")

    def connections(self):
        """The number of its TCP sockets."""
        proc, files = Path(f"/proc/{self.process.pid}"), set()
        for file in (proc / "fd").iterdir():
            with contextlib.suppress(OSError):
                files.add(os.readlink(file))
        rows = [row for table in proc.glob("net/tcp*") for row in table.read_text().splitlines()]
        return len(files & {f"socket:[{row.split()[9]}]" for row in rows})

    def finish(self):
        self.process.stdin.close()
        assert self.process.wait(LIMIT_S) == 0, self.state()

    def state(self):
        self.errors.seek(0)
        return f"status {self.process.poll()}, standard error: {self.errors.read()[-400:]!r}"

    def close(self):
        self.process.kill()
        self.process.wait()
        self.errors.close()

"""Talks to the driver of a library. README.md has the protocol."""

import contextlib
import itertools
import os
import queue
import subprocess
import tempfile
import threading
import time
from pathlib import Path
from typing import NamedTuple

from lib.processes import bound
from lib.waiting import LIMIT_S, wait_until


class Holder(NamedTuple):
    owner: str
    token: int
    held_ms: int
    left_ms: int


def milliseconds(seconds):
    return -1 if seconds is None else round(1000 * seconds)


def hold_options(most_s=None, least_s=None, name=None):
    options = {"most": most_s and milliseconds(most_s), "least": least_s and milliseconds(least_s), "name": name}
    return [f"{option}={value}" for option, value in options.items() if value]


class Task:
    """A thread, goroutine or task in a driver."""

    def __init__(self, driver, name):
        self.driver, self.name = driver, name
        self.lines, self.lost = queue.SimpleQueue(), threading.Event()
        self.reason = self.lost_at = None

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
        tokens, *owner = self.expect("held")
        self.owner = " ".join(owner)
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

    def loses(self, reason=None):
        assert self.lost.wait(LIMIT_S), "no signal of the loss"
        text = self.tell("release").fails("lost")
        assert reason is None or self.reason == text.split()[0] == reason, f"{self.reason}, then {text}; not {reason}"


class Driver:
    def __init__(self, command, how, addresses, environment=()):
        self.errors = tempfile.TemporaryFile("w+")  # noqa: SIM115 - `close` closes it
        self.process = subprocess.Popen(bound(*command, how, addresses), stdin=subprocess.PIPE, stdout=subprocess.PIPE,
                                        stderr=self.errors, text=True, env={**os.environ, **dict(environment)})
        self.tasks, self.numbers = {"-": Task(self, "-")}, itertools.count(1)
        # Each task that has got its lock, in that order.
        self.grants = queue.SimpleQueue()
        self.log, self.events = [], Task(self, "listener")
        threading.Thread(target=self.read, daemon=True).start()

    def ready(self):
        self.tasks["-"].expect("ready")
        return self

    def read(self):
        for line in self.process.stdout:
            name, *words = line.split()
            task = self.tasks[name]
            if words[0] == "log":
                self.log.append(" ".join(words[1:]))
            elif words[0] == "event":
                self.events.lines.put(words[1:])
            elif words[0] == "lost":
                task.reason, task.lost_at = " ".join(words[1:]), time.monotonic()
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

    def lock(self, *keys, ttl_s=600, wait_s=None, mode="exclusive", inside=None, **hold):
        """The default lease outlasts each wait of a test, so that its end cannot hide a missing release."""
        return self.begin("lock", ",".join(keys), milliseconds(ttl_s), milliseconds(wait_s), mode,
                          inside.name if inside else "-", *hold_options(**hold))

    def scoped(self, key, ttl_s=600, wait_s=None, skips=False, **hold):
        wait = "skip" if skips else milliseconds(wait_s)
        return self.begin("scoped", key, milliseconds(ttl_s), wait, *hold_options(**hold))

    def holders(self, key):
        rows = [word.split(",") for word in self.begin("holders", key).expect("holders")]
        return [Holder(owner, *map(int, numbers)) for owner, *numbers in rows]

    def connect(self, urls):
        self.begin("connect", urls).expect("connected")
        return self

    def event(self, kind, key, reason="-"):
        """Checks the next event of the listener, and returns its duration in milliseconds."""
        duration_ms, told = self.events.expect(kind, key)
        assert told == reason, f"{kind} with the reason {told}, not {reason}"
        return float(duration_ms)

    def wait_for_log(self, *parts):
        wait_until(lambda: f"a log record has {parts}: {self.log}",
                   lambda: any(all(part in line for part in parts) for line in self.log))

    def peer_ports(self):
        """The remote port of each of its TCP sockets."""
        proc, files = Path(f"/proc/{self.process.pid}"), set()
        for file in (proc / "fd").iterdir():
            with contextlib.suppress(OSError):
                files.add(os.readlink(file))
        rows = [row.split() for table in proc.glob("net/tcp*") for row in table.read_text().splitlines()]
        return list({row[9]: int(row[2].split(":")[1], 16) for row in rows if f"socket:[{row[9]}]" in files}.values())

    def finish(self):
        self.process.stdin.close()
        assert self.process.wait(LIMIT_S) == 0, self.state()

    def state(self):
        self.errors.seek(0)
        return f"status {self.process.poll()}, log: {self.log[-2:]}, standard error: {self.errors.read()[-400:]!r}"

    def close(self):
        self.process.kill()
        self.process.wait()
        self.errors.close()

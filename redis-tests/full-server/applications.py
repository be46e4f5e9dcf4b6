"""The applications that share a server: caches and a job queue in real frameworks, and the holders of idle locks.

Each takes a port, and is used with `with`. A program in programs/ answers each line of its input with one line, and
ends with a stack trace after an error that it does not expect.
"""

import contextlib
import functools
import re
from pathlib import Path

import redis
from lib import IS_SHORT, THIRD_PARTY
from lib.downloads import Downloads
from lib.jvm import OPTIONS, with_redisson
from lib.processes import dialogue

PROGRAMS = Path(__file__).parent / "programs"
MB = 1 << 20
MAXMEMORY = (8 if IS_SHORT else 32) * MB
downloads = functools.cache(lambda: Downloads("full-server"))


def info(server):
    """The integers in INFO."""
    return {field: int(value) for field, value in re.findall(r"(?m)^(\w+):(\d+)\r", server.ask("INFO").decode())}


def django():
    return [downloads().venv("redis==8.2.1", "django==5.2.20"), PROGRAMS / "cache.py"]


def spring():
    libraries = downloads().maven(THIRD_PARTY / "programs" / "java") / "lib"
    return ["java", *OPTIONS, "-cp", f"{libraries}/*", PROGRAMS / "Cache.java"]


def laravel():
    parts = ("cache", "collections", "contracts", "macroable", "redis", "support")
    php = downloads().php_with_predis("php-psr-simple-cache", *(f"php-illuminate-{part}" for part in parts))
    return [*php, "-d", "error_reporting=E_ALL&~E_DEPRECATED", PROGRAMS / "cache.php"]


class Program(contextlib.ExitStack):
    def __init__(self, *command):
        super().__init__()
        self.tell = self.enter_context(dialogue(command))

    def ask(self, line):
        answer = self.tell(line)
        assert answer, f"the program of {type(self).__name__} has ended; its error is in the output"
        return answer


class Cache(Program):
    """Its program gets the port and `SIZES`. For an input of N, it writes N new entries of each size, and prints how
    many of them were refused."""

    # Two that only their plain write marks as cache entries, a long one, and one that is freed in the background.
    SIZES = (20, 700, 8000, 70_000)
    ROUNDS = 10

    def __init__(self, framework, port):
        super().__init__(*framework(), port, *self.SIZES)
        self.name, self.rounds = framework.__name__, 0

    @property
    def sent_bytes(self):
        return self.rounds * sum(self.SIZES)

    def write(self):
        """Writes some entries, and returns how many of them were refused."""
        refused = int(self.ask(self.ROUNDS))
        self.rounds += self.ROUNDS
        return refused

    def entries(self, server):
        """For each size, how many entries are left."""
        return [len(server.ask("KEYS", f"*{self.name}:{size}:*")) for size in self.SIZES]


class Queue(Program):
    """BullMQ, whose workers run only in `drain`."""

    JOB_BYTES = 20_000
    BATCH = 40

    def __init__(self, port):
        modules = Downloads("bullmq").npm(bullmq="6.9.0", ioredis="6.2.0") / "node_modules"
        super().__init__("env", f"NODE_PATH={modules}", "node", PROGRAMS / "queue.cjs", port, self.JOB_BYTES)
        self.added, self.sent_bytes = 0, 0

    def write(self):
        """Adds some jobs, and returns how many of them were refused."""
        refused = int(self.ask(f"add {self.BATCH}"))
        self.added += self.BATCH - refused
        self.sent_bytes += self.BATCH * self.JOB_BYTES
        return refused

    def waiting(self):
        """The number of waiting jobs that still have their data."""
        return int(self.ask("waiting"))

    def drain(self):
        """Runs two workers until no job is left, and returns how many jobs they have finished."""
        return int(self.ask("drain"))


class RedissonLocks(Program):
    RENEWED = "redisson:renewed"

    def __init__(self, port):
        super().__init__(*with_redisson(), *OPTIONS[:2], PROGRAMS / "Holder.java", port)

    def take(self):
        assert self.ask("take") == "failed:"

    def release(self):
        """Returns the names of the locks that were lost."""
        return self.ask("release").split()[1:]


class PythonLocks(contextlib.ExitStack):
    """Locks of redis-py, with and without a lease. Nothing in their names says that they are locks."""

    def __init__(self, port, prefix="report"):
        super().__init__()
        client = self.enter_context(redis.Redis(port=port))
        self.locks = [client.lock(f"{prefix}:{number}", timeout=3600 if number % 2 else None) for number in range(20)]

    def take(self):
        assert all(lock.acquire(blocking=False) for lock in self.locks)
        assert self.locks[1].extend(60)

    def release(self):
        """Returns the names of the locks that were lost."""
        lost = []
        for lock in self.locks:
            try:
                lock.release()
            except redis.exceptions.LockNotOwnedError:
                lost.append(lock.name)
        return lost

"""The applications that share a server: caches and a job queue in real frameworks, and the holders of idle locks.

Each takes a port, and is used with `with`. A program in programs/ answers each line of its input with one line, and
ends with a stack trace after an error that it does not expect.
"""

import contextlib
import functools
import os
import re
import signal
import subprocess
import tempfile
from pathlib import Path

import redis
from lib import IS_SHORT, ROOT, THIRD_PARTY, evidence, releases
from lib.downloads import Downloads
from lib.jvm import OPTIONS, with_redisson
from lib.nodes import Cluster
from lib.processes import dialogue, end_group, running
from lib.server import Server
from lib.waiting import wait_until

PROGRAMS = Path(__file__).parent / "programs"
MB = 1 << 20
MAXMEMORY = (8 if IS_SHORT else 32) * MB
downloads = functools.cache(lambda: Downloads("full-server"))


def info(server):
    """The integers in INFO."""
    return {field: int(value) for field, value in re.findall(r"(?m)^(\w+):(\d+)\r", server.ask("INFO").decode())}


@functools.cache
def redis_8():
    folder = subprocess.check_output([ROOT / "redis-tests" / "conda-server", "redis"], text=True)
    return Path(folder.strip(), "redis-server")


@contextlib.contextmanager
def deployed(nodes, maxmemory, *options):
    """Yields a single server, or the leader of three nodes."""
    if nodes == 1:
        with Server("--maxmemory", maxmemory, *options) as server:
            yield server
    else:
        with Cluster(options=["--maxmemory", maxmemory, *options]) as cluster:
            cluster.wait_for_level(releases.LEVEL)
            yield cluster.leader()


def cache_options(megabytes, *more):
    return ["--maxmemory", megabytes * MB, "--maxmemory-policy", "allkeys-lru", *more]


def peak_megabytes(server):
    return int(re.search(r"VmHWM:\s+(\d+)", Path(f"/proc/{server.process.pid}/status").read_text())[1]) >> 10


def python():
    return downloads().venv("redis==8.2.1", "django==6.1.4", "celery==5.7.0", "packaging==26.4",
                            "python-redis-lock==4.0.1")


def django():
    return [python(), PROGRAMS / "cache.py", "set"]


def django_get_or_set():
    return [python(), PROGRAMS / "cache.py", "get_or_set"]


def redisson_maps():
    return [*with_redisson(), *OPTIONS[:2], PROGRAMS / "Maps.java"]


def spring():
    libraries = downloads().maven(THIRD_PARTY / "programs" / "java") / "lib"
    return ["java", *OPTIONS, "-cp", f"{libraries}/*", PROGRAMS / "Cache.java"]


def laravel(name="laravel"):
    parts = ("cache", "collections", "contracts", "macroable", "redis", "support")
    php = downloads().php_with_predis("php-psr-simple-cache", *(f"php-illuminate-{part}" for part in parts))
    return [*php, "-d", "error_reporting=E_ALL&~E_DEPRECATED", PROGRAMS / "cache.php", name]


def laravel_tags():
    return laravel("laravel_tags")


class Program(contextlib.ExitStack):
    def __init__(self, *command, **options):
        super().__init__()
        self.tell = self.enter_context(dialogue(command, **options))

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

    # Workers are replaced after about this many jobs, so that the program answers in time.
    SHIFT = 5000

    def __init__(self, port, job_bytes=20_000):
        modules = Downloads("bullmq").npm(bullmq="6.9.14", ioredis="6.2.0") / "node_modules"
        super().__init__("env", f"NODE_PATH={modules}", "node", PROGRAMS / "queue.cjs", port, job_bytes)
        self.job_bytes, self.added, self.sent_bytes = job_bytes, 0, 0

    def write(self, count=40):
        """Adds jobs, and returns how many of them were refused."""
        refused = int(self.ask(f"add {count}"))
        self.added += count - refused
        self.sent_bytes += count * self.job_bytes
        return refused

    def waiting(self):
        """The number of waiting jobs that still have their data."""
        return int(self.ask("waiting"))

    def drain(self):
        """Runs two workers until no job is left, and returns how many jobs they have finished."""
        return sum(iter(lambda: int(self.ask(f"drain {self.SHIFT}")), 0))


class Celery(Program):
    """A producer and a worker of Celery, with the default settings."""

    def __init__(self, server):
        environment = {**os.environ, "PORT": str(server.port), "PYTHONPATH": str(PROGRAMS)}
        super().__init__(python(), PROGRAMS / "tasks.py", env=environment)
        self.server, self.environment, self.sent = server, environment, 0
        self.folder = Path(self.enter_context(tempfile.TemporaryDirectory()))
        self.log_file, self.done_file = self.folder / "log", self.folder / "done"
        self.done_file.touch()

    def start_worker(self):
        log = self.enter_context(self.log_file.open("a"))
        evidence.keep_log("Celery", self.log_file)
        # The number of processes is the default of a machine with two cores.
        command = [python(), "-m", "celery", "--app", "tasks", "worker", "--concurrency", 2]
        self.worker = self.enter_context(running(command, cwd=self.folder, env=self.environment, stdout=log, stderr=log,
                                                 start_new_session=True))
        self.callback(end_group, self.worker)

    def send(self, count):
        """Sends jobs until the server refuses one, but at most `count`. Returns how many it has accepted."""
        before, self.sent = self.sent, int(self.ask(count))
        return self.sent - before

    @contextlib.contextmanager
    def busy(self):
        """The jobs that the worker has begun do not end during the block."""
        hold = self.folder / "hold"
        hold.touch()
        assert self.send(10) == 10
        # Each of the two processes runs one job, and four more are fetched for each.
        wait_until("the worker has fetched its jobs", lambda: self.server.ask("HLEN", "unacked") == 8)
        yield
        hold.unlink()

    @contextlib.contextmanager
    def frozen(self):
        """The worker holds no job during the block, so it cannot make room by acknowledging one."""
        self.worker.send_signal(signal.SIGSTOP)
        stat = Path(f"/proc/{self.worker.pid}/stat")
        wait_until("the worker is frozen", lambda: stat.read_text().rpartition(") ")[2][0] == "T")
        wait_until("its BRPOP has timed out", lambda: info(self.server)["blocked_clients"] == 0)
        yield
        self.worker.send_signal(signal.SIGCONT)

    def check_that_each_job_runs_once(self):
        def done():
            return sorted(map(int, self.done_file.read_text().split()))

        def state():
            return f"{len(done())} of {self.sent} jobs are done:\n{self.log_file.read_text()[-3000:]}"

        wait_until(state, lambda: len(done()) >= self.sent or self.worker.poll() is not None, pause_s=0.1)
        assert self.worker.poll() is None and done() == list(range(self.sent)), state()


class ManyLocks(Program):
    """For an input of N, its program releases the locks that it holds, and prints how many of N new ones it has got."""

    def __init__(self, library, port):
        if library == "redisson":
            super().__init__(*with_redisson(), *OPTIONS[:2], PROGRAMS / "ManyLocks.java", port)
        else:
            super().__init__(python(), PROGRAMS / "many_locks.py", port)

    def replace(self, count):
        assert int(self.ask(count)) == count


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

"""Processes that take locks with real libraries, with a fixed lease of one second.

Each program gets a port and a client name. For a line with a key, it waits for that lock and prints `locked`. For the
line `release`, it prints `released` or `lost`.
"""

import contextlib
import os
import select
import subprocess
from pathlib import Path

from lib import THIRD_PARTY
from lib.agent import PATIENT, Agent
from lib.downloads import Downloads
from lib.jvm import OPTIONS, Programs, redisson_class_path
from lib.packages import packages
from lib.processes import running
from lib.waiting import LIMIT_S

PROGRAMS = Path(__file__).parent / "programs"
LEASE_S = 1
# What a busy machine may add to a time limit.
SLACK_S = 5 if os.environ.get("CHECK_SPEED") == "no" else 0


def command_of(library):
    downloads = Downloads("watchdog")
    match library.split("-"):
        case ["redisson", version]:
            return ["java", *OPTIONS, "-cp", redisson_class_path(version), PROGRAMS / "RedissonWorker.java"]
        case ["spring", driver]:
            jars = ":".join(map(str, Programs(downloads).new))
            return ["java", *OPTIONS, "-cp", jars, PROGRAMS / "SpringWorker.java", driver]
        case ["node", "redlock"]:
            modules = downloads.npm(ioredis="6.2.0", redlock="5.0.0-beta.2") / "node_modules"
            return ["env", f"NODE_PATH={modules}", "node", PROGRAMS / "worker.cjs"]
        case ["redsync"]:
            downloads.fetch(["go", "build", "-trimpath", "-buildvcs=false", "-gcflags=all=-N", "-o", downloads.home,
                             "./worker"], cwd=THIRD_PARTY / "programs" / "go")
            return [downloads.home / "worker"]
        case ["redis", "py"]:
            return [packages.python(), PROGRAMS / "worker.py"]


class Worker:
    def __init__(self, process):
        self.process = process

    def send(self, line):
        print(line, file=self.process.stdin, flush=True)

    def answer(self):
        assert select.select([self.process.stdout], [], [], 2 * LIMIT_S)[0], "the worker does not answer"
        return self.process.stdout.readline().strip()

    def tell(self, line):
        self.send(line)
        return self.answer()


@contextlib.contextmanager
def workers(library, cluster, count=2):
    """Yields workers that are connected, each through an agent of its own."""
    command = command_of(library)
    with contextlib.ExitStack() as stack:
        started = []
        for nth in range(count):
            agent = stack.enter_context(Agent(cluster.nodes, *PATIENT))
            agent.wait_until_ready()
            started.append(Worker(stack.enter_context(running(
                [*command, agent.port, f"worker-{nth}"], stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True))))

        for worker in started:
            assert worker.tell("job:start") == "locked"
            worker.tell("release")
        yield started

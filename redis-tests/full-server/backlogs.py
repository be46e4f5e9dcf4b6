"""Real job queues, each with a producer that fills the server and a worker that then runs the backlog.

A program in programs/ gets the name of its library and a role, and the port in `PORT`. A `worker` notes the number of
each job that it runs in the file `done`. A `producer` repeats the verb of each input line, followed by numbers of jobs:
for `add FIRST END` those before the first refusal, and for `kept` those that the server still has to run.
"""

import contextlib
import os
import signal
import tempfile
import time
from pathlib import Path

from lib import evidence
from lib.downloads import Downloads
from lib.processes import end_group, running
from lib.waiting import wait_until

from .applications import PROGRAMS, Program, python

LIBRARIES = ("rsmq", "saq", "celery", "rq", "bee-queue", "bullmq")


def command_of(library):
    if library == "celery":
        return [python(), PROGRAMS / "backlog.py", library]
    if library in ("saq", "rq"):
        packages = "redis==8.2.1", "saq==0.26.5", "typing-extensions==4.16.0", "rq==3.1.0"
        return [Downloads("job-queues").venv(*packages), PROGRAMS / "backlog.py", library]
    if library == "bullmq":
        folder = Downloads("bullmq").npm(bullmq="6.9.14", ioredis="6.2.0")
    else:
        folder = Downloads("node-queues").npm(**{"rsmq": "0.12.4", "bee-queue": "2.0.0"})
    return ["env", f"NODE_PATH={folder / 'node_modules'}", "node", PROGRAMS / "backlog.cjs", library]


class Backlog(Program):
    BATCH = 100

    def __init__(self, library, server):
        self.command = command_of(library)
        self.environment = {**os.environ, "PORT": str(server.port), "PYTHONPATH": str(PROGRAMS)}
        super().__init__(*self.command, "producer", env=self.environment)
        self.library, self.offered, self.accepted = library, 0, set()
        self.folder = Path(self.enter_context(tempfile.TemporaryDirectory()))
        (self.folder / "done").touch()

    def numbers(self, line):
        return set(map(int, self.ask(line).split()[1:]))

    def add(self, count):
        """Returns whether the library has accepted all of the new jobs."""
        accepted = self.numbers(f"add {self.offered} {self.offered + count}")
        self.offered += count
        self.accepted |= accepted
        return len(accepted) == count

    def done(self):
        return set(map(int, (self.folder / "done").read_text().split()))

    def lost(self):
        """The jobs that the library has accepted, that have not run, and that the server no longer has to run."""
        kept = self.numbers("kept")
        return self.accepted - kept - self.done()

    def start_worker(self):
        log_file = self.folder / "log"
        log = self.enter_context(log_file.open("a"))
        evidence.keep_log(self.library, log_file)
        self.worker = self.enter_context(running([*self.command, "worker"], cwd=self.folder, env=self.environment,
                                                 stdout=log, stderr=log, start_new_session=True))
        self.callback(end_group, self.worker)

    @contextlib.contextmanager
    def worker_afterwards(self):
        """The worker begins its work after the block. Some cannot start on a full server, nor on a full Redis."""
        if self.library in ("celery", "rq"):
            self.add(1)
            self.start_worker()
            wait_until("the worker has run a job", self.done)
            os.killpg(self.worker.pid, signal.SIGSTOP)
            yield
            os.killpg(self.worker.pid, signal.SIGCONT)
        else:
            yield
            self.start_worker()

    def fill(self):
        """Adds jobs until one is refused."""
        while self.add(self.BATCH):
            assert len(self.accepted) < 50_000, "the library reports no refusal"

    def drain(self, patience_s):
        """Waits until all jobs have run, the worker has ended, or no job has run for so long."""
        count, deadline = 0, time.monotonic() + patience_s
        while time.monotonic() < deadline and self.worker.poll() is None and not self.accepted <= (done := self.done()):
            if len(done) > count:
                count, deadline = len(done), time.monotonic() + patience_s
            time.sleep(0.1)

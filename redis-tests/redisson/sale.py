"""JVMs that compete for one lock of Redisson, and a ledger that shows lost updates and the times without a holder.

These commands of Buyers.java start threads:

    once COUNT                  each takes the lock once
    repeat COUNT                each takes it again and again, until `stop`
    try COUNT                   the same with `tryLock()`; `longest-try` returns the longest call in nanoseconds
    impatient LEASE_MS COUNT    the same, but most calls are interrupted; `abandoned` counts those during a request
    keep LEASE_MS               one takes the lock, and never releases it; `kept` returns 1 from then on

For the kind `write`, those take the write lock, and these exist too:

    read COUNT                  each takes the read lock again and again; `reads` counts that
    reenter COUNT               the same, and each read takes it a second time
    delegate COUNT              the same, but each read waits for the read of another thread
    downgrade COUNT             each takes the write lock once, and goes on to read

`hold`, `release`, `hold-read` and `release-read` use the main thread, and `interrupt COUNT` interrupts the oldest
threads. `running` counts the threads, and `busy` those of them that are not waiting for a message.
"""

import contextlib
import itertools
import re
import select
import signal
import subprocess
import time
from pathlib import Path

from lib.jvm import OPTIONS, redisson_class_path
from lib.processes import running
from lib.waiting import LIMIT_S, wait_until

SOURCE = Path(__file__).with_name("Buyers.java")
# A caller must have waited for 50 ms before turns begin.
LONG_WAIT_S = 0.06
COUNTERS = ("lock_turns", "lock_turns_missed", "lock_reader_delays", "lock_reader_delays_failed")


def compile_buyers(version, folder):
    """Returns the command that starts a JVM."""
    class_path = redisson_class_path(version)
    subprocess.run(["javac", "-nowarn", "-proc:none", "-cp", class_path, "-d", folder, SOURCE], check=True)
    return ["java", *OPTIONS, "-cp", f"{folder}:{class_path}", SOURCE.stem]


class Jvm(contextlib.ExitStack):
    def __init__(self, command):
        super().__init__()
        self.process = self.enter_context(running(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True))

    def tell(self, *words):
        """Fails if any thread has had an error."""
        print(*words, file=self.process.stdin, flush=True)
        assert select.select([self.process.stdout], [], [], LIMIT_S)[0], f"no answer to {words}"
        answer = self.process.stdout.readline().strip()
        assert answer.isdigit(), f"after {words}: {answer[:3000]}"
        return int(answer)

    def queue_up(self, *words):
        """Starts threads while the lock is held, and returns when all have waited long."""
        self.tell(*words)
        wait_until("all threads wait for a message", lambda: not self.tell("busy"))
        time.sleep(LONG_WAIT_S)

    def finish(self):
        self.tell("stop")
        wait_until("each waiter has had the lock", lambda: not self.tell("running"))

    @contextlib.contextmanager
    def paused(self):
        def is_frozen():
            threads = Path(f"/proc/{self.process.pid}/task").glob("*/stat")
            return all(stat.read_text().rpartition(") ")[2][0] == "T" for stat in threads)

        self.process.send_signal(signal.SIGSTOP)
        try:
            wait_until("the JVM is frozen", is_frozen, pause_s=0.001)
            yield
        finally:
            self.process.send_signal(signal.SIGCONT)

    def kill(self):
        self.process.kill()
        self.process.wait()


class Sale(contextlib.ExitStack):
    """The competition of `jvms` for a new lock. `leader` is the server that gives its turns."""

    numbers = itertools.count()

    def __init__(self, jvms, leader, folder, kind="plain"):
        super().__init__()
        self.ledger = folder / str(next(self.numbers))
        self.ledger.touch()
        for jvm in jvms:
            jvm.tell("open", kind, self.ledger)
        self.connection = self.enter_context(leader.connect(LIMIT_S))
        self.before = self.counters()

    def counters(self):
        """Other servers than holdfast lack them, and can be compared up to the check that they gave turns."""
        info = dict(re.findall(r"(\w+):(\d+)", self.connection.ask("INFO", "stats").decode()))
        return [int(info.get(name, 0)) for name in COUNTERS]

    def turns(self):
        return self.counters()[0] - self.before[0]

    def missed_turns(self):
        return self.counters()[1] - self.before[1]

    def reader_delays(self):
        """How often new readers were delayed, and how often that has reached the limit."""
        return [now - before for now, before in zip(self.counters()[2:], self.before[2:], strict=True)]

    def holds(self):
        """The start and the end of each hold so far, in seconds. Fails if two have overlapped."""
        holds, offset = [], 0
        for line in re.findall(r".*\n", self.ledger.read_text()):
            size, start, end = map(int, line.split())
            assert size == offset, f"an update was lost: a holder has read {size} bytes, but written after {offset}"
            holds.append((start / 1e9, end / 1e9))
            offset += len(line)
        return holds

    def wait_for_orders(self, count):
        goal = len(self.holds()) + count
        wait_until(f"{count} more orders are done", lambda: len(self.holds()) >= goal, pause_s=0.05)

    def wait_for_first_turn(self, orders):
        """Returns as early in it as possible, or after so many orders without a turn."""
        wait_until("a turn begins", lambda: self.turns() or len(self.holds()) >= orders, pause_s=0)

    def idle_times(self):
        """The seconds between each hold and the next one, in which the lock was free or orphaned."""
        return [start - end for (_, end), (start, _) in itertools.pairwise(self.holds())]

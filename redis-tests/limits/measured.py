"""Gives the server and the load a core each, and reads the resource use of the server from the kernel."""

import glob
import os
import resource
import time

from lib import BINARY
from lib.server import Server

CORES = os.sched_getaffinity(0)
SERVER_CORE, LOAD_CORE = 0, max(CORES)
# The binary, and the name of its thread that serves clients.
REDIS = "redis-server"


def free_files(count):
    """Raises the limit on open files of this process and its children to `count`, if the system permits that."""
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    if soft >= count:
        return
    try:
        resource.setrlimit(resource.RLIMIT_NOFILE, (count, max(count, hard)))
    except (ValueError, OSError):
        resource.setrlimit(resource.RLIMIT_NOFILE, (hard, hard))


def run_first(priority):
    """Gives this process real-time priority, so that the results do not contain its own waiting time for a core.
    Returns whether that is permitted."""
    try:
        os.sched_setscheduler(0, os.SCHED_FIFO, os.sched_param(priority))
        return True
    except OSError:
        return False


def run_as_others():
    if os.sched_getscheduler(0) != os.SCHED_OTHER:
        os.sched_setscheduler(0, os.SCHED_OTHER, os.sched_param(0))


class MeasuredServer(Server):
    """A server on its own core, if that is permitted. Otherwise the system chooses the core."""

    def __init__(self, *options, binary=BINARY):
        wrapper = ["taskset", "--cpu-list", SERVER_CORE] if SERVER_CORE in CORES else []
        super().__init__(*options, binary=binary, wrapper=wrapper)

    def restart(self):
        """Kills the server and starts it again with the same files. Returns the seconds until it answers."""
        self.kill()
        start = time.monotonic()
        self.start()
        return time.monotonic() - start

    def rss_bytes(self):
        with open(f"/proc/{self.process.pid}/status") as status:
            return next(int(line.split()[1]) * 1024 for line in status if line.startswith("VmRSS"))

    def cpu_ticks(self):
        with open(f"/proc/{self.process.pid}/stat") as stat:
            fields = stat.read().rsplit(") ", 1)[1].split()
        return int(fields[11]) + int(fields[12])

    def cpu_ns(self):
        """Returns the CPU time of the server. It does not contain the time that the host takes from a virtual core."""
        # The clock that clock_getcpuclockid returns on Linux. Python lacks that function.
        return time.clock_gettime_ns(~self.process.pid << 3 | 2)

    def io_starved(self):
        """Returns a function. It returns the total time in ns in which the I/O threads, the kernel threads for network
        packets, and the caller were ready to run but had to wait for a core."""
        files = [os.open("/proc/thread-self/schedstat", os.O_RDONLY)]
        for path in glob.glob(f"/proc/{self.process.pid}/task/*") + glob.glob("/proc/[0-9]*"):
            try:
                with open(f"{path}/comm") as name:
                    if name.read().startswith(("io-", REDIS) if "/task/" in path else "ksoftirqd/"):
                        files.append(os.open(f"{path}/schedstat", os.O_RDONLY))
            except OSError:
                pass  # The process has ended.
        if len(files) < 2:
            raise RuntimeError("the server has no thread named io-0")
        return lambda: sum(int(os.pread(file, 64, 0).split()[1]) for file in files)

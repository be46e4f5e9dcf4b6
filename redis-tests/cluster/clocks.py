"""Clocks that run at another speed than that of this machine, and wall clocks that step."""

import mmap
import struct
import subprocess
import time
from pathlib import Path

from lib.nodes import Cluster
from lib.waiting import wait_until

PROGRAMS = Path(__file__).resolve().parent / "programs"
# The speeds that nodes can have. No real clock is as wrong.
SPEEDS = (0.8, 1.0, 1.25)
STEP_MAX_S = 86_400
# As in the program: version, time of the machine, time shown, speed, step of the wall clock.
SETTINGS = struct.Struct("=Qqqdq")


def build(folder, name="clocks"):
    """Builds a library that changes what a process gets from the system, such as its clocks. Returns its path."""
    library, program = Path(folder, f"{name}.so"), PROGRAMS / f"{name}.c"
    subprocess.run(["cc", "-O2", "-Wall", "-Werror", "-shared", "-fPIC", "-o", library, program, "-ldl"], check=True)
    return library


class Clocks:
    """The clocks of one node. They start right."""

    def __init__(self, path):
        self.path, self.speed, self.step_s = path, 1.0, 0.0
        now = time.monotonic_ns()
        self.settings = (0, now, now, 1.0, 0)
        Path(path).write_bytes(SETTINGS.pack(*self.settings))
        with open(path, "r+b") as file:
            self.memory = mmap.mmap(file.fileno(), SETTINGS.size)

    def change(self, speed, step_s):
        """From now on the clocks run at this speed, and the wall clock is wrong by this time."""
        version, real, shown, before, _ = self.settings
        # An odd version tells readers to wait.
        struct.pack_into("=Q", self.memory, 0, version + 1)
        now = time.monotonic_ns()
        shown += int((now - real) * before)
        self.speed, self.step_s = speed, step_s
        self.settings = (version + 2, now, shown, speed, int(step_s * 1e9))
        struct.pack_into("=qqdq", self.memory, 8, *self.settings[1:])
        struct.pack_into("=Q", self.memory, 0, version + 2)

    def change_randomly(self, chance):
        self.change(chance.choice(SPEEDS), chance.uniform(-STEP_MAX_S, STEP_MAX_S))

    def environment(self, library):
        return {"LD_PRELOAD": str(library), "CLOCKS": self.path}


class SkewedCluster(Cluster):
    """Each node has its own clocks."""

    def make_nodes(self):
        nodes, library = super().make_nodes(), build(self.folder)
        self.clocks = [Clocks(f"{node.directory}-clocks") for node in nodes]
        for node, clocks in zip(nodes, self.clocks, strict=True):
            node.environment = clocks.environment(library)
        return nodes

    def change_clocks(self, chance):
        for each in self.clocks:
            each.change_randomly(chance)


def check_clocks(cluster):
    """Checks that the leader uses its own clocks: a lease ends earlier on a fast one, and TIME follows a step."""
    leader, speed, step_s = cluster.leader(), max(SPEEDS), 7200
    cluster.clocks[cluster.nodes.index(leader)].change(speed, step_s)
    connection = leader.connect()
    connection.ask("SET", "clock", "x", "PX", 1_000_000)

    def ttl():
        before = time.monotonic()
        left_ms = connection.ask("PTTL", "clock")
        return before, left_ms, time.monotonic()

    (first, before_ms, asked), _, (again, after_ms, last) = ttl(), time.sleep(0.5), ttl()
    least, most = 1000 * speed * (again - asked), 1000 * speed * (last - first)
    passed = before_ms - after_ms
    assert least - 2 <= passed <= most + 2, f"{passed} ms of a lease have passed, not {least:.0f} to {most:.0f}"
    wait_until("TIME follows the clock", lambda: abs(int(connection.ask("TIME")[0]) - time.time() - step_s) <= 60, 20)

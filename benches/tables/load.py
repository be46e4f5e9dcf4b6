"""The lock cycles, and the load generators that repeat them in alternating rounds."""

import contextlib
import ctypes
import time
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from hashlib import sha1
from pathlib import Path

from lib import ROOT
from lib.processes import dialogue
from lib.resp import Connection
from setup import Setup

GENERATOR = ROOT / "target" / "load" / "release" / "examples" / "load"
SCRIPTS = [(ROOT / path).read_bytes() for path in ("benches/acquire.lua", "benches/release.lua",
                                                   "lua/compare_and_delete.lua")]
ACQUIRE, RELEASE, DELETE = (sha1(script).hexdigest() for script in SCRIPTS)
CLIENTS = 50

# The steps of each cycle, as ../load/main.rs describes them. Each has keys of its own, and an owner as Redisson does.
OWNER = "8743c9c0-0795-4907-87fd-6c719a6b#:1"
LATCH = f"redisson_unlock_latch:{{order:hash:#}}:{0:032}"
CHANNEL = "redisson_lock__channel:{order:hash:#}"
SET_NX = [f"+OK SET order:text:# {OWNER} NX PX 30000", f":1 EVALSHA {DELETE} 1 order:text:# {OWNER}"]
REDISSON_CYCLE = [
    f"$-1 EVALSHA {ACQUIRE} 1 order:hash:# 30000 {OWNER}",
    f":1 EVALSHA {RELEASE} 3 order:hash:# {CHANNEL} {LATCH} 0 30000 {OWNER} PUBLISH 16000",
    f":1 DEL {LATCH}",
]
LOCK = [f": LOCK order:lock:# {OWNER} PX 30000", f":1 UNLOCK order:lock:# {OWNER}"]


def load_scripts(connection: Connection) -> None:
    with connection:
        for script in SCRIPTS:
            connection.ask("SCRIPT", "LOAD", script)


def resp(address: str, steps: list[str], clients: int = CLIENTS, pipeline: int = 1, work_ms: int = 0) -> list[object]:
    return [GENERATOR, address, clients, work_ms, "resp", pipeline, *steps]


def etcd(address: str, name: str = "order:lock:#", clients: int = CLIENTS, work_ms: int = 0) -> list[object]:
    return [GENERATOR, address, clients, work_ms, "etcd", name]


def cpu_seconds(pid: int) -> float:
    """Of all threads of a process, with their time in the kernel."""
    clock = ctypes.c_int()
    if ctypes.CDLL(None).clock_getcpuclockid(pid, ctypes.byref(clock)):
        raise ProcessLookupError(pid)
    return time.clock_gettime(clock.value)


def resident_bytes(pid: int) -> int:
    return int(Path(f"/proc/{pid}/status").read_text().split("VmRSS:")[1].split()[0]) * 1024


@dataclass
class Round:
    """`median_ms` and `p99_ms` are of the first step of a cycle, which takes the lock."""

    cycles: float
    seconds: float
    median_ms: float
    p99_ms: float
    cycle_median_ms: float
    cycle_p99_ms: float
    cpu_seconds: float


class Load(contextlib.ExitStack):
    """A load generator with its connections, and its rounds so far. `pids` are the servers whose CPU time counts."""

    def __init__(self, command: Sequence[object], pids: Iterable[int] = ()) -> None:
        super().__init__()
        self.tell, self.pids = self.enter_context(dialogue(command)), list(pids)
        self.rounds: list[Round] = []

    def run(self, seconds: float) -> Round:
        before = sum(map(cpu_seconds, self.pids))
        answer = self.tell(seconds)
        if not answer:
            raise RuntimeError("the load generator has failed")
        cycles, took, median_ms, p99_ms, cycle_median_ms, cycle_p99_ms = map(float, answer.split())
        used = sum(map(cpu_seconds, self.pids)) - before
        return Round(cycles, took, median_ms, p99_ms, cycle_median_ms, cycle_p99_ms, used)

    def rates(self) -> list[float]:
        return [each.cycles / each.seconds for each in self.rounds]

    def rates_per_cpu_second(self) -> list[float]:
        return [each.cycles / each.cpu_seconds for each in self.rounds]

    def medians_ms(self) -> list[float]:
        return [each.median_ms for each in self.rounds]

    def p99s_ms(self) -> list[float]:
        return [each.p99_ms for each in self.rounds]


def alternate(setup: Setup, loads: dict[str, Load], rounds: int, seconds: float) -> None:
    """The speed of a machine changes within seconds, so the rounds are short, and the loads take turns."""
    for load in loads.values():
        load.run(setup.seconds(seconds))
    for _ in setup.rounds(rounds):
        for load in loads.values():
            load.rounds.append(load.run(setup.seconds(seconds)))
    for name, load in loads.items():
        cpu = sum(each.cpu_seconds for each in load.rounds) / sum(each.seconds for each in load.rounds)
        print(f"  {name}: {min(load.rates()):.0f} to {max(load.rates()):.0f} a second"
              + f", with {cpu:.0%} of a core" * bool(load.pids), flush=True)

#!/usr/bin/env python3
"""Measures what `lock-watchdog` costs: instructions for a lock cycle, and CPU time and entries for extended locks.

    watchdog.py OLD NEW      OLD is a build without the option
"""

import os
import re
import sys
import time
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parent.parent / "redis-tests"))

from instructions import CYCLES, WORKLOADS, count
from lib.nodes import Cluster
from lib.releases import LEVEL

OPTION = ["--lock-watchdog", "lock:* 1h"]
LOCKS = 100_000
SECONDS = 20
TAKE = "for n = ARGV[1], ARGV[1] + 999 do redis.call('set', 'lock:' .. n, 'owner', 'nx', 'px', 1000) end"


def compare_cycles(old: str, new: str) -> None:
    print("| cycle | old | off | on |\n|---|---:|---:|---:|")
    servers: list[tuple[str, bool, list[str]]] = [(old, False, []), (new, False, []), (new, False, OPTION)]
    for name, cycle in WORKLOADS.items():
        totals = [count(*server, cycle, CYCLES) - count(*server, cycle, 0) for server in servers]
        print(f"| {name} |", " | ".join(f"{it / CYCLES:.0f} ({it / totals[0]:.3f}x)" for it in totals), "|", flush=True)


def measure_extended_locks(binary: str) -> None:
    def totals() -> tuple[float, int]:
        """The CPU time of the leader, and its number of entries."""
        ticks = Path(f"/proc/{leader.process.pid}/stat").read_text().split()[13:15]
        entries = re.findall(rb"master_repl_offset:(\d+)", holder.ask("INFO", "replication"))
        return sum(map(int, ticks)) / os.sysconf("SC_CLK_TCK"), int(entries[0])

    with Cluster([binary] * 3, OPTION) as cluster:
        cluster.wait_for_level(LEVEL)
        leader = cluster.leader()
        holder = leader.connect(60)
        for first in range(0, LOCKS, 1000):
            holder.ask("EVAL", TAKE, 0, first)

        # By then the locks also count as slow.
        time.sleep(12)
        before = totals()
        time.sleep(SECONDS)
        after = totals()
        print(f"{holder.ask('DBSIZE')} extended locks: the leader uses {(after[0] - before[0]) / SECONDS:.1%}",
              f"of a core, and writes {after[1] - before[1]} entries in {SECONDS} s")


if __name__ == "__main__":
    if len(sys.argv) != 3:
        sys.exit(__doc__)
    compare_cycles(sys.argv[1], sys.argv[2])
    measure_extended_locks(sys.argv[2])

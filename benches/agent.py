"""Measures `holdfast agent`.

    redis-tests/lib/python benches/agent.py [--rounds N] [pauses] [rate] [memory]

pauses  the longest wait of one client that counts, when the leader of three nodes is killed or frozen
rate    LOCK through the agent and directly: the nodes share one core, redis-benchmark and the agent another one
memory  the resident memory of an idle agent, and its growth for each of 10,000 idle connections

`instructions.py --agent` counts the instructions of the server.
"""

import argparse
import contextlib
import os
import re
import resource
import subprocess
import threading
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from statistics import median

from lib import releases
from lib.agent import Agent
from lib.nodes import Cluster
from lib.server import Server

CONNECTIONS = 10_000
REQUESTS = 100_000


@contextlib.contextmanager
def cluster_with_agent() -> Iterator[tuple[Cluster, Agent]]:
    """The nodes get the first core. The agent and this process get the last one."""
    cores = os.sched_getaffinity(0)
    os.sched_setaffinity(0, {min(cores)})
    with Cluster() as cluster:
        cluster.wait_for_level(releases.LEVEL)
        os.sched_setaffinity(0, {max(cores)})
        with Agent(cluster.nodes) as agent:
            agent.wait_until_ready()
            yield cluster, agent
    os.sched_setaffinity(0, cores)


def longest_wait_s(agent: Agent, fault: Callable[[], None]) -> float:
    with agent.connect() as connection:
        timer, longest_s, replies_after = threading.Timer(0.3, fault), 0.0, 0
        timer.start()
        while replies_after < 100:
            start = time.monotonic()
            connection.ask("INCR", "counter")
            longest_s = max(longest_s, time.monotonic() - start)
            replies_after += not timer.is_alive()
    return longest_s


def pauses(rounds: int) -> None:
    waits: dict[str, list[float]] = {"kill": [], "freeze": []}
    with cluster_with_agent() as (cluster, agent):
        for _ in range(rounds):
            for name, seconds in waits.items():
                cluster.wait_for_followers()
                leader = cluster.leader()
                seconds.append(longest_wait_s(agent, leader.kill if name == "kill" else leader.stop))
                leader.kill()
                leader.start(cluster.nodes)
    for name, seconds in waits.items():
        print(f"| pause after a {name} of the leader | median {median(seconds):.2f} s, at most {max(seconds):.2f} s |")


def requests_per_s(port: int) -> float:
    load = f"redis-benchmark -p {port} -c 50 -n {REQUESTS} -r 1000000000 --csv LOCK lock:__rand_int__ owner PX 100"
    return float(subprocess.check_output(load.split(), text=True).splitlines()[-1].split('","')[1])


def rate(rounds: int) -> None:
    with cluster_with_agent() as (cluster, agent):
        pairs = [(requests_per_s(agent.port), requests_per_s(cluster.leader().port)) for _ in range(rounds)]
    ratio = median(through / direct for through, direct in pairs)
    print(f"| locks per second on three nodes | {median(pair[0] for pair in pairs):.0f}, {ratio:.2f}x of direct |")


def resident_kb(pid: int) -> int:
    return int(re.findall(r"VmRSS:\s*(\d+)", Path(f"/proc/{pid}/status").read_text())[0])


def memory(_: int) -> None:
    files_max = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
    resource.setrlimit(resource.RLIMIT_NOFILE, (files_max, files_max))
    count = min(CONNECTIONS, files_max // 2 - 100)
    with Server("--maxclients", count + 10) as server, Agent([server]) as agent, contextlib.ExitStack() as connections:
        agent.ask("PING")
        idle_kb = resident_kb(agent.process.pid)
        for number in range(count):
            connections.enter_context(agent.connect()).ask("LOCK", number, "owner", "PX", 1000)
        each_kb = (resident_kb(agent.process.pid) - idle_kb) / count
    print(f"| memory of the idle agent | {idle_kb / 1024:.1f} MB |")
    print(f"| memory for each of {count:,} idle connections | {each_kb:.1f} KB |")


def main() -> None:
    parts: dict[str, Callable[[int], None]] = {"pauses": pauses, "rate": rate, "memory": memory}
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--rounds", type=int, default=9)
    parser.add_argument("parts", nargs="*", default=list(parts))
    arguments = parser.parse_args()
    if unknown := set(arguments.parts) - set(parts):
        parser.error(f"unknown parts: {', '.join(unknown)}")
    print("| measurement | result |\n|---|---|")
    for name in arguments.parts:
        parts[name](arguments.rounds)


if __name__ == "__main__":
    main()

"""The agent treats Redisson specially. Other libraries beside it leave no more locks than with the last release."""

import itertools
import subprocess
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from lib import BINARY, releases
from lib.agent import Agent
from lib.packages import packages
from lib.processes import dialogue
from lib.server import Server

PROGRAMS = Path(__file__).resolve().parent / "programs"
REDISSON_SCRIPT = ("EVAL", "return 1", 1, "other", 30_000, "8743c9c0-0795-4907-87fd-6c719a6b4586:1")
HANG_S = 20


def leaves_lock(command, step, restarts, agent_binary, options):
    """Whether the lock exists without a holder that knows of it, after the server has hung during `step`."""
    with (Server("--appendonly", "yes") as server, Agent([server], *options, binary=agent_binary) as agent,
          dialogue([*command, agent.port], stderr=subprocess.DEVNULL) as tell, ThreadPoolExecutor() as pool):
        agent.wait_until_ready()
        agent.ask(*REDISSON_SCRIPT)
        assert tell("check" if step == "hold" else "hold")

        server.stop()
        answer = pool.submit(tell, step)
        time.sleep(HANG_S)
        if restarts:
            server.kill()
            server.start()
        else:
            server.resume()

        is_holder = answer.result() == "1" and step == "hold"
        time.sleep(3)
        return not is_holder and server.ask("EXISTS", "lock") == 1


def test_other_libraries_leave_no_more_locks_than_with_the_last_release(client):
    status, out = client.go(PROGRAMS / "go-redis", "build", "-o", client.home / "holder", ".")
    assert status == 0, out[-1500:]
    commands = {"go-redis": [client.home / "holder"], "redis-py": [packages.python(), PROGRAMS / "holder.py"],
                "holdfast": [packages.python(), PROGRAMS / "library_holder.py"]}
    # Each with the options that its manual recommends beside Redisson.
    agents = {"last": (releases.program(), ["--request-timeout", 115]), "this": (BINARY, [])}

    cases = list(itertools.product(commands, agents, ("hold", "release"), (False, True)))
    with ThreadPoolExecutor(len(cases)) as pool:
        results = pool.map(lambda case: leaves_lock(commands[case[0]], *case[2:], *agents[case[1]]), cases)
        left = list(itertools.compress(cases, results))

    counts = {name: [sum(case[:2] == (name, agent) for case in left) for agent in agents] for name in commands}
    print(f"  locks left in four hangs, with the last release and with this one: {counts}")
    assert any(last for last, _ in counts.values()), "the hangs have hit no request"
    assert all(this <= last for last, this in counts.values()), left

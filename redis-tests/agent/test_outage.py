"""Real Redisson while the cluster has no quorum for longer than a request waits."""

import subprocess
import time
from pathlib import Path

import pytest
from lib import IS_SHORT
from lib.agent import Agent
from lib.jvm import REDISSON, with_redisson
from lib.processes import dialogue
from lib.waiting import wait_until

PROGRAM = Path(__file__).with_name("programs") / "Outage.java"
RETRIES = {"default": 0, "patient": 100}


@pytest.mark.parametrize("version", ["3.20.0", "3.52.0", pytest.param(REDISSON, marks=pytest.mark.gate)])
def test_outage_repeats_no_batch_and_stops_no_watchdog(cluster, version):
    with Agent(cluster.nodes) as agent:
        clients = [f"{name},{agent.port},{retries}" for name, retries in RETRIES.items()]
        command = [*with_redisson(version), "-XX:TieredStopAtLevel=1", PROGRAM, *clients]
        with dialogue(command, stderr=subprocess.DEVNULL) as tell:
            down = [cluster.followers()[0], cluster.leader()]
            assert tell("hold") == "ok"
            # The watchdog renews the lease of 30 seconds after 10. The short form checks only the writes.
            time.sleep(0 if IS_SHORT else 8)
            for node in down:
                node.kill()
            time.sleep(0.5)
            assert tell("write") == "ok"
            time.sleep(4.5)
            for node in down:
                node.start(cluster.nodes)
            keys = [f"{name}:{key}" for name in RETRIES for key in ("batch", "pair", "new")]
            wait_until("the writes have run", lambda: agent.ask("EXISTS", *keys) == len(keys), pause_s=0.2)
            time.sleep(5 if IS_SHORT else 30)
            assert agent.closed()["no_leader"]
            for name in RETRIES:
                assert IS_SHORT or agent.ask("PTTL", f"{name}:held") > 15_000, name
                assert agent.ask("MGET", f"{name}:batch", f"{name}:pair") == [b"1", b"1"], name
                assert agent.ask("HVALS", f"{name}:new") == [b"1"], name
                assert agent.ask("GET", f"{name}:single") in (None, b"1"), name

"""Compares the overlaps that the server reports with those that real libraries have by their own clocks.

Each program in programs/ starts a holder for each line `KEY LEASE_MS WORK_MS`, and prints `KEY ENTERED LEFT` when it
has finished. A holder with negative work never returns, as if it had crashed, and its LEFT is 0.
"""

import json
import os
import subprocess
import time
import urllib.request
from pathlib import Path

import pytest
from lib import BINARY
from lib.downloads import Downloads
from lib.jvm import OPTIONS, REDISSON, redisson_class_path
from lib.processes import free_port, running
from lib.server import Server
from lib.waiting import wait_until

PROGRAMS = Path(__file__).parent / "programs"
CRASH = -1


class Holders:
    def __init__(self, process, output):
        self.process, self.output, self.count = process, output, 0

    def start(self, number, lease_ms, work_ms):
        print(f"cart:{number}", lease_ms, work_ms, file=self.process.stdin, flush=True)
        self.count += 1
        time.sleep(0.04)

    def finish(self):
        wait_until("all holders have finished", lambda: self.output.read_text().count("\n") == self.count, 180)
        lines = map(str.split, self.output.read_text().splitlines())
        return [(key, int(entered), int(left)) for key, entered, left in lines]


@pytest.fixture(params=["redisson-3.20.0", f"redisson-{REDISSON}", "redis-py", "node-redlock"])
def holders(request, agent, tmp_path):
    downloads, environment = Downloads(f"overlaps-{request.param}"), dict(os.environ)
    if request.param == "redis-py":
        command = [downloads.venv("redis==8.2.1"), PROGRAMS / "holders.py"]
    elif request.param == "node-redlock":
        environment["NODE_PATH"] = str(downloads.npm(ioredis="6.2.0", redlock="5.0.0-beta.2") / "node_modules")
        command = ["node", PROGRAMS / "holders.cjs"]
    else:
        jars = redisson_class_path(request.param.removeprefix("redisson-"))
        command = ["java", *OPTIONS, "-cp", jars, PROGRAMS / "Holders.java"]
    path = tmp_path / "holds"
    with path.open("w") as output, running([*command, agent.port], stdin=subprocess.PIPE, stdout=output, text=True,
                                           env=environment) as process:
        started = Holders(process, path)
        started.start(9999, 60_000, 0)
        started.finish()
        yield started


def locks(server, *options):
    return subprocess.check_output([BINARY, "locks", "--url", server.address, *options], text=True)


def test_stalled_holders_are_reported(cluster, holders):
    for number in range(150):
        holders.start(number, 1000, CRASH if number % 7 == 0 else 4000)
        holders.start(number - 10 if number >= 10 else number + 1000, 60_000, 10)
    holds = holders.finish()
    overlaps = {key for key, entered, left in holds for other, second, _ in holds
                if key == other and entered < second < left - 100}
    reports = [report["key"] for report in json.loads(locks(cluster.leader(), "--overlaps", "--json"))]
    print(f"{len(overlaps & set(reports))} of {len(overlaps)} overlaps reported, {len(reports)} reports in all")
    missed = overlaps - set(reports)
    for key in missed:
        print("missed:", [hold for hold in holds if hold[0] == key], locks(cluster.leader(), "--history", key))
    assert len(overlaps) >= 50 and len(missed) <= len(overlaps) // 100
    assert len(reports) == len(set(reports)) and not {key for key, _, left in holds if not left} & set(reports)


def test_crashes_and_failovers_are_no_overlaps(cluster, holders):
    for is_planned in (False, True):
        for number in range(20):
            for work_ms in (CRASH, 300, 300):
                holders.start(number + 100 * is_planned, 4000, work_ms)
            holders.start(number + 100 * is_planned + 50, 4000, 900)
        leader = cluster.leader()
        leader.terminate() if is_planned else leader.kill()
        leader.start(cluster.nodes)
        holders.finish()
        assert "cart:" in locks(cluster.leader(), "--history")
        assert locks(cluster.leader(), "--overlaps") == "No overlaps.\n"
        cluster.wait_for_followers()
    assert not any("had an overlap" in node.log() for node in cluster.nodes)


@pytest.mark.gate
def test_an_overlap_reaches_the_log_the_metrics_and_the_command_line():
    http_port = free_port()
    with Server("--http-port", http_port) as server, server.connect() as slow, server.connect() as second:
        slow.ask("CLIENT", "SETNAME", "slow")
        second.ask("CLIENT", "SETNAME", "second")
        assert slow.ask("SET", "cart:7", "secret-a", "NX", "PX", 50)
        wait_until("the lease expires", lambda: second.ask("SET", "cart:7", "secret-b", "NX", "PX", 600_000))
        assert slow.ask("DELIFEQ", "cart:7", "secret-a") == 0

        report = locks(server, "--overlaps")
        for part in ("(slow) had not released", "(second) acquired", "lease was 50ms"):
            assert part in report
        assert "overlap of" in locks(server, "cart:7")
        wait_until("it is logged", lambda: 'Lock "cart:<sha256:1c4e53c1>" had an overlap' in server.log())
        opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
        metrics = opener.open(f"http://127.0.0.1:{http_port}/metrics").read().decode()
        assert 'holdfast_lock_overlaps_total{name="cart:*"} 1\n' in metrics
        assert "secret" not in metrics + server.log()

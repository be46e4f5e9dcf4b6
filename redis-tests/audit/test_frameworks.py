"""Checks the guide's table of frameworks: a holder of each one stalls until a second process has its lock."""

import json
import signal
import subprocess

import pytest
from audit.auditing import findings, guide_table, start_server, watching
from audit.frameworks import java, node, php, python
from lib import BINARY
from lib.processes import dialogue, running
from lib.waiting import LIMIT_S, wait_until

TABLE = {name: cells for names, cells in guide_table("framework").items() for name in names.split(", ")}
HOLDERS = {
    "Redisson": (java, "redisson"),
    "Spring Integration": (java, "registry"),
    "ShedLock": (java, "shedlock"),
    "ShedLock with `safeUpdate`": (java, "shedlock_safe"),
    "redis-py": (python, "redis_py"),
    "python-redis-lock": (python, "python_redis_lock"),
    "Django's `cache.add`": (python, "django"),
    "Dramatiq's `ConcurrentRateLimiter`": (python, "dramatiq"),
    "Laravel": (php, "laravel"),
    "Symfony": (php, "symfony"),
    "BullMQ's jobs": (node, "bullmq"),
}


def stall_holder(server, language, framework):
    command = [*language(), framework, server.port]
    with watching(server) as audit, dialogue(command) as first, dialogue(command) as second:
        for holder in [first, second] * 3:
            assert [holder("take report:7 600"), holder("release")] == ["true", "released"]

        assert first("take report:7 2") == "true"
        wait_until("the second holder has the lock", lambda: second("take report:7 600") == "true", pause_s=0.7)
        assert [first("release"), second("release")] == ["released"] * 2
        return audit.finish()


def stall_redbeat(server):
    def owner():
        return server.ask("GET", "redbeat::lock")

    def wait_for_renewal():
        deadline = server.ask("PEXPIRETIME", "redbeat::lock")
        wait_until("the leader renews its lock", lambda: server.ask("PEXPIRETIME", "redbeat::lock") > deadline + 1000)

    command = [*python("beat.py"), server.port, 8]
    with running(command) as leader:
        first = wait_until("there is a leader", owner)
        with watching(server) as audit, running(command):
            wait_for_renewal()
            leader.send_signal(signal.SIGSTOP)
            wait_until("the standby leads", lambda: owner() not in (None, first))
            wait_for_renewal()
            leader.send_signal(signal.SIGCONT)
            leader.wait(LIMIT_S)
            return audit.finish()


def cause_overlap(server, name):
    return stall_redbeat(server) if name == "RedBeat" else stall_holder(server, *HOLDERS[name])


@pytest.mark.gate
def test_each_row_of_the_table_has_a_program():
    assert set(TABLE) == {*HOLDERS, "RedBeat"}


@pytest.mark.parametrize("name", TABLE)
def test_audit_sees_what_the_table_says(name):
    with start_server("redis-7.0") as server:
        report = cause_overlap(server, name)
    print(json.dumps(report["locks"]))

    # BullMQ's key for deduplication is not the lock of its job.
    locks = {lock["certainty"] for lock in report["locks"] if lock["name"] != "bull:*"}
    overlaps = {certainty for certainty in ("certain", "likely") if "overlap" in findings(report, certainty)}
    assert [min(locks, default="no"), min(overlaps, default="no")] == TABLE[name][:2]


@pytest.mark.parametrize("name", TABLE)
def test_server_sees_what_the_table_says(server, name):
    cause_overlap(server, name)
    overlaps = subprocess.check_output([BINARY, "locks", "--url", server.address, "--overlaps"], text=True)
    print(overlaps)
    assert ("yes" if "had an overlap" in overlaps else "no") == TABLE[name][2]
    if name == "RedBeat":
        assert "Renew the lease" not in overlaps

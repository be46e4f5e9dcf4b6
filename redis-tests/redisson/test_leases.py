"""Programs whose nested calls begin after a fault keep each lease that was confirmed, as on a durable Redis."""

import contextlib
import shutil
import subprocess
import time
from pathlib import Path

import pytest
from lib.jvm import OLD_REDISSON, OPTIONS, REDISSON, redisson_class_path
from lib.nodes import Cluster
from lib.processes import running
from lib.server import Server

SOURCE = Path(__file__).with_name("Exposed.java")
DURABLE = ["--appendonly", "yes", "--appendfsync", "always"]
# These stay within the lease of their outermost call, or are renewed, or renew by locking again.
UNCONCERNED = ("within", "watchdog", "extend", "relay", "again")


def suffer(servers, leader):
    """All faults happen at once, and take about three seconds."""
    leader.kill()
    servers["stall"].stop()
    servers["restart"].terminate()
    killed = [servers[name] for name in ("redis", "crash", "watchdog")]
    for server in killed:
        server.kill()
    for server in killed:
        server.start()

    time.sleep(2.5)
    servers["restart"].start()
    servers["stall"].resume()


@pytest.mark.parametrize("version", [REDISSON, "3.45.1", OLD_REDISSON])
def test_no_program_gets_a_second_holder_within_a_confirmed_lease(version):
    with contextlib.ExitStack() as stack:
        servers = {name: stack.enter_context(server) for name, server in {
            "redis": Server(*DURABLE, binary=shutil.which("redis-server")),
            "crash": Server(*DURABLE),
            "restart": Server(*DURABLE),
            "stall": Server(*DURABLE),
            "watchdog": Server(*DURABLE, "--lock-watchdog", "* 10s"),
        }.items()}
        cluster = stack.enter_context(Cluster())
        servers["failover"], leader, _ = cluster.nodes
        cluster.lead(leader).close()

        names = {server.address: name for name, server in servers.items()}
        command = ["java", *OPTIONS, "-Xmx384m", "-cp", redisson_class_path(version), SOURCE, *names]
        jvm = stack.enter_context(running(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True))
        assert jvm.stdout.readline() == "granted\n"
        suffer(servers, leader)
        cluster.leader()
        # Redisson reconnects meanwhile.
        time.sleep(3)
        print(file=jvm.stdin, flush=True)
        rows = [line.split(maxsplit=3) for line in jvm.stdout.read().splitlines()]

    assert len(rows) == len(servers) * 6 * 9
    assert not [(names[address], job) for address, job, had_second_holder, _ in rows if had_second_holder != "false"]

    # A program that fails on Redis too has nothing to do with the rule.
    errors = {(names[address], job): error for address, job, _, error in rows if error != "-"}
    new = {(server, job): error for (server, job), error in errors.items() if ("redis", job) not in errors}
    print(f"{len(new)} new exceptions, and on Redis: {[it for it in errors.items() if it[0][0] == 'redis']}")
    assert not {it: error for it, error in new.items() if it[0] == "stall" or it[1].endswith(UNCONCERNED)}
    assert {error for (_, job), error in new.items() if not job.endswith("multi")} == {"refused"}
    assert {server for server, job in new if job == "plain:nested"} == {"crash", "restart", "watchdog", "failover"}

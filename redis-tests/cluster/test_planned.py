"""Redisson with default settings works in tight loops during FAILOVERs and rolling restarts. It must get no exception,
leave no lock, and count each permit once."""

import contextlib
import time
from pathlib import Path

import pytest
from cluster.redisson import VERSIONS
from lib.cycles import SEMAPHORES, Cycles
from lib.downloads import install
from lib.processes import free_port, listens, running
from lib.waiting import wait_until

FAILOVERS = 20
# Rounds over all nodes.
RESTARTS = 3
# Redisson 4 repeats a request after one to two seconds. If each attempt meets another change, it gives up.
RETRY_S = 2
HAPROXY = """
listen holdfast
    bind 127.0.0.1:{port}
    mode tcp
    balance roundrobin
    option redispatch 1
    timeout connect 1s
    timeout client 1h
    timeout server 1h
    default-server check inter 500ms fall 1 rise 1
"""


@contextlib.contextmanager
def haproxy(cluster):
    """Yields one port that leads to all nodes."""
    install("haproxy")
    port, file = free_port(), Path(cluster.folder, "haproxy.cfg")
    servers = [f"    server node{node.port} {node.address}\n" for node in cluster.nodes]
    file.write_text(HAPROXY.format(port=port) + "".join(servers))
    with running(["haproxy", "-q", "-db", "-n", 1000, "-f", file]):
        wait_until("HAProxy listens", lambda: listens(port))
        yield port


def wait_for_work(cluster, pause_s):
    """Waits until each semaphore is in use again, so that the next change meets requests."""
    connection, idle = cluster.leader().connect(), {(key, count) for key in SEMAPHORES for count in (b"2", b"3")}

    def has_seen_all():
        idle.difference_update(zip(SEMAPHORES, connection.ask("MGET", *SEMAPHORES), strict=True))
        return not idle

    wait_until("the semaphores alternate between 2 and 3 permits", has_seen_all, 30, pause_s=0.05)
    connection.close()
    time.sleep(pause_s)


def fail_over(cluster, pause_s):
    for number in range(FAILOVERS):
        with contextlib.closing(cluster.nodes[number % 3].connect_to_sentinel()) as administrator:
            assert administrator.ask("FAILOVER") == b"OK"
        wait_for_work(cluster, pause_s)


def restart(cluster, pause_s):
    for node in cluster.nodes * RESTARTS:
        node.terminate()
        node.start(cluster.nodes)
        cluster.wait_for_followers()
        wait_for_work(cluster, pause_s)


def check(cluster, version, mode, port, disturb):
    cluster.wait_for_followers()
    ports = [node.sentinel_port for node in cluster.nodes] if mode == "sentinel" else [port]
    with Cycles(version, ports) as cycles:
        cycles.start()
        try:
            disturb(cluster, RETRY_S if len(ports) > 1 else 0)
            print(f"the longest cycle took {cycles.wait_for_progress()} ms", flush=True)
        finally:
            # An error of Redisson explains why the work has stopped.
            cycles.stop_and_check(cluster.leader())


# With Sentinel and in restarts, the outcome depends on how fast the machine runs Redisson.
@pytest.mark.parametrize("mode", [pytest.param("address", marks=pytest.mark.gate),
                                  pytest.param("sentinel", marks=pytest.mark.idle)])
@pytest.mark.parametrize("version", VERSIONS)
def test_failovers(cluster, version, mode):
    check(cluster, version, mode, cluster.nodes[0].port, fail_over)


@pytest.mark.idle
@pytest.mark.parametrize("mode", ["address", "sentinel"])
@pytest.mark.parametrize("version", VERSIONS)
def test_rolling_restarts(cluster, version, mode):
    with haproxy(cluster) as port:
        check(cluster, version, mode, port, restart)

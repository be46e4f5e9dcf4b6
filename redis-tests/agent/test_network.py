"""Trouble in the network between a healthy agent and healthy servers costs no lock."""

import contextlib
import subprocess
import threading
import time
from concurrent.futures import ThreadPoolExecutor

import pytest
from lib import BINARY, releases
from lib.agent import PATIENT, Agent
from lib.downloads import install
from lib.lossy import LossyProxy
from lib.network import isolate
from lib.nodes import Cluster
from lib.processes import free_port, listens, running
from lib.proxy import Proxy
from lib.server import Server
from lib.waiting import LIMIT_S, wait_until

LEASE_S = 5
DEAD = "Its clients continue on a new connection"


def shell(line):
    return subprocess.run(line, shell=True, check=True, stdout=subprocess.PIPE, text=True).stdout


def renew_lease(connection, key, stops):
    assert connection.ask("SET", key, "me", "NX", "EX", LEASE_S)
    while not stops.wait(LEASE_S / 3):
        assert connection.ask("EXPIRE", key, LEASE_S)
    assert connection.ask("DEL", key)


def hold_session_lock(connection, key, stops):
    token = connection.ask("LOCK", key, "me", "SESSION")
    stops.wait()
    assert token and connection.ask("LOCK", key, "me", "SESSION", "XX") == token


def count(connection, key, stops):
    expected = 0
    while not stops.wait(0.02):
        expected += 1
        assert connection.ask("INCR", key) == expected


def subscribe(connection, key, stops):
    connection.ask("SUBSCRIBE", key)
    stops.wait()
    assert connection.ask("PING")


def upload(connection, key, stops):
    while not stops.is_set():
        assert connection.ask("PUBLISH", key, b"x" * 500_000) == 0


@contextlib.contextmanager
def working(agent, *kinds):
    stops = threading.Event()

    def work(number, kind):
        with agent.connect(LIMIT_S) as connection:
            kind(connection, f"key:{number}", stops)

    with ThreadPoolExecutor(len(kinds)) as pool:
        results = [pool.submit(work, *each) for each in enumerate(kinds)]
        try:
            time.sleep(1)
            yield
        finally:
            stops.set()
    for result in results:
        result.result()
    assert agent.closed() == {}


@pytest.mark.gate
def test_clients_leave_a_connection_that_was_silently_dropped():
    with (Server("--lock-session-timeout", 600_000) as server, Proxy(server.port) as proxy,
          Agent([proxy], *PATIENT) as agent, agent.connect(LIMIT_S) as holder, agent.connect(LIMIT_S) as consumer):
        token = holder.ask("LOCK", "job", "me", "SESSION")
        consumer.send("BLPOP", "list", 0)
        wait_until("the consumer waits", lambda: b"blocked_clients:1" in server.ask("INFO", "clients"))

        # One request loses its reply, and one does not reach the server.
        proxy.drop_silently()
        server.ask("RPUSH", "list", "a", "b")
        assert holder.ask("INCR", "n") == 1
        assert consumer.reply() == [b"list", b"a"]

        assert server.ask("LRANGE", "list", 0, -1) == [b"b"]
        assert holder.ask("LOCK", "job", "me", "SESSION", "XX") == token
        wait_until("the log names the cause", lambda: DEAD in agent.log())


@pytest.mark.gate
def test_lost_request_of_a_client_that_has_left_never_arrives(server):
    with LossyProxy(server.port) as proxy, Agent([proxy], *PATIENT) as agent, agent.connect(LIMIT_S) as other:
        token = other.ask("LOCK", "another", "me", "SESSION")
        with agent.connect(LIMIT_S) as impatient:
            impatient.ask("PING")

            # As in an outage, no new connection can replace the old one.
            usual_budget, proxy.next_budget = proxy.next_budget, lambda: 0
            proxy.lose_packets()
            impatient.send("SET", "job", "me", "NX", "PX", 600_000)
            wait_until("the request is lost", proxy.lost_bytes)

        proxy.wait_for_reset()
        proxy.next_budget = usual_budget
        assert other.ask("LOCK", "another", "me", "SESSION", "XX") == token
        assert other.ask("EXISTS", "job") == 0


@pytest.mark.parametrize("old", ["none", "agent", "server"])
def test_idle_client_stays_ahead_of_forgotten_receipts(old):
    programs = {name: releases.program() if name == old else BINARY for name in ("agent", "server")}
    with (Server("--maxmemory", "64mb", binary=programs["server"]) as server, Proxy(server.port) as proxy,
          Agent([proxy], *PATIENT, binary=programs["agent"]) as agent, agent.connect(LIMIT_S) as idle):
        idle.ask("PING")
        time.sleep(2)
        # These receipts exceed their share of `maxmemory`, so the server forgets some.
        server.ask("SET", "large", "x" * 60_000)
        for _ in range(100):
            with agent.connect() as writer:
                writer.socket.sendall(b"GET large\r\nINCR other\r\n")
                assert writer.reply() and writer.reply()
        time.sleep(4)

        proxy.drop_silently()
        idle.send("INCR", "n")
        time.sleep(0.2)
        proxy.is_cut = True
        time.sleep(0.5)
        proxy.is_cut = False
        assert idle.reply() == 1


def test_stalled_server_keeps_its_connection(server):
    with Agent([server], *PATIENT) as agent, working(agent, count, subscribe):
        for _ in range(3):
            with agent.connect() as impatient:
                impatient.ask("PING")
                server.stop()
                impatient.send("PING")
            time.sleep(1.5)
            server.resume()
            time.sleep(1)
        assert DEAD not in agent.log()


@pytest.mark.idle
@pytest.mark.forked
def test_haproxy_drops_and_reloads(tmp_path):
    install("haproxy", "nft:nftables", "ss:iproute2")
    isolate()
    with Cluster() as cluster, contextlib.ExitStack() as stack:
        cluster.wait_for_level(releases.LEVEL)
        port, config = free_port(), tmp_path / "haproxy.cfg"
        config.write_text("global\n maxconn 200\n hard-stop-after 2s\n"
                          f"listen locks\n bind 127.0.0.1:{port}\n mode tcp\n source 127.0.0.9\n"
                          " timeout connect 1s\n timeout client 1h\n timeout server 1h\n"
                          + "".join(f" server n{node.port} {node.address}\n" for node in cluster.nodes))
        first = stack.enter_context(running(["haproxy", "-db", "-f", config]))
        wait_until("HAProxy listens", lambda: listens(port))
        # The agent learns the addresses of the members, but only HAProxy may reach them.
        ports = ",".join(str(node.port) for node in cluster.nodes)
        shell("nft 'add table inet t; add chain inet t c {type filter hook input priority 0;};"
              f"add rule inet t c ip saddr != 127.0.0.9 tcp dport {{{ports}}} reject with tcp reset'")
        agent = stack.enter_context(Agent([f"127.0.0.1:{port}"]))
        agent.wait_until_ready()

        with working(agent, *[renew_lease, hold_session_lock, count] * 5):
            # Behind HAProxy, and then before it.
            for drops, sockets in enumerate(["src 127.0.0.9", f"dport = {port}"], 1):
                for line in shell(f"ss -Htn state established {sockets}").splitlines():
                    near, far = (address.split(":")[1] for address in line.split()[2:4])
                    shell(f"nft 'add rule inet t c tcp sport . tcp dport {{{near} . {far}, {far} . {near}}} drop'")
                time.sleep(LEASE_S + 1)
                assert agent.log().count(DEAD) == drops

            stack.enter_context(running(["haproxy", "-db", "-f", config, "-sf", str(first.pid)]))
            first.wait(LIMIT_S)
            # Longer than `lock-session-timeout`.
            time.sleep(11)


@pytest.mark.idle
@pytest.mark.forked
def test_uploads_on_a_slow_link_harm_no_other_client():
    install("tc:iproute2")
    isolate()
    # Before any socket opens: it would keep sending segments of 64 KB, which never fit into the queue of the link.
    shell("ip link set lo mtu 1500 gso_max_segs 4")
    with Cluster() as cluster, Agent(cluster.nodes) as agent:
        cluster.wait_for_level(releases.LEVEL)
        wait_until("the agent protects its clients", lambda: agent.ask("PING") and agent.metric("replies_total"))
        shell("tc qdisc add dev lo root handle 1: htb &&"
              "tc class add dev lo parent 1: classid 1:1 htb rate 20mbit burst 32k cburst 32k quantum 8000 &&"
              "tc qdisc add dev lo parent 1:1 bfifo limit 50000")
        for node in cluster.nodes:
            shell(f"tc filter add dev lo parent 1: protocol ip u32 match ip dport {node.port} 0xffff flowid 1:1")

        with working(agent, renew_lease, hold_session_lock, count, subscribe, *[upload] * 24):
            time.sleep(LEASE_S + 1)
        assert "the node is silent" not in agent.log()


def test_server_closes_only_a_shared_connection_without_channels(server):
    with Proxy(server.port) as proxy, Agent([proxy], *PATIENT) as agent, server.connect(LIMIT_S) as unused:
        agent.wait_until_ready()
        assert unused.ask("AGENT", "CHANNELS") == b"OK"
        assert unused.socket.recv(1) == b""
        assert agent.ask("PING") == b"PONG" and proxy.connections == 1

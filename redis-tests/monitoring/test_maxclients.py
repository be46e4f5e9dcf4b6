"""An application has leaked connections up to `maxclients`, and an engineer on call must still get in."""

import contextlib
import os
import socket
import subprocess
import threading
import time

import pytest
from agent import faults
from lib import BINARY, releases
from lib.agent import PATIENT, Agent, error_of
from lib.nodes import Cluster, SeparateCluster
from lib.processes import free_port
from lib.proxy import Proxy
from lib.resp import Connection, ErrorReply
from lib.secure import PASSWORD, Certificates, SecureCluster
from lib.server import Server
from lib.waiting import wait_until

LIMIT = 20
REFUSAL = "ERR max number of clients reached"


def ping_and_stay(node, stack):
    connection = node.connect(20)
    with contextlib.ExitStack() as attempt:
        attempt.enter_context(connection).ask("PING")
        stack.push(attempt.pop_all())
    return connection


def leak(node, stack):
    """Opens connections until the error comes. A closed one counts until the server has noticed that."""
    def is_full():
        error = error_of(lambda: [ping_and_stay(node, stack) for _ in range(LIMIT + 1)])
        return error == REFUSAL and b"connected_clients:%d\r" % LIMIT in observer.ask("INFO", "clients")

    observer = ping_and_stay(node, stack)
    wait_until("the server is full", is_full)
    return observer


def holdfast(node, *words):
    url, environment = [node.address], os.environ
    if hasattr(node, "certificates"):
        url = [f"rediss://{node.address}", "--cacert", node.certificates.ca]
        environment = {**environment, "REDISCLI_AUTH": PASSWORD}
    done = subprocess.run([BINARY, *words, "--url", *url], env=environment, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done
    return done.stdout


def raise_limit(node):
    """As the troubleshooting guide says."""
    command, requests = ["redis-cli", "-p", str(node.port), "--pipe"], f"CONFIG SET maxclients {2 * LIMIT}\r\n"
    if hasattr(node, "certificates"):
        command += ["--tls", "--cacert", node.certificates.ca]
        requests = f"AUTH {PASSWORD}\r\n{requests}"
    subprocess.run(command, input=requests, text=True, check=True, timeout=60)


@pytest.mark.parametrize("kind", [Cluster, pytest.param(SecureCluster, marks=pytest.mark.gate)])
@pytest.mark.parametrize("entry", [pytest.param("full follower", marks=pytest.mark.gate), "follower", "leader"])
def test_engineer_gets_in(kind, entry):
    with kind(options=("--maxclients", LIMIT)) as cluster, contextlib.ExitStack() as stack:
        cluster.wait_for_followers()
        leader, follower = cluster.leader(), cluster.followers()[0]
        wait_until("the cluster is healthy", lambda: b"nodes_state:healthy" in leader.ask("INFO", "nodes"))
        node = leader if entry == "leader" else follower
        observer = leak(follower if entry == "full follower" else leader, stack)
        observer.ask("LOCK", "job", "stuck-worker", "PX", 600_000)
        assert error_of(node.ask, "PING") == REFUSAL

        # Silent connections take the spare ones only until the next one comes.
        for _ in range(30):
            stack.enter_context(socket.create_connection((node.host, node.port)))
        assert "follower" in holdfast(node, "status")
        assert "stuck-worker" in holdfast(node, "locks")
        holdfast(node, "unlock", "job", "--now", "--yes")
        assert observer.ask("EXISTS", "job") == 0

        holdfast(node, "failover")
        assert observer.ask("CONFIG", "GET", "maxclients")[1] == b"%d" % LIMIT
        raise_limit(node)
        assert cluster.leader() is not leader
        assert cluster.leader().ask("CONFIG", "GET", "maxclients")[1] == b"%d" % (2 * LIMIT)


@pytest.mark.gate
def test_single_server_admits_tools_but_no_application(server):
    server.ask("CONFIG", "SET", "maxclients", LIMIT)
    with contextlib.ExitStack() as stack:
        leak(server, stack).ask("LOCK", "job", "stuck-worker", "PX", 600_000)
        assert "stuck-worker" in holdfast(server, "locks")
        with server.connect() as silent:
            assert error_of(silent.reply) == REFUSAL
        assert error_of(server.ask, "AUTH", "password") == REFUSAL

        assert server.ask("CONFIG", "SET", "maxclients", LIMIT + 1) == b"OK"
        assert server.ask("PING") == b"PONG"


def fill(connect, stack):
    """Returns the connections that were admitted before the first refusal."""
    admitted = []
    while len(admitted) <= LIMIT:
        connection = stack.enter_context(connect())
        try:
            connection.ask("PING")
        except ErrorReply as error:
            assert str(error) == REFUSAL
            return admitted
        admitted.append(connection)
    raise AssertionError("the server has refused no client")


@contextlib.contextmanager
def reconnecting(*connects):
    """An application that keeps opening connections, and keeps each one that it gets."""
    stop, failures = threading.Event(), []

    def reconnect(connect):
        with contextlib.ExitStack() as kept:
            while not stop.wait(0.01):
                try:
                    with contextlib.ExitStack() as attempt:
                        attempt.enter_context(connect()).ask("PING")
                        kept.push(attempt.pop_all())
                except (ErrorReply, OSError) as error:
                    failures.append(error)

    threads = [threading.Thread(target=reconnect, args=(connect,)) for connect in connects]
    for thread in threads:
        thread.start()
    try:
        wait_until("the application is refused", lambda: len(failures) >= len(threads))
        yield
    finally:
        stop.set()
        for thread in threads:
            thread.join()


@pytest.mark.gate
def test_engineer_gets_in_through_the_agent():
    with (Cluster(options=("--maxclients", LIMIT)) as cluster, Agent(cluster.nodes, *PATIENT) as agent,
          contextlib.ExitStack() as stack):
        cluster.wait_for_followers()
        wait_until("the cluster is healthy", lambda: b"nodes_state:healthy" in agent.ask("INFO", "nodes"))
        observer = fill(agent.connect, stack)[0]
        observer.ask("LOCK", "job", "stuck-worker", "PX", 600_000)

        with reconnecting(agent.connect):
            assert "follower" in holdfast(agent, "status")
            assert "stuck-worker" in holdfast(agent, "locks")
            holdfast(agent, "unlock", "job", "--now", "--yes")
            assert observer.ask("EXISTS", "job") == 0
            with agent.connect() as silent:
                assert error_of(silent.reply) == REFUSAL

            # An agent that starts now gets no shared connection.
            with Agent(cluster.nodes, *PATIENT) as late_agent:
                assert "follower" in holdfast(late_agent, "status")

        # A client that raises the limit does not try again, and its request may come after the server's refusal.
        with agent.connect() as slow:
            time.sleep(0.1)
            assert slow.ask("CONFIG", "SET", "maxclients", 2 * LIMIT) == b"OK"
        assert agent.ask("PING") == b"PONG"


def test_clients_of_an_agent_on_another_machine():
    cluster, port = SeparateCluster(options=("--maxclients", LIMIT)), free_port()
    host = faults.near_address(cluster.nodes[0])
    url = f"redis://:{PASSWORD}@{host}:{port}"

    def log_in():
        connection = stack.enter_context(Connection(port, host, 20))
        connection.ask("AUTH", PASSWORD)
        return connection

    with (cluster, Agent(cluster.nodes, "--listen", f"{host}:{port}", "--allow-remote-clients", *PATIENT) as agent,
          contextlib.ExitStack() as stack):
        cluster.wait_for_level(releases.LEVEL)
        cluster.wait_for_followers()
        local = fill(agent.connect, stack)
        done = subprocess.run([BINARY, "status", "--url", url], capture_output=True, text=True, check=False)
        assert "only if the servers need a password" in done.stderr

        local[0].ask("CONFIG", "SET", "requirepass", PASSWORD)
        for connection in local[1:]:
            connection.close()
        remote = []
        wait_until("the server is full", lambda: error_of(lambda: [remote.append(log_in()) for _ in range(LIMIT)])
                   == REFUSAL and len(remote) > LIMIT / 2)
        with reconnecting(log_in):
            subprocess.run([BINARY, "failover", "--url", url], check=True)
            assert [connection.ask("PING") for connection in remote] == [b"PONG"] * len(remote)


@pytest.mark.gate
def test_distant_engineer_gets_in_with_tls_while_the_application_reconnects(tmp_path):
    certificates, port = Certificates(tmp_path), free_port()
    with Server("--tls-port", port, *certificates.options) as server, contextlib.ExitStack() as stack:
        server.ask("CONFIG", "SET", "maxclients", LIMIT)
        leak(server, stack)
        network = stack.enter_context(Proxy(port, delay_s=0.05))
        url = ["--url", f"rediss://127.0.0.1:{network.port}", "--cacert", certificates.ca]

        # These connections are still in their handshakes when the next ones come.
        def connect():
            stack.enter_context(socket.create_connection(("127.0.0.1", port)))
            raise ConnectionError

        with reconnecting(connect):
            for tool in ("status", "locks"):
                subprocess.run([BINARY, tool, *url], check=True)


@pytest.mark.parametrize("has_old_agent", [pytest.param(False, marks=pytest.mark.gate), True])
def test_planned_failover_closes_no_client_of_a_full_cluster(has_old_agent):
    program = releases.program() if has_old_agent else BINARY
    with (Cluster(options=("--maxclients", LIMIT)) as cluster, Agent(cluster.nodes, *PATIENT, binary=program) as agent,
          contextlib.ExitStack() as stack):
        cluster.wait_for_level(releases.LEVEL)
        cluster.wait_for_followers()
        old_leader, entries = cluster.leader(), [*cluster.nodes, agent]
        clients = [stack.enter_context(entry.connect(20)) for entry in entries for _ in range(3)]
        ids = [client.ask("CLIENT", "ID") for client in clients]
        fill(agent.connect, stack)

        # The application takes each place that is free on the new leader before the idle connections arrive there.
        with reconnecting(*(entry.connect for entry in entries)):
            holdfast(old_leader, "failover")
            time.sleep(0.5)
            assert [client.ask("CLIENT", "ID") for client in clients] == ids
        assert agent.closed().keys() <= {"server"}

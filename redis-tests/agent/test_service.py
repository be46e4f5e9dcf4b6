"""The agent as a process, and what its sockets must do."""

import re
import socket
import subprocess

import pytest
from agent import faults
from lib import BINARY, releases
from lib.agent import PATIENT, Agent, error_of
from lib.nodes import Cluster, SeparateCluster
from lib.processes import free_port, listens
from lib.resp import Connection, encode
from lib.secure import make_certificate
from lib.server import Server
from lib.waiting import LIMIT_S, wait_until


@pytest.fixture
def server():
    with Server("--lock-session-timeout", 600_000) as started:
        yield started


@pytest.fixture
def agent(server):
    with Agent([server], *PATIENT) as started:
        yield started


def wait_for_blocked(server, count):
    wait_until(f"{count} clients wait", lambda: b"\nblocked_clients:%d\r" % count in server.ask("INFO", "clients"))


@pytest.mark.gate
def test_wrong_usage_is_explained(server, agent):
    free, url = ["--listen", f"127.0.0.1:{free_port()}"], ["--url", server.address]
    for arguments, status, text in [
        (["--listen", f"0.0.0.0:{agent.port}", *url], 64, "--allow-remote-clients"),
        (["--listen", "6379", *url], 64, "such as 127.0.0.1:6379"),
        ([*free, "--url", f"redis://:hidden@{server.address}"], 64, "has no user"),
        ([*free, "--url", free[1]], 64, "set --url to the addresses of the nodes"),
        ([*free, *url, "--request-timeout", "0"], 64, "must be above 0"),
        (["--listen", agent.address, *url], 69, "cannot listen"),
    ]:
        ended = subprocess.run([BINARY, "agent", *arguments], capture_output=True, text=True, timeout=LIMIT_S,
                               check=False)
        assert ended.returncode == status and text in ended.stderr and "hidden" not in ended.stderr, ended


@pytest.mark.gate
def test_long_pipelines_and_values_pass(agent):
    with agent.connect() as connection:
        value = b"v" * 3000
        reply = b"$3000\r\n%s\r\n" % value
        assert connection.pour(encode("ECHO", value) * 10_000, len(reply) * 10_000) == reply * 10_000
        assert connection.ask("ECHO", value * 3000) == value * 3000


@pytest.mark.gate
def test_last_replies_arrive_before_the_close(agent):
    for end, reply in [(b"", b""), (b"QUIT\r\nPING\r\n", b"+OK\r\n"),
                       (b"*x\r\n", b"-ERR Protocol error: invalid multibulk length\r\n")]:
        with agent.connect() as connection:
            connection.ask("PING")
            connection.socket.sendall(b"PING\r\n\r\n" * 2000 + end)
            connection.socket.shutdown(socket.SHUT_WR)
            assert connection.file.read() == b"+PONG\r\n" * 2000 + reply, end


@pytest.mark.gate
def test_a_client_that_leaves_loses_its_session_lock_and_its_wait(server, agent):
    for blocks in (0, 1):
        with agent.connect() as connection:
            assert connection.ask("LOCK", "k", "a", "SESSION")
            if blocks:
                connection.send("BLPOP", "list", 0)
            wait_for_blocked(server, blocks)
        wait_until("the lock is free", lambda: not server.ask("EXISTS", "k"))
        wait_for_blocked(server, 0)


@pytest.mark.gate
def test_a_new_client_kills_a_slow_script(server, agent):
    server.ask("CONFIG", "SET", "busy-reply-threshold", 10)
    with agent.connect() as connection:
        connection.send("EVAL", "while true do end", 0)
        wait_until("the script is killed", lambda: agent.ask("SCRIPT", "KILL"))
        assert "killed" in error_of(connection.reply)


@pytest.mark.gate
def test_the_server_can_close_a_client(server, agent):
    with agent.connect() as killed, agent.connect() as idle:
        server.ask("CLIENT", "KILL", "ID", killed.ask("CLIENT", "ID"))
        assert "closed" in error_of(killed.reply)
        idle.ask("CONFIG", "SET", "timeout", 1)
        assert "closed" in error_of(idle.reply)
    assert agent.closed() == {"server": 2}, agent.closed()


@pytest.mark.gate
def test_sigterm_lets_open_requests_finish(server, agent):
    with agent.connect() as holder, agent.connect() as writer, agent.connect() as blocked, agent.connect() as idle:
        holder.ask("LOCK", "k", "a", "SESSION")
        blocked.send("BLPOP", "list", 0)
        wait_for_blocked(server, 1)
        writer.ask("CLIENT", "SETINFO", "lib-name", "named")
        idle.ask("MULTI")
        server.stop()
        writer.send("INCR", "n")
        agent.process.terminate()
        wait_until("the agent stops", lambda: "Stopping" in agent.log())
        assert not listens(agent.port) and "503" in error_of(agent.get, "/readyz")
        server.resume()
        assert writer.reply() == 1 and error_of(blocked.reply).startswith("LOADING")
        assert all("closed" in error_of(connection.reply) for connection in (holder, writer, blocked, idle))
        assert agent.process.wait(LIMIT_S / 2) == 0
        assert server.ask("EXISTS", "k"), "the application may still work under its session lock"


@pytest.mark.gate
def test_without_a_leader_a_request_gets_an_error(server):
    server.kill()
    with Agent([server], "--request-timeout", 0.2) as agent:
        assert error_of(agent.ask, "INCR", "n").startswith("READONLY")
        assert agent.get("/healthz") == "ok\n" and "503" in error_of(agent.get, "/readyz")
        assert agent.closed() == {"no_leader": 1}
        server.start()
        agent.wait_until_ready()
        assert server.ask("GET", "n") is None


@pytest.mark.gate
def test_tls_and_a_unix_socket_work(server):
    cert, key, path = (server.directory / name for name in ("cert", "key", "socket"))
    make_certificate(cert, key)
    port = free_port()
    options = ["--tls-port", port, "--tls-cert-file", cert, "--tls-key-file", key, "--tls-ca-cert-file", cert]
    own = ["--cacert", cert, "--cert", cert, "--key", key, "--listen", f"unix://{path}", *PATIENT]
    with Server(*options), Agent([f"rediss://localhost:{port}"], *own) as agent:
        test_long_pipelines_and_values_pass(agent)
        agent.kill()
        agent.start()
        with socket.socket(socket.AF_UNIX) as client:
            client.connect(str(path))
            client.sendall(b"PING\r\n")
            assert client.recv(100) == b"+PONG\r\n"
    assert not path.exists()


def test_remote_clients_need_servers_with_a_password():
    cluster, port = SeparateCluster(), free_port()
    host = faults.near_address(cluster.nodes[0])
    with cluster, Agent(cluster.nodes, "--listen", f"{host}:{port}", "--allow-remote-clients", *PATIENT) as agent:
        cluster.wait_for_level(releases.LEVEL)
        assert error_of(Connection(port, host, LIMIT_S).ask, "PING").startswith("DENIED")
        agent.ask("CONFIG", "SET", "requirepass", "secret")
        assert Connection(port, host, LIMIT_S).ask_all([["AUTH", "secret"], ["PING"]]) == [b"OK", b"PONG"]


def test_agent_learns_the_members():
    with Cluster() as cluster:
        cluster.wait_for_level(releases.LEVEL)
        known = cluster.leader()
        known.ask("ACL", "SETUSER", "default", ">secret")
        stranger = f"127.0.0.1:{free_port()}"
        with Agent([known, stranger], *PATIENT) as agent, agent.connect() as connection:
            assert connection.ask_all([["AUTH", "secret"], ["INCR", "n"]]) == [b"OK", 1]
            known.kill()
            assert connection.ask("INCR", "n") == 2
            assert re.findall(r"(\S+) does not serve, and is no member", agent.log()) == [stranger]
            assert agent.log().count("The leader of term") == 1 + agent.metric("leader_changes_total") > 1


def test_agent_says_that_it_needs_holdfast():
    with Server(binary="redis-server") as redis, Agent([redis], *PATIENT) as agent:
        assert "The agent needs a holdfast server" in error_of(agent.ask, "INCR", "n")
        wait_until("it is logged", lambda: f"{redis.address}: it is not a holdfast server" in agent.log())
        assert "503" in error_of(agent.get, "/readyz")
        assert redis.ask("DBSIZE") == 0

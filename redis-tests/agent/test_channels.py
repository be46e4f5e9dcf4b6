"""The clients of an agent share one connection, but the server treats each like a socket of its own."""

import hashlib
import re
import socket
import ssl
import struct
import subprocess

import pytest
from agent import faults
from lib import releases
from lib.agent import PATIENT, Agent
from lib.nodes import SeparateCluster
from lib.resp import ErrorReply, encode
from lib.secure import PASSWORD, SecureCluster
from lib.server import Server
from lib.waiting import LIMIT_S, wait_until

pytestmark = pytest.mark.gate


def addr(connection):
    return re.search(rb" addr=(\S+)", connection.ask("CLIENT", "INFO"))[1]


def test_each_client_has_its_own_login_and_address(cluster, agent):
    cluster.leader().ask("ACL", "SETUSER", "reader", "on", ">pw", "+get", "+client|info", "~*")
    cluster.leader().ask("CONFIG", "SET", "requirepass", PASSWORD)
    with agent.connect() as admin, agent.connect() as reader, agent.connect() as stranger:
        admin.ask("AUTH", PASSWORD)
        reader.ask("AUTH", "reader", "pw")
        for connection, error in (reader, "NOPERM"), (stranger, "NOAUTH"):
            with pytest.raises(ErrorReply, match=error):
                connection.ask("SET", "k", 1)
        assert admin.ask("CLIENT", "KILL", "ADDR", addr(reader)) == 1
        with pytest.raises(ConnectionError):
            reader.reply()
        assert stranger.ask("AUTH", PASSWORD) == b"OK"


def test_clients_count_toward_maxclients_but_need_no_file():
    with (Server("--maxclients", 300, wrapper=["prlimit", "--nofile=128", "setpriv", "--bounding-set=-all"]) as server,
          Agent([server], *PATIENT) as agent, server.connect() as direct):
        assert "maxclients has been reduced" in server.log()
        # The probe of the agent also counts.
        clients = [agent.connect() for _ in range(298)]
        assert len({addr(client) for client in [direct, *clients]}) == 299
        with pytest.raises(ErrorReply, match="max number of clients"):
            agent.ask("PING")
        clients.pop().close()
        wait_until("a direct client takes the free place", lambda: server.ask("PING"))


def test_slow_reader_stalls_no_other_client(server):
    value = b"v" * 1_000_000
    server.ask("SET", "large", value)
    with Agent([server], *PATIENT) as agent, agent.connect() as slow, agent.connect() as other:
        slow.socket.sendall(encode("GET", "large") * 40)
        wait_until("replies wait", lambda: re.search(rb"omem=\d{6}", server.ask("CLIENT", "LIST")))
        assert [other.ask("INCR", "n") for _ in range(200)] == list(range(1, 201))
        assert other.ask("GET", "large") == value
        assert all(slow.reply() == value for _ in range(40))


def test_lost_connection_frees_no_session_lock():
    request = encode("LOCK", "job", "a", "SESSION")
    with Server("--lock-session-timeout", 600_000) as server, server.connect() as observer:
        with server.connect() as shared:
            assert shared.ask("AGENT", "CHANNELS") == b"OK"
            shared.socket.sendall(struct.pack("<BQIBQI", 0, 1, 0, 1, 1, len(request)) + request)
            wait_until("the lock is held", lambda: observer.ask("EXISTS", "job"))
            shared.socket.shutdown(socket.SHUT_RDWR)
        wait_until("the channel has ended", lambda: b"connected_clients:1\r" in observer.ask("INFO", "clients"))
        assert observer.ask("LOCK", "job", "b", "PX", 1000, "BLOCK", 200) is None


def test_protected_mode_applies_to_each_new_client():
    with faults.cluster_with_agent(*PATIENT, make_cluster=SeparateCluster) as (_, agent), agent.connect() as earlier:
        earlier.ask("CONFIG", "SET", "protected-mode", "yes")
        with pytest.raises(ErrorReply, match="DENIED"):
            agent.ask("PING")
        assert earlier.ask("PING") == b"PONG"


def test_follower_forwards_channels_only_over_tls():
    with SecureCluster() as cluster:
        cluster.wait_for_level(releases.LEVEL)
        follower, trust = cluster.followers()[0], ["--cacert", cluster.certificates.ca]
        with Agent([f"rediss://{follower.address}"], *trust, *PATIENT) as agent, agent.connect() as client:
            assert client.ask_all([["AUTH", PASSWORD], ["INCR", "n"]]) == [b"OK", 1]
            direct = f"laddr={cluster.leader().address} ".encode()
            wait_until("the client has moved to the leader", lambda: direct in client.ask("CLIENT", "INFO"))
        for node in cluster.nodes:
            node.kill()
            node.options += ["--tls-cluster", "no"]
        for node in cluster.nodes:
            node.start(cluster.nodes)
        with Agent([f"rediss://{node.address}" for node in cluster.nodes], *trust) as agent:
            wait_until("a follower refuses", lambda: "only if `tls-cluster` is on" in agent.log())


def test_request_for_channels_may_arrive_with_the_end_of_the_handshake():
    def finish(step):
        while True:
            try:
                return step()
            except ssl.SSLWantReadError:
                raw.sendall(outgoing.read())
                assert incoming.write(raw.recv(4096))

    with SecureCluster() as cluster:
        for node in cluster.nodes:
            incoming, outgoing = ssl.MemoryBIO(), ssl.MemoryBIO()
            tls = cluster.certificates.context.wrap_bio(incoming, outgoing, server_hostname=node.host)
            with socket.create_connection((node.host, node.port), LIMIT_S) as raw:
                finish(tls.do_handshake)
                tls.write(encode("AGENT", "CHANNELS"))
                assert finish(tls.read) == b"+OK\r\n"


def test_server_accepts_the_first_key_of_an_agent_and_each_group():
    # A server hello with this random number asks for another key, which costs a round trip.
    retry = hashlib.sha256(b"HelloRetryRequest").digest()
    with SecureCluster() as cluster, socket.create_server(("127.0.0.1", 0)) as listener:
        leader = cluster.leader()
        with (Agent([f"rediss://127.0.0.1:{listener.getsockname()[1]}"], "--cacert", cluster.certificates.ca),
              socket.create_connection((leader.host, leader.port), LIMIT_S) as server):
            server.sendall(listener.accept()[0].recv(4096))
            hello = server.makefile("rb").read(43)
            assert hello.startswith(b"\x16") and not hello.endswith(retry)
        for group in "X25519", "P-256", "P-384":
            subprocess.run(["openssl", "s_client", "-groups", group, "-connect", leader.address],
                           input=b"", capture_output=True, check=True)

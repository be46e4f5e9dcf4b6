"""No client makes a planned failover give up, and none loses its connection in one."""

import contextlib
import socket
import ssl
import threading
import time
from concurrent.futures import ThreadPoolExecutor

import pytest
from lib.resp import encode
from lib.secure import PASSWORD, SecureCluster
from lib.waiting import LIMIT_S

FAILOVERS = 200
NEWCOMERS_PER_S = 20
# Together more than the buffers of a socket take.
VALUE, VALUES = b"x" * 100_000, 100


class Newcomer(contextlib.ExitStack):
    """A TLS client that stops in the middle of its handshake, and sends the rest in one packet with its requests."""

    def __init__(self, node):
        super().__init__()
        self.socket = self.enter_context(socket.create_connection((node.host, node.port), LIMIT_S))
        self.received, self.unsent = ssl.MemoryBIO(), ssl.MemoryBIO()
        self.tls = node.certificates.context.wrap_bio(self.received, self.unsent, server_hostname=node.host)
        self.complete(self.tls.do_handshake)

    def complete(self, step):
        while True:
            with contextlib.suppress(ssl.SSLWantReadError):
                return step()
            self.socket.sendall(self.unsent.read())
            received = self.socket.recv(65536)
            assert received, "the node has closed a new connection"
            self.received.write(received)

    def log_in(self):
        self.tls.write(encode("AUTH", PASSWORD) + encode("PING"))
        replies = b""
        while replies.count(b"\n") < 2:
            replies += self.complete(self.tls.read)
        assert replies == b"+OK\r\n+PONG\r\n"


def keep_arriving(node, ends):
    while not ends.wait(3 / NEWCOMERS_PER_S):
        with Newcomer(node) as newcomer:
            newcomer.log_in()


@pytest.mark.idle
def test_failovers_in_a_row():
    with SecureCluster() as cluster, ThreadPoolExecutor(3) as pool, contextlib.ExitStack() as stack:
        cluster.wait_for_followers()
        cluster.leader().ask("SET", "large", VALUE)

        # These hold a session lock, and stay in the middle of a request through all failovers.
        halves = {node: stack.enter_context(node.connect(LIMIT_S)) for node in cluster.nodes}
        for node, half in halves.items():
            assert half.ask("LOCK", node.address, "me", "SESSION")
            half.socket.sendall(encode("UNLOCK", node.address, "me")[:-5])

        ends = threading.Event()
        stack.callback(ends.set)
        arrivals = [pool.submit(keep_arriving, node, ends) for node in cluster.nodes]

        for number in range(FAILOVERS):
            leader, node = cluster.leader(), cluster.nodes[number // 2 % 3]
            with Newcomer(node) as newcomer, node.connect(LIMIT_S) as deaf:
                deaf.socket.sendall(encode("GET", "large") * VALUES)
                time.sleep(0.02)

                assert leader.manage("FAILOVER") == b"OK"

                newcomer.log_in()
                assert all(deaf.reply() == VALUE for _ in range(VALUES))

        ends.set()
        for arrival in arrivals:
            arrival.result()
        for node, half in halves.items():
            half.socket.sendall(encode("UNLOCK", node.address, "me")[-5:])
            assert half.reply() == 1

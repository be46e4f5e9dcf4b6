"""Clients of Redisson and of Spring Integration wait for locks that become free while they have no connection."""

import contextlib
import re
import subprocess
import tempfile
import threading
import time

from cluster.redisson import HERE, java
from lib import THIRD_PARTY
from lib.harness import Client
from lib.nodes import Cluster, Node
from lib.processes import bound, free_port
from lib.proxy import Proxy
from lib.waiting import wait_until

LOCKS = ("spring", "lock", "fair", "reader")
KINDS = (*LOCKS, "semaphore", "latch")
# Far below the leases, after which the clients would try again by themselves.
LIMIT_S = 120


class Clients:
    """A holder that uses the node `direct`, and waiters that reach the node `proxied` through a proxy."""

    def __init__(self, command, direct, proxied):
        self.node, self.proxy, self.lines = direct, Proxy(proxied.port), set()
        ports = [str(direct.port), str(self.proxy.port)]
        self.process = subprocess.Popen(bound(*command, *ports), text=True,
                                        stdin=subprocess.PIPE, stdout=subprocess.PIPE)
        threading.Thread(target=self._read, daemon=True).start()

    def _read(self):
        for line in self.process.stdout:
            self.lines.add(line.strip())

    def close(self):
        self.process.kill()
        self.proxy.__exit__()

    def ask(self, *request):
        with contextlib.closing(self.node.connect(LIMIT_S)) as connection:
            return connection.ask(*request)

    def expect(self, words, name):
        lines = {f"{word} {name}" for word in words}
        wait_until(lambda: f"these are done: {sorted(lines - self.lines)}", lambda: lines <= self.lines, LIMIT_S)

    def step(self, step, name):
        print(step, name, file=self.process.stdin, flush=True)
        self.expect([step], name)

    def subscriptions(self, name):
        return len(self.ask("PUBSUB", "CHANNELS", f"*:{name}}}*")) + self.ask("PUBSUB", "NUMPAT")

    def is_quiet(self):
        """Whether no client tries to take a lock."""
        def attempts():
            return re.findall(rb"cmdstat_(?:eval|get)\w*:calls=\d+", self.ask("INFO", "commandstats"))
        before = attempts()
        time.sleep(0.5)
        return attempts() == before

    def check(self, name, *, cuts=True, expires=False, meanwhile=None):
        """Frees everything that the waiters wait for, or lets the locks expire. The waiters must go on."""
        self.step("hold", name)
        wait_until("all clients wait", lambda: self.subscriptions(name) == len(KINDS) and self.is_quiet(), LIMIT_S)
        assert not any(f"{kind} {name}" in self.lines for kind in KINDS), "a client did not wait"
        if cuts:
            self.proxy.is_cut = True
            wait_until("no client is connected", lambda: self.subscriptions(name) == 0, LIMIT_S)
        if expires:
            assert all(self.ask("PEXPIRE", f"{kind}:{name}", 1) for kind in LOCKS)
        else:
            self.step("release", name)
        if meanwhile:
            meanwhile()
        self.proxy.is_cut, start = False, time.monotonic()
        self.expect(LOCKS if expires else KINDS, name)
        print(f"  {name}: all waiters went on after {time.monotonic() - start:.1f} s", flush=True)


def restart(node, nodes):
    """Ends a node if it runs, starts it, and waits until it runs commands."""
    if node.process:
        node.terminate()
    node.start(nodes)
    wait_until(lambda: f"the node answers:\n{node.log()}", lambda: node.ask("PING"), LIMIT_S)


def test_reconnects():
    spring = Client("reconnects").maven(THIRD_PARTY / "programs" / "java")
    *options, class_path = java()
    command = [*options, f"{class_path}:{spring}/lib/*", HERE / "programs" / "Reconnects.java"]
    with tempfile.TemporaryDirectory() as folder, contextlib.ExitStack() as stack:
        single = Node(f"{folder}/single", "127.0.0.1", free_port())
        single.options = ["--appendonly", "yes"]
        restart(single, [])
        stack.callback(single.kill)
        clients = stack.enter_context(contextlib.closing(Clients(command, single, single)))
        clients.check("expiry", cuts=False, expires=True)
        clients.check("cut")
        clients.check("expiry-while-cut", expires=True)
        clients.check("restart", meanwhile=lambda: restart(single, []))
    with Cluster() as cluster:
        cluster.wait_for_followers()
        leader, follower = cluster.leader(), cluster.followers()[0]
        with contextlib.closing(Clients(command, leader, follower)) as clients:
            clients.check("restart-of-follower", meanwhile=lambda: restart(follower, cluster.nodes))
            clients.check("restart-of-leader", meanwhile=lambda: restart(leader, cluster.nodes))

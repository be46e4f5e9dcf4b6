"""Starts, kills, stops and separates the nodes of a cluster."""

import contextlib
import fcntl
import os
import re
import shutil
import subprocess
import sys
import tempfile
import time
from pathlib import Path

from lib.processes import SENTINEL_OFFSET, free_port
from lib.resp import Connection
from lib.server import ServerProcess
from lib.waiting import LIMIT_S, wait_until

# Whether this machine passes packets on, here from one node to another.
FORWARDS = Path("/proc/sys/net/ipv4/ip_forward")


class Node(ServerProcess):
    def __init__(self, directory, host, port, namespace=None):
        super().__init__(directory, host, port)
        self.wrapper = ["ip", "netns", "exec", namespace] if namespace else []
        self.directory.mkdir()

    @property
    def sentinel_port(self):
        return self.port + SENTINEL_OFFSET

    def start(self, nodes):
        """Does not wait, because a node answers only once a majority runs."""
        self.spawn("--protected-mode", "no", "--enable-debug-command", "yes",
                   "--cluster-nodes", ",".join(node.address for node in nodes))

    def lose_files(self):
        shutil.rmtree(self.directory)
        self.directory.mkdir()

    def connect(self, timeout=3.0):
        """The timeout is short, so that a client leaves a node that is frozen or cut off."""
        return super().connect(timeout)

    def connect_to_sentinel(self, timeout=20.0):
        return Connection(self.sentinel_port, self.host, timeout)

    def manage(self, *words):
        """Sends one request to the Sentinel port."""
        with self.connect_to_sentinel() as connection:
            return connection.ask(*words)

    def leads(self):
        try:
            with self.connect(0.5) as connection:
                return connection.ask("ROLE")[0] == b"master"
        except (OSError, RuntimeError):
            return False


class Cluster:
    """Three nodes on this machine. Use it with `with`."""

    def __init__(self, binaries=(), options=()):
        """`binaries` are the programs of the first nodes. All nodes get the further arguments `options`."""
        self.folder = tempfile.mkdtemp()
        self.nodes = self.make_nodes()
        for node, binary in zip(self.nodes, binaries, strict=False):
            node.binary = binary
        for node in self.nodes:
            node.options += options

    def make_nodes(self):
        return [Node(os.path.join(self.folder, str(number)), "127.0.0.1", free_port()) for number in (1, 2, 3)]

    def __enter__(self):
        try:
            for node in self.nodes:
                node.start(self.nodes)
            self.leader()
        except BaseException:
            self.__exit__(*sys.exc_info())
            raise
        return self

    def leader(self, seconds=LIMIT_S):
        """Waits until a node leads."""
        return wait_until("a node leads", lambda: next(filter(Node.leads, self.nodes), None), seconds, pause_s=0.05)

    def followers(self):
        leader = self.leader()
        return [node for node in self.nodes if node is not leader]

    def wait_for_followers(self, seconds=LIMIT_S):
        """Waits until all followers answer the leader, lack few entries, and forward clients to it."""
        def have_caught_up():
            # `online` alone is also true in the first second of a leader, and in the second after a node has ended.
            for node in self.nodes:
                node.connect().ask("PING")
            lags = re.findall(rb",state=online,lag=(\d+)", self.leader().connect().ask("INFO", "replication"))
            return len(lags) == len(self.nodes) - 1 and all(int(lag) < 100 for lag in lags)

        wait_until("the followers have caught up", have_caught_up, seconds, pause_s=0.05)

    def wait_for_level(self, level):
        field = b"cluster_feature_level:%d\r" % level
        wait_until(f"all nodes have feature level {level}",
                   lambda: all(field in node.manage("CLUSTER", "INFO") for node in self.nodes))

    def wait_for_blocked_clients(self, count):
        field = b"\nblocked_clients:%d\r" % count
        wait_until(f"{count} clients wait", lambda: field in self.leader().ask("INFO", "clients"))

    def lead(self, node):
        """Makes a node the leader, and connects to it."""
        for _ in range(10):
            self.wait_for_followers()
            if node.leads():
                return node.connect(timeout=20)
            with contextlib.suppress(OSError, RuntimeError):
                self.leader().manage("FAILOVER", "TO", node.host, node.port)
        raise AssertionError(f"{node.address} does not lead")

    def restart(self, node, options, binary=None):
        """Ends a node with SIGTERM, and starts it with other options. Does not wait for it."""
        node.terminate()
        node.options, node.binary = options, binary or node.binary
        node.start(self.nodes)

    def add(self, node):
        """Makes a node that runs without files a voter, in place of the member that had its address."""
        wait_until("the node is added", lambda: self.leader().manage("CLUSTER", "MEET", node.host, node.port))
        wait_until("the node votes", lambda: b"learner" not in self.leader().manage("CLUSTER", "NODES"))
        self.wait_for_followers()

    def compact(self, chance):
        """Makes the leader discard the part of its log that a node may lack which does not run."""
        # More than nodes keep for others.
        megabytes_left, end = 20, time.monotonic() + 20
        while True:
            try:
                connection = self.leader().connect()
                while megabytes_left:
                    connection.ask("SET", "large", chance.randbytes(1_000_000))
                    megabytes_left -= 1
                return connection.ask("BGREWRITEAOF")
            except (OSError, RuntimeError) as error:
                # The leader steps down if the disk of its only follower stalls. And it also compacts by itself.
                has_stepped_down = isinstance(error, OSError) or str(error).startswith("READONLY")
                if not (has_stepped_down or "already in progress" in str(error)) or time.monotonic() > end:
                    raise
                print(f"  repeats the compaction after {type(error).__name__}: {error}")
                time.sleep(0.05)

    def __exit__(self, error, *_):
        for node in self.nodes:
            if node.process:
                node.kill()
        if error and "CLUSTER_KEEP" in os.environ:
            shutil.copytree(self.folder, os.environ["CLUSTER_KEEP"], dirs_exist_ok=True)
        shutil.rmtree(self.folder, ignore_errors=True)


class SeparateCluster(Cluster):
    """Each node has its own network namespace, so that nodes can be cut off from each other."""

    def make_nodes(self):
        # The addresses are fixed, so other test runs wait.
        self.turn = open(tempfile.gettempdir() + "/holdfast-namespaces", "w")  # noqa: SIM115 - `__exit__` closes it
        fcntl.lockf(self.turn, fcntl.LOCK_EX)
        self.names = [f"holdfast-{os.getpid()}-{number}" for number in (1, 2, 3)]
        for number, name in enumerate(self.names, 1):
            near, far = f"10.77.{number}.1", f"10.77.{number}.2"
            link = f"hf{os.getpid()}-{number}"
            for command in (f"netns add {name}", f"link add {link} type veth peer name eth0 netns {name}",
                            f"addr add {near}/24 dev {link}", f"link set {link} up", f"-n {name} link set lo up",
                            f"-n {name} addr add {far}/24 dev eth0", f"-n {name} link set eth0 up",
                            f"-n {name} route add default via {near}"):
                ip(command)
        self.forwards = FORWARDS.read_text()
        FORWARDS.write_text("1")
        return [Node(os.path.join(self.folder, str(number)), f"10.77.{number}.2", 6379, name)
                for number, name in enumerate(self.names, 1)]

    def separate(self, node, others):
        """Cuts the connection between `node` and each of `others`. Clients still reach all nodes."""
        for other in others:
            ip(f"-n {self.names[self.nodes.index(node)]} route add blackhole {other.host}")

    def heal(self):
        for name in self.names:
            ip(f"-n {name} route flush type blackhole")

    def __exit__(self, *error):
        super().__exit__(*error)
        FORWARDS.write_text(self.forwards)
        for number, name in enumerate(self.names, 1):
            # The kernel would remove the link only some time after its namespace.
            ip(f"link del hf{os.getpid()}-{number}")
            ip(f"netns del {name}")
        self.turn.close()


def ip(command):
    subprocess.run(["ip", *command.split()], check=True)

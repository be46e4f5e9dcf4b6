"""Starts, kills, stops and separates the nodes of a cluster. Needs only the standard library."""

import contextlib
import os
import random
import re
import shutil
import signal
import socket
import subprocess
import sys
import tempfile
import time
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parent.parent / "limits"))

import clocks  # noqa: E402 (with the other modules of this project)
from wire import Connection  # noqa: E402 (it is in another directory)

# The cluster port and the Sentinel port are the port plus these numbers.
OFFSETS = (10_000, 20_000)
UNUSED_PORTS = iter(random.sample(range(3000, 12700), 9700))
# Whether this machine passes packets on, here from one node to another.
FORWARDS = Path("/proc/sys/net/ipv4/ip_forward")


def free_port():
    """A port that is free together with the other ports of a node, and that no other node has got. All are below those
    of outgoing connections."""
    while True:
        number = next(UNUSED_PORTS)
        with contextlib.ExitStack() as sockets, contextlib.suppress(OSError):
            for offset in (0, *OFFSETS):
                sockets.enter_context(socket.socket()).bind(("127.0.0.1", number + offset))
            return number


class Node:
    def __init__(self, directory, host, port, namespace=None):
        self.directory, self.host, self.port = directory, host, port
        self.wrapper = ["ip", "netns", "exec", namespace] if namespace else []
        self.process = None
        self.binary = os.environ["HOLDFAST_BIN"]
        # Further variables of the process.
        self.environment = {}
        # Further arguments of the server.
        self.options = []
        os.mkdir(directory)

    @property
    def address(self):
        return f"{self.host}:{self.port}"

    @property
    def sentinel_port(self):
        return self.port + OFFSETS[1]

    def start(self, nodes):
        # Each process ends with its parent, even if the parent is killed.
        command = [*self.wrapper, "setpriv", "--pdeathsig", "KILL", str(self.binary),
                   "--port", str(self.port), "--dir", self.directory, "--save", "", "--protected-mode", "no",
                   "--enable-debug-command", "yes",
                   "--cluster-nodes", ",".join(node.address for node in nodes), *self.options]
        with open(os.path.join(self.directory, "log"), "ab") as log:
            self.process = subprocess.Popen(command, stdout=log, stderr=log, env={**os.environ, **self.environment})

    def connect(self, timeout=3.0):
        return Connection(self.port, self.host, timeout)

    def connect_to_sentinel(self, timeout=20.0):
        return Connection(self.sentinel_port, self.host, timeout)

    def leads(self):
        try:
            connection = self.connect(0.5)
            leads = connection.ask("ROLE")[0] == b"master"
            connection.close()
            return leads
        except (OSError, RuntimeError):
            return False

    def kill(self):
        self.process.kill()
        self.process.wait()

    def terminate(self, timeout=20):
        """Ends the process as a service manager does."""
        self.process.terminate()
        self.process.wait(timeout)

    def stop(self):
        self.process.send_signal(signal.SIGSTOP)

    def resume(self):
        self.process.send_signal(signal.SIGCONT)

    def log(self):
        """The newest lines of the log, without stack traces."""
        lines = Path(self.directory, "log").read_text(errors="replace").splitlines()
        return "\n".join([line for line in lines if line[:1].isdigit()][-25:])


class Cluster:
    """Three nodes on this machine. Use it with `with`."""

    def __init__(self, binaries=(), has_clocks=False, options=()):
        """`binaries` are the programs of the first nodes. With `has_clocks` each node has its own clocks. All
        nodes get the further arguments `options`."""
        self.folder = tempfile.mkdtemp()
        self.nodes = self.make_nodes()
        for node, binary in zip(self.nodes, binaries, strict=False):
            node.binary = binary
        for node in self.nodes:
            node.options += options
        self.clocks = []
        if has_clocks:
            library = clocks.build(self.folder)
            for node in self.nodes:
                self.clocks.append(clocks.Clocks(f"{node.directory}-clocks"))
                node.environment = self.clocks[-1].environment(library)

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

    def leader(self, seconds=20.0):
        """Waits until a node leads."""
        end = time.monotonic() + seconds
        while time.monotonic() < end:
            for node in self.nodes:
                if node.leads():
                    return node
            time.sleep(0.05)
        raise AssertionError("no node leads")

    def followers(self):
        leader = self.leader()
        return [node for node in self.nodes if node is not leader]

    def wait_for_followers(self, seconds=20.0):
        """Waits until both followers answer the leader, lack few entries, and forward clients to it."""
        end = time.monotonic() + seconds
        while time.monotonic() < end:
            with contextlib.suppress(OSError, RuntimeError):
                # `online` alone is also true in the first second of a leader, and in the second after a node has ended.
                for node in self.nodes:
                    node.connect().ask("PING")
                lags = re.findall(rb",state=online,lag=(\d+)", self.leader().connect().ask("INFO", "replication"))
                if len(lags) == 2 and all(int(lag) < 100 for lag in lags):
                    return
            time.sleep(0.05)
        raise AssertionError("a follower does not catch up")

    def wait_for_shared_locks(self, seconds=20.0):
        """Waits until a new cluster has reached the feature level of shared locks and of the durable queue."""
        end = time.monotonic() + seconds
        while True:
            try:
                return self.leader().connect().ask("LOCK", "probe", "probe", "PX", 1, "SHARED")
            except (OSError, RuntimeError):
                if time.monotonic() > end:
                    raise
                time.sleep(0.05)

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

    def change_clocks(self, chance):
        for each in self.clocks:
            each.change_randomly(chance)

    def __exit__(self, error, *_):
        for node in self.nodes:
            if error:
                print(f"{node.address}:\n{node.log()}")
            if node.process:
                node.kill()
        if error and "CLUSTER_KEEP" in os.environ:
            shutil.copytree(self.folder, os.environ["CLUSTER_KEEP"], dirs_exist_ok=True)
        shutil.rmtree(self.folder, ignore_errors=True)


class SeparateCluster(Cluster):
    """Each node has its own network namespace, so that nodes can be cut off from each other."""

    def make_nodes(self):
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
        for name in self.names:
            ip(f"netns del {name}")


def ip(command):
    subprocess.run(["ip", *command.split()], check=True)

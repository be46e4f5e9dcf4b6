"""Three nodes of holdfast or of etcd in a lab, with the same interface, and clients that measure them."""

import base64
import contextlib
import functools
import http.client
import json
import random
import re
import statistics
import subprocess
import threading
import time

from lib import BINARY, ROOT
from lib.agent import Agent
from lib.processes import SENTINEL_OFFSET
from lib.resp import Connection, ErrorReply
from lib.waiting import wait_until
from network.lab import NODES, address

PORT, SECOND_PORT = 6379, 6380
ERRORS = (OSError, ErrorReply, http.client.HTTPException)


class Nodes:
    def __init__(self, lab, *options):
        self.lab, self.options, self.processes = lab, options, {}
        for node in NODES:
            (lab.folder / str(node)).mkdir(mode=0o700)
            self.start(node)
        self.settle()

    def start(self, node):
        self.processes[node] = self.lab.spawn(node, *self.command(node, self.lab.folder / str(node)), *self.options)

    def role(self, node):
        """The term of a node, and whether it leads."""
        with self.lab.on(node):
            return self.read_role(address(node))

    def term(self):
        return max(self.role(node)[0] for node in NODES)

    def settle(self):
        """Waits until all nodes serve. Returns the leader, and then the others."""
        def leaders():
            for node in NODES:
                with self.lab.on(node):
                    self.connect((address(node), PORT), 5)("probe", "owner")
            return [node for node in NODES if self.role(node)[1]]

        leader = wait_until("all nodes serve", leaders, pause_s=0.1)[0]
        return [(leader + offset) % len(NODES) for offset in NODES]


class Holdfast(Nodes):
    name = "holdfast"
    # The agent repeats requests, so its client only waits.
    failover_timeout_s = 10

    def command(self, _, directory):
        return [BINARY, "--dir", directory, "--http-port", SECOND_PORT, "--masterauth", "secret",
                "--protected-mode", "no", "--cluster-nodes", ",".join(f"{address(node)}:{PORT}" for node in NODES)]

    def read_role(self, _):
        connection = http.client.HTTPConnection("127.0.0.1", SECOND_PORT, timeout=5)
        connection.request("GET", "/metrics")
        text = connection.getresponse().read().decode()
        return [int(re.search(rf"(?m)^holdfast_{name} (\d+)", text)[1]) for name in ("term", "leader")]

    def connect(self, endpoint, timeout):
        """Returns a function that takes or renews a lock. It writes nothing if another owner has the lock."""
        connection = Connection(endpoint[1], endpoint[0], timeout)
        return lambda key, owner: connection.ask("LOCK", key, owner, "PX", 600_000)

    def fail_over(self, leader):
        return Connection(PORT + SENTINEL_OFFSET, address(leader), 30).ask("FAILOVER")

    @functools.cached_property
    def agent(self):
        agent = self.lab.enter_context(Agent([f"{address(node)}:{PORT}" for node in NODES]))
        agent.wait_until_ready()
        return agent

    def lasting_endpoint(self, _):
        """Where a client outlasts the leader."""
        return self.agent.host, self.agent.port


class Etcd(Nodes):
    name = "etcd"
    # A follower does not repeat a request that it has passed to the old leader.
    failover_timeout_s = 0.7

    @staticmethod
    @functools.cache
    def program():
        return subprocess.check_output([ROOT / "benches" / "etcd-server"], text=True).strip()

    def command(self, node, directory):
        peers, own = [f"http://{address(each)}:{SECOND_PORT}" for each in NODES], f"http://{address(node)}:{PORT}"
        return [self.program(), "--name", node, "--data-dir", directory, "--log-level", "error",
                "--listen-client-urls", own, "--advertise-client-urls", own,
                "--listen-peer-urls", peers[node], "--initial-advertise-peer-urls", peers[node],
                "--initial-cluster", ",".join(f"{each}={peers[each]}" for each in NODES)]

    def post(self, connection, path, body):
        connection.request("POST", f"/v3/{path}", json.dumps(body).encode())
        response = connection.getresponse()
        if response.status != 200:
            raise ErrorReply(response.read())
        return json.load(response)

    def read_role(self, host):
        status = self.post(http.client.HTTPConnection(host, PORT, timeout=5), "maintenance/status", {})
        return int(status["raftTerm"]), status.get("leader") == status["header"]["member_id"]

    def connect(self, endpoint, timeout):
        """The transaction of a lock, without its lease. etcd logs it with either result."""
        def lock(*words):
            key, owner = (base64.b64encode(word.encode()).decode() for word in words)
            return self.post(connection, "kv/txn", {"compare": [{"key": key, "target": "CREATE", "create_revision": 0}],
                                                    "success": [{"request_put": {"key": key, "value": owner}}]})

        connection = http.client.HTTPConnection(*endpoint, timeout=timeout)
        return lock

    def fail_over(self, leader):
        own, other = (http.client.HTTPConnection(address(node % len(NODES)), PORT, timeout=30)
                      for node in (leader, leader + 1))
        target = self.post(other, "maintenance/status", {})["header"]["member_id"]
        return self.post(own, "maintenance/transfer-leadership", {"targetID": target})

    def lasting_endpoint(self, follower):
        return address(follower), PORT


class Load:
    """Clients that ask for locks during a `with` block, and connect again after an error. Without `key`, each request
    takes a new lock."""

    SECONDS_MAX = 300

    def __init__(self, nodes, endpoint, clients=1, pause_s=0.02, key=None, timeout=10):
        self.connect = functools.partial(nodes.connect, endpoint, timeout)
        self.pause_s, self.key, self.deadline = pause_s, key, time.monotonic() + self.SECONDS_MAX
        self.times_ms, self.errors, self.longest_pause_s = [], [], 0
        self.threads = [threading.Thread(target=self.run, daemon=True) for _ in range(clients)]

    def run(self):
        lock, replied = None, None
        while time.monotonic() < self.deadline:
            try:
                lock = lock or self.connect()
                start = time.monotonic()
                lock(self.key or random.randbytes(8).hex(), "load")
                end = time.monotonic()
                self.longest_pause_s, replied = max(self.longest_pause_s, end - (replied or end)), end
                self.times_ms.append((end - start) * 1000)
            except ERRORS as error:
                lock = None
                self.errors.append(repr(error))
            time.sleep(self.pause_s * random.uniform(0.5, 1.5))

    def wait_for_replies(self, count):
        """Returns the times of the next replies."""
        before = len(self.times_ms)
        wait_until("the clients get replies", lambda: len(self.times_ms) >= before + count)
        return self.times_ms[before:]

    def median_ms(self, count):
        return statistics.median(self.wait_for_replies(count))

    def __enter__(self):
        for thread in self.threads:
            thread.start()
        with contextlib.ExitStack() as stack:
            stack.push(self)
            self.wait_for_replies(2 * len(self.threads))
            stack.pop_all()
        return self

    def __exit__(self, *_):
        self.deadline = 0
        for thread in self.threads:
            thread.join()

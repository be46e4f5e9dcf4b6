"""The rows of the tables of settings in docs/guides/redis-clients.md, with the real library. The suite
`third-party` runs rueidislock with its setting."""

import contextlib
import functools
import subprocess
import time

from cluster.redisson import Steps
from cluster.sentinel import HERE, LATE_REPLY_S, Program
from lib import THIRD_PARTY
from lib.harness import Client
from lib.jvm import REDISSON
from lib.nodes import Cluster
from lib.server import Server
from lib.waiting import wait_until

PROGRAMS = HERE / "programs"
# Longer than the lease of Redisson's watchdog, 30 seconds.
OUTAGE_S = 40


def test_frozen_leader():
    """Clients find the next leader although no connection closes. Each node is frozen once, and so is each Sentinel."""
    client = Client("cluster")
    environment = {"NODE_PATH": str(client.npm(ioredis="6.2.0", redis="6.4.0") / "node_modules"), "DETECTS_FREEZE": "1"}
    libraries = client.maven(THIRD_PARTY / "programs" / "java") / "lib"
    commands = {name: ["node", PROGRAMS / "locks.js", name] for name in ("ioredis", "node-redis")}
    commands["Lettuce"] = ["java", "-Xmx128m", "-cp", f"{libraries}/*", PROGRAMS / "LettuceLocks.java"]
    with Cluster() as cluster:
        running = {name: Program(command, cluster.nodes, environment) for name, command in commands.items()}
        try:
            for node in cluster.nodes:
                cluster.wait_for_followers()
                if not node.leads():
                    node.connect_to_sentinel().ask("FAILOVER", "TO", node.host, node.port)
                # Lettuce follows a change after five seconds.
                time.sleep(7)
                [program.time_to_lock(time.time(), 90) for program in running.values()]
                node.stop()
                since = time.time() + 3 * LATE_REPLY_S
                times = [f"{name} {program.time_to_lock(since, 60):.1f} s" for name, program in running.items()]
                print(f"  until the next lock: {', '.join(times)}", flush=True)
                node.resume()
        finally:
            [program.process.kill() for program in running.values()]


@functools.cache
def python():
    return Client("cluster").venv(
        "redis==5.3.1", "pottery==3.0.1", "redlock-py==1.0.8", "valkey-glide==2.7.0", name="fixed")


def try_lock(library, nodes):
    """What the library says to a free lock at these addresses."""
    command = [python(), PROGRAMS / "try_lock.py", library, *(str(node.port) for node in nodes)]
    return subprocess.run(command, stdout=subprocess.PIPE, text=True, timeout=90, check=True).stdout.strip()


def test_redlock():
    with Cluster() as cluster:
        cluster.wait_for_followers()
        for library in ("redlock-py", "pottery"):
            assert try_lock(library, cluster.nodes) == "refused", f"{library} gets one of three votes"
        follower, other = cluster.followers()
        other.kill()
        for library in ("redlock-py", "pottery"):
            assert try_lock(library, [follower]) == "taken", f"{library} works with one address"


def test_glide():
    with Cluster() as cluster:
        cluster.wait_for_followers()
        assert "No primary node found" in try_lock("glide", cluster.followers()[:1])
        for node in cluster.nodes:
            node.kill()
        for node in cluster.nodes:
            node.options = ["--cluster-always-master", "yes"]
            node.start(cluster.nodes)
        cluster.wait_for_followers()
        assert [try_lock("glide", [node]) for node in cluster.nodes] == ["taken"] * 3


def test_socket_timeout():
    """A wait of redis-py 8 that is longer than its default timeout."""
    python = Client("cluster").venv("redis==8.2.1")
    with Server() as server:
        def wait(settings):
            code = f"import redis; print(redis.from_url('redis://{server.address}', {settings}).blpop('none', 6))"
            return subprocess.run([python, "-c", code], capture_output=True, text=True, timeout=120, check=False)

        assert "TimeoutError" in wait("").stderr
        assert wait("socket_timeout=None").stdout == "None\n"


def test_watchdog():
    """Redisson renews its locks again after a long time without a majority."""
    with Cluster() as cluster, contextlib.ExitStack() as stack:
        direct, patient = {"address": cluster.leader().address}, {"retryAttempts": 100}
        holders = {"lost": ("3.20.0", {}), "old": ("3.20.0", patient), "old-direct": ("3.20.0", patient | direct),
                   "later": ("3.37.0", patient), "new": (REDISSON, {})}
        for lock, (version, properties) in holders.items():
            stack.enter_context(Steps(version, cluster.nodes, **properties)).run(f"hold {lock}")
        followers = cluster.followers()
        [node.kill() for node in followers]
        time.sleep(OUTAGE_S)
        [node.start(cluster.nodes) for node in followers]
        cluster.wait_for_followers()
        # Until each lease from before the outage has ended.
        cluster.leader().connect().ask("SET", "lease", 1, "EX", 32)
        wait_until("the lease ends", lambda: not cluster.leader().connect().ask("EXISTS", "lease"), 90)
        held = {key.decode() for key in cluster.leader().connect().ask("KEYS", "*")}
        assert held == set(holders) - {"lost"}, f"these locks are held: {held}"

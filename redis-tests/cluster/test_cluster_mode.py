"""Clients of Redis Cluster, with the settings in docs/guides/redis-clients.md. The leader is killed. Each client
must keep its first lock, and get new ones.

The arguments of each program are the key of its first lock, and the ports of the nodes. It prints the time of each lock
in ms. With DEFAULT_SETTINGS it changes no setting of its library.
"""

import os
import time

from cluster.sentinel import HERE, LATE_REPLY_S, START_S, Program
from lib import THIRD_PARTY
from lib.harness import Client
from lib.nodes import Cluster

PROGRAMS = HERE / "programs"
# Shorter than the pauses of Lettuce and go-redis with their default settings.
PAUSE_MAX_S = 25


def commands():
    """The command of each library, and the variables that they need."""
    client = Client("cluster")
    go = client.home / "go-redis"
    status, out = client.go(PROGRAMS / "go-redis", "build", "-o", go, ".")
    assert status == 0, out[-1500:]
    libraries = client.maven(THIRD_PARTY / "programs" / "java") / "lib"
    java = ["java", "-Xmx128m", "-XX:TieredStopAtLevel=1", "-cp", f"{libraries}/*", PROGRAMS / "ClusterLocks.java"]
    programs = {"redis-py": [client.venv("redis==8.2.1"), PROGRAMS / "cluster_locks.py"], "Jedis": [*java, "Jedis"],
                "Lettuce": [*java, "Lettuce"], "ioredis": ["node", PROGRAMS / "cluster-locks.js"], "go-redis": [go]}
    return programs, {"NODE_PATH": str(client.npm(ioredis="6.2.0", redis="6.4.0") / "node_modules")}


def test_cluster_mode():
    """A killed node starts again only after all clients have found the next leader."""
    programs, environment = commands()
    limit_s = 150 if "DEFAULT_SETTINGS" in os.environ else PAUSE_MAX_S
    with Cluster(options=["--cluster-enabled", "yes"]) as cluster:
        ports = [node.port for node in cluster.nodes]
        running = {name: Program([*command, f"first:{name}", *ports], (), environment)
                   for name, command in programs.items()}
        try:
            for _ in range(3):
                cluster.wait_for_followers()
                [program.time_to_lock(time.time(), START_S) for program in running.values()]
                leader = cluster.leader()
                leader.kill()
                since = time.time() + LATE_REPLY_S
                pauses = {name: it.time_to_lock(since, limit_s) + LATE_REPLY_S for name, it in running.items()}
                shown = ", ".join(f"{name} {seconds:.1f} s" for name, seconds in pauses.items())
                print(f"  until the next lock: {shown}", flush=True)
                rival = cluster.leader().connect()
                lost = [name for name in running if rival.ask("SET", f"first:{name}", "rival", "NX")]
                assert not lost, f"these clients have lost their first lock: {lost}"
                leader.start(cluster.nodes)
        finally:
            [program.process.kill() for program in running.values()]

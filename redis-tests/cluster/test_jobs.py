"""BullMQ and RQ finish their jobs while the leader is killed, and a reader of a stream gets each entry during planned
changes of the leader."""

import os
import subprocess
import threading
from pathlib import Path

from lib.harness import Client
from lib.nodes import Cluster
from lib.processes import bound

HERE = Path(__file__).resolve().parent
JOBS = 1000
# The leader is killed when the queue has acknowledged these jobs.
KILLS = {b"added 300\n", b"added 700\n"}
LIMIT_S = 600


def run_jobs(command, environment):
    """The program adds the jobs and runs them. It repeats only additions that got no reply, so a lost job is missing
    from the finished ones, which it counts on the server at the end."""
    with Cluster() as cluster:
        cluster.wait_for_followers()
        ports = [node.sentinel_port for node in cluster.nodes]
        command = bound("timeout", "--signal=KILL", LIMIT_S, *command, JOBS, *ports)
        lines = []
        with subprocess.Popen(map(str, command), stdout=subprocess.PIPE, env={**os.environ, **environment}) as program:
            for line in program.stdout:
                lines.append(line)
                if line in KILLS:
                    leader = cluster.leader()
                    leader.kill()
                    cluster.leader()
                    leader.start(cluster.nodes)
        assert KILLS <= set(lines) and lines[-1] == b"finished %d\n" % JOBS, lines[-3:]


def test_bullmq():
    modules = Client("bullmq").npm(bullmq="6.9.14", ioredis="6.2.0") / "node_modules"
    run_jobs(["node", HERE / "programs" / "bullmq_jobs.js"], {"NODE_PATH": str(modules)})


def test_rq():
    run_jobs([Client("rq").venv("rq==3.1.0", "redis==8.2.1"), HERE / "programs" / "rq_jobs.py"], {})


def test_stream_readers():
    """Each change of the leader happens while a reader and a consumer wait on each node."""
    with Cluster() as cluster:
        cluster.wait_for_followers()
        writer = cluster.nodes[0].connect(60)
        readers = []
        for number, node in enumerate(cluster.nodes):
            writer.ask("XGROUP", "CREATE", "events", number, "$", "MKSTREAM")
            readers.append((node.connect(60), ["XREAD", "BLOCK", 0, "STREAMS", "events", "$"]))
            consumer = ["GROUP", number, "consumer"]
            readers.append((node.connect(60), ["XREADGROUP", *consumer, "BLOCK", 0, "STREAMS", "events", ">"]))
        for change in range(3):
            replies = []
            threads = [threading.Thread(target=ask_into, args=(replies, *reader), daemon=True) for reader in readers]
            [thread.start() for thread in threads]
            cluster.wait_for_blocked_clients(len(readers))
            cluster.wait_for_followers()
            assert cluster.leader().connect_to_sentinel().ask("FAILOVER") == b"OK"
            entry = [writer.ask("XADD", "events", "*", "change", change), [b"change", b"%d" % change]]
            [thread.join() for thread in threads]
            assert replies == [[[b"events", [entry]]]] * len(readers), replies


def ask_into(replies, connection, request):
    replies.append(connection.ask(*request))

"""The servers and clients of the stories about a move from Redis."""

import contextlib
import subprocess
import time
from signal import SIGTERM

import redis
from lib import BINARY
from lib.jvm import redisson_class_path
from lib.processes import bound, free_port
from lib.server import ConfiguredServer
from lib.waiting import LIMIT_S, wait_until
from stories.story import HERE, connect

LOCKS = 1000


class Servers(contextlib.ExitStack):
    """Starts servers that the story may stop, and kills the rest at the end. Redis and holdfast get the password."""

    def __init__(self, story, password=""):
        super().__init__()
        self.story, self.password, self.processes, self.logs = story, password, {}, {}

    def start(self, program, port, *options, config=""):
        folder = self.story.client.folder(f"{port}-{time.monotonic_ns()}")
        (folder / "conf").write_text(config)
        server = ConfiguredServer(program, folder / "conf", *options)
        server.port = port
        server.spawn()
        self.callback(server.kill)
        self.processes[port], self.logs[port] = server.process, server.log_file

    def redis(self, program, *options, port=None):
        port = port or free_port()
        self.start(program, port, "--save", "", "--repl-diskless-sync-delay", 0, "--requirepass", self.password,
                   "--masterauth", self.password, *options)
        wait_until("the server starts", lambda: self.replication(port))
        return port

    def cluster(self):
        """Returns the ports of three nodes, the leader first."""
        nodes = {free_port(): free_port() for _ in range(3)}
        addresses = ",".join(f"127.0.0.1:{port}@{cluster_port}" for port, cluster_port in nodes.items())
        for port, cluster_port in nodes.items():
            self.start(BINARY, port, "--cluster-nodes", addresses, "--cluster-port", cluster_port,
                       "--sentinel-port", 0, "--requirepass", self.password, "--masterauth", "cluster-secret",
                       "--source-password", self.password)
        wait_until("the nodes agree",
                   lambda: all(self.replication(port).get("cluster_feature_level") for port in nodes))
        return sorted(nodes, key=lambda port: self.replication(port).get("role") != "master")

    def stop(self, port, how=SIGTERM):
        self.processes[port].send_signal(how)
        self.processes[port].wait(LIMIT_S)

    def connect(self, port, **options):
        return connect(port, password=self.password, **options)

    def replication(self, port):
        """INFO replication; empty while the server does not answer."""
        try:
            return self.connect(port, retry=None).info("replication")
        except redis.RedisError:
            return {}

    def follows(self, port, source):
        found = self.replication(port)
        return found.get("master_link_status") == "up" and found["master_port"] == source

    def has_caught_up(self, port, source):
        offset = self.replication(port).get("slave_repl_offset")
        return self.follows(port, source) and offset == self.replication(source)["master_repl_offset"]

    def held(self, port):
        return len(self.connect(port).keys("lock:*"))


@contextlib.contextmanager
def holders(story, port, lease_ms, password=""):
    """Runs the Java clients. The result ends them, and returns (released, refused, taken)."""
    jars = redisson_class_path()
    command = bound("java", "-XX:TieredStopAtLevel=1", "-cp", jars, HERE / "Holders.java")
    with subprocess.Popen([*command, str(port), str(LOCKS), str(lease_ms), password], stdin=subprocess.PIPE,
                          stdout=subprocess.PIPE, stderr=subprocess.DEVNULL) as java:
        try:
            assert java.stdout.readline() == b"ready\n", "the Java clients do not start"
            yield lambda: [int(number) for number in java.communicate(b"\n", 2 * LIMIT_S)[0].split()]
        finally:
            java.kill()


def program_of(name):
    folder = subprocess.check_output([HERE.parent / "conda-server", name], text=True).strip()
    return f"{folder}/{name}-server"

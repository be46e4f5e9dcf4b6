"""The parts of a migration: a Redis as a managed service offers it, the proxy, and the command."""

import contextlib
import os
import pty
import re
import subprocess
import threading
import urllib.request
import weakref

from lib import BINARY
from lib.processes import bound, free_port, listens
from lib.resp import Connection
from lib.secure import PASSWORD, SecureCluster
from lib.server import Server
from lib.waiting import LIMIT_S, wait_until

RECORD = "holdfast:migrate"
NAMES = "holdfast:migrate:names"
CLIENT_ID = "0b7c0c4e-9c5a-4f6e-8a3d-0f1e2d3c4b5a"
BLOCKED = ["PSYNC", "SYNC", "REPLCONF", "REPLICAOF", "SLAVEOF", "SHUTDOWN", "CONFIG", "DEBUG", "MIGRATE", "SAVE"]
# With this limit, no switch fails only because the machine is busy.
PATIENT = ("--max-pause", 20)
_DIRECT = urllib.request.build_opener(urllib.request.ProxyHandler({}))


class Endpoint(Server):
    """With `certificates`, it has TLS and a password."""

    def __init__(self, *options, certificates=None, **settings):
        super().__init__(*options, **settings)
        self.certificates = certificates

    @property
    def url(self):
        return f"rediss://:{PASSWORD}@{self.address}" if self.certificates else f"redis://{self.address}"

    def connect(self, timeout=LIMIT_S):
        if self.certificates:
            return self.certificates.log_in(self.port, self.host, timeout)
        return Connection(self.port, self.host, timeout)


class Redis(Endpoint):
    """With `certificates`, it also lacks the administrative commands."""

    def __init__(self, *options, binary="redis-server", **settings):
        super().__init__(*options, binary=binary, **settings)
        if self.certificates:
            self.options += [*self.certificates.options, "--port", 0, "--tls-port", self.port, "--user", "default",
                             "on", f">{PASSWORD}", "~*", "&*", "+@all", "-client|pause", "-client|list", "-client|kill",
                             "-client|unblock", *(word for name in BLOCKED for word in ("--rename-command", name, ""))]

    def answers(self):
        return listens(self.port)


class Proxy(Endpoint):
    """`target` are the options that name holdfast, and `source` is the URL of Redis, also on the way `back`."""

    def __init__(self, redis, target, *options, source=None, back=False):
        super().__init__(*options, certificates=redis.certificates)
        self.source, self.target, self.http_port = source or redis.url, target, free_port()
        self.option = "--to" if back else "--from"
        if self.certificates:
            _, cert, _, key, _, ca, *_ = self.certificates.options
            self.options += ["--listen-cert", cert, "--listen-key", key, f"{self.option}-cacert", ca]

    def arguments(self):
        return ["migrate", "proxy", "--listen", self.address, self.option, self.source, "--http-port", self.http_port,
                *self.target]

    def answers(self):
        return _DIRECT.open(f"http://127.0.0.1:{self.http_port}/readyz", timeout=LIMIT_S).status == 200

    def wait_for_log(self, text, start=0):
        wait_until(lambda: f"the proxy logs {text!r}:\n{self.log()}",
                   lambda: text.encode() in self.log_file.read_bytes()[start:], pause_s=0.0002)


class Move:
    """A Redis, a holdfast, and a proxy between them."""

    def __init__(self, redis, holdfast, target, back=False):
        self.redis, self.holdfast, self.target, self.back = redis, holdfast, target, back
        self.source, self.destination = (holdfast, redis) if back else (redis, holdfast)
        self.proxy = Proxy(redis, target, back=back)

    def reverse(self):
        """The move in the other direction. Its proxy has not started."""
        return Move(self.redis, self.holdfast, self.target, not self.back)

    def start(self, *words, stdin=subprocess.DEVNULL):
        return subprocess.Popen(bound(BINARY, "migrate", *words, *self.target), stdin=stdin,
                                stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)

    def start_switch(self, *options, after_checks=None):
        """Calls `after_checks` while the command asks for its confirmation."""
        defaults = [] if "--max-pause" in options else [*PATIENT]
        defaults += [] if "--watch" in options else ["--watch", 0.2]
        if not after_checks:
            return self.start("switch", "--yes", *defaults, *options)

        near, far = pty.openpty()
        process = self.start("switch", *defaults, *options, stdin=far)
        os.close(far)
        lines = []
        while "estimated pause" not in "".join(lines):
            lines.append(process.stdout.readline())
            assert lines[-1], lines
        after_checks()
        os.write(near, b"y\n")
        weakref.finalize(process, os.close, near)
        return process

    def start_pause(self, slow, seconds, *options):
        """Returns the command at the start of a pause, which a request on the connection `slow` makes so long. With 0
        seconds, that request lasts until `end_slow_request`."""
        def send_request():
            slow.send("WAIT", 9, int(seconds * 1000))
            wait_until("the request runs", lambda: b"cmd=wait" in self.redis.ask("CLIENT", "LIST"), pause_s=0.001)

        offset = self.proxy.log_file.stat().st_size
        process = self.start_switch(*options, after_checks=send_request)
        self.proxy.wait_for_log("Pausing", offset)
        return process

    def end_slow_request(self):
        client = re.search(rb"(?m)^id=(\d+) .* cmd=wait", self.redis.ask("CLIENT", "LIST"))
        self.redis.ask("CLIENT", "UNBLOCK", client[1])

    def switch(self, *options, code=0):
        """Returns the output of the command."""
        return finish(self.start_switch(*options), code)


def finish(process, code=0):
    output, _ = process.communicate(timeout=3 * LIMIT_S)
    print(output)
    assert code is None or process.returncode == code, output
    return output


@contextlib.contextmanager
def single(redis_options=(), options=("--appendonly", "yes"), back=False):
    """To a single server, without TLS."""
    with Redis(*redis_options) as redis, Server(*options) as holdfast:
        move = Move(redis, holdfast, ["--url", holdfast.address], back)
        with move.proxy:
            yield move


@contextlib.contextmanager
def managed(*redis_options, back=False):
    """Between a managed service and three nodes, with TLS on all three sides of the proxy."""
    with SecureCluster() as cluster, Redis(*redis_options, certificates=cluster.certificates) as redis:
        move = Move(redis, cluster, cluster_options(cluster), back)
        with move.proxy:
            yield move


def cluster_options(cluster):
    urls = f"rediss://:{PASSWORD}@" + ",".join(node.address for node in cluster.nodes)
    return ["--url", urls, "--cacert", cluster.certificates.ca]


def take(connection, key, thread=1, lease_ms=600_000):
    """Takes a lock in the format of Redisson. Returns whether it was free."""
    script = """if redis.call('EXISTS', KEYS[1]) == 1 then return 0 end
        redis.call('HINCRBY', KEYS[1], ARGV[2], 1) redis.call('PEXPIRE', KEYS[1], ARGV[1]) return 1"""
    return connection.ask("EVAL", script, 1, key, lease_ms, f"{CLIENT_ID}:{thread}") == 1


def keys_of(server):
    return sorted(key.decode() for key in server.ask("KEYS", "*") if not key.startswith(RECORD.encode()))


def fill(server, count):
    """Half of the keys are short strings with a TTL, and the others small hashes."""
    script = """for n = tonumber(ARGV[1]), tonumber(ARGV[2]) do
        if n % 2 == 0 then redis.call('SET', 'session:' .. n, string.rep('x', 32), 'PX', 3600000)
        else redis.call('HSET', 'user:' .. n, 'name', 'name' .. n, 'visits', n) end end"""
    for first in range(0, count, 500):
        server.ask("EVAL", script, 0, first, min(first + 500, count) - 1)


def refuse(move, text, *options):
    """The switch must fail with this text, and leave the clients where they were. Returns the output."""
    output = move.switch(*options, code=1)
    assert text in output
    assert move.proxy.ask("INCR", "still-there") == int(move.source.ask("GET", "still-there"))
    return output


@contextlib.contextmanager
def repeating(connection, *request):
    """Sends the request a hundred times a second. Yields the set of the replies."""
    def repeat():
        while not stop.wait(0.01):
            replies.add(connection.ask(*request))

    replies, stop, thread = set(), threading.Event(), threading.Thread(target=repeat)
    with connection:
        thread.start()
        try:
            yield replies
        finally:
            stop.set()
            thread.join()


def blocked_clients(server):
    return int(server.ask("INFO", "clients").partition(b"\nblocked_clients:")[2].split()[0])

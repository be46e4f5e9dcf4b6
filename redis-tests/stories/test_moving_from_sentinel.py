"""A team moves to three nodes of holdfast from a Redis with a password, an append-only file, a replica and three
Sentinels, while a Redisson client holds and renews 1,000 locks. The master fails on the way. The team forgets one
Sentinel, and the old master starts again. Redis is not disturbed before the takeover, and holdfast not after it.

The steps are those of docs/operating/migration.md. The clients keep one address, that of a proxy.
"""

import signal
import subprocess
import time

import pytest
from lib.jvm import with_redisson
from lib.processes import bound, free_port
from lib.proxy import Proxy
from lib.resp import Connection
from lib.waiting import LIMIT_S, wait_until
from stories.move import LOCKS, Servers, holders, program_of
from stories.story import HERE, connect

PASSWORD = "secret"
# Redisson's default.
LEASE_MS = 30_000


class Installation:
    """A master of Redis, a replica that can replace it, and later three Sentinels."""

    def __init__(self, servers, program):
        self.servers, self.program = servers, program
        self.master = servers.redis(program, "--appendonly", "yes")
        self.replica, self.sentinels = self.add_replica(), []

    def add_replica(self, *options):
        options = ("--appendonly", "yes", "--replicaof", "127.0.0.1", self.master, *options)
        port = self.servers.redis(self.program, *options)
        wait_until("the replica follows", lambda: self.servers.follows(port, self.master))
        return port

    def add_sentinels(self):
        config = (f"sentinel monitor mymaster 127.0.0.1 {self.master} 2\nsentinel auth-pass mymaster {PASSWORD}\n"
                  "sentinel down-after-milliseconds mymaster 3000\n")
        for _ in range(3):
            self.sentinels.append(free_port())
            self.servers.start(self.program, self.sentinels[-1], "--sentinel", config=config)
        wait_until("the Sentinels know all servers", lambda: self.agree({"num-slaves": 2, "num-other-sentinels": 2}))

    def agree(self, fields):
        """Whether all Sentinels describe the master with these fields."""
        for port in self.sentinels:
            with Connection(port) as sentinel:
                words = [word.decode() for word in sentinel.ask("SENTINEL", "MASTER", "mymaster")]
            if any(words[words.index(name) + 1] != str(value) for name, value in fields.items()):
                return False
        return True

    def fail_over(self, follower, promoted=lambda: None):
        """Kills the master. Returns the seconds until all Sentinels name the next one, and `follower` follows it.

        A Sentinel waits three minutes for a server that does not obey, which is longer than this function waits.
        """
        self.servers.stop(self.master, signal.SIGKILL)
        start, self.master = time.monotonic(), self.replica
        wait_until("the replica is promoted", lambda: self.servers.replication(self.master).get("role") == "master")
        promoted()
        wait_until("the failover ends",
                   lambda: self.agree({"port": self.master}) and self.servers.follows(follower, self.master))
        return time.monotonic() - start


def failover_without_holdfast(story, program):
    with Servers(story, PASSWORD) as servers:
        redis = Installation(servers, program)
        follower = redis.add_replica("--replica-priority", 0)
        redis.add_sentinels()
        return redis.fail_over(follower)


def lock_with_waitaof(sentinels):
    """Redisson 3.52 confirms each lock with WAITAOF, if the master has an append-only file and a replica."""
    java = [*with_redisson("3.52.0"), "-XX:TieredStopAtLevel=1"]
    command = bound(*java, HERE / "SentinelLocks.java", PASSWORD, *sentinels)
    return subprocess.run(command, capture_output=True, text=True, timeout=2 * LIMIT_S, check=True).stdout.strip()


def take_over(servers, proxy, redis, node):
    for sentinel in redis.sentinels[1:]:
        servers.stop(sentinel)
    servers.connect(redis.master).client_pause(60_000, all=False)
    wait_until("the offsets are equal", lambda: servers.has_caught_up(node, redis.master))
    servers.stop(redis.master)
    servers.connect(node).execute_command("REPLICAOF", "NO", "ONE")
    proxy.target = node


def survives_sentinel(servers, redis, leader):
    """Starts the old master, so that the last Sentinel wants holdfast to follow it again."""
    with Connection(leader) as idle:
        idle.ask("AUTH", PASSWORD)
        servers.redis(redis.program, port=redis.master)
        wait_until("holdfast refuses the Sentinel", lambda: "Refused a transaction" in servers.logs[leader].read_text())
        return idle.ask("ROLE")[0] == b"master"


@pytest.mark.parametrize("name", ["redis", "valkey"])
def test_move(story, name):
    program = program_of(name)
    usual_s = failover_without_holdfast(story, program)
    with Servers(story, PASSWORD) as servers:
        redis, (leader, node, _) = Installation(servers, program), servers.cluster()
        proxy = servers.enter_context(Proxy(redis.master))
        with holders(story, proxy.port, LEASE_MS, PASSWORD) as result:
            servers.connect(node).execute_command("REPLICAOF", "127.0.0.1", redis.master)
            wait_until("the full sync ends", lambda: servers.follows(node, redis.master))
            redis.add_sentinels()
            offered = [replica["port"] for replica in connect(redis.sentinels[0]).sentinel_slaves("mymaster")]
            story.check(f"{name}: the Sentinels do not offer holdfast for reads", offered == [redis.replica], offered)

            took_s = redis.fail_over(node, lambda: setattr(proxy, "target", redis.replica))
            story.check(f"{name}: holdfast follows the next master", servers.follows(node, redis.replica),
                        f"after {took_s:.1f} s; a replica of {name} after {usual_s:.1f} s")
            answer = lock_with_waitaof(redis.sentinels)
            story.check(f"{name}: Redisson 3.52 locks while holdfast is the only replica", answer == "locked", answer)

            take_over(servers, proxy, redis, node)
            taken_over = time.monotonic()
            story.check(f"{name}: the forgotten Sentinel closes no connection and changes no role",
                        survives_sentinel(servers, redis, leader), "its transaction is refused")
            # Each lock ends in this time, unless its holder renews it on the new server.
            time.sleep(max(0, taken_over + LEASE_MS / 1000 + 1 - time.monotonic()))
            released, refused, taken = result()
        story.check(f"{name}: the holder can release each lock", released == LOCKS, f"{released} of {LOCKS}")
        story.check(f"{name}: the other client gets none", taken == 0 and refused > 0, f"{refused} attempts")

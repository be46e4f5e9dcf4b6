"""Two versions in one cluster: the last release and this one. Each leads once, while a client sends all commands that
write. All nodes must have the same data, whichever version leads."""

import random
import re
import time

from lib import ROOT, SEED, releases
from lib.nodes import Cluster
from lib.waiting import wait_until

REQUESTS = ROOT / "src" / "testing" / "replay" / "requests.txt"
# How often each request is sent to each version, and after how many requests the nodes are compared.
ROUNDS = 10
BATCH = 10
# What else all nodes share.
SETTINGS = """
[s] scripts, users and settings
SCRIPT LOAD "return redis.call('incr', KEYS[1]) + {int}"
SCRIPT FLUSH
EVAL "return {int}" 0
CONFIG SET notify-keyspace-events K{field}
CONFIG SET notify-keyspace-events Ex
CONFIG SET maxmemory 10{int}000000
CONFIG SET hash-max-listpack-entries {int}
CONFIG SET requirepass ""
ACL SETUSER {field} on >{value} ~{key}* +@all -@dangerous
ACL SETUSER {field} off resetkeys
ACL DELUSER {field}
"""
VALUES = ('""', "1", "-7", "3.5", "token", '"a value of more than fourteen bytes"')


def read_requests():
    """The prefix and text of each request."""
    requests, prefix = [], ""
    for line in (REQUESTS.read_text() + SETTINGS).splitlines():
        if line.startswith("["):
            prefix = line[1:line.index("]")]
        elif line and not line.startswith("#"):
            requests.append((prefix, line))
    return requests


def fill_in(request, prefix, chance):
    """Replaces each {kind} by a random argument."""
    now_ms = int(1000 * time.time())
    kinds = {
        "key": lambda: f"{prefix}{chance.randrange(4)}",
        "any_key": lambda: f"{chance.choice('slhuzx')}{chance.randrange(4)}",
        "value": lambda: chance.choice(VALUES),
        "int": lambda: chance.randrange(-3, 8),
        "float": lambda: chance.choice(["0.1", "-2.5", "3", "1e3", "inf"]),
        "db": lambda: chance.randrange(3),
        "ms": lambda: chance.choice([chance.randrange(-5, 60), chance.randrange(10_000, 1_000_000)]),
        "unix_ms": lambda: now_ms + chance.choice([chance.randrange(-20, 100), 600_000]),
        "unix_s": lambda: now_ms // 1000 + chance.randrange(-1, 600),
        "field": lambda: f"f{chance.randrange(4)}",
    }
    return re.sub(r"{(\w+)}(?!\S)", lambda kind: str(kinds[kind[1]]()), request)


def wait_for_equal_data(cluster, sent):
    """Waits until all nodes have the same data. `sent` are the requests since the last time."""
    wait_until("\n".join(["the nodes have the same data after these requests:", *sent]),
               lambda: len({node.manage("DEBUG", "DIGEST") for node in cluster.nodes}) == 1, pause_s=0.01)


def write(cluster, leader, chance):
    """Sends all requests to `leader` in random order, some in transactions."""
    connection, requests = cluster.lead(leader), read_requests()
    requests *= ROUNDS
    chance.shuffle(requests)
    done = 0
    for start in range(0, len(requests), BATCH):
        sent = [fill_in(request, prefix, chance) for prefix, request in requests[start:start + BATCH]]
        if chance.random() < 0.3:
            sent = ["MULTI", *sent, "EXEC"]
        for request in [f"SELECT {chance.randrange(3)}", *sent]:
            try:
                connection.socket.sendall(request.encode() + b"\r\n")
                connection.reply()
                done += 1
            except RuntimeError:
                pass  # Some requests fail, such as INCR of a text.
            except OSError:
                connection = cluster.lead(leader)
        wait_for_equal_data(cluster, sent)
    assert done > len(requests) / 2, f"only {done} of {len(requests)} requests succeeded"
    return done


def replace_follower(cluster, node, chance):
    """Has a follower get a snapshot from the leader."""
    node.kill()
    cluster.compact(chance)
    node.start(cluster.nodes)
    cluster.wait_for_followers()
    wait_for_equal_data(cluster, ["a snapshot"])


def test_all_writes():
    """The release must compute the same DEBUG DIGEST as this version."""
    earlier, chance = releases.program(), random.Random(SEED)
    with Cluster(binaries=[earlier, earlier]) as cluster:
        old, other, new = cluster.nodes
        for leader, follower, version in ((old, new, "earlier"), (new, other, "this")):
            print(f"  {write(cluster, leader, chance)} requests to {version} version", flush=True)
            replace_follower(cluster, follower, chance)
        for node in (old, other):
            cluster.restart(node, [], new.binary)
            cluster.wait_for_followers()
        wait_for_equal_data(cluster, ["an upgrade"])

"""The commands of StackExchange.Redis (.NET) and redis-client (Ruby), and what each concludes from the replies."""

import re
import socket

import pytest
from agent import faults
from lib.agent import Agent
from lib.resp import ErrorReply
from lib.server import Server
from lib.waiting import LIMIT_S

# What StackExchange.Redis asks to learn the role and the version of a server.
PROBES = [["CONFIG", "GET", "replica-read-only"], ["CONFIG", "GET", "databases"], ["SENTINEL", "MASTERS"],
          ["INFO", "replication"], ["INFO", "server"], ["CLUSTER", "NODES"], ["GET", "__Booksleeve_TieBreak"]]
# Its users, and whether each one gets the commands of Redis 8.4.
USERS = {"all": ([], True), "no-info": (["-@dangerous"], False), "no-delex": (["-delex"], False)}


class StackExchange:
    """Version 3.1. `LockExtend` and `LockRelease` have two steps here, so that a fault can come between them."""

    def __init__(self, connection, user, protocol):
        self.connection = connection
        replies = connection.ask_all([["AUTH", user, "secret"], ["HELLO", protocol], ["CLIENT", "SETNAME", "host"],
                                      ["CLIENT", "SETINFO", "lib-name", "SE.Redis"],
                                      ["CLIENT", "SETINFO", "lib-ver", "3.1.31.0"], ["CLIENT", "ID"], *PROBES])
        hello, info = replies[1], replies[-3]
        version = hello[3] if isinstance(info, ErrorReply) else re.search(rb"redis_version:(\S+)", info)[1]
        self.has_delex = tuple(map(int, version.split(b"."))) >= (8, 4)

    def take(self, key):
        assert self.connection.ask("SET", key, "token", "EX", 600, "NX") == b"OK"

    def begin(self, key):
        if not self.has_delex:
            assert self.connection.ask_all([["WATCH", key], ["GET", key]]) == [b"OK", b"token"]

    def extend(self, key):
        return self._finish(["SET", key, "token", "IFEQ", "token", "EX", 6000], ["EXPIRE", key, 6000])

    def release(self, key):
        return self._finish(["DELEX", key, "IFEQ", "token"], ["DEL", key])

    def _finish(self, conditional, queued):
        requests = [conditional] if self.has_delex else [["MULTI"], queued, ["EXEC"]]
        return self.connection.ask_all(requests)[-1] in (b"OK", 1, [1])


def add_users(server):
    for user, (rules, _) in USERS.items():
        server.ask("ACL", "SETUSER", user, "on", ">secret", "~*", "&*", "+@all", *rules)


def locks_through(fault, cluster, servers, users):
    """Each client renews one lock and releases another. Its third lock gets a new holder, whom it must not release."""
    calls, other = [], cluster.leader()
    for server in servers:
        for user in users:
            for protocol, action in [(2, "extend"), (3, "release"), (3, "lost")]:
                client, key = StackExchange(server.connect(LIMIT_S), user, protocol), f"lock:{len(calls)}"
                assert client.has_delex == USERS[user][1], f"the user {user} gets the wrong version"
                other.ask("DEL", key)
                client.take(key)
                client.begin(key)
                calls.append((client, action, key))
    with fault(cluster, cluster.leader()):
        other = cluster.leader()
        for client, action, key in calls:
            with client.connection:
                if action == "extend":
                    assert client.extend(key) and other.ask("TTL", key) > 600, key
                elif action == "release":
                    assert client.release(key) and not other.ask("EXISTS", key), key
                else:
                    other.ask("SET", key, "theirs")
                    assert not client.release(key) and other.ask("GET", key) == b"theirs", key
    cluster.wait_for_followers()


@pytest.mark.gate
def test_ruby_lookup_delays_no_request(cluster):
    cluster.wait_for_followers()
    with cluster.nodes[0].connect_to_sentinel() as sentinel:
        _, (_, port), _ = sentinel.ask_all([["HELLO", 3], ["SENTINEL", "get-master-addr-by-name", "mymaster"],
                                            ["SENTINEL", "sentinels", "mymaster"]])
    with next(node for node in cluster.nodes if node.port == int(port)).connect(LIMIT_S) as connection:
        assert connection.ask_all([["HELLO", 3], ["ROLE"]])[1][0] == b"master"
        with faults.failover(cluster, None):
            connection.send("SET", "lock:ruby", "token", "NX", "PX", 30_000)
            # The old leader would drop a delayed request now, so this needs no clock.
            connection.socket.shutdown(socket.SHUT_WR)
            assert connection.reply() == b"OK"


@pytest.mark.gate
def test_probes_get_no_readonly():
    with Server() as server, Agent([server], "--request-timeout", 0.2) as agent:
        server.kill()
        for probe in PROBES:
            with agent.connect() as connection:
                [reply] = connection.ask_all([probe])
                assert isinstance(reply, ErrorReply) and str(reply).startswith("LOADING"), reply


@pytest.mark.gate
def test_stackexchange_through_a_planned_failover_and_a_crash(cluster, agent):
    add_users(agent)
    locks_through(faults.failover, cluster, [*cluster.nodes, agent], USERS)
    locks_through(faults.kill, cluster, [agent], ["all"])

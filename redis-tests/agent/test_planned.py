"""Each kind of connection state through planned failovers, directly and through the agent, which is never worse.

A row of the table is a generator. It gets `connect` for the connections under test, `ask` for a request of another
client, and a name for its keys. It makes the state, yields for the change, and then checks the state.
"""

import contextlib
import itertools
import threading
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
from agent import faults
from lib import releases
from lib.agent import PATIENT, Agent
from lib.nodes import Cluster
from lib.processes import free_port
from lib.secure import make_certificate
from lib.waiting import LIMIT_S, wait_until


def block(connection, ask, *request):
    number = connection.ask("CLIENT", "ID")
    connection.send(*request)
    wait_until("the client waits", lambda: b" flags=b " in ask("CLIENT", "LIST", "ID", number))
    return connection


def id_database_protocol_and_names(connect, _, name):
    connection = connect()
    connection.ask_all([["HELLO", 3, "SETNAME", name], ["SELECT", 2], ["CLIENT", "SETINFO", "lib-name", "l"],
                        ["CLIENT", "NO-EVICT", "ON"]])
    number = connection.ask("CLIENT", "ID")
    yield
    info = set(connection.ask("CLIENT", "INFO").decode().removeprefix("txt:").split())
    assert {f"id={number}", f"name={name}", "db=2", "resp=3", "lib-name=l", "flags=e"} <= info, info


def a_login_whose_password_is_removed(connect, ask, name):
    ask("ACL", "SETUSER", name, "on", ">old", "+@all")
    connection = connect()
    connection.ask("AUTH", name, "old")
    ask("ACL", "SETUSER", name, ">new", "<old")
    yield
    assert connection.ask("ACL", "WHOAMI") == name.encode()


def transactions(connect, ask, name):
    queued, aborted = connect(), connect()
    queued.ask_all([["MULTI"], ["INCR", name]])
    aborted.ask_all([["MULTI"], ["NOSUCH"]])
    yield
    assert queued.ask_all([["INCR", name], ["EXEC"]]) == [b"QUEUED", [1, 2]]
    assert str(aborted.ask_all([["EXEC"]])[0]).startswith("EXECABORT")


def watches(connect, ask, name):
    connections = [connect() for _ in range(3)]
    for number, connection in enumerate(connections):
        ask("SET", f"{name}{number}", "mine")
        connection.ask_all([["WATCH", name, f"{name}{number}"], ["MULTI"], ["DEL", f"{name}{number}"]])
    ask("SET", f"{name}1", "other")
    yield
    ask("SET", f"{name}2", "other")
    assert [connection.ask("EXEC") for connection in connections] == [[1], None, None]


def muted_replies(connect, ask, name):
    connection = connect()
    connection.send("CLIENT", "REPLY", "OFF")
    connection.send("INCR", name)
    wait_until("the request has run", lambda: ask("GET", name))
    yield
    connection.send("INCR", name)
    assert connection.ask_all([["CLIENT", "REPLY", "ON"], ["GET", name]]) == [b"OK", b"2"]


def the_order_of_waiters(connect, ask, name):
    lock = f"{name}:lock"
    ask("LOCK", lock, "first", "PX", 600_000)
    consumers = [block(connect(), ask, "BLPOP", name, 0) for _ in range(4)]
    owners = [block(connect(), ask, "LOCK", lock, owner, "PX", 1, "BLOCK", 0) for owner in range(4)]
    yield
    ask("RPUSH", name, *range(4))
    ask("UNLOCK", lock, "first")
    tokens = [owner.reply() for owner in owners]
    assert [int(consumer.reply()[1]) for consumer in consumers] == [0, 1, 2, 3] and tokens == sorted(tokens)


def a_position_in_a_stream(connect, ask, name):
    ask("XADD", name, "1-1", "f", "v")
    connection = block(connect(), ask, "XREAD", "BLOCK", 0, "STREAMS", name, "$")
    yield
    ask("XADD", name, "2-1", "f", "v")
    assert connection.reply()[0][1] == [[b"2-1", [b"f", b"v"]]]


def session_locks_beside_released_ones(connect, ask, name):
    connection, permits, other = connect(), f"{name}:permits", f"{name}:other"
    # They do not fit into the requests that restore a connection after a crash.
    keys = [f"{name}:{number:01000}" for number in range(40)]
    ask("LOCK", permits, "b", "PX", 600_000, "SHARED")
    assert all(connection.ask("LOCK", key, "a", "SESSION") for key in [*keys, other])
    assert connection.ask("LOCK", permits, "a", "SESSION", "SHARED") and connection.ask("UNLOCK", permits, "a")
    assert ask("UNLOCK", permits, "b") and ask("UNLOCK", other, "a")
    yield
    assert connection.ask("EXISTS", *keys) == len(keys)
    connection.close()
    wait_until("the locks end with their connection", lambda: not ask("EXISTS", *keys))


def subscriptions(connect, ask, _):
    """`publishing` sends the numbers."""
    connections = [connect() for _ in range(4)]
    connections[3].ask("HELLO", 3)
    for connection, command in zip(connections, ["SUBSCRIBE", "PSUBSCRIBE", "SSUBSCRIBE", "SUBSCRIBE"], strict=True):
        connection.ask(command, "numbers")
    firsts = [int(connection.reply()[-1]) for connection in connections]
    yield
    last = int(ask("GET", "number")) + 1
    for connection, first in zip(connections, firsts, strict=True):
        for expected in range(first + 1, last + 1):
            assert int(connection.reply()[-1]) == expected


def tracking(connect, ask, name):
    own, redirected, receiver = connect(), connect(), connect()
    request = ["CLIENT", "TRACKING", "ON", "BCAST", "PREFIX", name]
    own.ask_all([["HELLO", 3], request])
    redirected.ask(*request, "REDIRECT", receiver.ask("CLIENT", "ID"))
    receiver.ask("SUBSCRIBE", "__redis__:invalidate")
    yield
    ask("SET", name, 1)
    for connection in (own, receiver):
        assert next(keys for *_, keys in iter(connection.reply, None) if keys) == [name.encode()]


def a_monitor(connect, ask, name):
    connection = connect()
    connection.ask("MONITOR")
    yield
    ask("ECHO", name)
    assert any(name.encode() in line for line in iter(connection.reply, None))


def scans(connect, _, name):
    connection, names = connect(), {f"{name}:{number}".encode() for number in range(600)}
    pairs = [word for key in names for word in (key, 1)]
    connection.ask_all([["SELECT", 3], ["MSET", *pairs], ["HSET", name, *pairs], ["SADD", f"{name}s", *names],
                        ["ZADD", f"{name}z", *reversed(pairs)]])
    commands = [["SCAN"], ["HSCAN", name], ["SSCAN", f"{name}s"], ["ZSCAN", f"{name}z"]]
    steps = [connection.ask(*command, 0, "COUNT", 300) for command in commands]
    yield
    for command, step in zip(commands, steps, strict=True):
        cursor, found = step
        while cursor != b"0":
            cursor, more = connection.ask(*command, cursor, "COUNT", 300)
            found += more
        assert names <= set(found), f"{command[0]} has missed {len(names - set(found))}"


TABLE = [id_database_protocol_and_names, a_login_whose_password_is_removed, transactions, watches, muted_replies,
         the_order_of_waiters, a_position_in_a_stream, session_locks_beside_released_ones, subscriptions, tracking,
         a_monitor, scans]


@contextlib.contextmanager
def publishing(agent):
    script = """local n = redis.call('INCR', 'number')
        redis.call('PUBLISH', 'numbers', n) redis.call('SPUBLISH', 'numbers', n)"""
    stops = threading.Event()

    def publish():
        with agent.connect() as connection:
            while not stops.wait(0.003):
                connection.ask("EVAL", script, 0)

    with ThreadPoolExecutor(1) as pool:
        result = pool.submit(publish)
        try:
            yield
        finally:
            stops.set()
        result.result()


def failovers(cluster, nodes):
    for node in nodes:
        cluster.lead(node)


def a_rolling_restart(cluster, nodes):
    for node in nodes:
        cluster.lead(node)
        with faults.restart(cluster, node):
            cluster.leader()
        cluster.wait_for_followers()


@contextlib.contextmanager
def cluster_with_tls():
    """The links of the agent use TLS. The other tests have plain ones."""
    cluster, port, tls_port = Cluster(), free_port(), free_port()
    cert, key = Path(cluster.folder, "cert"), Path(cluster.folder, "key")
    for number, node in enumerate(cluster.nodes, 1):
        # Both ports of each node must have the same distance.
        node.host, node.port = f"127.0.0.{number}", port
        node.options += ["--bind", node.host, "--masterauth", "secret", "--tls-cluster", "yes",
                         "--tls-port", tls_port, "--tls-cert-file", cert, "--tls-key-file", key,
                         "--tls-ca-cert-file", cert]
    make_certificate(cert, key, ",".join(f"IP:{node.host}" for node in cluster.nodes))
    urls = [f"rediss://{node.host}:{tls_port}" for node in cluster.nodes]
    with cluster, Agent(urls, *PATIENT, "--cacert", cert, "--cert", cert, "--key", key) as agent:
        cluster.wait_for_level(releases.LEVEL)
        yield cluster, agent


@pytest.mark.gate
def test_connection_state_survives_planned_failovers(client):
    numbers = itertools.count()
    with cluster_with_tls() as (cluster, agent), publishing(agent), contextlib.ExitStack() as stack:
        agent.ask("CONFIG", "SET", "lock-session-timeout", 600_000)

        def begin(server):
            rows = [row(lambda: stack.enter_context(server.connect(LIMIT_S)), agent.ask, f"row{next(numbers)}:")
                    for row in TABLE]
            for row in rows:
                next(row)
            return rows

        for change in (failovers, a_rolling_restart):
            *others, home = cluster.nodes
            # A direct connection ends with its own node.
            for way, rows, nodes in [("directly", begin(home), others), ("with the agent", begin(agent), [home])]:
                change(cluster, nodes)
                for row in rows:
                    with client.check(f"{row.__name__} through {change.__name__}, {way}".replace("_", " ")):
                        next(row, None)
        with client.check("planned failovers close no client of the agent"):
            assert not agent.closed(), agent.closed()


@pytest.mark.gate
def test_next_leader_knows_idle_clients_at_once(cluster, agent):
    with contextlib.ExitStack() as stack:
        killed, *others = (stack.enter_context(agent.connect(LIMIT_S)) for _ in range(300))
        for each in killed, *others:
            each.socket.sendall(b"CLIENT SETNAME pool\r\nCLIENT ID\r\n")
        numbers = [each.reply() and each.reply() for each in [killed, *others]]
        old = cluster.leader()
        cluster.lead(leader := cluster.followers()[0])
        assert leader.ask("CLIENT", "LIST", "ID", *numbers).count(b" name=pool ") == len(numbers)
        wait_until("they were copied before the pause", lambda: "Sent 300 idle connections" in old.log())

        assert leader.ask("CLIENT", "KILL", "ID", numbers[0]) == 1
        assert killed.socket.recv(1) == b""
        leader.ask("CONFIG", "SET", "timeout", 1)
        assert all(each.socket.recv(1) == b"" for each in others)

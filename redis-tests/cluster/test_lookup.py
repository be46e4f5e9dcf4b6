"""Clients that have a password for the leader and none for the Sentinels, as most have with Redis."""

import time

from cluster.sentinel import HERE, START_S, Program, commands_of_clients, leader_of
from lib.jvm import with_redisson
from lib.nodes import Cluster
from lib.waiting import wait_until

PASSWORD = "secret"
# They ask only the first Sentinel that accepts a connection.
ASK_ONE_SENTINEL = {"Lettuce"}


def check_clients(situation, commands, environment, nodes):
    """Starts one client after another. Each must get a lock."""
    failed = []
    for name, command in commands.items():
        start, program = time.time(), Program(command, nodes, environment | {"PASSWORD": PASSWORD})
        try:
            program.time_to_lock(start, START_S)
        except AssertionError:
            failed.append(name)
        finally:
            program.process.kill()
    print(f"  {situation}: {', '.join(name for name in commands if name not in failed)}", flush=True)
    assert not failed, f"{situation}: {', '.join(failed)} got no lock"


def set_password(cluster):
    cluster.wait_for_followers()
    leader = cluster.leader()
    leader.ask("CONFIG", "SET", "requirepass", PASSWORD)
    return leader


def test_open_lookup():
    commands, environment = commands_of_clients()
    commands["Redisson"] = [*with_redisson(), HERE / "programs" / "Locks.java"]
    options = ["--sentinel-open-lookup", "yes"]
    with Cluster(options=[*options, "--cluster-always-master", "yes"]) as cluster:
        set_password(cluster)
        check_clients("each node says master", commands, environment, cluster.nodes)
    with Cluster(options=options) as cluster:
        leader = set_password(cluster)
        check_clients("all nodes serve", commands, environment, cluster.nodes)
        empty, other = (node for node in cluster.nodes if node is not leader)
        empty.kill()
        empty.lose_files()
        empty.options += ["--requirepass", PASSWORD, "--masterauth-alternate", "nopass"]
        empty.start(cluster.nodes)
        wait_until("the empty node knows no leader", lambda: leader_of(empty) is None)
        commands = {name: command for name, command in commands.items() if name not in ASK_ONE_SENTINEL}
        check_clients("the first node knows no leader", commands, environment, [empty, other, leader])

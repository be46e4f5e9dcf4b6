"""The leader is killed, and each client that asks the Sentinel ports must get a new lock."""

import itertools
import time

from cluster.sentinel import LATE_REPLY_S, START_S, Program, commands_of_clients, leader_of
from lib.nodes import Cluster
from lib.resp import Connection
from lib.waiting import wait_until

ROUNDS = 10


def programs(nodes):
    commands, environment = commands_of_clients()
    return {name: Program(command, nodes, environment) for name, command in commands.items()}


def test_sentinel():
    with Cluster() as cluster:
        running = programs(cluster.nodes)
        times = {name: [] for name in running}
        try:
            start = time.time()
            [program.time_to_lock(start, START_S) for program in running.values()]
            for _ in range(ROUNDS):
                cluster.wait_for_followers()
                leader, follower = cluster.leader(), cluster.followers()[0]
                assert {leader_of(node) for node in cluster.nodes} == {leader.port}, "all nodes name the leader"
                events = Connection(follower.sentinel_port, timeout=10)
                events.ask("SUBSCRIBE", "+switch-master")
                leader.kill()
                killed = time.time()
                _, _, message = events.reply()
                new = cluster.leader()
                assert message == f"mymaster 127.0.0.1 {leader.port} 127.0.0.1 {new.port}".encode(), message
                for name, program in running.items():
                    times[name].append(program.time_to_lock(killed + LATE_REPLY_S) + LATE_REPLY_S)
                leader.start(cluster.nodes)
                time.sleep(1)
        finally:
            [program.process.kill() for program in running.values()]

        alone, *others = cluster.nodes
        [node.stop() for node in others]
        wait_until("a node without a majority names no leader", lambda: leader_of(alone) is None, 5)
        [node.resume() for node in others]
    for name, seconds in times.items():
        print(f"  {name:32} {' '.join(f'{1000 * value:.0f}' for value in seconds)} ms until the next lock", flush=True)
    assert max(itertools.chain(*times.values())) < 8, "a client waited too long"

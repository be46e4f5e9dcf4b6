"""A team moves from Redis 8.8, and from Valkey 9.1, to three nodes of holdfast while a Redisson client holds and renews
1,000 locks, and another one tries to take them. The leader is killed on the way. Later the team moves back. No lock is
lost, and none has two holders.

The steps to holdfast are those of docs/operating/migration.md, and Redis replicates on the way back. The clients are
Holders.java. They keep one address, that of a proxy.
"""

import signal
import time

import pytest
from lib.proxy import Proxy
from lib.waiting import wait_until
from stories.move import LOCKS, Servers, holders, program_of

# Half of Redisson's default, so that the story is shorter. Its watchdog renews each lock after a third of this time.
LEASE_MS = 15_000


def move_to_holdfast(servers, proxy, source, nodes):
    leader, node, _ = nodes
    servers.connect(node).execute_command("REPLICAOF", "127.0.0.1", source)
    wait_until("the full sync ends", lambda: servers.has_caught_up(node, source))
    servers.stop(leader, signal.SIGKILL)
    # From now on, the nodes have only locks whose renewals the next leader has got.
    time.sleep(LEASE_MS / 1000)
    servers.connect(source).client_pause(60_000, all=False)
    wait_until("the offsets are equal", lambda: servers.has_caught_up(node, source))
    full_syncs = servers.connect(source).info("stats")["sync_full"]
    servers.story.check("the next leader needs no second full sync", full_syncs == 1, f"{full_syncs} in all")
    servers.stop(source)
    servers.connect(node).execute_command("REPLICAOF", "NO", "ONE")
    proxy.target = node


def move_back(servers, proxy, program, nodes):
    node = servers.connect(nodes[1])
    port = servers.redis(program, "--replicaof", "127.0.0.1", nodes[1])
    wait_until("the full sync ends", lambda: servers.replication(port).get("master_link_status") == "up")
    node.pipeline().set("moved-back", "yes").client_pause(60_000, all=False).execute()
    wait_until("the last write arrives", lambda: servers.connect(port).exists("moved-back"))
    servers.connect(port).execute_command("REPLICAOF", "NO", "ONE")
    # The leader last, because another leader would end the pause.
    for each in sorted(nodes[1:], key=lambda each: servers.replication(each).get("role") == "master"):
        servers.stop(each)
    proxy.target = port
    return port


@pytest.mark.parametrize("name", ["redis", "valkey"])
def test_move(story, name):
    with Servers(story) as servers:
        program = program_of(name)
        source, nodes = servers.redis(program), servers.cluster()
        proxy = servers.enter_context(Proxy(source))
        with holders(story, proxy.port, LEASE_MS) as result:
            move_to_holdfast(servers, proxy, source, nodes)
            # Each lock ends in this time, unless its holder renews it on the new server.
            time.sleep(LEASE_MS / 1000 + 1)
            held = servers.held(nodes[1])
            story.check(f"from {name}: holdfast has all locks", held == LOCKS, held)
            port = move_back(servers, proxy, program, nodes)
            time.sleep(LEASE_MS / 1000 + 1)
            story.check(f"back to {name}: it has all locks", servers.held(port) == LOCKS, servers.held(port))
            released, refused, taken = result()
        story.check(f"{name}: the holder can release each lock", released == LOCKS, f"{released} of {LOCKS}")
        story.check(f"{name}: the other client gets none", taken == 0 and refused > 0, f"{refused} attempts")


def test_move_without_following(story):
    with Servers(story) as servers, story.server() as empty:
        source = servers.redis(program_of("redis"))
        proxy = servers.enter_context(Proxy(source))
        with holders(story, proxy.port, LEASE_MS) as result:
            proxy.target = empty.port
            servers.stop(source)
            wait_until("the other client tries again", lambda: servers.held(empty.port))
            _, _, taken = result()
        story.check("without REPLICAOF, locks get a second holder", taken > 0, taken)

"""Which of its addresses a client uses. Each scenario gets a `Library`, and starts its own servers."""

import time

from lib.server import Server
from lib.waiting import wait_until
from libraries.clusters import started
from libraries.stage import LOGIN, Stage, add_user, urls

SEPARATE = "not nodes of the same cluster"


def prefers_the_leader_and_logs_a_move(library):
    with started() as cluster, Stage(library, [*cluster.followers(), cluster.leader()]) as stage:
        def uses_the_leader():
            """On a busy machine, the leader may answer a search too late."""
            stage.driver.connect(urls(stage.nodes)).lock(stage.key()).held().release()
            time.sleep(0.5)
            return set(stage.driver.peer_ports()) == {cluster.leader().port}

        wait_until("all connections go to the leader", uses_the_leader, seconds=20)
        leader = cluster.leader()
        leader.kill()
        stage.driver.lock(stage.key()).held().release()
        stage.driver.wait_for_log(leader.address)


def keeps_its_login_at_the_next_node(library):
    with started() as cluster, Stage(library, [cluster.leader(), *cluster.followers()]) as stage:
        stage.ask("ACL", "SETUSER", "default", ">secret")
        driver = stage.start("redis://:secret@" + ",".join(node.address for node in stage.nodes))
        task = driver.lock("job").held()
        stage.nodes[0].kill()
        driver.lock("another").held().release()
        task.release()


def moves_on_after_a_refused_login(library):
    with Server("--requirepass", "secret") as server, Stage(library, [server]) as stage:
        wrong, right = urls([server], ":wrong@"), urls([server], ":secret@")
        stage.start(f"{wrong},{right}").lock("job").held().release()
        stage.start(f"{wrong},{wrong}").lock("job").fails("denied")


def refuses_servers_that_share_no_locks(library):
    with Server() as first, Server() as second, Stage(library, [first, second], login=LOGIN) as stage:
        add_user(first)
        add_user(second)

        def refusal():
            """On a busy machine, one server may answer the first search too late."""
            words = stage.start().lock(stage.key()).line()
            return words[:2] == ["error", "other"] and " ".join(words)

        text = wait_until("the client refuses its addresses", refusal, seconds=20, pause_s=2)
        assert all(part in text for part in (SEPARATE, first.address, second.address)), text


def never_moves_to_a_separate_server(library):
    with Server() as own, Server() as other, Stage(library, [other, own]) as stage:
        other.stop()
        holder = stage.driver.lock("job").held()
        waiter = stage.enqueue("job")
        other.resume()
        own.stop()
        stage.driver.wait_for_log(SEPARATE, own.address, other.address)
        own.resume()
        stage.wait_for_waiters("job", 1)
        assert waiter.is_quiet()
        holder.release()
        waiter.held().release()
        assert b"cmdstat_lock:" not in other.ask("INFO", "commandstats")


ALL = [prefers_the_leader_and_logs_a_move, keeps_its_login_at_the_next_node, moves_on_after_a_refused_login,
       refuses_servers_that_share_no_locks, never_moves_to_a_separate_server]

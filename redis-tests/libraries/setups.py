"""Scenarios that need a server of their own: logins, TLS, and servers that are wrong, missing or frozen."""

import subprocess
import tempfile
import time

from lib import ROOT
from lib.processes import free_port
from lib.resp import fields
from lib.server import Server
from lib.waiting import LIMIT_S, wait_until
from libraries import contract
from libraries.stage import LOGIN, Stage, add_user, urls


def logs_in_with_tls_and_selects_the_database(library):
    with tempfile.TemporaryDirectory() as files:
        subprocess.run([ROOT / "redis-tests" / "tls" / "certificates", files], check=True)
        port = free_port()
        options = ["--tls-port", port, "--tls-cert-file", f"{files}/server.crt", "--tls-key-file",
                   f"{files}/server.key", "--tls-auth-clients", "no", "--requirepass", "p@ss,word"]
        url = f"rediss://:p%40ss%2Cword@127.0.0.1:{port}/3"
        with Server(*options) as server, Stage(library, [server]) as stage, server.connect() as admin:
            stage.start(url, DRIVER_CA=f"{files}/ca.crt").lock("job").held()
            assert admin.ask_all([("AUTH", "p@ss,word"), ("SELECT", 3), ("EXISTS", "job")])[-1] == 1
            stage.start(url).lock("untrusted").fails("unavailable")


def reports_missing_rights(library):
    with Server() as server, Stage(library, [server]) as stage:
        server.ask("ACL", "SETUSER", "app", "on", ">secret", "~mine", "&*", "+@all")
        driver = stage.start(urls([server], "app:secret@"))
        driver.lock("theirs").fails("denied")
        task = driver.lock("mine").held()
        server.ask("ACL", "SETUSER", "app", "-unlock")
        task.tell("release").fails("denied")
        assert "hunter2" not in stage.start(urls([server], "app:hunter2@")).lock("mine").fails("denied")
        server.ask("CONFIG", "SET", "requirepass", "secret")
        stage.start().lock("mine").fails("denied")


def waits_without_the_right_to_subscribe(library):
    for rights in ([], ["&*"]):
        with Server() as server, Stage(library, [server], login="app:secret@") as stage:
            server.ask("ACL", "SETUSER", "app", "on", ">secret", "~*", "+lock", "+unlock", "+ping", *rights)
            contract.takes_and_hands_over(stage)
            contract.burst_of_tasks_gets_one_key(stage)


def says_that_it_needs_holdfast(library):
    """One address gets LOCK at once. With several, the library first asks each for its ids."""
    with (Server(binary="redis-server") as redis, Server(binary="redis-server") as second, Server() as holdfast,
          Stage(library, [redis]) as stage):
        for servers in ([redis], [redis, second]):
            text = stage.driver.connect(urls(servers)).lock("job").fails("notholdfast")
            assert "works only with holdfast" in text, text

        def refuses_the_list():
            """On a busy machine, Redis may answer the first search too late."""
            words = stage.driver.connect(urls([holdfast, redis])).lock(stage.key()).line()
            return words[:2] == ["error", "notholdfast"]

        wait_until("the client refuses Redis beside holdfast", refuses_the_list, seconds=20, pause_s=2)
        assert redis.ask("DBSIZE") == second.ask("DBSIZE") == 0


def reports_a_missing_server(library):
    with Server() as server, Stage(library, [server]) as stage:
        server.kill()
        stage.driver.lock("job").fails("unavailable")
        stage.driver.finish()


def only_tokens_grant_a_lock(library):
    """On this server, LOCK replies with OK, and MLOCK with an array of strings and nils."""
    renames = [word for names in (("LOCK", "L"), ("MLOCK", "ML"), ("MSET", "LOCK"), ("MGET", "MLOCK"))
               for word in ("--rename-command", *names)]
    with Server(*renames) as server, Stage(library, [server]) as stage:
        for keys in (["job"], ["job", "another"]):
            error = stage.driver.lock(*keys, wait_s=0).expect("error")
            assert error[0] != "busy" and server.ask("TYPE", "job") == b"string", error


def asks_only_once_for_holders_that_it_may_not_see(library):
    with Server() as server, Stage(library, [server], login=LOGIN) as stage:
        def denials():
            return sum(row["count"] for row in map(fields, server.ask("ACL", "LOG")) if row["object"] == b"locks|get")

        add_user(server)
        stage.driver.lock("first").held().release()
        stage.take("job")
        wait_until("it has asked",
                   lambda: "held by" not in stage.driver.lock("job", wait_s=1).fails("busy") and denials())
        stage.driver.lock("job", wait_s=1).fails("busy")
        assert denials() == 1 and not stage.driver.log, stage.driver.log


def signals_a_frozen_server_before_the_lease_ends(library):
    with Server() as server, Stage(library, [server]) as stage:
        task = stage.driver.lock("job", ttl_s=20).held()
        lease_end = time.monotonic() + server.ask("PTTL", "job") / 1000
        server.stop()
        assert task.lost.wait(LIMIT_S)
        assert 0 < (early_s := lease_end - time.monotonic()) < 7, f"the signal came {early_s:.1f} s before the end"
        server.resume()
        task.loses("no_server")
        stage.driver.wait_for_log("job", "no_server")


def names_a_missing_right_as_the_reason(library):
    with Server() as server, Stage(library, [server], login="app:secret@") as stage:
        add_user(server, "job")
        task = stage.driver.lock("job", ttl_s=contract.TTL_S).held()
        stage.driver.begin("holders", "job").fails("denied")
        server.ask("ACL", "SETUSER", "app", "+locks|get", "-lock")
        assert [each.owner for each in stage.driver.holders("job")] == [task.owner]
        task.loses("no_right")


def is_silent_while_all_is_well(library):
    with Server() as server, Stage(library, [server]) as stage:
        contract.takes_and_hands_over(stage)
        contract.gives_up_at_its_limit(stage)
        assert not stage.driver.log, stage.driver.log


def returns_at_its_limit_from_a_frozen_server(library):
    with Server() as server, Stage(library, [server]) as stage:
        stage.driver.lock("first").held().release()
        server.stop()
        start = time.monotonic()
        stage.driver.lock("job", ttl_s=20, wait_s=0.2).fails("unavailable")
        took_s = time.monotonic() - start
        server.resume()
        assert took_s < 1.9, f"it took {took_s:.1f} s"
        stage.driver.lock("job", wait_s=10).held().release()


def scoped_call_returns_its_result_after_a_failed_release(library):
    with Server() as server, Stage(library, [server]) as stage:
        task = stage.driver.scoped("job").held()
        server.stop()
        task.release()
        stage.driver.wait_for_log("job")
        server.resume()
        stage.take("job")


def reports_a_failed_release_and_repeats_it(library):
    with Server("--appendonly", "yes") as server, Stage(library, [server]) as stage:
        holder = stage.driver.lock("job").held()
        waiter = stage.enqueue("job")
        server.kill()
        holder.tell("release").fails("unavailable")
        stage.driver.lock("another", wait_s=1).fails("unavailable")
        server.start()
        waiter.held().release()


SHORT = [says_that_it_needs_holdfast, only_tokens_grant_a_lock]
ALL = [logs_in_with_tls_and_selects_the_database, reports_missing_rights, waits_without_the_right_to_subscribe,
       says_that_it_needs_holdfast, reports_a_missing_server, signals_a_frozen_server_before_the_lease_ends,
       reports_a_failed_release_and_repeats_it, names_a_missing_right_as_the_reason, is_silent_while_all_is_well,
       returns_at_its_limit_from_a_frozen_server, scoped_call_returns_its_result_after_a_failed_release,
       only_tokens_grant_a_lock, asks_only_once_for_holders_that_it_may_not_see]

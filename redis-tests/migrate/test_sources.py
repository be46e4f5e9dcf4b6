"""Sources that need more than an address: their own certificate, a failover, Sentinel, and Redis Cluster."""

import contextlib
import subprocess

import pytest
from lib.agent import error_of
from lib.processes import free_port, listens, running
from lib.proxy import Proxy as Forwarder
from lib.server import Server
from lib.waiting import wait_until
from migrate.libraries import Redisson
from migrate.moving import Move, Redis, finish

JOURNAL = ("--appendonly", "yes")


def test_certificate_of_redis_itself_is_accepted_and_no_other(tmp_path):
    for name in ("own", "other"):
        subprocess.run(["openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes", "-subj", "/CN=node.test", "-keyout",
                        f"{name}.key", "-out", f"{name}.crt"], cwd=tmp_path, check=True, capture_output=True)
    port = free_port()
    tls = ("--tls-port", port, "--tls-auth-clients", "no", "--tls-cert-file", tmp_path / "own.crt", "--tls-key-file",
           tmp_path / "own.key")
    with Redis(*tls) as redis, Server(*JOURNAL) as holdfast:
        move = Move(redis, holdfast, ["--url", holdfast.address])
        move.proxy.source = f"rediss://127.0.0.1:{port}"
        move.proxy.options = ["--from-cacert", tmp_path / "other.crt"]
        move.proxy.spawn()
        move.proxy.wait_for_log("or the certificate itself, with --from-cacert")
        move.proxy.terminate()

        move.proxy.options = ["--from-cacert", tmp_path / "own.crt"]
        with move.proxy:
            move.proxy.ask("SET", "a", 1)
            assert "Switched 1 keys" in move.switch()


def test_clients_follow_a_failover_which_cancels_a_waiting_switch():
    with Redis() as old, Redis() as new, Server(*JOURNAL) as holdfast, Forwarder(old.port) as virtual:
        move = Move(old, holdfast, ["--url", holdfast.address])
        move.proxy.source = virtual.address
        with move.proxy, move.proxy.connect() as subscriber:
            subscriber.ask("SUBSCRIBE", "news")

            def fail_over():
                old.ask("REPLICAOF", new.host, new.port)
                virtual.target = new.port
                assert error_of(subscriber.reply)
                move.proxy.ask("SET", "after", 1)

            finish(move.start_switch("--unchecked", after_checks=fail_over), 1)
            move.switch()
            assert holdfast.ask("GET", "after") == b"1"


@pytest.mark.parametrize("fate", ["demoted", "frozen", "unchanged"])
def test_clients_follow_the_name_of_redis(tmp_path, fate):
    hosts = tmp_path / "hosts"
    hosts.write_text("127.0.0.1 primary.test\n")
    old, new = Redis("--bind", "127.0.0.1"), Redis("--bind", "127.0.0.2", "--protected-mode", "no")
    new.host, new.port, new.answers = "127.0.0.2", old.port, lambda: new.ask("PING")
    with old, new, Server(*JOURNAL) as holdfast:
        proxy = Move(old, holdfast, ["--url", holdfast.address]).proxy
        proxy.source = f"primary.test:{old.port}"
        proxy.wrapper = ["unshare", "--map-root-user", "--mount", "sh", "-c",
                         'mount --bind "$0" /etc/hosts && exec "$@"', hosts]
        with proxy, proxy.connect(timeout=15) as subscriber:
            subscriber.ask("SUBSCRIBE", "news")
            if fate == "demoted":
                old.ask("REPLICAOF", new.host, new.port)
            elif fate == "frozen":
                old.stop()
            hosts.write_text("127.0.0.2 primary.test\n")

            assert error_of(subscriber.reply)
            old.resume()
            assert proxy.ask("INCR", "n") == int(new.ask("GET", "n"))


def move_instances(redisson, move, old_way, halfway=lambda: None):
    """Replaces two counters one by one, and switches. Meanwhile a third instance holds locks through the proxy."""
    with move.proxy:
        old_instances = [redisson.count(*old_way), redisson.count(*old_way)]
        holder = redisson.hold(move.proxy, 3000)
        for old in old_instances:
            redisson.count("single", move.proxy.address)
            halfway()
            redisson.wait_for_updates()
            redisson.stop(old)

        move.switch("--max-pause", 2.5)
        redisson.wait_for_updates()
        assert redisson.stop(holder) == "kept"
        redisson.check_count()


def test_sentinel_that_cannot_fail_over_loses_no_update(client):
    with contextlib.ExitStack() as stack:
        redis = stack.enter_context(Redis("--repl-diskless-sync-delay", 0))
        holdfast = stack.enter_context(Server(*JOURNAL))
        replica = stack.enter_context(Redis("--replicaof", redis.host, redis.port))
        wait_until("the replica follows", lambda: b"master_link_status:up" in replica.ask("INFO", "replication"))
        replica.ask("CONFIG", "SET", "replica-priority", 0)

        sentinel, config = Server(), redis.directory / "sentinel.conf"
        config.write_text(f"port {sentinel.port}\nbind 127.0.0.1\nsentinel monitor shop {redis.host} {redis.port} 1\n")
        stack.callback(sentinel.__exit__)
        stack.enter_context(running(["redis-server", config, "--sentinel"], stdout=subprocess.DEVNULL))
        wait_until("the Sentinel knows the replica",
                   lambda: listens(sentinel.port) and sentinel.ask("SENTINEL", "REPLICAS", "shop"))

        def try_failover():
            assert "NOGOODSLAVE" in error_of(sentinel.ask, "SENTINEL", "FAILOVER", "shop")

        move = Move(redis, holdfast, ["--url", holdfast.address])
        move_instances(stack.enter_context(Redisson(client)), move, ("sentinel", sentinel.address), try_failover)


def test_cluster_with_one_shard_loses_no_update(client):
    options = ("--cluster-enabled", "yes")
    with Redis(*options) as one, Redis(*options) as other, Server(*JOURNAL) as holdfast, Redisson(client) as redisson:
        one.ask("CLUSTER", "ADDSLOTSRANGE", 0, 15_999)
        other.ask("CLUSTER", "ADDSLOTSRANGE", 16_000, 16_383)
        one.ask("CLUSTER", "MEET", "127.0.0.1", other.port)
        for node in (one, other):
            wait_until("the cluster works", lambda node=node: b"cluster_state:ok" in node.ask("CLUSTER", "INFO"))
        assert one.ask("CLUSTER", "KEYSLOT", "far:164") >= 16_000
        other.ask("SET", "far:164", "kept")

        subprocess.run(["redis-cli", "--cluster", "rebalance", one.address, "--cluster-weight",
                        f"{other.ask('CLUSTER', 'MYID').decode()}=0"], check=True, capture_output=True)
        wait_until("there is one shard", lambda: b"cluster_size:1" in one.ask("CLUSTER", "INFO"))
        other.ask("CONFIG", "SET", "cluster-replica-no-failover", "yes")
        move_instances(redisson, Move(one, holdfast, ["--url", holdfast.address]), ("cluster", one.address))
        assert holdfast.ask("GET", "far:164") == b"kept"

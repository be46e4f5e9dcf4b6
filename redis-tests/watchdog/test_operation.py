"""The watchdog as an operator meets it: who counts as a holder, what is reported, and restarts."""

import re
import subprocess
import time
import urllib.request

import pytest
from lib import BINARY
from lib.network import isolate
from lib.processes import free_port
from lib.server import Server
from lib.waiting import wait_until

OPTION = ("--lock-watchdog", "job:* 10m")
SCRIPTED_SET = "return redis.call('set', KEYS[1], 'owner-a', 'px', 100)"


def holdfast(server, *words):
    return subprocess.check_output([BINARY, *words, "--url", server.address], text=True, stderr=subprocess.STDOUT)


def has_silent_connection(observer):
    return b"cmd=NULL" in observer.ask("CLIENT", "LIST")


@pytest.mark.gate
def test_overlap_offers_a_command_whose_effect_is_visible():
    http_port = free_port()
    with Server("--http-port", http_port, "--lock-watchdog", "pwreset:* 1s") as server, server.connect() as slow:
        slow.ask("SET", "pwreset:secret", "user", "NX", "PX", 50)
        slow.ask("EVAL", SCRIPTED_SET, 1, "cart:7")
        wait_until("the lease expires", lambda: server.ask("SET", "cart:7", "owner-b", "NX", "PX", 600_000))
        assert slow.ask("DELIFEQ", "cart:7", "owner-a") == 0

        arguments = re.search(r"redis-cli (.*)\n.*such as a throttle", holdfast(server, "locks", "--overlaps"))[1]
        subprocess.run(f"redis-cli -p {server.port} {arguments}", shell=True, check=True)
        assert server.ask("CONFIG", "GET", "lock-watchdog")[1] == b"pwreset:* 1s cart:* 1m"

        slow.ask("SET", "cart:8", "owner-a", "NX", "PX", 50)
        wait_until("it is listed", lambda: "kept by the watchdog: cart:8 (for up to " in holdfast(server, "locks"))
        holdfast(server, "unlock", "cart:8", "--yes")
        wait_until("it is logged", lambda: "maximum of the lock-watchdog rule 'pwreset:* 1s'" in server.log())
        opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
        metrics = opener.open(f"http://127.0.0.1:{http_port}/metrics").read().decode()
        assert re.findall(r"holdfast_lock_extensions_total{(.*)} 1", metrics) == [
            'name="cart:*",end="released"', 'name="pwreset:*",end="maximum_reached"']
        assert "secret" not in metrics + server.log()


@pytest.mark.parametrize("way", [pytest.param("agent", marks=pytest.mark.gate), "follower"])
def test_holder_without_a_name_behind_a_proxy(cluster, agent, way):
    proxy = agent if way == "agent" else cluster.followers()[0]
    with cluster.leader().connect(60) as observer:
        observer.ask("CLIENT", "SETNAME", "observer")
        observer.ask("CONFIG", "SET", "lock-watchdog", OPTION[1])
        with proxy.connect(60):
            wait_until("the silent connection counts", lambda: has_silent_connection(observer))
            proxy.ask("SET", "job:1", "a", "NX", "PX", 100)
            time.sleep(1.5)
            assert observer.ask("PTTL", "job:1") == 1000
        wait_until("the holder is gone", lambda: observer.ask("EXISTS", "job:1") == 0)

        with proxy.connect(60) as holder:
            holder.ask("SET", "job:2", "a", "NX", "PX", 100)
            proxy.kill()
        time.sleep(1.5)
        assert observer.ask("PTTL", "job:2") == 1000


@pytest.mark.parametrize("way", ["agent", "follower"])
def test_lock_follows_its_connection_behind_a_proxy(cluster, agent, way):
    proxy = agent if way == "agent" else cluster.followers()[0]
    with cluster.leader().connect(60) as observer, proxy.connect(60) as sibling:
        sibling.ask("CONFIG", "SET", "lock-watchdog", "job:* 10m connection")
        with proxy.connect(60) as holder:
            holder.ask("SET", "job:1", "a", "NX", "PX", 100)
            time.sleep(1.5)
            assert observer.ask("PTTL", "job:1") == 1000
        wait_until("the holder is gone", lambda: sibling.ask("EXISTS", "job:1") == 0)

        sibling.ask("SET", "job:2", "owner-a", "NX", "PX", 100)
        proxy.kill()
        time.sleep(1.5)
        assert observer.ask("PTTL", "job:2") == 1000

        assert cluster.leader().ask("SET", "job:2", "owner-a", "IFEQ", "owner-a", "PX", 100)
        wait_until("the renewal has ended the doubt", lambda: observer.ask("EXISTS", "job:2") == 0)


def test_rules_on_several_lines_and_with_commas_all_apply(tmp_path):
    file = tmp_path / "holdfast.conf"
    file.write_text("lock-watchdog orders:* 5m\nlock-watchdog cart:*,stock:* 30s\n")
    with Server("--include", file) as server:
        assert server.ask("CONFIG", "GET", "lock-watchdog")[1] == b"orders:* 5m cart:* 30s stock:* 30s"


def test_list_names_the_extended_locks_that_a_replica_lacks():
    def try_to_move(marker):
        pause = ["CLIENT", "PAUSE", 600_000, "WRITE"]
        with server.connect() as operator:
            operator.ask_all([["MULTI"], ["SET", "moved-back", marker], pause, ["EXEC"]])
        wait_until("Redis has caught up", lambda: redis.ask("GET", "moved-back") == marker)
        return "kept by the watchdog" not in holdfast(server, "locks", "--all", "--with-nx")

    with Server(*OPTION) as server, server.connect() as holder:
        holder.ask("EVAL", SCRIPTED_SET, 1, "job:1")
        with Server("--replicaof", server.host, server.port, binary="redis-server") as redis:
            wait_until("Redis replicates", lambda: b"master_link_status:up" in redis.ask("INFO", "replication"))
            wait_until("the lease has ended", lambda: redis.ask("EXISTS", "job:1") == 0)
            assert not try_to_move(b"1")

            server.ask("CLIENT", "UNPAUSE")
            holder.ask("PEXPIRE", "job:1", 600_000)
            assert try_to_move(b"2")
            redis.ask("REPLICAOF", "NO", "ONE")
            assert redis.ask("SET", "job:1", "owner-b", "NX") is None


@pytest.mark.forked
def test_vanished_machine_is_noticed_on_all_its_connections():
    set_network = isolate()
    with Server(*OPTION, "--lock-session-timeout", 2) as server, server.connect() as holder, server.connect():
        holder.ask("SET", "job:1", "a", "NX", "PX", 100)
        time.sleep(2)
        assert holder.ask("PTTL", "job:1") == 1000

        set_network(up=False)
        time.sleep(6)
        set_network(up=True)
        assert server.ask("EXISTS", "job:1") == 0


def test_lock_outlasts_a_timeout_and_a_restart_but_not_a_backup(tmp_path):
    with Server(*OPTION, "--appendonly", "yes", "--timeout", 1) as server, server.connect() as holder:
        holder.ask("EVAL", SCRIPTED_SET, 1, "job:1")
        time.sleep(4)
        server.ask("BGREWRITEAOF")
        wait_until("the journal is compacted", server.has_snapshot)
        server.kill()
        assert server.start().ask("PTTL", "job:1") == 1000
        holdfast(server, "backup", tmp_path / "dump.rdb")

    with Server(*OPTION, directory=tmp_path) as restored:
        assert "keys expired: 1" in restored.log() and restored.ask("EXISTS", "job:1") == 0

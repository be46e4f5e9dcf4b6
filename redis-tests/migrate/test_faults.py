"""Each process is killed and frozen in each phase. No run has two holders, or loses an acknowledged write or a job."""

import contextlib
import signal
import socket
import socketserver
import subprocess
import threading
import time

import pytest
from lib import BINARY, IS_SHORT
from lib.processes import bound, free_port
from lib.server import Server
from lib.waiting import wait_for, wait_until
from migrate.load import Client, Load
from migrate.moving import RECORD, Move, Proxy, Redis, fill, finish, keys_of, managed, repeating

FREEZE_S = 3
MANY_KEYS = 3000 if IS_SHORT else 15_000


def uses_holdfast(move):
    return b"holdfast_version" in wait_until("the proxy answers", lambda: move.proxy.ask("INFO", "server"))


def start_until(move, load, phase):
    """Starts the switch, and returns its process as soon as the proxy is in this phase."""
    switch = move.start_switch("--watch", 1, "--max-pause", 10)
    if phase == "check":
        wait_until("the proxy checks", lambda: move.holdfast.leader().ask("HEXISTS", RECORD, "report"))
    elif phase == "drain":
        def stay_busy():
            client = Client(load)
            while b"Pausing" not in move.proxy.log_file.read_bytes() and load.is_running:
                client.ask("WAIT", 9, 1000)

        threading.Thread(target=stay_busy, daemon=True).start()
        move.proxy.wait_for_log("Pausing")
    elif phase == "copy":
        with (move.redis if move.back else move.holdfast.leader()).connect(20) as target:
            wait_until("keys arrive", lambda: target.ask("DBSIZE") > 2, pause_s=0.001)
    else:
        move.proxy.wait_for_log({"commit": "Committing", "after": "Switched"}[phase])
    return switch


@pytest.mark.parametrize("phase", ["check", "drain", "copy", "commit", "after"])
@pytest.mark.parametrize("fault", ["killed", "frozen"])
@pytest.mark.parametrize("victim", ["proxy", "command", "leader"])
def test_fault(victim, fault, phase):
    with managed() as move, Load(move.proxy) as load:
        fill(move.redis, 15_000 if phase == "copy" else 100)
        leader = move.holdfast.leader()
        switch = start_until(move, load, phase)
        process = {"proxy": move.proxy.process, "command": switch, "leader": leader.process}[victim]
        if fault == "frozen":
            process.send_signal(signal.SIGSTOP)
            time.sleep(FREEZE_S)
            process.send_signal(signal.SIGCONT)
        else:
            process.kill()
            process.wait()
            if victim == "proxy":
                move.proxy.start()

        output = finish(switch, None)
        has_proxy_crashed = (victim, fault) == ("proxy", "killed")
        load.verify(has_proxy_crashed)
        if (victim, fault) != ("command", "killed"):
            assert uses_holdfast(move) == (switch.returncode == 0), output
        print("moved at once:", uses_holdfast(move), "errors:", load.errors)

        # A request of a killed command may still be running.
        wait_until("a switch succeeds", lambda: finish(again := move.start_switch(), None) and again.returncode == 0)
        load.verify(has_proxy_crashed)
        assert uses_holdfast(move) and move.proxy.ask("HGET", "user:99", "visits") == b"99"
        assert victim != "command" or not load.errors


@pytest.mark.parametrize("phase", ["check", "drain", "copy", "commit", "after"])
@pytest.mark.parametrize("victim", ["proxy", "command", "leader", "redis"])
def test_kill_on_the_way_back(victim, phase):
    with managed("--appendonly", "yes", "--appendfsync", "always", back=True) as move, Load(move.proxy) as load:
        leader = move.holdfast.leader()
        fill(leader, MANY_KEYS if phase == "copy" else 100)
        move.redis.ask("EVAL", "redis.call('SELECT', 1) redis.call('SET', 'cache:1', 'page')", 0)
        switch = start_until(move, load, phase)
        process = {"proxy": move.proxy, "leader": leader, "redis": move.redis}.get(victim)
        (process or switch).kill()
        if victim in ("proxy", "redis"):
            process.start()

        output = finish(switch, None)
        has_lost_connections = victim in ("proxy", "redis")
        load.verify(has_lost_connections)
        if victim != "command":
            assert uses_holdfast(move) == (switch.returncode != 0), output
        print("moved at once:", not uses_holdfast(move), "errors:", load.errors)

        # Without --delete-stale, this shows that a failed copy has left nothing on Redis.
        wait_until("a switch succeeds", lambda: finish(again := move.start_switch(), None) and again.returncode == 0)
        load.verify(has_lost_connections)
        assert not uses_holdfast(move) and move.proxy.ask("HGET", "user:99", "visits") == b"99"
        assert move.redis.ask("EVAL", "redis.call('SELECT', 1) return redis.call('GET', 'cache:1')", 0) == b"page"
        assert victim != "command" or not load.errors


def test_planned_failover_during_the_copy_cancels_the_way_back():
    with managed(back=True) as move, Load(move.proxy) as load:
        fill(move.holdfast.leader(), 2 * MANY_KEYS)
        switch = start_until(move, load, "copy")
        move.redis.stop()
        finish(subprocess.Popen(bound(BINARY, "failover", *move.target), stdout=subprocess.PIPE, text=True))
        move.redis.resume()
        assert "the clients continue on holdfast" in finish(switch, 1)
        load.verify()
        wait_for([], keys_of, move.redis)


def test_second_proxy_stops_the_switch_and_the_first_restarts_without_redis():
    with managed() as move, Load(move.proxy) as load:
        with Proxy(move.redis, move.target) as second:
            assert "several are registered" in move.switch(code=1)
            second.kill()
            name = f"{socket.gethostname()}/{second.address}"
            assert name in move.switch(code=1)
            finish(move.start("forget", name))

            switch = start_until(move, load, "drain")
            second.start()
            assert "another proxy" in finish(switch, 1)
        move.switch()
        load.verify()
        assert not load.errors

        move.redis.kill()
        move.proxy.kill()
        move.proxy.start()
        load.verify(has_proxy_crashed=True)


def test_outage_of_holdfast_stops_no_running_proxy_but_a_new_one_waits(move):
    with Load(move.proxy) as load:
        move.holdfast.kill()
        move.proxy.wait_for_log("A switch is not possible now")
        load.verify()
        assert not load.errors

        move.proxy.terminate()
        move.proxy.spawn()
        move.proxy.wait_for_log("cannot tell where they belong")
        visits = move.redis.ask("GET", "visits")
        time.sleep(1)
        assert move.redis.ask("GET", "visits") == visits
        move.holdfast.start()
        wait_until("the proxy is ready", move.proxy.answers)
        move.switch()
        load.verify()


def test_redis_fails_during_the_copy(move):
    fill(move.redis, 50_000)
    switch = move.start_switch()
    wait_until("keys arrive", lambda: move.holdfast.ask("DBSIZE") > 1, pause_s=0.001)
    move.redis.kill()
    assert "Redis" in finish(switch, 1)
    wait_for(1, move.holdfast.ask, "DBSIZE")


class CommitTrap(socketserver.ThreadingTCPServer):
    """A network that stalls at the commit, either before or after holdfast has got it, until `is_open` is set again."""

    allow_reuse_address = daemon_threads = True

    def __init__(self, target, delivers):
        super().__init__(("127.0.0.1", free_port()), None)
        self.target, self.delivers, self.is_open, self.has_sprung = target, delivers, threading.Event(), False
        self.is_open.set()
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def finish_request(self, near, _address):
        with socket.create_connection(("127.0.0.1", self.target)) as far:
            threading.Thread(target=self.pump, args=(far, near), daemon=True).start()
            self.pump(near, far)

    def pump(self, source, destination):
        with contextlib.suppress(OSError):
            while received := source.recv(1 << 16):
                if b"\r\n$6\r\ncommit\r\n" in received and not self.has_sprung:
                    self.is_open.clear()
                    self.has_sprung = True
                    if self.delivers:
                        destination.sendall(received)
                        continue
                    # It arrives after the proxy has given up.
                    self.is_open.wait()
                    time.sleep(3)
                self.is_open.wait()
                destination.sendall(received)


@pytest.mark.parametrize("delivers", [True, False], ids=["reply is lost", "request is late"])
@pytest.mark.parametrize("back", [False, True], ids=["to holdfast", "to Redis"])
def test_commit_in_doubt_holds_the_clients(delivers, back):
    with Redis() as redis, Server("--appendonly", "yes") as holdfast, CommitTrap(holdfast.port, delivers) as trap:
        move, source = Move(redis, holdfast, ["--url", holdfast.address], back), holdfast if back else redis
        move.proxy.target = ["--url", f"127.0.0.1:{trap.server_address[1]}"]
        with move.proxy, Load(move.proxy) as load:
            switch = move.start_switch("--max-pause", 3)
            wait_until("the commit is on its way", lambda: trap.has_sprung)
            visits = source.ask("GET", "visits")
            move.proxy.wait_for_log("Holding the clients until holdfast answers")
            assert source.ask("GET", "visits") == visits
            trap.is_open.set()

            finish(switch, 0 if delivers else 1)
            time.sleep(4)
            load.verify()
            assert (uses_holdfast(move) != back) == delivers
            assert holdfast.ask("HEXISTS", RECORD, "returned" if back else "committed") == delivers
        trap.shutdown()


@pytest.mark.parametrize("delivers", [True, False], ids=["reply is lost", "request is late"])
def test_no_lease_ends_while_the_commit_is_in_doubt(delivers):
    events = ("--notify-keyspace-events", "Ex")
    with (Redis(*events) as redis, Server("--appendonly", "yes", *events) as holdfast,
          CommitTrap(holdfast.port, delivers) as trap):
        move = Move(redis, holdfast, ["--url", holdfast.address])
        move.proxy.target = ["--url", f"127.0.0.1:{trap.server_address[1]}"]
        with move.proxy, move.proxy.connect() as subscriber, contextlib.ExitStack() as stack:
            subscriber.ask("SUBSCRIBE", "__keyevent@0__:expired")
            renewals = []
            for lease_ms in (1500, 10_000):
                holder = move.proxy.connect()
                holder.ask("SET", f"lock:{lease_ms}", "a", "NX", "PX", lease_ms)
                renewals.append(stack.enter_context(repeating(holder, "PEXPIRE", f"lock:{lease_ms}", lease_ms)))
            switch = move.start_switch("--max-pause", 2)
            wait_until("the commit is on its way", lambda: trap.has_sprung)
            time.sleep(14)
            trap.is_open.set()

            finish(switch, 0 if delivers else 1)
            assert move.proxy.ask("EXISTS", "lock:1500", "lock:10000") == 2
            move.proxy.ask("SET", "timer", 1, "PX", 200)
            assert subscriber.reply()[2] == b"timer" and renewals == [{1}, {1}]
        trap.shutdown()

"""Measures whether the server keeps its limits on time and memory. Starts its own server.

The server runs on one core and the load generator on another. The probe and the event watcher run with real-time
priority if that is permitted. A busy machine must not look like a slow server. So the time of a PING does not contain
the time in which the server's I/O thread waits for its core, or in which the host of a virtual machine stalls a core.
The delay of an `expired` event does not contain stalls either. The output also shows the values with waits and stalls.
Measurements that still depend on other load have several attempts. All of them are printed, and the best one counts.

Two latencies depend so much on the speed of the machine that their limit is a share of Redis's in the same run.
"""

import os
import time
from contextlib import suppress
from pathlib import Path

import pytest
from lib import BINARY
from lib.downloads import install
from lib.resp import Connection, encode
from lib.waiting import WaitedInVain, wait_until
from limits import measured
from limits.observers import Crowd, ExpiryWatcher, Prober, percentile

CROWD = 10_000
MILLION = 1_000_000
CHANNEL = b"redisson_lock__channel:{order}"
MESSAGE = b"0"
MESSAGE_BYTES = len(encode("message", CHANNEL, MESSAGE))
# Each attempt publishes ten messages one after the other, and then ten together.
BURSTS = [1] * 10 + [10]
ACQUIRE = (Path(__file__).parents[2] / "benches/acquire.lua").read_text()
OWNER = b"8743c9c0-0795-4907-87fd-6c719a6b4586:1"
ATTEMPTS = 5
# A stall also delays the keys that expire shortly after it, because the server first deletes those that it has missed.
CATCH_UP_NS = 20_000_000
# Redis writes a message to all subscribers before it reads the next request. holdfast serves requests in between, and
# would be near 100 % if it stopped doing so.
PING_PERCENT_OF_REDIS = 25
# Redis looks for expired keys ten times a second, and falls behind by seconds. A delay of one such period exceeds this.
EVENT_PERCENT_OF_REDIS = 1

pytestmark = [pytest.mark.idle, pytest.mark.forked]


@pytest.fixture(autouse=True)
def keep_off_server_core():
    os.sched_setaffinity(0, {measured.LOAD_CORE})
    yield
    os.sched_setaffinity(0, measured.CORES)


@pytest.fixture
def redis():
    install(measured.REDIS)
    return measured.REDIS


def show(name, value, limit, unit, note=""):
    shown = f"{value:,.2f}".rstrip("0").rstrip(".") if isinstance(value, float) else f"{value:,}"
    print(f"{name}: {shown} {unit} (limit {limit} {unit}{note})", flush=True)


def at_most(name, value, limit, unit):
    show(name, value, f"{limit:,}", unit)
    assert value <= limit, name


def all_of(name, value, expected, unit):
    show(name, value, f"all {expected:,}", unit)
    assert value == expected, name


class Attempts:
    """Repeats a measurement of several values and keeps the best attempt of each."""

    def __init__(self, limits, most=ATTEMPTS):
        """`limits` maps the name of each value to (limit, unit)."""
        self.limits, self.most = limits, most
        self.values = {name: [] for name in limits}
        self.count = 0

    def add(self, *figures):
        """Adds one attempt: the values in the order of the limits."""
        self.count += 1
        for values, figure in zip(self.values.values(), figures):
            values.append(figure)

    def missed(self):
        """The names of the values that have not kept their limit in any attempt."""
        return [name for name, values in self.values.items() if min(values, default=1e9) > self.limits[name][0]]

    def over(self):
        return not self.missed() or self.count >= self.most

    def report(self):
        for name, values in self.values.items():
            note = "; attempts " + ", ".join(f"{value:.2f}" for value in values) if len(values) > 1 else ""
            limit, unit = self.limits[name]
            show(name, min(values), f"{limit:,}", unit, note)
        assert not self.missed(), self.missed()


def test_connections(redis):
    """Ten thousand idle connections, which then subscribe to one channel."""
    measured.free_files(CROWD + 500)
    redis_ms = longest_ping_ms(redis)
    with measured.MeasuredServer("--maxclients", str(CROWD + 100)) as server:
        control = Connection(server.port)
        before = server.rss_bytes()
        crowd = Crowd(server.port, CROWD, CHANNEL)
        crowd.receive()
        time.sleep(1.5)
        connected = int(next(line for line in control.ask("INFO", "clients").splitlines()
                             if line.startswith(b"connected_clients:")).split(b":")[1]) - 1
        all_of("connections open at once", connected, CROWD, "connections")
        at_most("memory of an idle connection", (server.rss_bytes() - before) / CROWD, 4096, "bytes")
        crowd.pipe.send("subscribe")
        crowd.receive()

        attempts = Attempts({
            f"PING while {CROWD:,} subscribers receive messages, longest": (PING_PERCENT_OF_REDIS, "% of Redis"),
            f"PING while {CROWD:,} subscribers receive messages, p99": (5, "ms"),
        }, most=3 * ATTEMPTS)  # More attempts, because the machine often causes the longest of a thousand PINGs.
        while not attempts.over():
            pings_ms = publish_to(server, crowd)
            attempts.add(100 * pings_ms[-1] / redis_ms, percentile(pings_ms, 0.99))
        attempts.report()

        published = attempts.count * sum(BURSTS)
        complete = crowd.stop().count(published * MESSAGE_BYTES)
        all_of(f"subscribers that received all {published} messages", complete, CROWD, "subscribers")


def longest_ping_ms(binary):
    """The best of three attempts, so that a stall of the machine does not widen the limit."""
    with measured.MeasuredServer("--maxclients", str(CROWD + 100), binary=binary) as server:
        crowd = Crowd(server.port, CROWD, CHANNEL)
        crowd.receive()
        crowd.pipe.send("subscribe")
        crowd.receive()
        best_ms = min(publish_to(server, crowd)[-1] for _ in range(3))
        crowd.stop()
    return best_ms


def publish_to(server, crowd):
    """Returns the sorted times of the PINGs meanwhile."""
    prober = Prober(server)
    delivered_ms = []
    with server.connect() as control:
        for burst in BURSTS:
            start = time.monotonic()
            expected = crowd.count() + burst * CROWD * MESSAGE_BYTES
            for _ in range(burst):
                assert control.ask("PUBLISH", CHANNEL, MESSAGE) == CROWD
            wait_until("all is received", lambda expected=expected: crowd.count() >= expected, pause_s=0.002)
            delivered_ms.append((time.monotonic() - start) * 1000)

    found = prober.latencies()
    print(f"  {Path(server.binary).name}: a message reached all subscribers within "
          f"{percentile(sorted(delivered_ms), 0.5):.0f} ms (median); {found.text()}")
    return found.own_ms


def test_expiry():
    """A million keys that expire within one second. A slow machine cannot delete them that fast, so the later attempts
    allow two seconds."""
    # More attempts, because the host of a virtual machine can take the core of the server for milliseconds.
    attempts = Attempts({"PING while a million keys expire, p99": (10, "ms")}, most=3 * ATTEMPTS)
    while not attempts.over():
        ping_ms, _ = expire(BINARY, within_s=1 if attempts.count < 2 else 2)
        attempts.add(ping_ms)
    attempts.report()


def test_expired_events(redis):
    """A million keys that expire within four seconds. With less time, the delay would show only how far a saturated
    core falls behind."""
    _, redis_ms = expire(redis, within_s=4)
    attempts = Attempts({"delay of an `expired` event, p99": (EVENT_PERCENT_OF_REDIS, "% of Redis")}, most=3 * ATTEMPTS)
    while not attempts.over():
        _, delay_ms = expire(BINARY, within_s=4)
        attempts.add(100 * delay_ms / redis_ms)
    attempts.report()


def expire(binary, within_s):
    """Returns the p99 of a PING and of the delay of an event, while a million keys expire."""
    for lead_s in 8, 16, 32, 64:
        with measured.MeasuredServer("--notify-keyspace-events", "Ex", binary=binary) as server:
            watcher = ExpiryWatcher(server.port, 9, MILLION)
            base_ms = int(time.time() * 1000) + lead_s * 1000
            fill_with_deadlines(server.connect(), base_ms, within_s)
            if time.time() * 1000 < base_ms - 500:
                return watch_expiry(server, watcher, base_ms, within_s)
            watcher.stop()
    raise RuntimeError("a million keys cannot be set in a minute")


def watch_expiry(server, watcher, base_ms, within_s):
    time.sleep(max(0, base_ms / 1000 - 0.2 - time.time()))
    prober = Prober(server)
    time.sleep(max(0, base_ms / 1000 - time.time()))
    begin = time.monotonic_ns()
    with suppress(WaitedInVain):
        wait_until("all have expired", lambda: watcher.count() >= MILLION, 120, pause_s=0.002)
    end = time.monotonic_ns()

    found = prober.latencies(begin, end)
    late, all_late, met = lateness_ms(watcher.stop(), base_ms, within_s, found)
    print(f"  {Path(server.binary).name}: expiry within {within_s} s took {(end - begin) / 1e9:.2f} s, delay of events "
          f"p50 {percentile(late, 0.5):.2f}, p99 {percentile(late, 0.99):.2f}, longest {late[-1]:.2f} ms; with stalls "
          f"p99 {percentile(all_late, 0.99):.2f} ms; {found.text()}")
    all_of("expired events that arrived", met, MILLION, "events")
    return percentile(found.own_ms, 0.99), percentile(late, 0.99)


def deadline_after_ms(number, within_s):
    """Keys that expire together were not created together."""
    return number * 611_953 % MILLION * within_s // 1000


def fill_with_deadlines(control, base_ms, within_s):
    batch = 500
    form = b"*5\r\n$3\r\nSET\r\n$9\r\nk:%07d\r\n$1\r\n1\r\n$4\r\nPXAT\r\n$13\r\n%d\r\n"
    for first in range(0, MILLION, batch):
        requests = [form % (n, base_ms + deadline_after_ms(n, within_s)) for n in range(first, first + batch)]
        control.pour(b"".join(requests), batch * len(b"+OK\r\n"))


def lateness_ms(watched, base_ms, within_s, latencies):
    """Returns the delays without and with stalls, both sorted, and the number of different keys in the events."""
    size, text, ends, times = watched
    to_monotonic = time.monotonic_ns() - time.time_ns()
    late, all_late, keys, chunk = [], [], bytearray(MILLION), 0
    for number in range(len(text) // size):
        end = (number + 1) * size
        while ends[chunk] < end:
            chunk += 1
        key = int(text[end - 9 : end - 2])
        keys[key] = 1
        due = (base_ms + deadline_after_ms(key, within_s)) * MILLION + to_monotonic
        arrived = times[chunk] + to_monotonic
        missed = latencies.server_stalls.between(due - CATCH_UP_NS, due)
        late.append(max(0, latencies.without_stalls(due, arrived) - missed) / 1e6)
        all_late.append((arrived - due) / 1e6)
    return sorted(late) or [1e9], sorted(all_late) or [1e9], sum(keys)


def test_locks():
    """Takes a million locks with Redisson's script."""
    # More attempts, because a pause of the machine spoils one attempt. A pause of the server would spoil all. The
    # resident memory differs by 2 % between runs.
    attempts = Attempts({
        "PING while a million locks are taken, longest": (5, "ms"),
        "memory of a held lock": (110, "bytes"),
    }, most=3 * ATTEMPTS)
    while not attempts.over():
        with measured.MeasuredServer() as server:
            control = Connection(server.port)
            sha = control.ask("SCRIPT", "LOAD", ACQUIRE)
            take_locks(control, sha, range(32))
            control.ask("FLUSHALL")
            before = server.rss_bytes()
            prober, start = Prober(server), time.monotonic()
            take_locks(control, sha, range(MILLION))
            took = time.monotonic() - start
            found = prober.latencies()
            print(f"  a million locks took {took:.1f} s; {found.text()}")
            if attempts.count == 0:
                all_of("locks held", control.ask("DBSIZE"), MILLION, "locks")
                idle(server)
            time.sleep(1)
            attempts.add(found.own_ms[-1], (server.rss_bytes() - before) / MILLION)
    attempts.report()


def test_restart():
    """Kills the server while it has a million locks. It restarts from its journal, and then from a snapshot."""
    attempts = Attempts({
        "restart with a million locks in the journal": (2, "s"),
        "restart with a million locks in a snapshot": (2, "s"),
    })
    while not attempts.over():
        with measured.MeasuredServer("--appendonly", "yes", "--auto-aof-rewrite-percentage", "0") as server:
            control = Connection(server.port)
            take_locks(control, control.ask("SCRIPT", "LOAD", ACQUIRE), range(MILLION))
            from_log = server.restart()
            control = Connection(server.port)
            all_of("locks held after a restart from the journal", control.ask("DBSIZE"), MILLION, "locks")
            control.ask("BGREWRITEAOF")
            wait_until("the snapshot is written",
                       lambda: b"aof_rewrite_in_progress:0" in control.ask("INFO", "persistence"), 30)
            from_snapshot = server.restart()
            control = Connection(server.port)
            all_of("locks held after a restart from a snapshot", control.ask("DBSIZE"), MILLION, "locks")
            attempts.add(from_log, from_snapshot)
    attempts.report()


def take_locks(control, sha, numbers):
    batch, reply = 32, b"$-1\r\n"
    head = encode("EVALSHA", sha, 1, "lock:%012d").replace(b"*4", b"*6").replace(b"$10", b"$17")
    form = head + encode(30 * 60 * 1000, OWNER)[len(b"*2\r\n") :]
    for first in range(numbers.start, numbers.stop, batch):
        requests = b"".join([form % n for n in range(first, first + batch)])
        if control.pour(requests, batch * len(reply)) != reply * batch:
            raise RuntimeError("a lock was not free")


def idle(server):
    """Measures the CPU time of an idle server with a million keys that will expire later."""
    # More attempts, because the server looks for slow holds until ten seconds after the last lock was taken.
    attempts = Attempts({"CPU time in two idle seconds, with a million TTLs": (2, "ticks")}, most=2 * ATTEMPTS)
    while not attempts.over():
        time.sleep(0.5)
        ticks = server.cpu_ticks()
        time.sleep(2)
        attempts.add(server.cpu_ticks() - ticks)
    attempts.report()

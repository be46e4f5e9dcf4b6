"""A bad deploy of a shop, and what the dashboard must say about it five minutes after the rollback.

The deploy adds a slow caller to `stock:7`, on which checkouts then give up, and makes all holds of `orders:N` longer.
120 other locks are held for long on purpose. The clients work for a moment in each minute, and then the clock of the
server jumps to the next one.
"""

import itertools
import json
import re
import runpy
import subprocess
import tempfile
import time
import uuid
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from pathlib import Path
from types import SimpleNamespace
from unittest import mock

from lib.resp import encode, fields
from lib.waiting import wait_until

HERE = Path(__file__).resolve().parent
CLOCKS = runpy.run_path(str(HERE.parent / "cluster" / "clocks.py"))
MINUTES = ["good"] * 12 + ["bad"] * 4 + ["good"] * 5
MINUTE_MS = 60_000
DAY_MS = 86_400_000
# The share of the callers that gave up by which the server may err, plus two. A library says when it leaves, but
# its grant may just be on the way. Redisson leaves without a word, and its next call can look like the same wait.
TOLERANCE = {"library": 0.02, "Redisson": 1 / 3}


@contextmanager
def server_clock():
    with tempfile.TemporaryDirectory() as folder:
        clocks = CLOCKS["Clocks"](f"{folder}/settings")

        def jump(ms):
            version, real_ns, shown_ns, *rest = clocks.settings
            clocks.settings = (version, real_ns, shown_ns + ms * 1_000_000, *rest)
            clocks.change(1.0, 0.0)

        yield SimpleNamespace(environment=clocks.environment(CLOCKS["build"](folder)), jump=jump)


@contextmanager
def python_shop(server):
    """Yields a function that runs a minute, and returns what the clients saw. Shop.java does the same with Redisson."""
    import holdfast_lock
    orders = itertools.count()

    def call(key, name, hold_s, wait_s):
        try:
            with locks.lock(key, wait=wait_s, name=name):
                time.sleep(hold_s)
        except holdfast_lock.LockBusy:
            return f"{key.partition(':')[0]} {'gave-up' if wait_s else 'refused'}"
        return f"{key.partition(':')[0]} granted"

    def run_minute(kind):
        is_bad = kind == "bad"
        restock = pool.submit(lambda: [call("stock:7", "restock", 0.9, 60) for _ in range(2 * is_bad)])

        def checkout(nth):
            seen = [call(f"stock:{10 + nth}", "checkout", 0.01, 60)]
            while len(seen) < 2 or not restock.done():
                seen.append(call("stock:7", "checkout", 0.01, 0.6 if is_bad else 60))
            return seen

        def pay(_):
            return [call(f"orders:{next(orders)}", "pay", 0.4 if is_bad else 0.03, 60) for _ in range(3)]

        work = [pool.map(checkout, range(6)), pool.map(pay, range(4)), [[call("report:daily", "report", 0, 0)]]]
        return Counter(itertools.chain(restock.result(), *itertools.chain(*work)))

    with (mock.patch("socket.gethostname", return_value="web-3"), ThreadPoolExecutor(11) as pool,
          holdfast_lock.connect(f"redis://{server.address}", timeout=30) as locks):
        yield run_minute


@contextmanager
def redisson_shop(server, jars):
    java = ["java", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-cp", jars, HERE / "Shop.java", str(server.port)]
    with subprocess.Popen(java, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True, bufsize=1) as jvm:
        assert "started\n" in jvm.stdout

        def run_minute(kind):
            print(kind, file=jvm.stdin)
            return Counter(json.loads(jvm.stdout.readline()))

        yield run_minute


def replay(server, clock, run_minute, minutes=MINUTES):
    """Returns what the clients saw, and the times of the deploy and the rollback."""
    counts, starts = Counter(), []

    def now_ms():
        return fields(other.ask("LOCKS", "STATS"))["now"]

    def has_counted_all():
        found = fields(fields(other.ask("LOCKS", "STATS", "MATCH", "report:*"))["found"][0])
        return found["refused"] >= counts["report refused"] and not other.ask("LOCKS", "LIST", "MATCH", "stock:*")

    with ExitStack() as stack:
        other = stack.enter_context(server.connect())
        for key in ("report:daily", *(f"partition:{nth}" for nth in range(120))):
            other.ask("LOCK", key, "indexer-1", "PX", DAY_MS)
        for nth in range(10):
            standby = stack.enter_context(server.connect())
            standby.socket.sendall(encode("LOCK", f"partition:{nth}", "indexer-2", "PX", DAY_MS, "BLOCK", 0))
        for kind in minutes:
            # The timer of the server sleeps in real time. This deadline wakes it after the jump.
            other.ask("SET", "alarm", 1, "PX", 20)
            clock.jump(MINUTE_MS - now_ms() % MINUTE_MS)
            wait_until("all callers are counted", has_counted_all)
            starts.append(now_ms() // MINUTE_MS * MINUTE_MS)
            for key in (f"invoice:{uuid.uuid4()}", f"lock:login:user{len(starts)}@example.com"):
                other.ask("SET", key, "host-3", "NX", "PX", 30_000)
                other.ask("DEL", key)
            counts += run_minute(kind)
            if kind == "bad":
                # The server notices a silent departure after a second, and must do so in this minute.
                wait_until("all callers are counted", has_counted_all)
        wait_until("all callers are counted", has_counted_all)
        # Closing the standbys would end their waits.
        server.standbys = stack.pop_all()
    return SimpleNamespace(counts=counts, deploy=starts[minutes.index("bad")], rollback=starts[-5])


def check_first_screen(window, seen, is_redisson):
    hot = window.page.locator(".hot")
    assert re.search(r"stock:\*.* gave up.*orders:\*.*Holds took", hot.inner_text(), re.DOTALL), hot.inner_text()
    bottom = hot.evaluate("it => it.getBoundingClientRect().bottom")
    assert bottom <= window.page.viewport_size["height"], "it needs no scrolling"

    hot.get_by_role("link", name="stock:*").click()
    window.sees("Data since")
    rows = [re.sub(r"\s+", " ", text) for text in window.page.locator("tbody tr").all_inner_texts()]
    stats = window.page.evaluate("fetch('stats').then(response => response.json())")
    names = {one["name"]: one for one in stats["found"]}
    assert set(names) == {"stock:*", "orders:*", "partition:*", "report:daily", "invoice:*", "lock:login:*"}, names
    stock, gave_up = names["stock:*"], seen.counts["stock gave-up"]
    print(f"  gave up: {gave_up} at the clients, {stock['gave-up']} on the dashboard;",
          f"granted: {seen.counts['stock granted']} and {stock['granted']}")
    slack = 2 + TOLERANCE["Redisson" if is_redisson else "library"] * gave_up
    assert gave_up >= 20 and abs(stock["gave-up"] - gave_up) <= slack, (stock["gave-up"], gave_up)
    assert 0 <= stock["granted"] - seen.counts["stock granted"] <= (0 if is_redisson else slack), stock["granted"]
    assert names["orders:*"]["granted"] == seen.counts["orders granted"] and not names["orders:*"]["gave-up"]
    assert [names["report:daily"][field] for field in ("refused", "gave-up", "waiters")] == [len(MINUTES), 0, 0]

    deploy, rollback = (time.strftime("%H:%M", time.localtime(ms / 1000)) for ms in (seen.deploy, seen.rollback))
    assert rows[0].startswith("stock:* busiest: stock:7"), rows
    during = sum(minute["gave-up"] for minute in stock["minutes"] if seen.deploy <= minute["at"] < seen.rollback)
    assert rows[1].startswith(f"{deploy} to {rollback}: {during} of ") and abs(during - gave_up) <= slack, rows
    assert rows[1].endswith("Nobody is waiting now."), rows
    orders = next(nth for nth, row in enumerate(rows) if row.startswith("orders:*"))
    assert re.search(r"Holds took .* instead of ", rows[orders + 1]), rows
    assert window.page.locator("tbody tr:first-child .chart").first.locator(".failing").count() == MINUTES.count("bad")

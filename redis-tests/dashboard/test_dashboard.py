"""What the dashboard shows for each kind of lock and of trouble, and what a person can do there."""

import re
import subprocess
import threading
import time
import uuid
from contextlib import closing, contextmanager, suppress
from pathlib import Path

import pytest
import redis
from dashboard import incident
from dashboard.window import LEASE_MS, LIMIT_MS, PALE_TEXTS, PHONE, Window, load, open_page
from lib.jvm import redisson_class_path
from lib.nodes import Cluster
from lib.processes import free_port, running
from lib.resp import encode

HERE = Path(__file__).resolve().parent
# Measures the longest time in which the page could not react to a click.
MEASURE_STALLS = """() => {
  let last = performance.now();
  window.stall = 0;
  setInterval(() => {
    const now = performance.now();
    window.stall = Math.max(window.stall, now - last);
    last = now;
  }, 10);
}"""
BAR_STARTS = "[...document.querySelectorAll('.track i:not(.wait)')].map(bar => bar.offsetLeft)"


@pytest.fixture
def redisson():
    return redisson_class_path()


@pytest.mark.gate
def test_locks_and_their_waiters_appear_without_a_reload(browser):
    with open_page(browser) as window:
        window.sees("No known lock is held.")
        window.lock("orders:42", "worker-1")
        window.sees("orders:42")
        row = window.row("orders:42")
        assert "worker-1" in row.inner_text() and "billing" in row.inner_text(), row.inner_text()
        window.wait_for_lock("orders:42", "worker-2")
        row.get_by_role("button", name="1", exact=True).click()
        window.sees("worker-2 (shipping, 127.0.0.1:")
        window.picture("waiters")
        window.ask("UNLOCK", "orders:42", "worker-1")
        window.row("orders:42").filter(has_text="shipping").wait_for()


@contextmanager
def waiting_threads(lock, count):
    """Threads that try to take a lock of redis-py, which `lock` returns, until the block ends."""
    done = threading.Event()

    def wait():
        own, token = lock(), uuid.uuid4().hex
        while not done.is_set() and not own.acquire(blocking_timeout=1, token=token):
            pass

    threads = [threading.Thread(target=wait, daemon=True) for _ in range(count)]
    for thread in threads:
        thread.start()
    try:
        yield
    finally:
        done.set()
        for thread in threads:
            thread.join()


def test_the_example_of_the_manual_is_found_and_is_listed_while_others_wait(browser):
    with open_page(browser) as window:
        client = redis.Redis(port=window.server.port)
        client.set("blocklist:10.0.0.9", 1, ex=900)
        with client.lock("orders:42", timeout=30, blocking_timeout=5) as lock:
            window.search("orders")
            window.sees("orders:42")
            window.search("")
            window.sees("No known lock is held.")
            lock.extend(600, replace_ttl=True)
            with waiting_threads(lambda: client.lock("orders:42", timeout=30), 4):
                window.sees("1 known lock held, 4 owners waiting")
                window.shows_rows(1)
                window.picture("redis-py with waiters")
            window.sees("No known lock is held.")
        window.select("History")
        window.row("orders:42").filter(has_text="released").wait_for()


def test_the_default_lock_of_redis_py_never_expires_and_can_be_released(browser):
    with open_page(browser, "--appendonly", "yes") as window:
        assert redis.Redis(port=window.server.port).lock("lock:no-timeout").acquire()
        window.server.kill()
        window.server.start()
        window.row("lock:no-timeout").filter(has_text="never expires").wait_for()
        window.assert_readable("never expires")
        window.ask_to_release("lock:no-timeout")
        window.answer("Release now", "Released lock:no-timeout.")
        window.select("History")
        window.row("lock:no-timeout").filter(has_text="forced").filter(has_text="default (http-release, ").wait_for()


def test_a_deadlock_of_redisson_is_named_and_all_its_waits_are_shown(browser, redisson):
    with open_page(browser) as window:
        java = ["java", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-cp", redisson, HERE / "Stuck.java"]
        with subprocess.Popen([*java, str(window.server.port)], stdin=subprocess.PIPE, stdout=subprocess.PIPE) as jvm:
            assert b"started\n" in jvm.stdout
            window.sees("Probable deadlock")
            steps = sorted(window.page.locator(".cycle li").all_inner_texts(), key=lambda step: "(shipping, " in step)
            assert "(billing, 127.0.0.1:" in steps[0] and "for account:2, held by" in steps[0], steps
            assert "(shipping, 127.0.0.1:" in steps[1] and "for account:1, held by" in steps[1], steps
            for key, kind in (("printers", "semaphore"), ("warm-up", "latch"), ("seats", "group of locks")):
                window.row(key).filter(has_text=kind).get_by_role("button", name="1", exact=True).wait_for()
            window.assert_readable("deadlock of Redisson")
            window.ask_to_release("account:1")
            window.answer("Release now", "Released")
            window.page.get_by_text("Probable deadlock").wait_for(state="hidden")
            window.select("History")
            for key, end, count in (("prices", "released", 2), ("report", "released", 1), ("import", "forced", 1)):
                window.row(key).first.wait_for()
                assert window.row(key).filter(has_text=end).count() == count == window.row(key).count(), key
            window.assert_readable("history of Redisson")


def fill_with_locks(window):
    """A lock with holders, a queue and earlier holds, a shared lock, a lock without a lease, and a deadlock."""
    first, second = window.client("billing"), window.client("shipping")
    first.ask("LOCK", "orders:42", "worker-1", "PX", LEASE_MS)
    second.socket.sendall(encode("LOCK", "orders:42", "worker-2", "PX", 700, "BLOCK", 0))
    time.sleep(1.2)
    first.ask("UNLOCK", "orders:42", "worker-1")
    first.ask("LOCK", "orders:42", "worker-3", "PX", LEASE_MS, "BLOCK", 0)
    time.sleep(0.5)
    window.client("on-call").ask("DEL", "orders:42")
    window.lock("orders:42", "worker-4")
    for owner in ("worker-5", "worker-6"):
        window.wait_for_lock("orders:42", owner)
    for owner in ("report-1", "report-2"):
        window.client("reports").ask("LOCK", "prices", owner, "PX", 30 * 60_000, "SHARED")
    window.client("cron").ask("SETNX", "lock:backup", "host-3")
    window.lock("account:1", "transfer-a")
    window.lock("account:2", "transfer-b", client="shipping")
    window.wait_for_lock("account:2", "transfer-a", client="billing")
    window.wait_for_lock("account:1", "transfer-b")


def test_a_lock_shows_its_holders_its_queue_and_its_timeline(browser):
    for name, context in (("light", {}), ("dark", {"color_scheme": "dark"}), ("phone", PHONE)):
        with open_page(browser, **context) as window:
            fill_with_locks(window)
            window.sees("Probable deadlock")
            details = window.open_details("orders:42")
            details.get_by_text("worker-6 (shipping, ").wait_for()
            details.locator(".holds").wait_for()
            holds = details.locator(".holds li").all_inner_texts()
            ends = ("forced by the user default (on-call", "expired", "released")
            for hold, owner, end in zip(holds, (3, 2, 1), ends, strict=False):
                assert f"worker-{owner}" in hold and end in hold, holds
            starts = window.page.evaluate(BAR_STARTS)
            assert len(starts) == 3 and starts[0] > starts[1] > starts[2], starts
            window.assert_readable(f"details {name}")
            window.select("History")
            window.sees("Taken at" if name != "phone" else "forced")
            window.assert_readable(f"history {name}")


def test_one_holder_of_a_shared_lock_is_released(browser):
    with open_page(browser) as window:
        for owner in ("report-1", "report-2"):
            window.client("reports").ask("LOCK", "prices", owner, "PX", LEASE_MS, "SHARED")
        window.sees("report-1 and 1 other")
        window.shows_rows(1)
        details = window.open_details("prices")
        details.locator("li").filter(has_text="report-2").get_by_role("button", name="Release").click()
        window.answer("Release now", "Released")
        details.locator(".holds li").filter(has_text="report-2").filter(has_text="forced").wait_for()
        window.assert_readable("shared")
        assert window.ask("HEXISTS", "prices", "report-1") and not window.ask("HEXISTS", "prices", "report-2")


def test_each_node_of_a_cluster_shows_the_locks_and_totals_of_each_leader(browser):
    cluster, ports = Cluster(), [free_port() for _ in range(3)]
    for node, http in zip(cluster.nodes, ports, strict=True):
        node.options += ["--http-port", http]
    with cluster, browser.new_context() as context:
        page = context.new_page()
        page.set_default_timeout(LIMIT_MS)
        for http in ports:
            subprocess.run(["curl", "-sf", "-o/dev/null", "--retry", "30", "--retry-delay", "1", "--retry-all-errors",
                            f"http://127.0.0.1:{http}/readyz"], check=True)
        window = Window(page, cluster.nodes[0])
        window.ask("SET", "lock:job", "worker-1", "NX")
        window.lock("orders:42", "worker-1")
        window.wait_for_lock("orders:42", "worker-2")
        for http in ports:
            load(page, f"http://127.0.0.1:{http}/#age")
            window.sees("2 known locks held, 1 owner waiting")
        window.ask("SET", "blocklist:10.0.0.9", 1, "EX", 900)
        cluster.nodes[0].manage("FAILOVER")
        page.reload()
        window.row("lock:job").filter(has_text="127.0.0.1:").filter(has_text="never expires").wait_for()
        window.row("orders:42").filter(has_text="billing").wait_for()
        window.sees("2 known locks held, 1 owner waiting")


def test_a_search_finds_keys(browser):
    with open_page(browser) as window:
        for key in ("orders:1", "orders:2", "invoices:1"):
            window.show_lock(key, "worker-1")
        window.sees("invoices:1")
        for typed, expected in (("orders", 2), ("ices:1", 1), ("orders:[2-9]", 1), ("*:1", 2), ("", 3)):
            window.search(typed)
            window.shows_rows(expected)
        window.search("none")
        window.sees("No key matches “none”.")


def test_a_search_finds_owners_and_clients(browser):
    with open_page(browser) as window:
        window.lock("orders:1", "worker-1")
        window.lock("orders:2", "worker-2", client="shipping")
        for field, typed, key in (("owner", "er-1", "orders:1"), ("client", "ship", "orders:2")):
            window.search("none", field)
            window.sees(f"No {field} matches “none”.")
            window.search(typed, field)
            window.sees(key)
            window.shows_rows(1)


def test_locks_in_other_formats_are_shown_and_released_with_a_password_in_the_url(browser):
    with open_page(browser) as window:
        client = window.client("shop")
        symfony = ("ZADD", "invoice", 1, "q83vEjRWeJCrze8SNFZ4kKvN7xI0VniQq83vEjRWeJA=", 1, "__write__")
        for request in (symfony, ("HSET", "lock:stock", "node7-thread3", 2), ("SADD", "lock:readers", "a")):
            client.ask(*request)
            client.ask("PEXPIRE", request[1], LEASE_MS)
        client.ask("CONFIG", "SET", "requirepass", "secret")
        window.page.goto(window.page.url.replace("://", "://default:secret@"))
        window.row("lock:readers").filter(has_text="unknown format").filter(has_text="shop").wait_for()
        window.assert_readable("other formats")
        for key in ("invoice", "lock:stock", "lock:readers"):
            window.ask_to_release(key)
            window.answer("Release now", f"Released {key}.")
            assert not client.ask("EXISTS", key)
        window.select("History")
        window.row("invoice").filter(has_text="q83vEjRW").filter(has_text="forced").wait_for()


def test_a_reader_and_a_group_of_redisson_are_released(browser):
    first, second = (f"5b7c0c4e-9c5a-4f6e-8a3d-0f1e2d3c4b5a:{thread}" for thread in (1, 2))
    with open_page(browser) as window:
        client = window.client("shop")
        client.ask("HSET", "prices", "mode", "read", first, 1, second, 1)
        for reader in (first, second):
            client.ask("SET", f"{{prices}}:{reader}:rwlock_timeout:1", 1, "PX", LEASE_MS)
        client.ask("HSET", "seats", "12A", first, f"12A:{first}:lock_count", 1,
                   f"12A:{first}:expire_time", int(time.time() * 1000) + LEASE_MS)
        client.ask("HSET", "lock:fields", "worker", 1)
        client.ask("HPEXPIRE", "lock:fields", LEASE_MS, "FIELDS", 1, "worker")
        for key in ("prices", "seats", "lock:fields"):
            client.ask("PEXPIRE", key, LEASE_MS)

        window.open_details("prices").get_by_role("button", name="Release").first.click()
        window.answer("Release now", f"Released the hold of {first} on prices.")
        assert client.ask("HKEYS", "prices") == [b"mode", second.encode()]
        for key, what in (("seats", f"the hold of {first} on seats"), ("lock:fields", "lock:fields")):
            window.ask_to_release(key)
            window.answer("Release now", f"Released {what}.")
        assert not client.ask("EXISTS", "seats", "lock:fields")


def test_the_page_names_the_redis_that_the_server_follows(browser):
    with open_page(browser) as window:
        port = free_port()
        window.ask("REPLICAOF", "127.0.0.1", port)
        window.sees(f"is replicating from the Redis server at 127.0.0.1:{port}, and refuses all locks")
        window.assert_readable("following")


def test_a_lock_is_released_after_a_question(browser):
    with open_page(browser) as window:
        window.show_lock("orders:42", "worker-1")
        assert "worker-1 (billing, 127.0.0.1:" in window.ask_to_release("orders:42")
        window.cancel()
        assert window.ask("EXISTS", "orders:42"), "Cancel keeps the lock"
        window.ask_to_release("orders:42")
        window.answer("Release now", "Released orders:42.")
        assert not window.ask("EXISTS", "orders:42")


def test_a_lease_is_revoked_and_its_holder_is_told_before_the_next_one_enters(browser):
    import holdfast_lock
    with open_page(browser) as window, holdfast_lock.connect(f"redis://{window.server.address}") as locks:
        held = locks.lock("orders:42", ttl=9, name="restock").acquire()
        window.wait_for_lock("orders:42", "worker-2")
        assert "“Revoke” is the safe way." in window.ask_to_release("orders:42")
        window.assert_readable("revoke")
        window.answer("Revoke", "Revoked orders:42. The next owner can get the lock in")
        assert held.lost.wait(LIMIT_MS / 1000)
        window.row("orders:42").filter(has_text="shipping").wait_for()
        window.select("History")
        window.row("restock").filter(has_text="revoked").filter(has_text="by the user default").wait_for()


def test_the_question_offers_no_revocation_where_it_cannot_help(browser):
    with open_page(browser) as window:
        window.client("cron").ask("SET", "lock:backup", "host-3", "NX", "PX", LEASE_MS)
        window.client("cron").ask("LOCK", "report", "host-4", "SESSION")
        window.lock("orders:42", f"web-3:881:{uuid.uuid4().hex} restock")
        window.ask_to_release("orders:42")
        window.answer("Revoke", "Revoked")
        window.row("orders:42").filter(has_text="… restock (revoked)").wait_for()
        for key, advice in (("lock:backup", "is not notified, so stop it first"),
                            ("report", "is not notified, so stop it first"), ("orders:42", "already revoked")):
            question = window.ask_to_release(key)
            assert advice in question and "Revoke" not in question, question
            window.cancel()


def test_a_user_without_the_statistics_gets_the_locks(browser):
    with open_page(browser) as window:
        window.lock("orders:42", "worker-1")
        window.ask("ACL", "SETUSER", "default", "-locks|stats")
        window.page.reload()
        window.sees("worker-1")
        window.select("By name")
        window.sees("NOPERM")


def replay_incident(browser, name, shop):
    with incident.server_clock() as clock, open_page(browser, environment=clock.environment) as window:
        with shop(window.server) as run_minute:
            seen = incident.replay(window.server, clock, run_minute)
        window.page.reload()
        incident.check_first_screen(window, seen, is_redisson=name == "Redisson")
        window.assert_readable(f"incident with {name}")
        details = window.open_details("busiest: stock:7")
        owner = r".*127\.0\.0\.1:\d" if name == "Redisson" else "web-3:.*… restock"
        details.get_by_text(re.compile(f"The longest hold took .*: stock:7 by {owner}")).wait_for()
        details.locator(".holds li").filter(has_text="stock:").first.wait_for()
        window.assert_readable(f"incident with {name}, details")
        window.page.set_viewport_size(PHONE["viewport"])
        window.page.emulate_media(color_scheme="dark")
        window.assert_readable(f"incident with {name}, on a phone")
        window.lock("stock:7", "worker-1")
        details.get_by_role("link", name="stock:7").click()
        window.row("stock:7").filter(has_text="worker-1").get_by_role("button", name="Release").wait_for()
        window.page.go_back()
        details.get_by_role("link", name="Full history").click()
        window.row("stock:7").filter(has_text="released").first.wait_for()


def test_the_first_screen_explains_an_incident_with_the_library(browser):
    replay_incident(browser, "the library", incident.python_shop)


def test_the_first_screen_explains_an_incident_with_redisson(browser, redisson):
    replay_incident(browser, "Redisson", lambda server: incident.redisson_shop(server, redisson))


def test_the_first_screen_begins_with_what_is_wrong(browser, redisson):
    with open_page(browser, "--lock-log-slower-than", "4000") as window:
        leak = ["java", "-XX:TieredStopAtLevel=1", "-cp", redisson, HERE / "Leak.java", window.server.port]
        with running(leak, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL) as java:
            assert java.stdout.readline() == b"leaked\n"
            slow, second, cron, shop = (redis.Redis(port=window.server.port, client_name=name)
                                        for name in ("billing-1", "billing-2", "cron", "shop"))
            assert cron.lock("lock:nightly-export").acquire()
            first = slow.lock("invoice:1042", timeout=2)
            assert first.acquire()
            with second.lock("invoice:1042", timeout=60):
                for _ in range(6):
                    with shop.lock("lock:stock:7", timeout=60):
                        assert not shop.lock("lock:stock:7").acquire(blocking_timeout=0.35)
                    for client in (shop, cron):
                        client.pipeline().set("rate:17", 0, nx=True, ex=600).incr("rate:17").execute()
                with suppress(redis.exceptions.LockNotOwnedError):
                    first.release()
            bottoms = []
            for text in ("Overlap of", "billing-2", "hold count 2, 3 waiting", "never expires", "callers gave up"):
                window.sees(text)
            for selector in (".overlap", ".stuck", ".hot"):
                bottoms.append(window.page.locator(selector).evaluate("it => it.getBoundingClientRect().bottom"))
            assert bottoms == sorted(bottoms) and bottoms[-1] <= window.page.viewport_size["height"], bottoms
            assert "rate:" not in window.page.locator("main").inner_text()
            window.assert_readable("problems")
            window.page.set_viewport_size(PHONE["viewport"])
            window.page.emulate_media(color_scheme="dark")
            window.assert_readable("problems on a phone")
            window.page.locator(".overlap").get_by_role("link").click()
            window.row("billing-1").filter(has_text="overlap").filter(has_text="returned after").wait_for()


def test_an_hour_of_traffic_fills_the_charts(browser):
    """The picture of this test is docs/page.png."""
    minutes = ["good"] * 47 + ["bad"] * 8 + ["good"] * 5
    viewport = {"width": 1280, "height": 842}
    with (incident.server_clock() as clock,
          open_page(browser, environment=clock.environment, viewport=viewport) as window):
        slow, second, cron = (redis.Redis(port=window.server.port, client_name=name)
                              for name in ("billing-1", "billing-2", "cron"))
        assert cron.lock("lock:nightly-export").acquire()
        with incident.python_shop(window.server) as run_minute:
            incident.replay(window.server, clock, run_minute, minutes)

        first = slow.lock("invoice:1042", timeout=2)
        assert first.acquire()
        with second.lock("invoice:1042", timeout=60):
            time.sleep(2)
            with pytest.raises(redis.exceptions.LockNotOwnedError):
                first.release()

        window.page.reload()
        for text in ("Overlap of", "never expires", "callers gave up"):
            window.sees(text)
        window.picture("page", full_page=False)
        window.select("By name")
        chart = window.row("busiest: stock:7").locator(".chart").first
        chart.wait_for()
        assert chart.locator(".failing").count() == minutes.count("bad")
        window.picture("an hour by name")


def test_overlap_offers_the_watchdog(browser):
    with open_page(browser) as window:
        slow = window.client("slow")
        assert slow.ask("SET", "cart:1", "owner-a", "NX", "PX", 1)
        assert slow.ask("LOCK", "cart:1", "owner-b", "PX", LEASE_MS, "BLOCK", 0)
        assert not slow.ask("UNLOCK", "cart:1", "owner-a")
        window.sees("redis-cli CONFIG SET lock-watchdog 'cart:* 1m'")
        window.sees("such as a throttle")
        window.assert_readable("watchdog offer")


def test_first_view_shows_extended_locks_and_why_an_extension_ended(browser):
    with open_page(browser) as window:
        window.ask("CONFIG", "SET", "lock-watchdog", "cart:* 5m stock:* 100ms")
        slow = window.client("slow")
        for key in ("cart:1", "cart:2", "stock:1"):
            assert slow.ask("SET", key, "owner-a", "NX", "PX", 1)
        assert slow.ask("LOCK", "stock:1", "owner-b", "PX", LEASE_MS, "BLOCK", 0)
        assert not slow.ask("UNLOCK", "stock:1", "owner-a")

        window.page.locator(".extended").filter(has_text="cart:").filter(has_text="up to 4 min").wait_for()
        window.sees("it reached the maximum of its rule")
        window.assert_readable("extensions")


def test_extended_lock_is_past_its_lease(browser):
    with open_page(browser) as window:
        window.ask("CONFIG", "SET", "lock-watchdog", "cart:* 5m")
        assert window.client("slow").ask("SET", "cart:1", "owner-a", "NX", "PX", 1)
        window.row("cart:1").filter(has_text="past its lease").wait_for()
        window.assert_readable("extended lock")


def test_each_name_with_an_overlap_is_named_and_likely_locks_come_last(browser):
    with open_page(browser) as window:
        pool = window.client("pool")
        for key in ("cart:1", "stock:1", "invoice:1", b"\xac\xed\0\x05t\0\x05pay:1"):
            assert pool.ask("LOCK", key, "thread-1", "PX", 1)
            assert pool.ask("LOCK", key, "thread-2", "PX", LEASE_MS, "BLOCK", 0)
            assert not pool.ask("UNLOCK", key, "thread-1")
        window.lock("calm:1", "worker")
        for nth in range(20):
            assert pool.ask("SET", f"unread:{nth}", 3, "NX", "EX", 300) and pool.ask("DEL", f"unread:{nth}")

        for text in ("And overlaps on 2 more names: stock:*, cart:*", "thread-1 (pool", "thread-2 (pool"):
            window.sees(text)
        window.assert_readable("more overlaps")
        window.select("By name")
        window.sees("add a pattern for it to the option lock-names")
        assert "likely a lock" in window.page.locator("tbody tr").last.inner_text()
        window.page.go_back()
        window.page.get_by_role("link", name="pay:1 (Java-serialized)").click()
        window.row("thread-1").filter(has_text="returned after").wait_for()


@pytest.mark.parametrize("next_owner", ["worker-2", "worker-1"])
def test_a_lock_that_has_changed_hands_stays(browser, next_owner):
    with open_page(browser) as window:
        window.show_lock("orders:42", "worker-1")
        window.ask_to_release("orders:42")
        window.ask("UNLOCK", "orders:42", "worker-1")
        window.lock("orders:42", next_owner)
        window.answer("Release now", "Nothing was released. This hold has ended")
        assert window.ask("HEXISTS", "orders:42", next_owner)


def test_a_question_from_before_a_restart_revokes_nothing(browser):
    with open_page(browser, "--appendonly", "yes") as window:
        window.show_lock("orders:42", "worker-1")
        window.ask_to_release("orders:42")
        window.server.kill()
        window.server.start()
        window.answer("Revoke", "Nothing was revoked. The server has restarted")
        assert window.ask("HEXISTS", "orders:42", "worker-1")


def test_a_user_needs_the_right_to_release(browser):
    with open_page(browser, http_credentials={"username": "viewer", "password": "secret"}) as window:
        window.show_lock("orders:42", "worker-1")
        administrator = window.client("administrator")
        viewer = "viewer on >secret ~* +select +locks|list +locks|slow +locks|get"
        administrator.ask("ACL", "SETUSER", *viewer.split())
        # Now the browser must log in.
        administrator.ask("CONFIG", "SET", "requirepass", "other")
        window.page.reload()
        window.ask_to_release("orders:42")
        window.answer("Release now", "Nothing was released. NOPERM")
        assert administrator.ask("EXISTS", "orders:42")


def test_a_phone_shows_everything(browser):
    with open_page(browser, "--lock-log-slower-than", "1", **PHONE) as window:
        window.show_lock("a-service-with-a-long-name:customers:20261223-0042:invoices", f"{uuid.uuid4()}:1")
        for tab in ("By name", "Slow", "Most waiters", "Holders"):
            window.page.get_by_role("link", name=tab).tap()
            window.sees("a-service-with-a-long-name")
            window.picture(f"phone {tab}")
            width = window.page.evaluate("document.documentElement.scrollWidth")
            assert width <= PHONE["viewport"]["width"], f"{tab}: {width} pixels wide"
        window.row("a-service").get_by_role("button", name="Release").tap()
        window.page.get_by_role("button", name="Release now").tap()
        window.sees("Released a-service")


def test_all_texts_can_be_read_in_the_dark_and_in_the_light(browser):
    for scheme in ("light", "dark"):
        with open_page(browser, "--lock-log-slower-than", "1", color_scheme=scheme) as window:
            window.show_lock("orders:42", "worker-1")
            window.sees("orders:42")
            window.picture(scheme)
            assert not (pale := window.page.evaluate(PALE_TEXTS)), pale
            window.ask_to_release("orders:42")
            window.picture(f"{scheme} question")
            assert not (pale := window.page.evaluate(PALE_TEXTS)), pale


@pytest.mark.idle
def test_a_hundred_thousand_locks_do_not_slow_the_page_down(browser):
    with open_page(browser) as window:
        window.page.evaluate(MEASURE_STALLS)
        window.ask("EVAL", "for i = 1, 1e5 do redis.call('SET', 'lock:' .. i, 'worker-' .. i, 'PX', 1e8) end", 0)
        window.sees("100,000 known locks held")
        window.page.get_by_role("button", name="Show more").click()
        window.shows_rows(200)
        window.search("lock:77777")
        window.sees("worker-77777")
        stall = window.page.evaluate("window.stall")
        assert stall < 1000, f"the page did not react for {stall:.0f} ms"


def test_hostile_names_are_only_text(browser):
    names = {
        b"lock:<img src=x onerror=alert(1)>": "lock:<img src=x onerror=alert(1)>",
        b"lock:'\"`&amp;%00${1}\\": "lock:'\"`&amp;%00${1}\\",
        b"lock:\xff\x00\r\n": "lock:\\xff\\x00\\x0d\\x0a",
        "lock:\u202egnp.exe".encode(): "lock:\\u{202e}gnp.exe",
        "lock:订单:七".encode(): "lock:订单:七",
        "lock:é订🔒".encode() + b"\xed\xa0\x80\xe8": "lock:é订🔒\\xed\\xa0\\x80\\xe8",
        b"lock:" + b"\xfe" * 4000: "lock:\\xfe\\xfe",
    }
    with open_page(browser) as window:
        for key in names:
            window.lock(key, key, client="<script>alert(1)</script>")
            window.wait_for_lock(key, key + b"2")
        window.refresh()
        window.shows_rows(len(names))
        window.picture("hostile names")
        window.select("By name")
        window.sees("busiest: lock:<img src=x onerror=alert(1)>")
        window.select("Holders")
        for key, shown in names.items():
            window.row(shown).get_by_role("button", name="1", exact=True).click()
            window.row(shown).get_by_text("has waited").wait_for()
            window.ask_to_release(shown)
            window.answer("Release now", f"Released {shown}")
            assert window.ask("HEXISTS", key, key + b"2"), shown


def test_the_page_goes_on_after_a_restart(browser):
    with open_page(browser, "--appendonly", "yes") as window:
        window.lock("orders:42", "worker-1")
        window.sees("orders:42")
        window.server.kill()
        window.sees("The server is not responding.")
        window.picture("restart")
        assert window.row("orders:42").is_visible(), "the page still shows what it knew"
        window.server.start()
        window.page.get_by_text("Not up to date").wait_for(state="hidden")
        window.lock("orders:43", "worker-1")
        window.sees("orders:43")


def test_the_page_shows_the_nodes_also_without_a_majority(browser):
    cluster, port = Cluster(), free_port()
    last, *others = cluster.nodes
    last.options += ["--http-port", str(port)]
    with cluster, closing(browser.new_context()) as context:
        context.set_default_timeout(LIMIT_MS)
        window = Window(context.new_page(), last)
        window.lock("orders:42", "worker-1")
        load(window.page, f"http://127.0.0.1:{port}/#age")
        for text in ("healthy: 3 of 3 nodes reachable", "leader, version", "follower, lag", "orders:42"):
            window.sees(text)
        window.assert_readable("healthy cluster")
        others[0].kill()
        window.sees("degraded: 2 of 3 nodes reachable")
        assert others[0].address in window.page.locator(".cluster .unreachable").inner_text()
        window.assert_readable("one node lost")
        others[1].kill()
        window.page.reload()
        window.sees("This node has no leader: 1 of 3 nodes reachable.")
        window.page.get_by_role("heading", name="no leader: 1 of 3 nodes reachable").wait_for()
        assert window.page.locator(".cluster .unreachable").count() == 2
        window.assert_readable("no majority")
        window.page.set_viewport_size(PHONE["viewport"])
        window.page.emulate_media(color_scheme="dark")
        window.assert_readable("no majority on a phone")
        others[1].start(cluster.nodes)
        window.sees("orders:42")

"""The dashboard says only what it knows, and releases nothing by accident."""

import re
import subprocess
import time
import urllib.request
import uuid
from contextlib import closing
from pathlib import Path

from cluster.clocks import build
from dashboard.window import LEASE_MS, LIMIT_MS, PHONE, Window, load, open_page
from lib.jvm import redisson_class_path
from lib.nodes import Cluster
from lib.processes import free_port, running
from lib.resp import encode, fields
from lib.waiting import wait_for, wait_until

HERE = Path(__file__).resolve().parent


def stop_time(page):
    """Afterwards, time passes for the page only when the test says so. Needs `page.clock.install`."""
    page.clock.pause_at(page.evaluate("Date.now()") / 1000 + 5)


def run_until_visible(locator):
    """Lets the page draw, but almost no time pass."""
    wait_until(f"{locator} is visible", lambda: locator.page.clock.run_for(1) or locator.is_visible())


def redisson_program(name, *arguments):
    java = ["java", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-cp", redisson_class_path()]
    return running([*java, HERE / name, *arguments], stdin=subprocess.PIPE, stdout=subprocess.PIPE)


def hold_briefly(window, keys):
    client = window.client("shop")
    requests = [encode(*request) for nth, key in enumerate(keys)
                for request in (("LOCK", key, f"worker-{nth}", "PX", LEASE_MS), ("UNLOCK", key, f"worker-{nth}"))]
    client.socket.sendall(b"".join(requests))
    assert all(client.reply() for _ in requests)


def test_a_finger_that_keeps_tapping_releases_nothing(browser):
    with open_page(browser, **PHONE) as window:
        page = window.page
        page.clock.install()
        window.client("cron").ask("SET", "lock:backup", "host-3", "NX")
        release = window.row("lock:backup").get_by_role("button", name="Release")
        release.wait_for()
        stop_time(page)
        posts = []
        page.on("request", lambda request: request.method == "POST" and posts.append(request.url))

        release.tap(force=True)
        confirm = window.dialog.get_by_role("button", name="Release now")
        run_until_visible(confirm)
        for _ in range(5):
            confirm.tap(force=True)
            page.clock.run_for(400)
        assert confirm.is_disabled() and not posts and window.ask("EXISTS", "lock:backup")

        page.clock.resume()
        box = confirm.bounding_box()
        confirm.tap()
        window.sees("Released lock:backup.")
        page.touchscreen.tap(box["x"] + box["width"] / 2, box["y"] + box["height"] / 2)
        window.dialog.get_by_text("The lock is free now.").wait_for()
        assert len(posts) == 1 and not window.ask("EXISTS", "lock:backup")


def test_the_history_pages_back_through_all_holds(browser):
    with open_page(browser) as window:
        hold_briefly(window, ["stock:7"] * 1100)
        window.page.goto(window.page.url + "#history?key=stock:7")
        for count in (200, 500):
            window.page.get_by_role("button", name="Show more").click()
            window.shows_rows(count)
        owners = window.page.locator("td.owner").all_inner_texts()

        for shown in ("501 to 1,000 of 1,100", "1,001 to 1,100 of 1,100"):
            window.page.get_by_role("link", name="Older holds").last.click()
            window.sees(shown)
            owners += window.page.locator("td.owner").all_inner_texts()
            # The server forgets these holds, but the user is still reading them.
            hold_briefly(window, ["other"] * 5000)
            window.refresh()
        assert owners == [f"worker-{nth}" for nth in reversed(range(1100))]
        assert not window.page.get_by_role("link", name="Older holds").count()
        window.assert_readable("oldest page")


def test_the_history_says_since_when_it_is_complete(browser):
    def since():
        reply = window.ask("LOCKS", "HISTORY", "CURSOR", 0, "COUNT", 1)
        unix_ms = fields(reply)["since"]
        assert abs(unix_ms / 1000 - time.time()) < 600, unix_ms
        return window.page.evaluate("ms => new Date(ms).toLocaleTimeString('en-GB')", unix_ms)

    with open_page(browser, tab="#history") as window:
        started = since()
        window.sees(f"No known hold has ended since {started}.")
        hold_briefly(window, ["orders:42"])
        window.search("orders:42")
        window.row("orders:42").wait_for()

        wait_until("the server has forgotten", lambda: hold_briefly(window, ["other"] * 5000) or since() != started)
        window.sees(f"Complete since {since()} for the known locks that you may read. Earlier holds may be")
        window.sees(f"No known hold with the key “orders:42” has ended since {since()}.")
        window.assert_readable("forgotten history")


def test_each_overlap_shows_both_holders_and_the_remedy(browser):
    with open_page(browser) as window:
        for nth in range(3):
            first, second = window.client(f"slow-{nth}"), window.client(f"next-{nth}")
            assert first.ask("SET", f"cart:{nth}", f"owner-a{nth}", "NX", "PX", 1)
            assert second.ask("LOCK", f"cart:{nth}", f"owner-b{nth}", "PX", LEASE_MS, "BLOCK", 0)
            assert not first.ask("UNLOCK", f"cart:{nth}", f"owner-a{nth}")
        hold_briefly(window, ["cart:9"] * 600)

        window.page.get_by_role("link", name="3 overlaps on cart:*").click()
        window.row("with owner-b0").wait_for()
        window.shows_rows(3)
        details = window.open_details("cart:0")
        for text in ("owner-a0 (slow-0, 127.0.0.1:", "owner-b0 (next-0, 127.0.0.1:", "Renew the lease while the work"):
            details.get_by_text(text).wait_for()
        window.assert_readable("older overlap")
        window.page.set_viewport_size(PHONE["viewport"])
        window.assert_readable("older overlap on a phone")

        window.page.get_by_label("Only overlaps").click()
        window.shows_rows(50)


def test_an_alert_about_a_lock_of_redisson_leads_to_its_release(browser):
    key = f"order:{uuid.uuid4()}"
    with open_page(browser, "--lock-log-slower-than", "100") as window:
        def label():
            with urllib.request.urlopen(window.page.url.partition("#")[0] + "metrics") as metrics:
                return re.search(r'holdfast_stuck_lock_seconds\{.*key="(order:<[^"]*)"', metrics.read().decode())

        with redisson_program("Hanging.java", window.server.port, key) as jvm:
            assert b"hangs\n" in jvm.stdout
            window.lock(f"order:{uuid.uuid4()}", "bystander")
            wait_until("the metrics have the lock", label)
            hashed = label()[1]

            window.search(hashed)
            window.shows_rows(1)
            assert f"Release {key}?" in window.ask_to_release(key)
            window.answer("Release now", re.compile(r"The lock is now held by \S+ \(shipping, "))
            window.select("History")
            window.row(key).filter(has_text="forced").filter(has_text="billing").wait_for()
            window.select("By name")
            window.row("order:*").wait_for()
            window.shows_rows(1)

            # The only reader leaves, so the writer enters.
            window.select("Holders")
            window.search("prices")
            window.row("prices").filter(has_text="read lock").wait_for()
            window.ask_to_release("prices")
            window.answer("Release now", re.compile(r"The lock is now held by \S+:write \(shipping, "))


def test_holds_that_a_thread_of_redisson_has_forgotten_are_shown_as_such(browser):
    with open_page(browser, "--appendonly", "yes") as window:
        window.page.set_default_timeout(3 * LIMIT_MS)
        with redisson_program("Forgetful.java", window.server.port) as jvm:
            assert b"locked\n" in jvm.stdout
            window.server.kill()
            window.server.start()
            jvm.stdin.close()

            window.row("stock:after").filter(has_text="only reentered").wait_for()
            window.assert_readable("only reentered")
            question = window.ask_to_release("stock:after")
            assert "its thread has forgotten it" in question and "stop it first" not in question, question
            window.cancel()

            window.select("History")
            window.row("stock:before").filter(has_text="forgotten").filter(has_text="its own lease").wait_for()
            window.assert_readable("forgotten")


def test_a_single_server_says_that_its_disk_hangs(browser, tmp_path):
    mark = tmp_path / "hangs"
    environment = {"LD_PRELOAD": str(build(tmp_path, "hung_disk")), "HUNG_DISK": str(mark)}
    with open_page(browser, "--appendonly", "yes", environment=environment) as window:
        window.show_lock("orders:42", "worker-1")
        window.sees("orders:42")
        mark.touch()
        window.wait_for_lock("orders:43", "worker-2")
        for text in ("The disk hangs", "Not up to date"):
            window.sees(text)
        window.assert_readable("hung disk")

        mark.unlink()
        window.sees("orders:43")
        for text in ("The disk hangs", "Not up to date"):
            window.page.get_by_text(text).wait_for(state="hidden")


def test_the_outcome_knows_who_has_come_and_gone_since_the_question(browser):
    with open_page(browser) as window:
        readers = window.client("reports")
        for owner in ("reader-1", "reader-2"):
            assert readers.ask("LOCK", "prices", owner, "PX", LEASE_MS, "SHARED")
        assert readers.ask("LOCK", "stock", "reader-3", "PX", LEASE_MS, "SHARED")
        window.wait_for_lock("prices", "writer")

        window.open_details("prices").locator("li", has_text="reader-1").get_by_role("button", name="Release").click()
        window.dialog.get_by_role("button", name="Release now").wait_for()
        assert readers.ask("UNLOCK", "prices", "reader-2")
        outcome = window.answer("Release now", "The lock is now held by writer (shipping")
        assert "Released the hold of reader-1 on prices." in outcome and "other" not in outcome, outcome

        window.ask_to_release("stock")
        assert readers.ask("LOCK", "stock", "reader-4", "PX", LEASE_MS, "SHARED")
        outcome = window.answer("Release now", "The lock is now held by reader-4 (reports")
        assert "Released the hold of reader-3 on stock." in outcome and "next owner" not in outcome, outcome


def test_a_session_lock_has_no_time_left_and_no_renewal(browser):
    with open_page(browser) as window:
        assert window.client("cron").ask("LOCK", "report", "host-4", "SESSION")
        assert window.client("cron").ask("LOCK", "prices", "host-5", "SESSION", "SHARED")
        for key in ("report", "prices"):
            row = window.row(key).filter(has_text="ends with its session")
            assert not re.search("renewed|10 s\n", row.inner_text()), row.inner_text()
            window.open_details(key).get_by_text("until its session ends").wait_for()
        window.assert_readable("session locks")


def test_a_revoked_hold_counts_down_and_keeps_the_lock_until_its_lease_ends(browser):
    with open_page(browser) as window:
        window.page.clock.install()
        window.show_lock("orders:42", "worker-1")
        window.ask_to_release("orders:42")
        window.dialog.get_by_role("button", name="Revoke").click()
        window.dialog.get_by_text("The next owner can get the lock in 59 min").wait_for()
        window.page.clock.fast_forward("30:00")
        window.dialog.get_by_text("The next owner can get the lock in 29 min").wait_for()
        window.page.clock.fast_forward("30:00")
        window.dialog.get_by_text("Its lease has ended.").wait_for()
        window.dialog.get_by_role("button", name="Close").click()

        row = window.row("orders:42").filter(has_text="revoked, so it cannot be renewed")
        assert " ago" not in row.inner_text(), row.inner_text()
        window.select("History")
        window.row("orders:42").filter(has_text="still taken until").locator(".blocked").wait_for()
        window.assert_readable("revoked hold")


def test_a_refusal_stays_on_the_page_if_its_dialog_was_closed(browser):
    with open_page(browser) as window:
        for key in ("orders:1", "orders:2"):
            window.show_lock(key, "worker-1")
        window.ask("ACL", "SETUSER", "default", "-unlock")
        requests = []
        window.page.route("**/release", lambda route: requests.append(route))
        window.ask_to_release("orders:1")
        window.answer("Release now", "Waiting for the server")

        question = window.ask_to_release("orders:2")
        wait_until("the request is sent", lambda: window.page.evaluate("0") or requests)
        requests[0].continue_()
        refusal = window.page.locator(".banner").get_by_text("orders:1: Nothing was released. NOPERM")
        refusal.wait_for()
        assert window.dialog.inner_text() == question
        window.cancel()

        window.select("History")
        window.assert_readable("late refusal")
        refusal.get_by_role("button", name="Dismiss").click()
        refusal.wait_for(state="hidden")


def test_a_phone_shows_the_leader_and_no_health_beside_a_failure(browser):
    cluster, port = Cluster(), free_port()
    cluster.nodes[0].options += ["--http-port", str(port)]
    with cluster, closing(browser.new_context(**PHONE)) as context:
        context.set_default_timeout(LIMIT_MS)
        window = Window(context.new_page(), cluster.nodes[0])
        cluster.wait_for_followers()
        load(window.page, f"http://127.0.0.1:{port}/")
        window.sees("healthy: 3 of 3")
        cards = window.page.locator(".cluster li:visible")
        wait_until("only the leader is shown", lambda: [cluster.leader().address in text and "leader" in text
                                                        for text in cards.all_inner_texts()] == [True])
        window.assert_readable("leader on a phone")

        # The list hears of a failure before the line of health does.
        error = "CLUSTERDOWN The cluster is down (no leader: 1 of 3 nodes reachable)"
        window.page.route("**/locks?*", lambda route: route.fulfill(status=503, body=error))
        window.sees("This node had no leader at the last request.")
        assert not re.search("[Hh]ealthy|of 3", text := window.page.locator("main").inner_text()), text
        window.page.unroute("**/locks?*")
        window.sees("healthy: 3 of 3")


def test_a_search_finds_names_and_waiters(browser):
    with open_page(browser, tab="#names") as window:
        for key in ("orders:1", "invoices:1"):
            window.lock(key, "worker-1")
        window.wait_for_lock("orders:1", "worker-2")
        names = window.page.locator("td.key > bdi").all_inner_texts
        for typed, expected in (("voice", ["invoices:*"]), ("orders:42", ["orders:*"]), ("in*", ["invoices:*"])):
            window.search(typed)
            wait_for(expected, names)
        window.search("none")
        window.sees("No name matches “none”.")

        for field, typed in (("owner", "worker-2"), ("client", "shipping")):
            window.search("none", field)
            window.sees(f"No {field} matches “none”.")
            window.search(typed, field)
            wait_for(["orders:1"], names)


def test_more_readers_than_the_server_counts_are_not_called_exact(browser):
    with open_page(browser) as window:
        client = window.client("reports")
        client.socket.sendall(b"".join(encode("LOCK", "prices", nth, "PX", LEASE_MS, "SHARED") for nth in range(1200)))
        assert all(client.reply() for _ in range(1200))
        window.sees("and at least 999 others")
        details = window.open_details("prices")
        details.get_by_role("button", name="and more").click()
        details.get_by_role("button", name="and 150 more").click()
        wait_for(1200, details.locator(".holders li").count)


def test_the_question_names_the_database_and_the_focus_stays_near_the_released_lock(browser):
    with open_page(browser) as window:
        client = window.client("billing")
        client.ask("SELECT", 3)
        for nth in range(3):
            assert client.ask("LOCK", f"orders:{nth}", "worker", "PX", LEASE_MS)
        window.shows_rows(3)
        _, middle, last = window.page.locator("td.key > bdi").all_inner_texts()

        assert "in database 3" in window.ask_to_release(middle)
        window.dialog.get_by_role("button", name="Release now").click()
        window.shows_rows(2)
        window.page.keyboard.press("Escape")
        wait_for(last, window.page.evaluate, "document.activeElement.closest('tr')?.querySelector('bdi').textContent")


def test_the_page_asks_for_a_reload_when_its_login_ends(browser):
    with open_page(browser, http_credentials={"username": "default", "password": "outdated"}) as window:
        window.show_lock("orders:42", "worker-1")
        window.sees("orders:42")
        window.client("administrator").ask("CONFIG", "SET", "requirepass", "secret")
        window.page.locator(".banner").get_by_text("Reload the page to log in again.").wait_for()
        assert window.row("orders:42").is_visible(), "the page still shows what it knew"

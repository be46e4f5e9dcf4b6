"""The dashboard claims only what the server knows."""

import hashlib
import re
import subprocess
import urllib.request

import pytest
from dashboard.test_accuracy import hold_briefly, run_until_visible, stop_time
from dashboard.window import LEASE_MS, PHONE, open_page
from lib import BINARY
from lib.resp import encode
from lib.waiting import wait_for, wait_until

HIDE_TAB = """hidden => {
  Object.defineProperty(document, 'hidden', { value: hidden, configurable: true });
  document.dispatchEvent(new Event('visibilitychange'));
}"""


def keys(window):
    return window.page.locator("td.key > bdi").all_inner_texts()


def metrics(window):
    with urllib.request.urlopen(window.page.url.partition("#")[0] + "metrics") as response:
        return response.read().decode()


def test_an_empty_view_says_which_locks_it_cannot_see(browser):
    with open_page(browser) as window:
        assert window.ask("SET", "settle:1", "worker-1", "NX", "PX", LEASE_MS)
        for text in ("0 known locks held", "No known lock is held.", "A string of SET NX is listed only if"):
            window.sees(text)
        window.assert_readable("empty list")

        assert window.ask("PEXPIRE", "settle:1", 1)
        window.search("settle:1")
        window.sees("The search covers known locks")
        window.select("History")
        for text in ("No known hold with the key “settle:1”", "for the known locks that you may read",
                     "a string of SET NX that ended while nobody waited"):
            window.sees(text)

        hold_briefly(window, ["orders:42"])
        window.search("orders:42")
        window.row("orders:42").wait_for()
        window.ask("ACL", "SETUSER", "default", "resetkeys", "~settle:*")
        window.sees("The history lacks the keys that you may not read")
        window.select("By name")
        window.sees("A name appears only if you may read all of its keys")


def test_data_are_labelled_and_the_question_says_that_they_will_be_deleted(browser):
    with open_page(browser) as window:
        window.lock("order:8841", "worker-1")
        shop = window.client("shop")
        assert shop.ask("SET", "idempotency:8841", "paid", "NX", "PX", LEASE_MS)
        assert shop.ask("HSET", "lock:row:8841", "xid", "7a", "branch", "8b")
        window.search("8841")
        window.shows_rows(3)
        assert "a lock" not in window.row("order:8841").inner_text()
        assert "deleted" not in window.ask_to_release("order:8841")
        window.cancel()

        question = window.ask_to_release("lock:row")
        assert "only likely a lock" in question and "Its value will be deleted." in question, question
        window.cancel()

        record = window.row("idempotency:8841").filter(has_text="not known to be a lock")
        assert not record.get_by_role("button", name="Release").count()
        record.get_by_role("button", name="Delete").click()
        window.dialog.get_by_text("Its value will be deleted.").wait_for()
        question = window.dialog.inner_text()
        assert "Delete idempotency:8841?" in question and "Its value is paid, from shop" in question, question
        assert "has held it" not in question, question
        window.assert_readable("deletion of data")
        window.answer("Delete the key", "Deleted idempotency:8841.")
        assert not window.ask("EXISTS", "idempotency:8841")


def test_each_lock_that_the_metrics_call_stuck_is_on_the_card(browser):
    stuck = [f"lock:{name}" for name in ("backup", "export", "import", "invoices", "mail", "report")]
    with open_page(browser, "--lock-log-slower-than", "500") as window:
        window.ask("EVAL", "for i = 1, 600 do redis.call('SET', 'lock:shard:' .. i, 'a', 'NX', 'PX', 1e8) end", 0)
        wait_until("these are older", lambda: window.ask("LOCKS", "SLOW"))
        for key in stuck:
            assert window.client("cron").ask("SET", key, "host-3", "NX")
        wait_for(stuck, lambda: sorted(re.findall(r'holdfast_stuck_lock_seconds\{key="([^"]*)"', metrics(window))))

        card = window.page.locator(".stuck")
        card.get_by_role("button", name="and 2 more names").click()
        wait_for(stuck, lambda: sorted(card.get_by_role("link").all_inner_texts()))
        assert card.get_by_text("never expires").count() == len(stuck)
        window.assert_readable("all stuck locks")


def test_a_hold_that_a_colleague_has_revoked_is_not_said_to_have_ended(browser):
    with open_page(browser) as window:
        window.show_lock("orders:42", "worker-1")
        assert "token" in window.row("orders:42").inner_text()
        window.ask_to_release("orders:42")
        assert window.ask("LOCKREVOKE", "orders:42", "worker-1")
        outcome = window.answer("Release now", "The lock stays taken for 59 min")
        assert "This hold was revoked in the meantime" in outcome and "has ended" not in outcome, outcome
        assert "token" not in window.row("orders:42").filter(has_text="cannot be renewed").inner_text()

        # This time the list is out of date when the user clicks.
        window.show_lock("orders:43", "worker-1")
        window.sees("orders:43")
        window.page.route("**/locks?*", lambda route: None)
        assert window.ask("LOCKREVOKE", "orders:43", "worker-1")
        assert "This hold is already revoked" in window.ask_to_release("orders:43")


def test_each_end_of_a_hold_has_one_name_and_one_row_in_all_views(browser):
    ends = ["expired", "forced", "released", "revoked", "session-closed"]
    with open_page(browser, "--lock-log-slower-than", "100") as window:
        holder, session = window.client("billing"), window.client("cron")
        assert session.ask("LOCK", "job:5", "worker", "SESSION")
        for nth in range(1, 5):
            assert holder.ask("LOCK", f"job:{nth}", "worker", "PX", LEASE_MS)
        wait_for(5, lambda: len(window.ask("LOCKS", "SLOW")))
        assert holder.ask("PEXPIRE", "job:1", 1) and holder.ask("UNLOCK", "job:3", "worker")
        assert window.ask("DEL", "job:2") and window.ask("LOCKREVOKE", "job:4", "worker")
        session.close()

        def check_views():
            for view, label in (("Slow", "State"), ("History", "End")):
                window.select(view)
                names = window.page.locator(f"td[data-label={label}] > span").all_inner_texts
                wait_for(ends, lambda names=names: sorted(names()))
                assert len(keys(window)) == len(ends), view

        check_views()
        assert window.ask("PEXPIRE", "job:4", 1)
        wait_for(0, window.ask, "EXISTS", "job:4")
        check_views()


def test_a_request_for_several_locks_is_one_waiter(browser):
    with open_page(browser) as window:
        request = ("MLOCK", 3, "stock:1", "stock:2", "stock:3")
        assert window.client("billing").ask(*request, "worker-1", "PX", LEASE_MS)
        window.client("shipping").socket.sendall(encode(*request, "worker-2", "PX", LEASE_MS, "BLOCK", 0))
        window.sees("3 known locks held, 1 owner waiting")
        window.select("By name")
        window.sees("1 waiting now")


def test_details_say_whether_a_lock_gets_time_after_an_outage(browser):
    with open_page(browser) as window:
        assert window.ask("SET", "settle:1", "worker-1", "NX", "PX", LEASE_MS)
        window.search("settle:1")
        details = window.open_details("settle:1")
        details.get_by_text("It gets no time to renew. Add a pattern").filter(has_text="such as settle:*.").wait_for()
        window.assert_readable("after an outage")

        window.ask("CONFIG", "SET", "lock-names", "settle:*")
        details.get_by_text("It gets time to renew.").wait_for()


def test_a_restart_is_no_renewal(browser):
    with open_page(browser, "--appendonly", "yes") as window:
        window.show_lock("orders:42", "worker-1")
        window.sees("orders:42")
        window.server.kill()
        window.server.start()
        row = window.row("orders:42")
        assert "renewed" not in row.filter(has_text="unknown").inner_text()
        lock = window.ask("LOCKS", "GET", "orders:42")
        assert lock[lock.index(b"renewed-ms") + 1] is None, lock

        window.lock("orders:42", "worker-1")
        row.filter(has_text="billing").wait_for()
        lock = window.ask("LOCKS", "GET", "orders:42")
        assert lock[lock.index(b"renewed-ms") + 1] >= 0, lock


@pytest.mark.parametrize("newer, expected", [(300, list(reversed(range(200)))), (10_000, [])])
def test_older_holds_continue_the_page_that_was_shown(browser, newer, expected):
    with open_page(browser, tab="#history?key=stock:7") as window:
        hold_briefly(window, ["stock:7"] * 700)
        window.sees("worker-699")
        for count in (200, 500):
            window.page.get_by_role("button", name="Show more").click()
            window.shows_rows(count)

        # The page does not refresh before the click.
        window.page.evaluate(HIDE_TAB, True)
        window.page.wait_for_timeout(500)
        hold_briefly(window, ["stock:7"] * newer)
        window.page.get_by_role("link", name="Older holds").click()
        window.sees("501 to 700 of 700" if expected else "The server has no older holds.")
        assert window.page.locator("td.owner").all_inner_texts() == [f"worker-{nth}" for nth in expected]


def test_a_search_finds_what_the_log_shows_and_what_a_phone_types(browser):
    def hashed(text):
        return f"<sha256:{hashlib.sha256(text.encode()).hexdigest()[:8]}>"

    with open_page(browser, "--lock-log-slower-than", "1") as window:
        window.lock("order:123456789", "ann@example.com")
        window.lock("stock:7", "worker-1")
        assert window.ask("SET", "lock:mail", "secret", "NX")
        digest = wait_until("it has a metric", lambda: re.search(r'owner="(digest:\w+)"', metrics(window)))[1]

        for field, typed, key in (("owner", hashed("ann@example.com"), "order:123456789"),
                                  ("owner", digest, "lock:mail"),
                                  ("key", f'"order:{hashed("order:123456789")}"', "order:123456789"),
                                  ("key", "Stock:7", "stock:7")):
            window.search(typed, field)
            wait_for([key], keys, window)
        assert window.page.get_by_label("Search keys").get_attribute("autocapitalize") == "none"

        window.select("By name")
        for typed, names in ((hashed("order:123456789"), ["order:*"]), ("Stock", ["stock:*"])):
            window.search(typed)
            wait_for(names, keys, window)
        window.search(hashed("nothing"))
        window.sees("No name matches")


def test_a_tab_that_returns_blames_the_server_only_if_it_is_late(browser):
    with open_page(browser) as window:
        page = window.page
        page.clock.install()
        page.reload()
        window.sees("No known lock is held.")
        page.evaluate(HIDE_TAB, True)
        page.wait_for_timeout(500)
        stop_time(page)
        page.clock.fast_forward("10:00")

        page.route("**/locks?*", lambda route: None)
        page.evaluate(HIDE_TAB, False)
        page.clock.run_for(1500)
        assert not page.get_by_text("Not up to date").count()
        page.clock.run_for(1000)
        run_until_visible(page.get_by_text("The server is not responding."))


def test_the_tabs_fit_on_a_phone_with_large_text_and_can_be_tapped(browser):
    # A phone enlarges text by showing fewer pixels of the page.
    for width in (PHONE["viewport"]["width"], 240):
        with open_page(browser, **PHONE | {"viewport": {"width": width, "height": 600}}) as window:
            window.sees("No known lock is held.")
            boxes = [tab.bounding_box() for tab in window.page.locator(".tabs a").all()]
            assert len(boxes) == 5
            assert all(min(box["width"], box["height"]) >= 44 and box["x"] + box["width"] <= width for box in boxes)
            window.assert_readable(f"tabs {width}")


def test_the_lock_of_a_dead_pod_does_not_look_like_that_of_a_living_one(browser):
    with open_page(browser) as window:
        window.lock("jobs:1", "worker-1", client="pod-1")
        window.lock("jobs:2", "worker-2", client="pod-2")
        window.clients[0].close()
        window.row("jobs:1").filter(has_text="no connection for").wait_for()
        assert "no connection" not in window.row("jobs:2").inner_text()
        assert "no connection for" in window.ask_to_release("jobs:1")
        window.assert_readable("dead pod")

        command = [BINARY, "locks", "--url", window.server.address, "--client", "pod-1"]
        done = subprocess.run(command, capture_output=True, text=True, check=True)
        assert "has no connection: jobs:1 (for " in done.stderr and "jobs:2" not in done.stdout, done

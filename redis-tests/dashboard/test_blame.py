"""The dashboard names the holder that blocks and the rule that has ended a hold, and so do the other reports."""

import json
import re
import subprocess
import threading
import uuid
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing

from dashboard.test_accuracy import hold_briefly, redisson_program
from dashboard.test_claims import keys, metrics
from dashboard.window import LEASE_MS, LIMIT_MS, open_page
from lib import BINARY
from lib.resp import encode
from lib.waiting import wait_for, wait_until

RECORD = '{"status":"paid"}'


def locks(window, *arguments):
    """What `holdfast locks` prints, with its messages."""
    command = [BINARY, "locks", "--url", window.server.address, *arguments]
    done = subprocess.run(command, capture_output=True, text=True, check=True)
    return done.stdout + done.stderr


def test_a_hold_of_redisson_that_lock_max_hold_has_ended_is_blamed_on_that_rule(browser):
    with (open_page(browser, "--lock-max-hold", "reports:* 1s") as window,
          redisson_program("Overdue.java", window.server.port) as jvm):
        window.page.set_default_timeout(3 * LIMIT_MS)
        assert b"locked\n" in jvm.stdout
        window.wait_for_lock("reports:daily", "second")
        row = window.row("reports:daily").filter(has_text="past lock-max-hold").inner_text()
        assert "so the server ends it" in row and "renewed" not in row, row
        assert "past lock-max-hold, so the server ends the hold: reports:daily" in locks(window)
        window.assert_readable("overdue hold")

        window.row("reports:daily").filter(has_text="second").wait_for()
        jvm.stdin.close()
        assert b"still held: false\n" in jvm.stdout

        card = window.page.locator(".overlap").inner_text()
        (remedy,) = re.findall(r"lock-max-hold ended this hold after .* rule", card)
        for report in (card, locks(window, "--overlaps"), window.server.log_file.read_text()):
            assert remedy in report and "No renewal came" not in report and "watchdog" not in report, report
        window.assert_readable("overlap after lock-max-hold")

        window.select("History")
        window.row("reports:daily").filter(has_text="max-hold, overlap").wait_for()
        assert keys(window) == ["reports:daily"]

        window.select("By name")
        expired = window.page.locator("td[data-label=Expired]").filter(has_text="1 ended by lock-max-hold")
        assert expired.inner_text().startswith("–")
        assert "holds that lock-max-hold has ended: 1 of reports:daily" in locks(window, "--stats")
        assert "holdfast_lock_leases_expired_total 0\n" in metrics(window)
        window.assert_readable("lock-max-hold by name")


def test_a_hold_that_the_rule_has_revoked_does_not_look_like_one_that_a_colleague_has(browser):
    with open_page(browser, "--lock-max-hold", "reports:* 1ms") as window:
        for key in ("reports:1", "orders:1"):
            window.lock(key, "worker")
        assert window.ask("LOCKREVOKE", "orders:1", "worker")
        wait_for(None, window.ask, "LOCK", "reports:1", "worker", "PX", LEASE_MS, "XX")

        window.row("reports:1").filter(has_text="past lock-max-hold").wait_for()
        assert "lock-max-hold" not in window.row("orders:1").filter(has_text="cannot be renewed").inner_text()
        assert "lock-max-hold has revoked this hold" in window.ask_to_release("reports:1")
        window.cancel()

        window.select("History")
        window.row("reports:1").filter(has_text="by the rule lock-max-hold, still taken until").wait_for()


def test_the_card_of_a_hot_lock_names_only_the_hold_that_blocks_its_callers(browser):
    with open_page(browser, "--lock-log-slower-than", "100") as window:
        window.lock("stock:1", "healthy", client="inventory")
        hold_briefly(window, ["stock:7"])
        window.lock("stock:7", "blocker", client="export")
        callers = [window.client("shop") for _ in range(5)]
        for nth, caller in enumerate(callers):
            caller.socket.sendall(encode("LOCK", "stock:7", f"caller-{nth}", "PX", 1000, "BLOCK", 1000))
        assert not any(caller.reply() for caller in callers)

        card = window.page.locator(".hot")
        text = card.filter(has_text="stock:7 is blocked by blocker (export").inner_text()
        assert "stock:1" not in text and "healthy" not in text, text
        assert re.search(r"stock:7 is blocked by blocker at \S+ \(export\)", locks(window, "--stats"))
        assert json.loads(locks(window, "--stats", "--json"))["found"][0]["blocker"]["owner"] == "blocker"
        window.assert_readable("blocker")

        # The next holder has kept nobody out.
        window.ask("UNLOCK", "stock:7", "blocker")
        window.lock("stock:7", "successor")
        assert " by " not in card.filter(has_text="Nobody is waiting now.").inner_text()
        assert "blocked" not in locks(window, "--stats")


def test_a_deleted_record_is_no_hold_and_its_name_is_no_lock(browser):
    with open_page(browser) as window:
        hold_briefly(window, ["orders:1"])
        assert window.client("shop").ask("SET", "idempotency:1", RECORD, "NX", "PX", LEASE_MS)
        window.search("idempotency")
        window.row("idempotency:1").get_by_role("button", name="Delete").click()
        window.answer("Delete the key", "Deleted idempotency:1.")
        log = window.server.log_file.read_text()
        assert "which is not known to be a lock, was deleted: UNLOCK of user" in log and "paid" not in log, log

        window.search("")
        for view, expected in (("History", ["orders:1"]), ("By name", ["orders:*"])):
            window.select(view)
            wait_for(expected, keys, window)


def test_the_details_of_a_name_list_no_records_as_holders(browser):
    with open_page(browser, tab="#names") as window:
        window.lock("orders:1", "worker-1")
        assert window.ask("SET", "orders:2", RECORD, "NX", "PX", LEASE_MS)
        details = window.open_details("orders:*").filter(has_text="worker-1")
        assert "paid" not in details.inner_text()


def test_names_without_a_word_stand_only_for_their_own_keys(browser):
    with open_page(browser, tab="#names") as window:
        own_keys = {"*": "4711", "*:*": "12:34", "orders:*": "orders:1", "orders:*:items": "orders:1:items"}
        hold_briefly(window, own_keys.values())
        for key in own_keys.values():
            window.lock(key, "worker")

        for name, key in own_keys.items():
            window.search(key)
            wait_for([name], keys, window)
            details = window.open_details(name)
            for shown in (".keys a", ".holds b"):
                wait_for([key], details.locator(shown).all_inner_texts)

        for typed in ("nothing", "cart:1"):
            window.search(typed)
            window.sees(f"No name matches “{typed}”.")
        window.search("")
        wait_for(2, window.row("keys that fit no other name").count)
        window.assert_readable("names without a word")


def test_callers_that_retry_under_new_owners_count_once(browser):
    has_ended, refusals = threading.Event(), []

    def retry(caller):
        while not has_ended.is_set():
            refusals.append(caller.ask("LOCK", "stock:7", uuid.uuid4().hex, "PX", 1000, "BLOCK", 400))

    with open_page(browser) as window, ThreadPoolExecutor(6) as pool:
        window.lock("stock:7", "holder")
        callers = [pool.submit(retry, window.client("shop")) for _ in range(6)]
        try:
            wait_until("callers have given up", lambda: len(refusals) >= 12)
            window.page.reload()
            window.sees(", 6 owners waiting")
            window.row("stock:7").get_by_role("button", name="6", exact=True).wait_for()
        finally:
            has_ended.set()
        for caller in callers:
            caller.result()


def test_the_rows_of_the_previous_search_are_marked_while_the_next_one_loads(browser):
    with open_page(browser) as window:
        for key in ("orders:1", "stock:1"):
            window.lock(key, "worker")
        window.search("orders")
        wait_for(["orders:1"], keys, window)
        place, delayed = window.row("orders:1").bounding_box(), []

        window.page.route(re.compile(r"/locks\?.*stock"), lambda route: delayed.append(route), times=1)
        window.search("stock")
        window.page.get_by_role("status").get_by_text("Searching…").wait_for()
        assert window.page.locator("table").get_attribute("aria-busy") == "true"
        assert window.row("orders:1").bounding_box() == place
        window.picture("searching")

        wait_for(1, lambda: window.page.evaluate("0") or len(delayed))
        delayed[0].continue_()
        wait_for(["stock:1"], keys, window)
        assert not window.page.get_by_text("Searching…").count()


def test_the_banner_moves_no_row(browser):
    with open_page(browser) as window:
        window.show_lock("orders:42", "worker-1")
        place = window.row("orders:42").bounding_box()
        window.page.route("**/locks?*", lambda route: route.abort())
        window.sees("Not up to date")
        assert window.row("orders:42").bounding_box() == place
        window.assert_readable("banner")


def test_a_new_password_is_not_blamed_on_the_server(browser):
    with open_page(browser) as window, closing(window.client("administrator")) as administrator:
        administrator.ask("CONFIG", "SET", "requirepass", "first")
        window.page.goto(window.page.url.replace("://", "://default:first@"))
        window.sees("No known lock is held.")

        # A browser with a window opens a dialog for the password, which nobody answers here.
        tools = window.page.context.new_cdp_session(window.page)
        tools.on("Fetch.requestPaused", lambda it: tools.send("Fetch.continueRequest", {"requestId": it["requestId"]}))
        tools.send("Fetch.enable", {"handleAuthRequests": True})
        administrator.ask("CONFIG", "SET", "requirepass", "second")
        assert "Reload the page to log in again." in window.page.locator(".banner .notice").inner_text()
        tools.detach()

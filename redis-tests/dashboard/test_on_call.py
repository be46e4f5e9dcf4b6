"""An engineer on call can trust the dashboard, on a phone, a tablet and a desktop, and with only a keyboard."""

import re
import time
from contextlib import closing, contextmanager

import pytest
from dashboard.window import LEASE_MS, LIMIT_MS, Window, load, open_page
from lib.nodes import Cluster
from lib.processes import free_port
from lib.resp import encode
from lib.waiting import wait_for, wait_until

VIEWS = ("Holders", "Most waiters", "By name", "Slow", "History")
FOCUS = "document.activeElement.closest('tr')?.querySelector('bdi').textContent"
# Each element that is wider than its box or reaches beyond the window.
OVERFLOWING = """() => [...document.querySelectorAll('td, .card, .notice, dialog[open], nav')]
  .filter(one => one.scrollWidth > one.clientWidth + 8 || one.getBoundingClientRect().right > innerWidth)
  .map(one => one.textContent.slice(0, 80))"""


@pytest.fixture(params=[390, 768, 1280])
def viewport(request):
    return {"width": request.param, "height": 800}


@pytest.fixture
def window(browser, viewport):
    with open_page(browser, viewport=viewport) as window:
        yield window


def keys(window):
    return window.page.locator("td.key > bdi").all_inner_texts()


def is_in_view(locator):
    locator.wait_for()
    box = locator.bounding_box()
    return 0 <= box["y"] <= locator.page.viewport_size["height"] - box["height"]


@contextmanager
def refreshed(window):
    """Waits at the end of the block until the page has drawn a new reply."""
    yield
    key = f"marker:{time.monotonic_ns()}"
    window.show_lock(key, "marker")
    window.row(key).wait_for()


def tab_to(window, locator):
    for _ in range(40):
        if locator.evaluate("it => it === document.activeElement"):
            return
        window.page.keyboard.press("Tab")
    pytest.fail(f"the keyboard does not reach {locator}")


def overlap(window, key):
    first, second = window.client("billing"), window.client("shipping")
    assert first.ask("SET", key, "worker-a", "NX", "PX", 1)
    assert second.ask("LOCK", key, "worker-b", "PX", LEASE_MS, "BLOCK", 0)
    assert not first.ask("UNLOCK", key, "worker-a")


def test_a_node_that_hangs_is_not_called_healthy(browser, viewport):
    cluster, port = Cluster(), free_port()
    node = cluster.nodes[0]
    node.options += ["--http-port", str(port)]
    with cluster, closing(browser.new_context(viewport=viewport)) as context:
        context.set_default_timeout(LIMIT_MS)
        window = Window(context.new_page(), node)
        cluster.wait_for_followers()
        cluster.lead(node)
        window.lock("orders:42", "worker-1")
        window.page.clock.install()
        load(window.page, f"http://127.0.0.1:{port}/")
        for text in ("healthy: 3 of 3", "orders:42"):
            window.sees(text)

        # From here on, exactly five seconds pass for the page, however busy the machine is.
        place = window.row("orders:42").bounding_box()
        node.stop()
        window.page.clock.pause_at(window.page.evaluate("Date.now()") / 1000 + 1)
        window.page.clock.run_for(4000)
        assert is_in_view(window.page.get_by_text("Not up to date"))
        text = window.page.locator("main").inner_text()
        assert "healthy" not in text.lower() and "Cluster unknown" in text and "orders:42" in text, text
        assert window.row("orders:42").bounding_box() == place, "no row has moved"
        window.assert_readable(f"hung {viewport['width']}")

        window.page.clock.resume()
        node.resume()
        window.sees("healthy: 3 of 3")
        window.page.get_by_text("Not up to date").wait_for(state="hidden")


def test_a_request_without_a_response_stops_nothing_else_and_is_repeated(browser):
    with open_page(browser) as window:
        with window.page.expect_event("requestfailed", timeout=30_000):
            window.page.route("**/deadlocks?*", lambda route: None, times=1)
            window.sees("Not up to date")
            window.lock("orders:42", "worker-1")
            window.sees("orders:42")
        window.page.get_by_text("Not up to date").wait_for(state="hidden")


def test_a_refresh_keeps_focus_selection_and_open_rows(window):
    for nth in range(3):
        window.lock(f"orders:{nth}", "worker")
    window.select("Most waiters")
    window.shows_rows(3)
    last = keys(window)[-1]
    tab_to(window, window.row(last).get_by_role("button", name="Details"))
    window.page.keyboard.press("Enter")
    window.sees("Nobody is waiting.")
    with refreshed(window):
        window.wait_for_lock(last, "waiter")
    assert keys(window)[0] == last == window.page.evaluate(FOCUS), "the row has moved, and has kept the focus"
    window.sees("waiter (shipping")

    window.select("Holders")
    overlap(window, "cart:1")
    command = window.page.locator(".overlap code")
    with refreshed(window):
        command.select_text()
        overlap(window, "stock:1")
    assert window.page.evaluate("getSelection().toString()") == "redis-cli CONFIG SET lock-watchdog 'cart:* 1m'"


def test_a_click_that_spans_a_refresh_arrives(window):
    window.show_lock("orders:42", "worker-1")
    window.row("orders:42").get_by_role("button", name="Release").hover()
    with refreshed(window):
        window.page.mouse.down()
    window.page.mouse.up()
    window.dialog.get_by_text("Revoke or release orders:42?").wait_for()


def test_a_lock_is_found_and_revoked_with_the_keyboard(window):
    for key in ("orders:1", "订单:七"):
        window.show_lock(key, "工人")
    window.shows_rows(2)
    keyboard = window.page.keyboard
    tab_to(window, window.page.get_by_label("Search keys"))
    keyboard.type("订单")
    wait_for(["订单:七"], keys, window)

    release = window.row("订单:七").get_by_role("button", name="Release")
    tab_to(window, release)
    keyboard.press("Enter")
    window.dialog.get_by_text("工人 (billing").wait_for()
    keyboard.press("Escape")
    assert window.page.evaluate(FOCUS) == "订单:七"

    keyboard.press("Enter")
    tab_to(window, window.dialog.get_by_role("button", name="Revoke", disabled=False))
    keyboard.press("Enter")
    window.dialog.get_by_text("Revoked 订单:七. The next owner can get the lock in 59 min").wait_for()
    keyboard.press("Enter")
    window.dialog.wait_for(state="hidden")

    history = window.page.get_by_role("link", name="History")
    for _ in range(5):
        if not history.evaluate("it => it === document.activeElement"):
            keyboard.press("Shift+Tab")
    keyboard.press("Enter")
    window.row("订单:七").filter(has_text="by the user default").wait_for()


def test_a_refusal_appears_where_the_user_acted(window):
    window.ask("EVAL", "for i = 1, 40 do redis.call('SET', 'lock:' .. i, 'worker', 'PX', 1e8) end", 0)
    window.ask("ACL", "SETUSER", "default", "-unlock")
    window.shows_rows(40)
    window.page.get_by_role("button", name="Release").last.click()
    window.dialog.get_by_role("button", name="Release now").click()
    assert is_in_view(window.dialog.get_by_text("Nothing was released. NOPERM"))
    assert window.page.evaluate("scrollY") > 0 and window.ask("DBSIZE") == 40
    window.picture(f"refused {window.page.viewport_size['width']}", full_page=False)


def test_a_search_finds_the_literal_text_first(window):
    java = b"\xac\xed\0\x05t\0\x05pay:1"
    for key in ("jobs7", "old:jobs[7]", "jobs[7]", r"App\Jobs\Send", b"raw:\xff\n", java):
        window.lock(key, "worker[1]" if key == "jobs7" else "worker2")
    for field, typed, expected in (("key", "jobs[7]", ["jobs[7]", "old:jobs[7]", "jobs7"]),
                                   ("key", r"App\Jobs\Send", [r"App\Jobs\Send"]),
                                   ("key", r"raw:\xff\x0a", [r"raw:\xff\x0a"]),
                                   ("key", "pay:1 (Java-serialized)", ["pay:1 (Java-serialized)"]),
                                   ("owner", "worker[1]", ["jobs7"])):
        window.search(typed, field)
        wait_for(expected, keys, window)

    window.page.reload()
    wait_for(["jobs7"], keys, window)
    assert window.page.get_by_label("Search owners").input_value() == "worker[1]"


def test_a_search_covers_the_entries_that_are_not_loaded(window):
    client = window.client("reports")
    client.ask("CONFIG", "SET", "lock-log-slower-than", 1)
    reports = ["report:1", *(f"report:1{nth:02}" for nth in range(60))]
    for key in reports:
        assert client.ask("LOCK", key, "worker", "PX", LEASE_MS)
    wait_until("all are slow", lambda: len(client.ask("LOCKS", "SLOW", "COUNT", 100)) == len(reports))
    window.select("Slow")
    window.shows_rows(50)
    missing = min(set(reports[1:]) - set(keys(window)))
    window.search(missing)
    wait_for([missing], keys, window)

    for key in reports:
        assert client.ask("UNLOCK", key, "worker")
    window.select("History")
    window.search("report:1")
    wait_for(["report:1", reports[-1]], lambda: keys(window)[:2])


def test_the_first_view_shows_owners_and_time_left_below_the_problems(window):
    window.client("shop").ask("LOCK", "orders:42", "worker-a", "PX", 30 * 60_000)
    row = window.row("orders:42")
    assert is_in_view(row) and re.search(r"worker-a.*29 min", row.inner_text(), re.DOTALL), row.inner_text()
    window.assert_readable(f"first view {window.page.viewport_size['width']}")

    overlap(window, "cart:1")
    window.client("cron").ask("SET", "lock:backup", "host-3", "NX")
    for card, text in ((".overlap", "worker-a (billing, 127.0.0.1:"), (".overlap", "worker-b (shipping, 127.0.0.1:"),
                       (".stuck", "host-3 (cron, 127.0.0.1:")):
        window.page.locator(card).filter(has_text=text).wait_for()
        assert window.page.locator(card).bounding_box()["y"] < row.bounding_box()["y"]
    window.assert_readable(f"cards {window.page.viewport_size['width']}")


def test_a_revoked_hold_is_one_row_of_the_history(window):
    window.client("billing").ask("LOCK", "orders:42", "worker-1", "PX", LEASE_MS)
    window.ask_to_release("orders:42")
    window.answer("Revoke", "Revoked orders:42.")
    window.ask("PEXPIRE", "orders:42", 1)
    window.sees("No known lock is held.")
    window.select("History")
    window.row("orders:42").filter(has_text="revoked").wait_for()
    assert keys(window) == ["orders:42"]


def test_each_reader_can_be_reached_and_the_outcome_is_about_that_reader(window):
    client = window.client("reports")
    for nth in range(60):
        assert client.ask("LOCK", "prices", f"reader-{nth:02}", "PX", 600_000, "SHARED")
    details = window.open_details("prices")
    details.get_by_role("button", name="and 10 more").click()
    wait_for(60, details.locator(".holders li").count)

    for button, outcome in (("Release now", r"Released the hold of {} on prices\..* and 58 others"),
                            ("Revoke", r"Revoked the hold of {} on prices\. It ends in 9 min \d+ s\..* and 58 others")):
        item = details.locator(".holders li").last
        reader = item.locator("bdi").inner_text()
        item.get_by_role("button", name="Release").click()
        assert "next owner" not in window.answer(button, re.compile(outcome.format(reader)))
        assert not client.ask("HEXISTS", "prices", reader)
        details.locator(".holders li").filter(has_text=f"{reader} (reports").wait_for(state="hidden")


def test_a_reader_of_redisson_beyond_the_first_reply_is_released(browser):
    script = """redis.call('HSET', 'prices', 'mode', 'read')
        for i = 1, 1010 do
            redis.call('HSET', 'prices', ARGV[1] .. i, 1)
            redis.call('SET', '{prices}:' .. ARGV[1] .. i .. ':rwlock_timeout:1', 1, 'PX', 1e7)
            redis.call('PEXPIRE', 'prices', 1e7)
        end"""
    with open_page(browser) as window:
        window.ask("EVAL", script, 0, "5b7c0c4e-9c5a-4f6e-8a3d-0f1e2d3c4b5a:")
        details = window.open_details("prices")
        details.get_by_role("button", name="and more").click()
        wait_for(1010, details.locator(".holders li").count)
        reader = details.locator(".holders li bdi").last.inner_text()
        details.get_by_role("button", name="Release").last.click()
        window.answer("Release now", f"Released the hold of {reader} on prices.")
        assert not window.ask("HEXISTS", "prices", reader) and window.ask("HLEN", "prices") == 1010


def test_a_name_whose_callers_give_up_comes_before_longer_waits(window):
    for letter in "abcdefghijklmnopqrstuvwxyz":
        window.lock(f"queue-{letter}:1", "holder")
        window.wait_for_lock(f"queue-{letter}:1", "waiter")
    window.lock("import:1", "holder")
    callers = [window.client("importer") for _ in range(20)]
    for nth, caller in enumerate(callers):
        caller.socket.sendall(encode("LOCK", "import:1", f"caller-{nth}", "PX", 1000, "BLOCK", 5))
    wait_until("the server has it last", lambda: window.ask("LOCKS", "STATS", "COUNT", 27)[5][-1][1] == b"import:*")

    window.page.locator(".hot").filter(has_text="20 of 21 callers gave up").wait_for()
    window.select("By name")
    wait_for(["import:*"], lambda: keys(window)[:1])
    assert "leader" not in window.page.locator("main").inner_text(), "a single server has none"


def test_a_key_that_the_user_may_not_read_stops_no_other_row(window):
    administrator = window.client("administrator")
    window.lock("secret:1", "worker")
    administrator.ask("ACL", "SETUSER", "default", "resetkeys", "~marker:*")
    with refreshed(window):
        window.open_details("secret:<sha256:808d0577>").get_by_text("NOPERM").wait_for()
    assert "Not up to date" not in window.page.locator("main").inner_text()

    administrator.ask("ACL", "SETUSER", "default", "-locks|history")
    window.select("History")
    window.sees("NOPERM")
    assert keys(window) == [], "the rows of the previous view are gone"


def test_long_names_need_no_sideways_scrolling_and_the_details_have_them_whole(window):
    key, owner = "lock:two  spaces:" + "k" * 300 + ":middle:" + "订" * 300, "o" * 300
    client = window.client("c" * 100)
    client.ask("CONFIG", "SET", "lock-log-slower-than", 1)
    overlap(window, key)
    window.wait_for_lock(key, owner, client="c" * 100)
    for reader in ("reader-1", owner):
        client.ask("LOCK", "prices", reader, "PX", LEASE_MS, "SHARED")

    def check(name):
        window.assert_readable(f"long names {window.page.viewport_size['width']} {name}")
        assert window.page.evaluate(OVERFLOWING) == [], name

    window.page.locator(".stuck").wait_for()
    window.ask_to_release("lock:two")
    check("question")
    window.cancel()
    window.open_details("lock:two")
    window.open_details("prices")
    wait_until("the key is whole", lambda: key in window.page.locator("tbody").inner_text())
    wait_for(3, window.page.locator(".holders li").count)
    for item in window.page.locator(".holders li:has(button)").all():
        text, button = item.locator("span").first.bounding_box(), item.get_by_role("button").bounding_box()
        assert button["x"] >= text["x"] + text["width"] and button["y"] < text["y"] + 10, "it is beside its reader"

    for view in VIEWS:
        window.select(view)
        window.page.locator("[aria-current]").filter(has_text=view).wait_for()
        window.row("lock:").first.wait_for()
        check(view)

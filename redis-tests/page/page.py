"""Tests the page with the locks in a headless Chromium: what a person sees there, and can do."""

import os
import shutil
import sys
import uuid
from contextlib import contextmanager
from pathlib import Path

HERE = Path(__file__).resolve().parent
sys.path += [str(HERE.parent / "clients"), str(HERE.parent / "limits")]

import harness  # noqa: E402 (it is in another directory)
from wire import Connection, Server, encode  # noqa: E402

PACKAGE = "playwright==1.66.1"
# Long, because the machine may be busy. Playwright goes on as soon as a condition is met.
LIMIT_MS = 15_000
LEASE_MS = 3_600_000
PICTURES = os.environ.get("PAGE_SCREENSHOTS")
PHONE = {"viewport": {"width": 360, "height": 740}, "device_scale_factor": 2, "has_touch": True, "is_mobile": True}

# Each text on the page whose contrast with its background is below 4.5, the minimum of WCAG 2.
PALE_TEXTS = r"""() => {
  const channels = colour => colour.match(/[\d.]+/g).map(Number);
  const lightness = colour => {
    const [r, g, b] = channels(colour).map(one => one / 255)
      .map(one => one <= 0.04045 ? one / 12.92 : ((one + 0.055) / 1.055) ** 2.4);
    return 0.2126 * r + 0.7152 * g + 0.0722 * b;
  };
  const ground = one => {
    const colour = getComputedStyle(one).backgroundColor;
    return channels(colour)[3] === 0 && one.parentElement ? ground(one.parentElement) : colour;
  };
  const contrast = one => {
    const [low, high] = [getComputedStyle(one).color, ground(one)].map(lightness).sort((a, b) => a - b);
    return (high + 0.05) / (low + 0.05);
  };
  const hasText = one => [...one.childNodes].some(node => node.nodeType === Node.TEXT_NODE && node.data.trim());
  return [...document.querySelectorAll("body *")].filter(one => one.checkVisibility() && hasText(one))
    .filter(one => contrast(one) < 4.5).map(one => one.textContent + ": " + contrast(one).toFixed(1));
}"""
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
TESTS = []


def test(function):
    TESTS.append(function)
    return function


class Window:
    """The page of a server in a browser window."""

    def __init__(self, page, server):
        self.page, self.server = page, server
        self.clients = []

    def ask(self, *request):
        return Connection(self.server.port).ask(*request)

    def client(self, name):
        """A connection that stays open, so that the page shows its name."""
        self.clients.append(Connection(self.server.port))
        self.clients[-1].ask("CLIENT", "SETNAME", name)
        return self.clients[-1]

    def lock(self, key, owner, client="billing"):
        assert self.client(client).ask("LOCK", key, owner, "PX", LEASE_MS)

    def show_lock(self, *lock, **more):
        """Takes a lock, and refreshes the page at once."""
        self.lock(*lock, **more)
        self.page.evaluate("refresh()")

    def wait_for_lock(self, key, owner, client="shipping"):
        """Another client begins to wait. Returns before it has the lock."""
        self.client(client).socket.sendall(encode("LOCK", key, owner, "PX", LEASE_MS, "BLOCK", 0))

    def row(self, text):
        return self.page.locator("#rows tr").filter(has_text=text)

    def sees(self, text):
        """Waits until the page shows `text`."""
        self.page.locator("main").get_by_text(text).first.wait_for()

    def search(self, text):
        self.page.get_by_label("Search keys").fill(text)

    def ask_to_release(self, key):
        self.row(key).get_by_role("button", name="Release").click()

    def shows_rows(self, count):
        """Waits until the page shows this number of locks."""
        self.page.wait_for_function("count => document.querySelectorAll('#rows tr').length === count", arg=count)

    def picture(self, name):
        if PICTURES:
            self.page.screenshot(path=Path(PICTURES) / f"{name}.png")

    def answer(self, button):
        self.page.get_by_role("dialog").get_by_role("button", name=button).click()


@contextmanager
def open_page(browser, *options, **context):
    """Starts a server, and opens its page in a new window."""
    http_port = harness.free_port()
    with Server("--http-port", str(http_port), *options) as server:
        window, errors = browser.new_context(**context), []
        window.set_default_timeout(LIMIT_MS)
        page = window.new_page()
        page.on("pageerror", lambda error: errors.append(str(error)))
        page.on("dialog", lambda dialog: errors.append(f"a script opened the dialog {dialog.message}"))
        try:
            page.goto(f"http://127.0.0.1:{http_port}")
            yield Window(page, server)
            assert not errors, errors
        finally:
            window.close()


@test
def locks_and_their_waiters_appear_without_a_reload(browser):
    with open_page(browser) as window:
        window.sees("No lock is held.")
        window.lock("orders:42", "worker-1")
        window.sees("orders:42")
        row = window.row("orders:42")
        assert "worker-1" in row.inner_text() and "billing" in row.inner_text(), row.inner_text()
        window.wait_for_lock("orders:42", "worker-2")
        row.get_by_role("button", name="1").click()
        window.sees("worker-2 (shipping, 127.0.0.1:")
        window.picture("waiters")
        window.ask("UNLOCK", "orders:42", "worker-1")
        window.row("orders:42").filter(has_text="shipping").wait_for()


@test
def a_search_finds_keys(browser):
    with open_page(browser) as window:
        for key in ("orders:1", "orders:2", "invoices:1"):
            window.show_lock(key, "worker-1")
        window.sees("invoices:1")
        for typed, expected in (("orders", 2), ("ices:1", 1), ("orders:[2-9]", 1), ("*:1", 2), ("", 3)):
            window.search(typed)
            window.shows_rows(expected)
        window.search("none")
        window.sees("No key matches “none”.")


@test
def a_lock_is_released_after_a_question(browser):
    with open_page(browser) as window:
        window.show_lock("orders:42", "worker-1")
        window.ask_to_release("orders:42")
        assert "worker-1 (billing, 127.0.0.1:" in window.page.get_by_role("dialog").inner_text()
        window.answer("Cancel")
        assert window.ask("EXISTS", "orders:42"), "Cancel keeps the lock"
        window.ask_to_release("orders:42")
        window.answer("Release lock")
        window.sees("Released orders:42.")
        assert not window.ask("EXISTS", "orders:42")


@test
def a_lock_that_has_changed_hands_stays(browser):
    with open_page(browser) as window:
        window.show_lock("orders:42", "worker-1")
        window.ask_to_release("orders:42")
        window.ask("UNLOCK", "orders:42", "worker-1")
        window.lock("orders:42", "worker-2")
        window.answer("Release lock")
        window.sees("Nothing was released: worker-1 no longer holds orders:42.")
        assert window.ask("HEXISTS", "orders:42", "worker-2")


@test
def a_user_needs_the_right_to_release(browser):
    with open_page(browser, http_credentials={"username": "viewer", "password": "secret"}) as window:
        window.show_lock("orders:42", "worker-1")
        administrator = window.client("administrator")
        viewer = "viewer on >secret ~* +select +locks|list +locks|slow +locks|get"
        administrator.ask("ACL", "SETUSER", *viewer.split())
        # Now the browser must log in.
        administrator.ask("CONFIG", "SET", "requirepass", "other")
        window.ask_to_release("orders:42")
        window.answer("Release lock")
        window.sees("The server did not confirm the release. NOPERM")
        window.picture("refused")
        assert administrator.ask("EXISTS", "orders:42")


@test
def a_phone_shows_everything(browser):
    with open_page(browser, "--lock-log-slower-than", "1", **PHONE) as window:
        window.show_lock("a-service-with-a-long-name:customers:20261223-0042:invoices", f"{uuid.uuid4()}:1")
        for tab in ("Slow", "Most waiters", "Held longest"):
            window.page.get_by_role("tab", name=tab).tap()
            window.sees("a-service-with-a-long-name")
            window.picture(f"phone {tab}")
            width = window.page.evaluate("document.documentElement.scrollWidth")
            assert width <= PHONE["viewport"]["width"], f"{tab}: {width} pixels wide"
        window.row("a-service").get_by_role("button", name="Release").tap()
        window.page.get_by_role("button", name="Release lock").tap()
        window.sees("Released a-service")


@test
def all_texts_can_be_read_in_the_dark_and_in_the_light(browser):
    for scheme in ("light", "dark"):
        with open_page(browser, "--lock-log-slower-than", "1", color_scheme=scheme) as window:
            window.show_lock("orders:42", "worker-1")
            window.sees("orders:42")
            window.picture(scheme)
            assert not (pale := window.page.evaluate(PALE_TEXTS)), pale
            window.ask_to_release("orders:42")
            window.picture(f"{scheme} question")
            assert not (pale := window.page.evaluate(PALE_TEXTS)), pale


@test
def a_hundred_thousand_locks_do_not_slow_the_page_down(browser):
    with open_page(browser) as window:
        window.page.evaluate(MEASURE_STALLS)
        window.ask("EVAL", "for i = 1, 1e5 do redis.call('SET', 'lock:' .. i, 'worker-' .. i, 'PX', 1e8) end", 0)
        window.sees("100,000 locks held")
        window.page.get_by_role("button", name="Show more").click()
        window.shows_rows(200)
        window.search("lock:77777")
        window.sees("worker-77777")
        stall = window.page.evaluate("window.stall")
        assert stall < 1000, f"the page did not react for {stall:.0f} ms"


@test
def hostile_names_are_only_text(browser):
    names = {
        b"lock:<img src=x onerror=alert(1)>": "lock:<img src=x onerror=alert(1)>",
        b"lock:'\"`&amp;%00${1}\\": "lock:'\"`&amp;%00${1}\\",
        b"lock:\xff\x00\r\n": "lock:\\xff\\x00\\x0d\\x0a",
        "lock:\u202egnp.exe".encode(): "lock:\\u{202e}gnp.exe",
        b"lock:" + b"\xfe" * 4000: "lock:\\xfe\\xfe",
    }
    with open_page(browser) as window:
        for key in names:
            window.lock(key, key, client="<script>alert(1)</script>")
            window.wait_for_lock(key, key + b"2")
        window.page.evaluate("refresh()")
        window.shows_rows(len(names))
        window.picture("hostile names")
        for key, shown in names.items():
            window.row(shown).get_by_role("button", name="1").click()
            window.row(shown).get_by_text("has waited").wait_for()
            window.ask_to_release(shown)
            window.answer("Release lock")
            window.sees(f"Released {shown}")
            assert window.ask("HEXISTS", key, key + b"2"), shown


@test
def the_page_goes_on_after_a_restart(browser):
    with open_page(browser, "--appendonly", "yes") as window:
        window.lock("orders:42", "worker-1")
        window.sees("orders:42")
        window.server.process.kill()
        window.sees("Not up to date. The server does not answer.")
        window.picture("restart")
        assert window.row("orders:42").is_visible(), "the page still shows what it knew"
        window.server.restart()
        window.page.get_by_text("Not up to date.").wait_for(state="hidden")
        window.lock("orders:43", "worker-1")
        window.sees("orders:43")


def body(client):
    folder = client.venv(PACKAGE).parent.parent
    sys.path.append(str(next(folder.glob("lib/python*/site-packages"))))
    from playwright.sync_api import sync_playwright
    with sync_playwright() as playwright:
        # Chromium's sandbox does not work as root.
        browser = playwright.chromium.launch(executable_path=shutil.which("chromium"), args=["--disable-quic"],
                                             chromium_sandbox=os.geteuid() != 0)
        for function in TESTS:
            with client.check(function.__name__.replace("_", " ")):
                function(browser)
        browser.close()


harness.run("page", "The page with the locks", body)

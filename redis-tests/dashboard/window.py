"""The dashboard in a window of a headless Chromium.

PAGE_SCREENSHOTS names a directory that gets a picture of each test.
"""

import os
from contextlib import closing, contextmanager
from pathlib import Path

from lib.processes import free_port
from lib.resp import Connection, encode
from lib.server import Server
from lib.waiting import wait_until

# Long, because the machine may be busy. Playwright goes on as soon as a condition is met.
LIMIT_MS = 15_000
LEASE_MS = 3_600_000
NETWORK_CHANGED = "net::ERR_NETWORK_CHANGED"
PICTURES = os.environ.get("PAGE_SCREENSHOTS")
PHONE = {"viewport": {"width": 360, "height": 740}, "device_scale_factor": 2, "has_touch": True, "is_mobile": True}

# Each text on the page whose contrast with its background is below 4.5, the minimum of WCAG 2.
PALE_TEXTS = r"""() => {
  const channels = colour => colour.match(/[\d.]+/g).map(one => one * (colour.startsWith("color(") ? 255 : 1));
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


class Window:
    """The page of a server in a browser window."""

    def __init__(self, page, server):
        self.page, self.server = page, server
        self.clients = []
        self.dialog = page.get_by_role("dialog")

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
        self.refresh()

    def refresh(self):
        """The page refreshes at once when its tab comes to the front."""
        self.page.evaluate("document.dispatchEvent(new Event('visibilitychange'))")

    def wait_for_lock(self, key, owner, client="shipping"):
        """Another client begins to wait. Returns before it has the lock."""
        self.client(client).socket.sendall(encode("LOCK", key, owner, "PX", LEASE_MS, "BLOCK", 0))

    def row(self, text):
        return self.page.locator("tbody tr").filter(has_text=text)

    def sees(self, text):
        """Waits until the page shows `text`."""
        self.page.get_by_text(text).first.wait_for()

    def search(self, text, field="key"):
        self.page.get_by_label("Search by").select_option(field)
        self.page.get_by_label(f"Search {field}s").fill(text)

    def ask_to_release(self, key):
        """Returns the text of the question."""
        self.row(key).get_by_role("button", name="Release").click()
        self.dialog.get_by_role("button", name="Release now").wait_for()
        return self.dialog.inner_text()

    def shows_rows(self, count):
        """Waits until the page shows this number of locks."""
        self.page.wait_for_function("count => document.querySelectorAll('tbody tr').length === count", arg=count)

    def open_details(self, key):
        """Returns the holders, the queue and the earlier holds of a lock."""
        self.row(key).get_by_role("button", name="Details").click()
        return self.page.locator(".detail").last

    def select(self, tab):
        self.page.get_by_role("navigation").get_by_role("link", name=tab).click()

    def picture(self, name, full_page=True):
        if PICTURES:
            self.page.screenshot(path=Path(PICTURES) / f"{name}.png", full_page=full_page)

    def assert_readable(self, name):
        """All texts have enough contrast, and the page is not wider than its window."""
        self.picture(name)
        assert not (pale := self.page.evaluate(PALE_TEXTS)), pale
        assert self.page.evaluate("document.documentElement.scrollWidth <= document.documentElement.clientWidth"), name

    def answer(self, button, outcome):
        """Waits until the dialog shows `outcome`, and closes it. Returns its text."""
        self.dialog.get_by_role("button", name=button).click()
        self.dialog.get_by_text(outcome).wait_for()
        text = self.dialog.inner_text()
        self.dialog.get_by_role("button", name="Close").click()
        return text

    def cancel(self):
        self.dialog.get_by_role("button", name="Cancel").click()


def load(page, url):
    """Chromium aborts all its requests when the machine gets a network interface, as it does in other suites. The page
    then lacks a script, so this begins again."""
    failures = []
    page.on("requestfailed", lambda request: failures.append(request.failure))

    def is_whole():
        failures.clear()
        try:
            page.goto(url)
        except Exception as error:
            if NETWORK_CHANGED not in str(error):
                raise
            failures.append(NETWORK_CHANGED)

        is_aborted = NETWORK_CHANGED in failures
        if is_aborted:
            page.goto("about:blank")
        return not is_aborted

    wait_until("the page has loaded", is_whole)


@contextmanager
def open_page(browser, *options, tab="", environment=None, **context):
    """Starts a server, and opens its page in a new window."""
    http_port = free_port()
    server = Server("--http-port", str(http_port), *options)
    server.environment = environment or {}
    with server, closing(browser.new_context(**context)) as window:
        errors = []
        window.set_default_timeout(LIMIT_MS)
        page = window.new_page()
        page.on("pageerror", lambda error: errors.append(str(error)))
        page.on("dialog", lambda dialog: errors.append(f"a script opened the dialog {dialog.message}"))
        page.on("request", lambda request: f"127.0.0.1:{http_port}/" in request.url or errors.append(request.url))
        load(page, f"http://127.0.0.1:{http_port}/{tab}")
        yield Window(page, server)
        assert not errors, errors

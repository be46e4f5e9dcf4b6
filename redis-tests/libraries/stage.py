"""What a scenario works with: one library, its servers, and keys that no other scenario uses."""

import contextlib
import itertools

from lib.resp import fields
from lib.waiting import wait_until
from libraries.driver import Driver

numbers = itertools.count(100_000)
# The permissions that the manual requires, without the optional one.
RIGHTS = ["&holdfast_queue:*", "+lock", "+unlock", "+mlock", "+munlock", "+lockwatch", "+subscribe", "+ping", "+select"]
LOGIN = "app:secret@"


class Library:
    """A driver, and what the module of its language says about it."""

    def __init__(self, name, command, language=None):
        self.name, self.command = name, command
        self.hows = getattr(language, "HOWS", ("urls", "client", "sentinel", "cluster"))
        self.lacks = getattr(language, "LACKS", ())
        self.guesses = getattr(language, "GUESSES", "scoped")
        self.scenarios = getattr(language, "SCENARIOS", None)
        self.omitted = getattr(language, "OMITTED", ())
        self.no_failover = getattr(language, "NO_FAILOVER", {})

    def plays(self, scenario):
        if self.scenarios:
            return scenario.__name__ in self.scenarios
        if scenario.__name__ in self.omitted:
            return False
        return bool(self.guesses) or not scenario.__name__.startswith("guessed_")


def add_user(server, keys="*"):
    """Creates the user of LOGIN, with RIGHTS."""
    server.ask("ACL", "SETUSER", "app", "on", ">secret", f"~{keys}", *RIGHTS)


def urls(nodes, login=""):
    return ",".join(f"redis://{login}{node.address}" for node in nodes)


class Stage(contextlib.ExitStack):
    """Drivers connect to `entrances`, in that order; by default to `nodes`. The test itself asks the last node."""

    def __init__(self, library, nodes, *, is_short=True, how="urls", entrances=None, login=""):
        super().__init__()
        self.library, self.nodes, self.is_short = library, nodes, is_short
        self.how, self.entrances, self.login = how, entrances or nodes, login
        self._driver = None

    @property
    def driver(self):
        """The driver that consecutive scenarios share."""
        self._driver = self._driver or self.start()
        return self._driver

    def start(self, addresses=None, **environment):
        addresses = addresses or {
            "urls": lambda: urls(self.entrances, self.login),
            "client": lambda: urls(self.entrances[:1], self.login),
            "sentinel": lambda: ",".join(f"{node.host}:{node.sentinel_port}" for node in self.entrances),
            "cluster": lambda: ",".join(node.address for node in self.entrances),
        }[self.how]()
        driver = Driver(self.library.command, self.how, addresses, environment)
        self.callback(driver.close)
        return driver.ready()

    def key(self):
        return f"{{key}}{next(numbers)}"

    def ask(self, *words):
        """Repeats the request while no node leads."""
        return wait_until(f"{words[0]} succeeds", lambda: [self.nodes[-1].ask(*words)])[0]

    def state(self, key):
        return fields(self.ask("LOCKS", "GET", key) or [])

    def waiters(self, key):
        """LOCKS GET would send the whole queue."""
        return sum(fields(lock)["waiters"] for lock in self.ask("LOCKS", "LIST", "MATCH", key))

    def wait_for_waiters(self, key, count):
        wait_until(lambda: f"{count} owners wait, not {self.waiters(key)}", lambda: self.waiters(key) == count,
                   pause_s=0.005)

    def enqueue(self, key, driver=None, **options):
        """Returns a task that has the last place in the queue of `key`."""
        before = self.waiters(key)
        task = (driver or self.driver).lock(key, **options)
        self.wait_for_waiters(key, before + 1)
        return task

    def take(self, key):
        """Takes the lock as the owner `other`."""
        return wait_until(f"{key} is free", lambda: self.ask("LOCK", key, "other", "PX", 600_000))

    def wait_for_renewal(self, key):
        first = self.ask("PEXPIRETIME", key)
        wait_until("the lease is renewed", lambda: self.ask("PEXPIRETIME", key) > first + 500, pause_s=0.1)

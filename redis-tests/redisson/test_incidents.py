"""A shop meets each incident in three columns: a durable Redis, holdfast with Redisson's defaults, and the recipe.

Each incident and column has its own servers, and all run side by side. A shop has two pods, whose jobs hold one lock of
each kind. The incident begins just before the renewals of the pod `due`, and between two renewals of `other`.

On a busy machine or with a debug build, choose a few incidents, as with INCIDENTS="hang-90 crash-0".
"""

import contextlib
import os
import shutil
import subprocess
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from pathlib import Path

import pytest
from cluster.clocks import build
from lib import releases
from lib.agent import Agent
from lib.jvm import OLD_REDISSON, OPTIONS, REDISSON, redisson_class_path
from lib.nodes import Cluster
from lib.processes import running
from lib.server import Server
from lib.waiting import WaitedInVain, wait_until
from redisson import guide

SOURCE = Path(__file__).with_name("Pods.java")
KINDS = ("plain", "fair", "write", "read")
# `due` has more threads than Redisson has idle connections.
THREADS = {"due": 28, "other": 4}
JOBS = {f"job:{pod}:{kind}" for pod in THREADS for kind in KINDS}
LEASE_S, RENEWAL_S = 30, 10
SPARE_S = 5 if os.environ.get("CHECK_SPEED") == "no" else 0
# A stuck lock is still blocked after this time, and a lock that nobody renews has expired.
WATCHED_S = LEASE_S + 10
# They begin one after the other, so that a small machine delays none of them. The longest comes first.
INCIDENTS = {
    1: [("hang", 90), ("hang", 45), ("hung_disk", 45), ("freeze", 45), ("hang", 20), ("killed_pod", 0), ("crash", 0),
        ("restart", 0), ("hung_disk", 10), ("freeze", 10)],
    3: [("hang", 90), ("hang", 45), ("hang", 20), ("killed_pod", 0), ("crash", 0), ("restart", 0), ("failover", 0),
        ("freeze", 10)],
}
GAP_S = 7
CHOSEN = os.environ.get("INCIDENTS", "").split()
COLUMNS = {1: ("redis", "defaults", "recipe"), 3: ("defaults", "recipe")}


def incidents_of(nodes):
    return [(name, seconds) for name, seconds in INCIDENTS[nodes] if not CHOSEN or f"{name}-{seconds}" in CHOSEN]


class Jvm(contextlib.ExitStack):
    def __init__(self, class_path):
        super().__init__()
        command = ["java", *OPTIONS, "-Xmx768m", "-Xss256k", "-cp", class_path, SOURCE.stem]
        self.process = self.enter_context(running(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True,
                                                  env={**os.environ, "REDIS_PASSWORD": guide.PASSWORD}))
        self.turn = threading.Lock()

    def tell(self, *words):
        with self.turn:
            print(*words, file=self.process.stdin, flush=True)
            answer = self.process.stdout.readline().strip()
        assert answer, "the JVM has ended"
        return answer


def compile_pods(folder, version):
    """Returns the class path."""
    source, class_path = SOURCE.read_text(), redisson_class_path(version)
    for mark, settings in ("// RECIPE", guide.for_version(guide.JAVA, version)), ("// DEFAULTS", guide.DEFAULT_JAVA):
        source = source.replace(mark, settings.replace(f'{guide.ADDRESS}"', '" + address'))
    (folder / SOURCE.name).write_text(source)
    subprocess.run(["javac", "-nowarn", "-proc:none", "-cp", class_path, folder / SOURCE.name], check=True)
    return f"{folder}:{class_path}"


@dataclass
class Outcome:
    kept_jobs: set
    # From the end of the incident until each pod has sold each product. For a killed pod, its jobs must be free too.
    blocked_s: float
    overlaps: int
    errors: int
    first_error: str

    def __str__(self):
        return (f"{len(self.kept_jobs)} of {len(JOBS)} jobs kept, sells after {self.blocked_s:4.1f} s, "
                f"{self.errors:3} errors, {self.overlaps} second holders")


class Shop(contextlib.ExitStack):
    """The servers and the agents of one incident in one column."""

    def __init__(self, nodes, column, incident, seconds, folder):
        super().__init__()
        self.nodes, self.column, self.incident, self.seconds = nodes, column, incident, seconds
        self.name = f"{incident}-{seconds}-{column}"
        self.folder, self.hung_mark = folder, folder / f"{self.name}.hangs"

    def start(self):
        options = guide.server_options() if self.column == "recipe" else []
        if self.nodes == 1:
            server = Server("--appendonly", "yes", "--appendfsync", "always", *options)
            server.binary = shutil.which("redis-server") if self.column == "redis" else server.binary
            server.environment = {"LD_PRELOAD": str(self.folder / "hung_disk.so"), "HUNG_DISK": str(self.hung_mark)}
            self.servers = self.victims = [self.enter_context(server)]
        else:
            self.cluster = self.enter_context(Cluster(options=[*options, "--masterauth", "secret-of-the-nodes"]))
            self.cluster.wait_for_level(releases.LEVEL)
            self.servers = self.cluster.nodes
        self.entrances = {pod: self.start_entrance() for pod in self.pods()}

    def pods(self):
        return [*THREADS, "killed"] if self.incident == "killed_pod" else list(THREADS)

    def start_entrance(self):
        """Without an agent, the first server is the one address. In a cluster, no incident hits it."""
        if self.column != "recipe":
            return self.servers[0]
        agent = self.enter_context(Agent(self.servers, *guide.AGENT_TIMEOUTS))
        agent.wait_until_ready()
        return agent

    def choose_victims(self):
        """A crash or a restart hits the leader. A freeze or a hang hits the followers, so that no quorum is left."""
        hits_followers = self.incident in ("freeze", "hang")
        self.cluster.lead(self.servers[0 if hits_followers else 1]).close()
        self.victims = self.servers[1:] if hits_followers else self.servers[1:2]

    def ask(self, *words):
        return wait_until("a server answers", lambda: [self.servers[0].ask(*words)])[0]

    def start_victims(self):
        for server in self.victims:
            server.start(*[self.servers] * (self.nodes > 1))

    def crash(self):
        for server in self.victims:
            server.kill()
        self.start_victims()

    def restart(self):
        self.victims[0].terminate()
        self.start_victims()

    def failover(self):
        wait_until("the leader changes", lambda: self.cluster.leader().manage("FAILOVER"))

    def hung_disk(self):
        self.hung_mark.touch()
        time.sleep(self.seconds)
        self.hung_mark.unlink()

    def silence(self):
        for server in self.victims:
            server.stop()
        time.sleep(self.seconds)

    def freeze(self):
        """The process continues afterwards, so the leases of a single server have run meanwhile."""
        self.silence()
        for server in self.victims:
            server.resume()

    def hang(self):
        """The machine is silent, and then starts again."""
        self.silence()
        self.crash()

    def killed_pod(self):
        """Its JVM has just been killed."""
        if self.column == "recipe":
            self.entrances["killed"].kill()
        assert self.ask("EXISTS", *(f"job:killed:{kind}" for kind in KINDS)) == len(KINDS)

    def prepare(self, jvm, killed_jvm):
        """Returns when the incident must begin."""
        time.sleep(GAP_S * incidents_of(self.nodes).index((self.incident, self.seconds)))
        if self.nodes > 1:
            self.choose_victims()
        if self.incident == "killed_pod":
            killed_jvm.tell("open", self.name, "killed", 0)

        begins = time.monotonic() + RENEWAL_S - 0.2
        jvm.tell("open", self.name, "due", THREADS["due"])
        time.sleep(RENEWAL_S / 2)
        jvm.tell("open", self.name, "other", THREADS["other"])
        time.sleep(max(0, begins - time.monotonic()))

        if self.incident == "killed_pod":
            killed_jvm.process.kill()
        jvm.tell("rush", self.name)
        time.sleep(0.1)

    def suffer(self, jvm, killed_jvm):
        self.prepare(jvm, killed_jvm)
        getattr(self, self.incident)()
        self.ask("EXISTS", "any")
        returned = time.monotonic()
        jvm.tell("begin-trials", self.name)

        def works():
            has_dead_jobs = self.incident == "killed_pod" and self.ask("KEYS", "*job:killed:*")
            return not has_dead_jobs and jvm.tell("has-sold-all", self.name) == "true"

        with contextlib.suppress(WaitedInVain):
            wait_until("all are sold", works, WATCHED_S, 0.5)
        blocked_s = time.monotonic() - returned
        time.sleep(max(0, WATCHED_S - blocked_s))

        # A reader whose own key has expired loses its lock at the next release.
        kept = {job for job in JOBS if self.ask("EXISTS", job)
                and (not job.endswith("read") or self.ask("KEYS", f"{{{job}}}:*:rwlock_timeout:1"))}
        overlaps, errors, first_error = jvm.tell("report", self.name).split(maxsplit=2)
        return Outcome(kept, blocked_s, int(overlaps), int(errors), first_error)


def run_shops(shops, class_path):
    # A process ends with the thread that has started it, so the pool outlives the shops.
    with ThreadPoolExecutor(len(shops)) as pool, contextlib.ExitStack() as stack:
        for shop in shops:
            stack.enter_context(shop).start()
        jvm, killed_jvm = (stack.enter_context(Jvm(class_path)) for _ in range(2))
        for shop in shops:
            for pod, entrance in shop.entrances.items():
                (jvm if pod in THREADS else killed_jvm).tell("connect", shop.name, pod, entrance.address,
                                                             shop.column == "recipe")
        return list(pool.map(lambda shop: shop.suffer(jvm, killed_jvm), shops))


def flaws(incident, seconds, recipe, defaults):
    """What the recipe promises, and has not kept."""
    # The locks of a frozen server expire, also those of the orders that were in progress.
    ends_leases = incident == "freeze" and seconds > LEASE_S
    if lost := (defaults.kept_jobs if ends_leases else JOBS) - recipe.kept_jobs:
        yield f"has lost {sorted(lost)}"
    if recipe.errors and not ends_leases:
        yield f"has thrown {recipe.first_error}"
    if recipe.overlaps:
        yield "had a second holder"
    if recipe.blocked_s > (LEASE_S + 1 if incident == "killed_pod" else 5) + SPARE_S:
        yield f"was blocked for {recipe.blocked_s:.1f} s"


@pytest.mark.idle
@pytest.mark.parametrize("nodes", [1, 3], ids=["server", "cluster"])
@pytest.mark.parametrize("version", [REDISSON, "3.45.1", OLD_REDISSON])
def test_recipe_is_never_worse_than_the_defaults(tmp_path, version, nodes):
    build(tmp_path, "hung_disk")
    shops = [Shop(nodes, column, *incident, tmp_path) for incident in incidents_of(nodes) for column in COLUMNS[nodes]]
    outcomes = run_shops(shops, compile_pods(tmp_path, version))

    table = {}
    for shop, outcome in zip(shops, outcomes, strict=True):
        print(f"  {shop.incident:10} {shop.seconds:2} s  {shop.column:8}  {outcome}")
        table.setdefault((shop.incident, shop.seconds), {})[shop.column] = outcome

    assert any(row["defaults"].errors for row in table.values()), "the incidents have not hit the shop"
    found = [(*incident, flaw) for incident, row in table.items()
             for flaw in flaws(*incident, row["recipe"], row["defaults"])]
    assert not found, "\n".join(map(str, found))

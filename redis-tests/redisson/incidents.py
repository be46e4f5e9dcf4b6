"""Shops that each meet one incident, on servers of their own. A few run side by side in one JVM.

A shop has a busy pod with 100 threads and 150 job locks, and a neighbor that shares one of its read locks. The incident
begins just before the renewals of the jobs, when their leases are shortest. Only the hang of the agent begins earlier.
"""

import contextlib
import itertools
import queue
import shutil
import subprocess
import threading
import time
from collections import defaultdict
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from pathlib import Path

from cluster.clocks import build
from lib import BINARY, evidence, releases
from lib.agent import Agent
from lib.jvm import OLD_REDISSON, OPTIONS, redisson_class_path
from lib.nodes import Cluster
from lib.processes import running
from lib.server import Server, ServerProcess
from lib.waiting import LIMIT_S, WaitedInVain, wait_until
from redisson import guide

SOURCE = Path(__file__).with_name("Pods.java")
JOBS, LEASE_S, RENEWAL_S = 150, 30, 10
# A lock that nobody renews after the incident has expired after this time.
WATCHED_S = LEASE_S + 10
HOT_LOCKS_S_MAX = 120
# The server gives no time back for a hanging agent. With all connections taken, a renewal of Redisson needs about ten
# seconds to fail, and the next follows ten seconds later. So the hang must end well before that failure.
AGENT_LEAD_S = 5
# The shops begin one after the other, so that a small machine delays none of them.
GAP_S = 4
# Many more would overload two cores, and Redisson would time out for that reason.
SHOPS_AT_ONCE = 4


@dataclass(frozen=True)
class Setup:
    name: str
    # One of the names in `Pods.connect`.
    settings: str = "none"
    # `None` if the pods connect to the server itself.
    agent_options: tuple | None = ()
    # The programs that the shop begins with.
    is_redis: bool = False
    is_last_release: bool = False


class Jvm(contextlib.ExitStack):
    def __init__(self, class_path, log):
        super().__init__()
        log.touch()
        evidence.keep_log(log.stem, log)
        command = ["java", *OPTIONS, "-Xmx1g", "-cp", class_path, SOURCE.stem]
        self.process = self.enter_context(running(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE,
                                                  stderr=self.enter_context(log.open("w")), text=True))
        self.answers = defaultdict(queue.SimpleQueue)
        threading.Thread(target=self.read_answers, daemon=True).start()

    def read_answers(self):
        with contextlib.suppress(ValueError):
            for line in self.process.stdout:
                shop, _, answer = line.strip().partition(" ")
                self.answers[shop].put(answer)

    def tell(self, shop, *words):
        answers = self.answers[shop]
        self.process.stdin.write(" ".join((shop, *words)) + "\n")
        self.process.stdin.flush()
        answer = answers.get(timeout=3 * LIMIT_S)
        assert not answer.startswith("failed"), f"{shop}: {words[0]} has {answer}"
        return answer


def compile_pods(folder, version):
    """Returns the class path."""
    source, class_path = SOURCE.read_text(), redisson_class_path(version)
    subscription_timeout = "config.useSingleServer().setSubscriptionTimeout(120_000);" * (version != OLD_REDISSON)
    for mark, code in (("// ADDRESS", guide.DEFAULT_JAVA.replace(f'{guide.ADDRESS}"', '" + address')),
                       ("// RETRIES", guide.RETRIES_JAVA), ("// SUBSCRIPTION TIMEOUT", subscription_timeout)):
        source = source.replace(mark, code)

    (folder / SOURCE.name).write_text(source)
    subprocess.run(["javac", *(f"-J{option}" for option in OPTIONS[:2]), "-nowarn", "-proc:none", "-cp", class_path,
                    folder / SOURCE.name], check=True)
    return f"{folder}:{class_path}"


@dataclass
class Outcome:
    """The times are `inf` for what has not happened."""

    kept_jobs: set
    # From the end of the incident until a new lock has worked, until the neighbor has had each hot lock, and until no
    # job has a lock any more.
    new_lock_s: float
    hot_locks_s: float
    free_jobs_s: float
    slowest_call_s: float
    orders: int
    overlaps: int
    errors: int
    first_error: str

    def __str__(self):
        return (f"{len(self.kept_jobs):3} jobs kept, new lock after {self.new_lock_s:4.1f} s, hot locks after "
                f"{self.hot_locks_s:5.1f} s, slowest call {self.slowest_call_s:5.1f} s, {self.orders:4} orders, "
                f"{self.errors:4} errors, {self.overlaps} second holders")


class Shop(contextlib.ExitStack):
    """`incident` is the name of a method."""

    def __init__(self, nodes, setup, incident, seconds):
        super().__init__()
        self.nodes, self.setup, self.incident, self.seconds = nodes, setup, incident, seconds
        self.name = f"{incident}-{seconds}-{setup.name}"

    def start(self, folder, version, jvm, busy_jvm):
        self.version = version
        self.jvm, self.busy_jvm, self.hung_mark = jvm, busy_jvm, folder / f"{self.name}.hangs"
        self.binary = releases.program() if self.setup.is_last_release else BINARY
        self.start_servers({"LD_PRELOAD": str(folder / "hung_disk.so"), "HUNG_DISK": str(self.hung_mark)})

        self.entrance = self.start_entrance()
        neighbors = self.start_entrance() if self.incident in ("agent_crash", "killed_pod") else self.entrance
        self.client_id = busy_jvm.tell(self.name, "connect-busy", self.entrance.address, self.setup.settings)
        jvm.tell(self.name, "connect-neighbor", neighbors.address, self.setup.settings)

    def start_servers(self, environment):
        if self.nodes == 1:
            binary = shutil.which("redis-server") if self.setup.is_redis else self.binary
            self.group = Server("--appendonly", "yes", "--appendfsync", "always", binary=binary)
            self.servers = [self.group]
        else:
            self.group = Cluster([self.binary] * self.nodes)
            self.servers = self.group.nodes

        for server in self.servers:
            server.environment = environment
        self.enter_context(self.group)

    def start_entrance(self):
        if self.setup.agent_options is None:
            return self.servers[0]
        agent = self.enter_context(Agent(self.servers, *self.setup.agent_options, binary=self.binary))
        agent.wait_until_ready()
        return agent

    def leader(self):
        return self.group if self.nodes == 1 else self.group.leader()

    def ask(self, *words):
        return wait_until("a server answers", lambda: [self.leader().ask(*words)], pause_s=0.1)[0]

    def start_again(self, servers):
        for server in servers:
            server.start(*[self.servers] * (self.nodes > 1))

    def upgrade(self, with_agent):
        """First the servers, and then the agent with the same options."""
        for server in self.servers:
            server.terminate()
            server.binary = BINARY
            self.start_again([server])
            if self.nodes > 1:
                self.group.wait_for_followers()

        if with_agent:
            self.entrance.terminate()
            self.entrance.binary = BINARY
            self.entrance.start().wait_until_ready()

    def last(self):
        """Waits for the length of the incident. Shortly before its end, the neighbor releases its read lock."""
        time.sleep(max(0, self.seconds - 1.5))
        self.jvm.tell(self.name, "stop-reading")
        time.sleep(1.5)

    def replace_leader(self, end):
        start = time.monotonic()
        end(self.first_leader)
        self.start_again([self.first_leader])
        print(f"  {self.name} has taken {time.monotonic() - start:.1f} s")
        self.last()

    def freeze(self, servers):
        for server in servers:
            server.stop()
        self.last()
        for server in servers:
            server.resume()

    # The incidents. Each returns when it is over.

    def crash(self):
        self.replace_leader(ServerProcess.kill)

    def restart(self):
        self.replace_leader(ServerProcess.terminate)

    def failover(self):
        wait_until("the leader changes", lambda: self.first_leader.manage("FAILOVER"))
        self.last()

    def hung_leader(self):
        self.freeze([self.first_leader])

    def no_server(self):
        for server in self.servers:
            server.kill()
        self.last()
        self.start_again(self.servers)

    def no_quorum(self):
        """The leader still accepts requests at first, and they may be committed afterwards."""
        self.freeze([node for node in self.servers if node is not self.first_leader])

    def hung_disk(self):
        self.hung_mark.touch()
        self.last()
        self.hung_mark.unlink()

    def frozen(self):
        self.freeze(self.servers)

    def agent_crash(self):
        self.entrance.stop()
        self.last()
        self.entrance.kill()
        self.entrance.start()

    def killed_pod(self):
        assert len(self.held_jobs()) == JOBS
        self.busy_jvm.process.kill()
        if self.setup.agent_options is not None:
            self.entrance.kill()
        self.jvm.tell(self.name, "stop-reading")

    # The course of a run.

    def suffer(self, delay_s, upgrades_agent):
        time.sleep(delay_s)
        opened = time.monotonic()
        self.busy_jvm.tell(self.name, "take-jobs")
        self.jvm.tell(self.name, "read-beside")
        if self.setup.is_last_release:
            self.upgrade(upgrades_agent)

        # The search for the leader must not delay the incident. Each thread has ordered two seconds into the rush.
        self.first_leader = self.leader()
        lead_s = AGENT_LEAD_S if self.incident == "agent_crash" else 0.2
        time.sleep((opened - lead_s - 2 - time.monotonic()) % RENEWAL_S)
        self.busy_jvm.tell(self.name, "rush")
        time.sleep(2)
        getattr(self, self.incident)()

        self.ask("SET", "is-back", 1)
        self.jvm.tell(self.name, "begin-trials")
        return self.watch(time.monotonic())

    def watch(self, returned):
        free_jobs_s = float("inf")
        with contextlib.suppress(WaitedInVain):
            if self.incident == "killed_pod":
                wait_until("the jobs are free", lambda: not self.ask("KEYS", "job:*"), WATCHED_S, 0.5)
                free_jobs_s = time.monotonic() - returned
        time.sleep(max(0, returned + WATCHED_S - time.monotonic()))

        with contextlib.suppress(WaitedInVain):
            wait_until("the hot locks work", lambda: self.jvm.tell(self.name, "report").split()[1] != "-1",
                       HOT_LOCKS_S_MAX - WATCHED_S + 10, 1)
        kept_jobs = self.held_jobs()
        *numbers, first_error = self.jvm.tell(self.name, "report").split(maxsplit=6)
        self.jvm.tell(self.name, "close")

        new_lock_s, hot_locks_s, slowest_s = (float("inf") if ms == "-1" else int(ms) / 1000 for ms in numbers[:3])
        return Outcome(kept_jobs, new_lock_s, hot_locks_s, free_jobs_s, slowest_s, *map(int, numbers[3:]), first_error)

    def held_jobs(self):
        """A reader whose own key has expired loses its lock at the next release. Redisson 3.45 renews that key for only
        one of its read locks, on any server, so there only the neighbor's release checks it."""
        jobs = set(self.ask("KEYS", "job:*"))
        if self.version.startswith("3.45"):
            return jobs

        readers = {key[1:].partition(b"}")[0] for key in self.ask("KEYS", f"{{job:*}}:{self.client_id}:*")}
        return {job for job in jobs if b":read:" not in job or job in readers}


def run(shops, folder, version, upgrades_agent=True):
    """Returns the outcome of each shop, and prints them."""
    build(folder, "hung_disk")
    class_path = compile_pods(folder, version)

    outcomes = {}
    for group in itertools.batched(sorted(shops, key=lambda shop: -shop.seconds), SHOPS_AT_ONCE, strict=False):
        outcomes |= run_side_by_side(group, folder, version, class_path, upgrades_agent)
    return outcomes


def run_side_by_side(shops, folder, version, class_path, upgrades_agent):
    # A process ends with the thread that has started it, so the pool outlives the shops.
    with ThreadPoolExecutor(len(shops)) as pool, contextlib.ExitStack() as stack:
        jvm = stack.enter_context(Jvm(class_path, folder / f"jvm-{shops[0].name}.log"))
        for shop in shops:
            is_killed = shop.incident == "killed_pod"
            busy_jvm = stack.enter_context(Jvm(class_path, folder / f"{shop.name}.log")) if is_killed else jvm
            stack.enter_context(shop).start(folder, version, jvm, busy_jvm)

        runs = [pool.submit(shop.suffer, GAP_S * place, upgrades_agent) for place, shop in enumerate(shops)]
        outcomes = {shop: done.result() for shop, done in zip(shops, runs, strict=True)}

    print()
    for shop, outcome in outcomes.items():
        print(f"  {shop.incident:11} {shop.seconds:2} s  {shop.setup.name:8} {outcome}")
    return outcomes

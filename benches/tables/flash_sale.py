"""A flash sale with the real Redisson: each order takes the lock of a product, and lowers its stock.

Run directly, it compares any servers under any loads, and prints one line for each pair:

    redis-tests/lib/python benches/tables/flash_sale.py redis holdfast 'holdfast --lock-turns no' 3:holdfast \\
        --load '' --load 'clients=50,5,5,5' --load 'clients=20x2 pool=2' --load 'locks=4 kind=fenced work_ms=10'

A server is `redis`, `holdfast` or the path of a binary, followed by its options. After `3:`, Redis has two replicas,
and holdfast has three nodes and an agent for each JVM. A load has these settings, shown with their defaults:

    clients=4x25      the threads of each Redisson client; the JVMs get the clients in turn
    pool=0            the connections of each client, which then has few threads of its own; 0 for Redisson's defaults
    db=0              its database
    kind=plain        or fenced, write, fair, spin, multi, semaphore or expirable-semaphore
    locks=1           each order picks one of so many products
    one_writer_in=1   with `write`, the other calls take the read lock; the times are still those of the writers
    start_ms=0        when the threads begin
    wait_ms=5000      when an order times out
    work_ms=2         how long it holds the lock
    pause_ms=10       the mean time between two orders of a thread

After ` + `, a load has the settings of more clients, which run at the same time.
"""

import argparse
import contextlib
import json
import re
import resource
import shlex
import struct
import subprocess
import tempfile
import time
from collections.abc import Iterable, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, replace
from pathlib import Path
from statistics import mean, median

from deployments import Deployment, Deployments, Plan
from lib import BINARY, ROOT
from lib.jvm import OLD_REDISSON, REDISSON, redisson_class_path
from lib.processes import dialogue
from markdown import average, figure, ratio, table
from network.lab import Lab
from setup import Setup, from_conda, short_version
from zones import awake_cores

SOURCE = Path(__file__).with_name("FlashSale.java")
QUICK_BINARY = ROOT / "target" / "quick" / "holdfast"
# On two cores, the optimising compilers of four JVMs would compete with the sale for minutes.
JAVA = ["java", "-Xmx512m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1"]
JVMS, PRODUCTS = 4, 1_000_000
# A round on the hot lock must be longer than the slowest order.
HOT_ROUNDS, HOT_SECONDS, COLD_ROUNDS, COLD_SECONDS = 3, 3.5, 8, 1
WARM_UP_SECONDS, FIRST_ROUND_SECONDS = 5, 1


@dataclass(frozen=True)
class Sale:
    """A load. The documentation of the module explains the fields."""

    clients: tuple[int, ...] = (25,) * JVMS
    pool: int = 0
    db: int = 0
    kind: str = "plain"
    locks: int = 1
    one_writer_in: int = 1
    start_ms: int = 0
    wait_ms: int = 5000
    work_ms: int = 2
    pause_ms: int = 10
    beside: Sale | None = None

    @staticmethod
    def parse(text: str) -> Sale:
        text, _, more = text.partition(" + ")
        settings = dict(setting.split("=") for setting in text.split())
        sale = Sale(kind=settings.pop("kind", Sale.kind), beside=Sale.parse(more) if more else None)
        if clients := settings.pop("clients", ""):
            groups = (group.rpartition("x") for group in clients.split(","))
            sale = replace(sale, clients=tuple(int(each) for count, _, each in groups for _ in range(int(count or 1))))
        return replace(sale, **{name: int(value) for name, value in settings.items()})  # type: ignore[arg-type]

    def groups(self) -> list[str]:
        """What FlashSale.java needs to know of each client."""
        settings = (self.pool, self.db, self.kind, self.locks, self.one_writer_in, self.start_ms, self.wait_ms,
                    self.work_ms, self.pause_ms)
        own = [" ".join(map(str, (threads, *settings))) for threads in self.clients]
        return own + (self.beside.groups() if self.beside else [])

    def products(self) -> int:
        return max((self.db + 1) * self.locks, self.beside.products() if self.beside else 0)


HOT, COLD = Sale(), Sale(locks=PRODUCTS, work_ms=0, pause_ms=0)


@dataclass
class Round:
    """The times are those of whole orders, including the ones that have timed out. The other figures include reads."""

    rate: float
    median_ms: float
    p99_ms: float
    longest_ms: float
    refusals_per_order: float
    timeouts: int
    turns: int
    missed_turns: int
    # Only of the last client.
    last_grants: int
    last_timeouts: int


def counters(deployment: Deployment) -> list[int]:
    """The scripts, turns and missed turns so far."""
    info = deployment.leader.ask("INFO", "stats", "commandstats").decode()
    assert b"role:master" in deployment.leader.ask("INFO", "replication"), "the leader has changed"
    return [sum(map(int, re.findall(rf"(?m)^{field}(\d+)", info)))
            for field in (r"cmdstat_eval\w*:calls=", "lock_turns:", "lock_turns_missed:")]


class Shop(contextlib.ExitStack):
    """The JVMs, which keep their compiled code and their clients for all rounds and servers."""

    def __init__(self, class_path: str, jvms: int) -> None:
        super().__init__()
        folder = Path(self.enter_context(tempfile.TemporaryDirectory()))
        subprocess.run(["javac", "-nowarn", "-proc:none", "-cp", class_path, "-d", folder, SOURCE], check=True)
        self.stock = folder / "stock"
        self.stock.write_bytes(bytes(8 * PRODUCTS))
        self.threads = self.enter_context(ThreadPoolExecutor(jvms))
        command = [*JAVA, "-cp", f"{folder}:{class_path}", SOURCE.stem, self.stock]
        self.jvms = [self.enter_context(dialogue(command)) for _ in range(jvms)]

    def left(self, products: int) -> int:
        return int(sum(struct.unpack_from(f">{products}q", self.stock.read_bytes())))

    def sell(self, deployment: Deployment, sale: Sale, seconds: float) -> list[list[list[int]]]:
        """Returns the times of the orders and of the reads of each client. With 0 seconds, the clients only connect."""
        groups, count = sale.groups(), len(self.jvms)

        def tell(number: int) -> str:
            words = [deployment.addresses[number], str(seconds), *groups[number::count]]
            return str(self.jvms[number](" ".join(words)))

        answers = list(self.threads.map(tell, range(count)))
        assert all(answers), "a JVM has failed"
        of_jvms = [json.loads(answer) for answer in answers]
        return [of_jvms[number % count][number // count] for number in range(len(groups))]

    def measure(self, deployment: Deployment, sale: Sale, seconds: float) -> Round:
        before, stock, start = counters(deployment), self.left(sale.products()), time.monotonic()
        clients = self.sell(deployment, sale, seconds)
        took = time.monotonic() - start
        scripts, turns, missed = (now - then for now, then in zip(counters(deployment), before, strict=True))

        orders, reads = ([micros for client in clients for micros in client[side]] for side in (0, 1))
        sold, done, last = (sum(micros >= 0 for micros in times) for times in (orders, orders + reads, clients[-1][0]))
        is_exclusive = not sale.kind.endswith("semaphore")
        assert stock - self.left(sale.products()) == sold or not is_exclusive, "an update was lost"

        ms = sorted(abs(micros) / 1000 for micros in orders) or [0]
        # An order needs one script to lock, and one to unlock. All others are refused attempts.
        return Round(done / took, ms[len(ms) // 2], ms[len(ms) * 99 // 100], ms[-1], scripts / done - 2,
                     len(orders + reads) - done, turns, missed, last, len(clients[-1][0]) - last)

    def warm_up(self, deployment: Deployment, sale: Sale, seconds: float) -> None:
        """Many locks without a pause make the JVMs compile their code soonest."""
        self.sell(deployment, sale, 0)
        self.sell(deployment, replace(sale, locks=sum(sale.clients) // 2 + 1, work_ms=0, pause_ms=0), seconds)

    def alternate(self, deployments: dict[str, Deployment], sale: Sale, rounds: Iterable[int],
                  seconds: float) -> dict[str, list[Round]]:
        """The speed of a machine drifts, so the servers take turns, forwards and backwards."""
        for deployment in deployments.values():
            self.sell(deployment, sale, 0)
            self.sell(deployment, sale, FIRST_ROUND_SECONDS)

        results: dict[str, list[Round]] = {name: [] for name in deployments}
        for number in rounds:
            for name in list(deployments)[::-1 if number % 2 else 1]:
                results[name].append(self.measure(deployments[name], sale, seconds))
        return results


def rows(release: str, results: dict[str, list[Round]], references: dict[str, str]) -> list[list[str]]:
    """`references` has the server to which each one is compared."""
    rates = {name: average([each.rate for each in rounds]) for name, rounds in results.items()}
    p99s = {name: figure([each.p99_ms for each in rounds]) for name, rounds in results.items()}
    return [[f"{name}, Redisson {release.rpartition('.')[0]}", rates[name], ratio(rates[name], rates[references[name]]),
             figure([each.median_ms for each in rounds]), p99s[name], ratio(p99s[name], p99s[references[name]]),
             f"{mean(each.refusals_per_order for each in rounds):.1f}"] for name, rounds in results.items()]


def measure(setup: Setup) -> str:
    redis = short_version(setup.new_redis)
    replicated = f"{redis} with two replicas"
    plans = {
        redis: Plan(setup.new_redis),
        "holdfast in memory": Plan(BINARY, ("--appendonly", "no", "--save", "")),
        "holdfast": Plan(BINARY),
        "`make run`": Plan(QUICK_BINARY),
        replicated: Plan(setup.new_redis, is_replicated=True),
        "three nodes with agents": Plan(BINARY, is_replicated=True),
    }
    references = {name: replicated if plan.is_replicated else redis for name, plan in plans.items()}

    hot, cold = [], []
    for release, class_path in setup.redissons.items():
        with Deployments(JVMS) as servers, Shop(class_path, JVMS) as shop:
            started = {name: servers.start(plan) for name, plan in plans.items()}
            defaults = {name: started[name] for name in plans if name != "holdfast in memory"}
            shop.warm_up(started[redis], HOT, setup.seconds(WARM_UP_SECONDS))
            of_hot = shop.alternate(started, HOT, setup.rounds(HOT_ROUNDS), setup.seconds(HOT_SECONDS))
            of_cold = shop.alternate(defaults, COLD, setup.rounds(COLD_ROUNDS), setup.seconds(COLD_SECONDS))
        hot += rows(release, of_hot, references)
        cold += rows(release, of_cold, references)

    head = ["orders per second", "ratio to Redis", "median, ms", "p99, ms", "ratio to Redis"]
    return (table(["one hot lock", *head, "refused attempts per order"], hot) + "\n"
            + table(["a million cold locks", *head], [row[:-1] for row in cold]))


def parse_plan(text: str) -> Plan:
    program, *options = shlex.split(text.removeprefix("3:"))
    binary = from_conda("redis") if program == "redis" else BINARY if program == "holdfast" else Path(program)
    return Plan(binary, tuple(options), text.startswith("3:"))


def describe(rounds: Sequence[Round], first: Sequence[Round]) -> str:
    rate, first_rate = (mean(each.rate for each in side) for side in (rounds, first))
    p99, first_p99 = (median(each.p99_ms for each in side) for side in (rounds, first))
    return (f"{rate:8.1f} {rate / first_rate:5.2f}x {median(each.median_ms for each in rounds):7.1f} {p99:7.1f} "
            f"{p99 / first_p99:5.2f}x {max(each.longest_ms for each in rounds):7.0f} "
            f"{mean(each.refusals_per_order for each in rounds):7.2f} {sum(each.timeouts for each in rounds):8} "
            f"{sum(each.turns for each in rounds):6} {sum(each.missed_turns for each in rounds):6}")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("servers", nargs="+", help="the ratios are to the first one")
    parser.add_argument("--load", action="append", help="may be repeated")
    parser.add_argument("--jvms", type=int, default=JVMS)
    parser.add_argument("--redisson", default=REDISSON, help=f"its version, such as {OLD_REDISSON}")
    parser.add_argument("--round-trip-ms", type=float, help="between all hosts, with 1 ms for each fsync; needs root")
    parser.add_argument("--seconds", type=float, default=HOT_SECONDS, help="of each round")
    parser.add_argument("--rounds", type=int, default=HOT_ROUNDS)
    arguments = parser.parse_args()
    sales = {text: Sale.parse(text) for text in arguments.load or [""]}
    # Downloads must precede the lab, which has no route to the outside.
    plans, class_path = {text: parse_plan(text) for text in arguments.servers}, redisson_class_path(arguments.redisson)
    resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)

    with contextlib.ExitStack() as stack:
        lab = None
        if arguments.round_trip_ms:
            stack.enter_context(awake_cores())
            lab = stack.enter_context(Lab())
            lab.set_round_trip(arguments.round_trip_ms)
        servers = stack.enter_context(Deployments(arguments.jvms, lab))
        shop = stack.enter_context(Shop(class_path, arguments.jvms))
        started = {name: servers.start(plan) for name, plan in plans.items()}
        shop.warm_up(started[arguments.servers[0]], next(iter(sales.values())), WARM_UP_SECONDS)

        print("orders/s  ratio  p50 ms  p99 ms  ratio  max ms refused timeouts  turns missed")
        for text, sale in sales.items():
            results = shop.alternate(started, sale, range(arguments.rounds), arguments.seconds)
            for name, rounds in results.items():
                print(f"{describe(rounds, results[arguments.servers[0]])}  [{text}] {name}", flush=True)


if __name__ == "__main__":
    main()

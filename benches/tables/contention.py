"""Redisson's read-write lock, the loads that turns could harm, and its other kinds of lock, each under contention.

`flash_sale.py` explains the settings of a load. Run directly, this prints both tables.
"""

import contextlib
from collections.abc import Iterator
from dataclasses import dataclass

from deployments import Deployment, Deployments, Plan
from flash_sale import HOT, JVMS, WARM_UP_SECONDS, Round, Sale, Shop
from lib import BINARY
from lib.jvm import REDISSON
from markdown import compared, figure, ratio, table
from setup import RedissonSetup, short_version

HOLDFAST, REDIS, WITHOUT_TURNS = "holdfast", "Redis", "`lock-turns no`"
# A writer on Redis needs five seconds to time out.
LONG_SECONDS, SHORT_SECONDS, ROUNDS = 5.5, 3, 2

READ_WRITE = {
    "40 threads, 10 ms, 1 in 200": "kind=write clients=4x10 work_ms=10 one_writer_in=200",
    "100 threads, 2 ms, 1 in 20": "kind=write one_writer_in=20",
    "100 threads, 2 ms, all": "kind=write",
}
KINDS = ("fair", "multi", "spin", "semaphore", "expirable-semaphore")


@dataclass(frozen=True)
class Risk:
    """A load that turns could harm, and the server beside which it must not suffer."""

    load: str
    reference: str
    seconds: float = LONG_SECONDS
    counts_last_client: bool = False
    listeners: int = 0


OVERLOAD = "wait_ms=500 work_ms=50 pause_ms=500"
IMPATIENT = "clients=4x5 wait_ms=300 work_ms=30"
RISKS = {
    "reads of one second": Risk("kind=write work_ms=1000 pause_ms=500 one_writer_in=50", REDIS),
    "100 readers on each pool": Risk("kind=write clients=4x100 work_ms=10 one_writer_in=200", REDIS),
    "a patient caller beside an overload":
        Risk(f"clients=60 {OVERLOAD} + clients=1 wait_ms=2000 work_ms=50 pause_ms=50 start_ms=2000", REDIS,
             counts_last_client=True),
    "a JVM that joins an overload":
        Risk(f"clients=60 {OVERLOAD} + clients=60 {OVERLOAD} start_ms=2000", REDIS, counts_last_client=True),
    "an overloaded fair lock": Risk(f"kind=fair {IMPATIENT}", REDIS),
    "the same load on a plain lock": Risk(IMPATIENT, REDIS),
    "waits of 100 ms on 12 keys": Risk("clients=4x15 locks=12 wait_ms=100 work_ms=20", WITHOUT_TURNS, SHORT_SECONDS),
    "one name in two databases":
        Risk("clients=2x10 work_ms=10 + clients=2x10 work_ms=10 db=1", WITHOUT_TURNS, SHORT_SECONDS),
    "50 subscribers that never try": Risk("clients=4x10 work_ms=10", WITHOUT_TURNS, SHORT_SECONDS, listeners=50),
}


class Bench(contextlib.ExitStack):
    """The servers, and warm JVMs with one release of Redisson."""

    def __init__(self, setup: RedissonSetup, release: str) -> None:
        super().__init__()
        servers = self.enter_context(Deployments(JVMS))
        plans = {HOLDFAST: Plan(BINARY), REDIS: Plan(setup.new_redis),
                 WITHOUT_TURNS: Plan(BINARY, ("--lock-turns", "no"))}
        self.setup, self.servers = setup, {name: servers.start(plan) for name, plan in plans.items()}
        self.shop = self.enter_context(Shop(setup.redissons[release], JVMS))
        self.shop.warm_up(self.servers[REDIS], HOT, setup.seconds(WARM_UP_SECONDS))

    def compare(self, load: str, reference: str, seconds: float) -> list[list[Round]]:
        """Returns the rounds of holdfast, and those of the reference."""
        pair = {name: self.servers[name] for name in (HOLDFAST, reference)}
        # Some threads begin only after two seconds, so a short run has fewer rounds but not shorter ones.
        return list(self.shop.alternate(pair, Sale.parse(load), self.setup.rounds(ROUNDS), seconds).values())


@contextlib.contextmanager
def listening(servers: list[Deployment], count: int) -> Iterator[None]:
    with contextlib.ExitStack() as stack:
        for server in servers * count:
            stack.enter_context(server.leader.connect()).ask("SUBSCRIBE", "redisson_lock__channel:{lock:plain:0}")
        yield


def rates(sides: list[list[Round]]) -> list[str]:
    return compared(*([each.rate for each in rounds] for rounds in sides))


def p99s(sides: list[list[Round]]) -> list[str]:
    return [figure([each.p99_ms for each in rounds]) for rounds in sides]


def timeouts(sides: list[list[Round]]) -> str:
    return " / ".join(str(sum(each.timeouts for each in rounds)) for rounds in sides)


def measure_read_write(setup: RedissonSetup) -> str:
    rows = []
    for release in setup.redissons:
        with Bench(setup, release) as bench:
            for name, load in READ_WRITE.items():
                sides = bench.compare(load, REDIS, LONG_SECONDS)
                scripts = (figure([each.refusals_per_order + 2 for each in rounds]) for rounds in sides)
                rows.append([name, release.rpartition(".")[0], " / ".join(p99s(sides)), ratio(*p99s(sides)),
                             timeouts(sides), rates(sides)[-1], " / ".join(scripts)])
    head = ["threads, work, writers", "Redisson", "writer's p99, ms", "ratio", "timeouts", "calls", "scripts per call"]
    return table(head, rows)


def measure_risk(bench: Bench, risk: Risk) -> list[str]:
    with listening([bench.servers[HOLDFAST], bench.servers[risk.reference]], risk.listeners):
        sides = bench.compare(risk.load, risk.reference, risk.seconds)
    if not risk.counts_last_client:
        return [risk.reference, *rates(sides), timeouts(sides)]

    grants = compared(*([each.last_grants / risk.seconds for each in rounds] for rounds in sides))
    return [risk.reference, *grants, " / ".join(str(sum(each.last_timeouts for each in rounds)) for rounds in sides)]


def measure_others(setup: RedissonSetup) -> str:
    with Bench(setup, REDISSON) as bench:
        risks = [[name, *measure_risk(bench, risk)] for name, risk in RISKS.items()]
        kinds = {kind: bench.compare(f"kind={kind}", REDIS, SHORT_SECONDS) for kind in KINDS}

    redis = short_version(setup.new_redis)
    return (table(["grants per second", "compared with", "holdfast", "the other", "ratio", "timeouts of each"], risks)
            + "\n"
            + table(["calls per second", "holdfast", redis, "ratio", "p99 of each, ms", "timeouts of each"],
                    ([kind, *rates(sides), " / ".join(p99s(sides)), timeouts(sides)] for kind, sides in kinds.items())))


if __name__ == "__main__":
    for measure in measure_read_write, measure_others:
        print(measure(RedissonSetup(is_short=False)), flush=True)

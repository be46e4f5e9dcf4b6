"""Three nodes in three zones, beside one Redis and three nodes of etcd. Each has a lab with the same delays."""

import contextlib
import os
from collections.abc import Iterator, Sequence

import load
from lib.processes import running
from lib.resp import Connection
from lib.waiting import wait_until
from load import LOCK, OWNER, SET_NX, Load, alternate, load_scripts, resp
from markdown import average, figure, ratio, table
from network.clusters import PORT, Etcd, Holdfast
from network.lab import CLIENT, Lab, address
from setup import Setup, short_version

ROUND_TRIP_MS = 2
MANY, RIVALS, WORK_MS = 20, 10, 4
QUEUED = [f": LOCK busy {OWNER} PX 30000 BLOCK 0", f":1 UNLOCK busy {OWNER}"]
IDLE_LOOP = ["chrt", "--idle", "0", "sh", "-c", "while :; do :; done"]
ROUNDS, LATENCY_SECONDS, HAND_OVER_SECONDS = 7, 0.7, 1.5


class Site:
    """A lab with a server at `address`. Its clients are a round trip away from each host."""

    def __init__(self, stack: contextlib.ExitStack, lab: Lab, host: int) -> None:
        self.stack, self.lab, self.address = stack, lab, f"{address(host)}:{PORT}"

    def load(self, command: Sequence[object]) -> Load:
        with self.lab.on(CLIENT):
            return self.stack.enter_context(Load(command))


def start_cluster(stack: contextlib.ExitStack, kind: type[Holdfast | Etcd]) -> Site:
    lab = stack.enter_context(Lab())
    lab.set_round_trip(ROUND_TRIP_MS)
    return Site(stack, lab, kind(lab).settle()[0])


def start_redis(stack: contextlib.ExitStack, setup: Setup) -> Site:
    lab = stack.enter_context(Lab())
    lab.set_round_trip(ROUND_TRIP_MS)
    lab.spawn(0, setup.new_redis, "--port", PORT, "--save", "", "--protected-mode", "no", "--dir", lab.folder)
    load_scripts(wait_until("Redis listens", lambda: Connection(PORT, address(0), 5)))
    return Site(stack, lab, 0)


@contextlib.contextmanager
def awake_cores() -> Iterator[None]:
    """A virtual core that sleeps can take a millisecond to wake up, which would add to each simulated delay."""
    with contextlib.ExitStack() as stack:
        for core in os.sched_getaffinity(0):
            stack.enter_context(running(["taskset", "-c", core, *IDLE_LOOP]))
        yield


def latency(setup: Setup) -> str:
    with awake_cores(), contextlib.ExitStack() as stack:
        redis, ours, etcd = start_redis(stack, setup), start_cluster(stack, Holdfast), start_cluster(stack, Etcd)
        alone, many = ({
            f"one {short_version(setup.new_redis)}, `SET NX PX`": redis.load(resp(redis.address, SET_NX, clients)),
            "holdfast, `LOCK`": ours.load(resp(ours.address, LOCK, clients)),
            f"{short_version(setup.etcd)}, `Lock`": etcd.load(load.etcd(etcd.address, clients=clients)),
        } for clients in (1, MANY))
        for loads in alone, many:
            alternate(setup, loads, ROUNDS, LATENCY_SECONDS)
    return table(["time to take a free lock, ms", "one client: median", f"{MANY} clients: median", "p99"], [
        [name, figure(alone[name].medians_ms()), figure(each.medians_ms()), figure(each.p99s_ms())]
        for name, each in many.items()])


def busy_key(setup: Setup) -> str:
    of_etcd = f"{short_version(setup.etcd)}, `Lock`"
    with awake_cores(), contextlib.ExitStack() as stack:
        ours, etcd = start_cluster(stack, Holdfast), start_cluster(stack, Etcd)
        loads = {
            "holdfast, `LOCK .. BLOCK`": ours.load(resp(ours.address, QUEUED, RIVALS, work_ms=WORK_MS)),
            of_etcd: etcd.load(load.etcd(etcd.address, "busy", RIVALS, WORK_MS)),
        }
        alternate(setup, loads, ROUNDS, HAND_OVER_SECONDS)

    rates = {name: average(each.rates()) for name, each in loads.items()}
    return table([f"{RIVALS} clients on one key", "handovers per second", "ratio to etcd", "wait: p99, ms"], [
        [name, rates[name], ratio(rates[name], rates[of_etcd]), figure(each.p99s_ms())]
        for name, each in loads.items()])

"""Each library of holdfast beside the usual lock library of its language. Run directly, this prints both tables.

Each program in ../libraries gets `holdfast` or `usual` as its last argument, and keeps one client for each URL. A line
of input starts a round:

    URL ROUND_MS CALLERS KEYS WORK_MS GAP_MS

Caller N begins after N * GAP_MS, and repeats a cycle: it takes the lock `lock:{N % KEYS}`, sleeps for WORK_MS, and
releases the lock. It stops after the first cycle that ends after ROUND_MS. The answer is one line with the CPU time of
the process during the round, and then the time of each cycle, all in microseconds.
"""

import argparse
import contextlib
import textwrap
from collections.abc import Callable, Iterable
from dataclasses import dataclass

from deployments import Deployments, Plan
from lib import BINARY
from lib.downloads import Downloads
from lib.processes import dialogue
from library_builds import BUILDS, Pair
from markdown import compared, figure, table
from setup import RedisSetup, short_version, version


@dataclass(frozen=True)
class Load:
    callers: int
    keys: int
    work_ms: int = 0
    gap_ms: int = 0
    rounds: int = 6
    seconds: float = 0.5


LOADS = {
    "1": Load(callers=1, keys=1),
    "32, own keys": Load(callers=32, keys=32),
    # Without the gap, callers that poll at a fixed interval would always collide. The rounds are longer, because the
    # end of a round cuts each wait short.
    "32, one key": Load(callers=32, keys=1, work_ms=1, gap_ms=3, rounds=2, seconds=2),
}
FIRST_ROUND_SECONDS = 0.15
# The share of each load in a warm-up. The first makes the code hot, and the others leave a core to the compiler.
WARM_UP = {"32, own keys": 0.4, "32, one key": 0.2, "1": 0.4}


@dataclass(frozen=True)
class Round:
    rate: float
    cpu_us: float
    p99_ms: float


@dataclass(frozen=True)
class Side:
    """A program and a server."""

    tell: Callable[[str], str]
    address: str

    def run(self, load: Load, seconds: float) -> Round:
        numbers = round(seconds * 1000), load.callers, load.keys, load.work_ms, load.gap_ms
        answer = self.tell(" ".join([f"redis://{self.address}", *map(str, numbers)]))
        assert answer, "a program has failed"
        cpu_us, *times = map(int, answer.split())

        # The last cycle of each caller ends after the round. At its end, one for each key was half done on average.
        rate = (len(times) - load.callers + load.keys / 2) / seconds
        return Round(rate, cpu_us / len(times), sorted(times)[len(times) * 99 // 100] / 1000)


def alternate(setup: RedisSetup, sides: list[Side], load: Load) -> list[list[Round]]:
    """The speed of a machine drifts, so the sides take turns, forwards and backwards."""
    for side in sides:
        side.run(load, FIRST_ROUND_SECONDS)

    results: dict[Side, list[Round]] = {side: [] for side in sides}
    for number in setup.rounds(load.rounds):
        for side in sides[::-1 if number % 2 else 1]:
            results[side].append(side.run(load, setup.seconds(load.seconds)))
    return list(results.values())


def cells(*sides: list[Round]) -> list[str]:
    return [*compared(*([each.rate for each in rounds] for rounds in sides)),
            " / ".join(figure([each.cpu_us for each in rounds]) for rounds in sides),
            " / ".join(figure([each.p99_ms for each in rounds]) for rounds in sides)]


def compare(setup: RedisSetup, pair: Pair) -> tuple[list[list[str]], list[list[str]]]:
    """Returns the rows on the same server, and those on the server of each."""
    plans = Plan(BINARY, ("--appendonly", "no", "--save", "")), Plan(BINARY), Plan(setup.new_redis)
    with Deployments(applications=1) as servers, contextlib.ExitStack() as programs:
        in_memory, holdfast, redis = (servers.start(plan).leader.address for plan in plans)
        ours = programs.enter_context(dialogue([*pair.holdfast, "holdfast"]))
        usual = programs.enter_context(dialogue([*pair.usual, "usual"]))
        sides = [Side(ours, in_memory), Side(usual, in_memory), Side(ours, holdfast), Side(usual, redis)]

        for name, share in WARM_UP.items():
            for side in sides[:2]:
                side.run(LOADS[name], setup.seconds(share * pair.warm_up_seconds))
        results = {name: alternate(setup, sides, load) for name, load in LOADS.items()}

    title = f"{pair.language}: {pair.usual_name}"
    return ([[title, name, *cells(*rounds[:2])] for name, rounds in results.items()],
            [[title, name, *cells(*rounds[2:])] for name, rounds in results.items()])


def measure(setup: RedisSetup, languages: Iterable[str] = BUILDS) -> str:
    downloads = Downloads("benches")
    pairs = [pair for language in languages for pair in BUILDS[language](downloads)]
    same, own = zip(*(compare(setup, pair) for pair in pairs), strict=True)

    head = ["callers", "cycles per second", "the usual library", "ratio", "CPU per cycle, µs", "p99, ms"]
    own_servers = f"holdfast with its journal, or {short_version(setup.new_redis)}"
    versions = ", ".join(dict.fromkeys(f"{pair.usual_name} {pair.usual_version}" for pair in pairs))
    return "\n".join([
        table(["the same holdfast in memory", *head], (row for rows in same for row in rows)),
        table([own_servers, *head], (row for rows in own for row in rows)),
        textwrap.fill(f"These two tables have {version(BINARY)}, beside {versions}.", 120, break_on_hyphens=False),
    ]) + "\n"


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--short", action="store_true", help="only checks that all works")
    parser.add_argument("languages", nargs="*", choices=list(BUILDS), help="default: all")
    arguments = parser.parse_args()
    print(measure(RedisSetup(arguments.short), arguments.languages or BUILDS), end="")

"""One holdfast beside one Redis or Valkey."""

import contextlib
from collections.abc import Iterator

from lib.processes import free_port, listens, running
from lib.server import Server
from lib.waiting import wait_until
from load import GENERATOR, LOCK, OWNER, REDISSON_CYCLE, SET_NX, Load, alternate, load_scripts, resp
from markdown import average, compared, figure, ratio, table
from setup import Setup, on_server_core, short_version

COMMON_CYCLE = "`SET NX PX` and release"
# Only holdfast has these commands, so the row repeats the figures for the cheapest cycle of the others.
OWN_CYCLE = f"`LOCK` and `UNLOCK` (others: {COMMON_CYCLE})"
CYCLES = {COMMON_CYCLE: SET_NX, OWN_CYCLE: LOCK, "Redisson's cycle": REDISSON_CYCLE}
REFUSED = {"one refused `SET NX PX`": [f"$-1 SET order:held {OWNER} NX PX 30000"]}
LIMIT = "physical limit"
ROUNDS, SECONDS = 50, 0.08
LATENCY_ROUNDS, LATENCY_SECONDS = 5, 5


@contextlib.contextmanager
def started(setup: Setup, *options: str) -> Iterator[dict[str, Server]]:
    with contextlib.ExitStack() as stack:
        with on_server_core():
            servers = {name: stack.enter_context(Server(*options, binary=binary))
                       for name, binary in setup.servers.items()}
        for server in servers.values():
            load_scripts(server.connect())
            server.ask("SET", "order:held", "another owner")
        yield servers


@contextlib.contextmanager
def answering_loop() -> Iterator[str]:
    """Yields the address of the server in ../load/answer.rs."""
    port = free_port()
    with contextlib.ExitStack() as stack:
        with on_server_core():
            stack.enter_context(running([GENERATOR, f"127.0.0.1:{port}"]))
        wait_until("the loop listens", lambda: listens(port))
        yield f"127.0.0.1:{port}"


def compare(setup: Setup, servers: dict[str, Server], title: str, cycles: dict[str, list[str]], pipeline: int,
            loop: str | None = None) -> str:
    """With a pipeline, the client can be the limit, so the table has the CPU time of the server instead of the rate."""
    loads = {}
    with contextlib.ExitStack() as stack:
        for row, steps in cycles.items():
            for name in ["holdfast"] if row == OWN_CYCLE else list(servers):
                command = resp(servers[name].address, steps, pipeline=pipeline)
                loads[f"{row}, {name}"] = stack.enter_context(Load(command, [servers[name].process.pid]))
            if loop:
                command = resp(loop, ["+OK " + step.partition(" ")[2] for step in steps])
                loads[f"{row}, {LIMIT}"] = stack.enter_context(Load(command))
        alternate(setup, loads, ROUNDS, SECONDS)

    rates = {name: load.rates() if pipeline == 1 else load.rates_per_cpu_second() for name, load in loads.items()}
    limits = [LIMIT] if loop else []
    rows = []
    for row in cycles:
        others = [rates[f"{COMMON_CYCLE if row == OWN_CYCLE else row}, {name}"] for name in setup.peers]
        rows.append([row, *compared(rates[f"{row}, holdfast"], *others),
                     *(average(rates[f"{row}, {name}"]) for name in limits)])
    return table([title, *servers, "ratio", *limits], rows)


def slowest_cycles(setup: Setup, servers: dict[str, Server]) -> str:
    """The rounds are longer than those of a rate, so that each has the rare work too, such as a new journal file."""
    with contextlib.ExitStack() as stack:
        loads = {name: stack.enter_context(Load(resp(servers[name].address, REDISSON_CYCLE)))
                 for name in ("holdfast", short_version(setup.new_redis))}
        alternate(setup, loads, LATENCY_ROUNDS, LATENCY_SECONDS)

    medians = [figure([each.cycle_median_ms for each in load.rounds]) for load in loads.values()]
    p99s = [figure([each.cycle_p99_ms for each in load.rounds]) for load in loads.values()]
    rows = [["median", *medians, ratio(*medians)], ["p99", *p99s, ratio(*p99s)]]
    return table(["time of Redisson's whole cycle, ms", *loads, "ratio"], rows)


def in_memory(setup: Setup) -> str:
    with started(setup, "--appendonly", "no") as servers, answering_loop() as loop:
        return (compare(setup, servers, "per second, no pipeline", REFUSED | CYCLES, 1, loop) + "\n"
                + compare(setup, servers, "per CPU second, 16 cycles in a pipeline", CYCLES, 16))


def with_fsync(setup: Setup) -> str:
    with started(setup, "--appendonly", "yes", "--appendfsync", "always") as servers:
        return compare(setup, servers, "per second, no pipeline", CYCLES, 1) + "\n" + slowest_cycles(setup, servers)

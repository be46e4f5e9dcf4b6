"""One holdfast beside one Redis or Valkey, all in memory."""

import contextlib
from collections.abc import Iterator

from lib.processes import free_port, listens, running
from lib.server import Server
from lib.waiting import wait_until
from load import GENERATOR, LOCK, OWNER, REDISSON_CYCLE, SET_NX, Load, alternate, load_scripts, resp
from markdown import average, compared, table
from setup import Setup, on_server_core

COMMON_CYCLE = "`SET NX PX` and release"
# Only holdfast has these commands, so the row repeats the figures for the cheapest cycle of the others.
OWN_CYCLE = f"`LOCK` and `UNLOCK` (others: {COMMON_CYCLE})"
CYCLES = {COMMON_CYCLE: SET_NX, OWN_CYCLE: LOCK, "Redisson's cycle": REDISSON_CYCLE}
REFUSED = {"one refused `SET NX PX`": [f"$-1 SET order:held {OWNER} NX PX 30000"]}
LIMIT = "physical limit"
ROUNDS, SECONDS = 50, 0.08


@contextlib.contextmanager
def started(setup: Setup) -> Iterator[dict[str, Server]]:
    with contextlib.ExitStack() as stack:
        with on_server_core():
            servers = {name: stack.enter_context(Server("--appendonly", "no", binary=binary))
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


def measure(setup: Setup) -> str:
    with started(setup) as servers, answering_loop() as loop:
        return (compare(setup, servers, "per second, no pipeline", REFUSED | CYCLES, 1, loop) + "\n"
                + compare(setup, servers, "per CPU second, 16 cycles in a pipeline", CYCLES, 16))

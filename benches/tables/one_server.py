"""One holdfast beside one Redis or Valkey."""

import contextlib
from collections.abc import Iterator
from statistics import median

from lib.server import Server
from load import LOCK, OWNER, REDISSON_CYCLE, SET_NX, Load, alternate, load_scripts, resp
from markdown import figure, ratio, table
from setup import Setup, on_server_core

CYCLES = {"`SET NX PX` and release": SET_NX, "Redisson's cycle": REDISSON_CYCLE}
REFUSED = {"one refused `SET NX PX`": [f"$-1 SET order:held {OWNER} NX PX 30000"]}
# Only holdfast has these commands, so it is compared with the cheapest cycle of the others.
OWN_CYCLE = "`LOCK` and `UNLOCK`"
ROUNDS, SECONDS = 31, 0.15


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


def compare(setup: Setup, servers: dict[str, Server], title: str, cycles: dict[str, list[str]], pipeline: int) -> str:
    """With a pipeline, the client can be the limit, so the table has the CPU time of the server instead of the rate."""
    cells = [(row, steps, name) for row, steps in cycles.items() for name in servers] + [(OWN_CYCLE, LOCK, "holdfast")]
    with contextlib.ExitStack() as stack:
        loads = {f"{row}, {name}": stack.enter_context(Load(resp(servers[name].address, steps, pipeline=pipeline),
                                                            [servers[name].process.pid])) for row, steps, name in cells}
        alternate(setup, loads, ROUNDS, SECONDS)
    rates = {name: load.rates() if pipeline == 1 else load.rates_per_cpu_second() for name, load in loads.items()}
    rows = []
    for row in [*cycles, OWN_CYCLE]:
        ours = rates[f"{row}, holdfast"]
        others = [rates[f"{row if row in cycles else next(iter(CYCLES))}, {name}"] for name in setup.peers]
        rows.append([row, figure(ours), *(figure(each) if row in cycles else "-" for each in others),
                     ratio(ours, max(others, key=median))])
    return table([title, *servers, "ratio"], rows)


def in_memory(setup: Setup) -> str:
    with started(setup, "--appendonly", "no") as servers:
        return (compare(setup, servers, "per second, no pipeline", REFUSED | CYCLES, 1) + "\n"
                + compare(setup, servers, "per CPU second, 16 cycles in a pipeline", CYCLES, 16))


def with_fsync(setup: Setup) -> str:
    with started(setup, "--appendonly", "yes", "--appendfsync", "always") as servers:
        return compare(setup, servers, "per second, no pipeline", CYCLES, 1)

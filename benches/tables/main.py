"""Measures each table in a process of its own, so that a failure loses no other one, and updates the pages."""

import argparse
import hashlib
import os
import platform
import re
import resource
import signal
import subprocess
import sys
import textwrap
import time
from collections.abc import Callable
from pathlib import Path

import agents
import cache_cost
import contention
import eviction
import failover
import flash_sale
import lock_libraries
import memory
import one_server
import redis_benchmark
import renewals
import shapes
import snapshots
import ten_million
import three_nodes
import zones
from lib import BINARY, ROOT
from lib.jvm import OLD_REDISSON, REDISSON
from lib.processes import forks
from setup import Setup, version

PAGES = (ROOT / "docs" / "reference" / "benchmarks.md", ROOT / "benches" / "README.md")
# One of the pages has `<!-- begin NAME -->` and `<!-- end NAME -->` for each of these, and for `run`.
PUBLISHED: dict[str, Callable[[Setup], str]] = {
    "redisson": flash_sale.measure,
    "read-write": contention.measure_read_write,
    "contention": contention.measure_others,
    "libraries": lock_libraries.measure,
    "one-server": one_server.measure,
    "redis-benchmark": redis_benchmark.measure,
    "three-nodes": three_nodes.measure,
    "zones": zones.latency,
    "busy-key": zones.busy_key,
    "failover": failover.measure,
    "fleet": agents.fleet,
    "agent": agents.overhead,
    "memory": memory.measure,
}
TABLES = {
    **PUBLISHED,
    "shapes": shapes.measure,
    "renewals": renewals.measure,
    "snapshots": snapshots.measure,
    "eviction": eviction.measure,
    "cache-cost": cache_cost.measure,
    "ten-million": ten_million.measure,
}
# Only a table that hangs takes so long.
LIMIT_S = 1800


def describe_run(setup: Setup) -> str:
    commit = subprocess.check_output(["git", "rev-parse", "--short", os.environ.get("HOLDFAST_COMMIT", "HEAD")],
                                     cwd=ROOT, text=True).strip()
    build = f", built with `{os.environ['HOLDFAST_BUILD']}`" if "HOLDFAST_BUILD" in os.environ else ""
    cpu = re.findall(r"model name\s*: (.*)", re.sub(r"\((R|TM)\)", "", Path("/proc/cpuinfo").read_text()))
    others = [version(binary) for binary in [*setup.peers.values(), setup.etcd]]
    return textwrap.fill(
        f"All tables were measured on {time.strftime('%Y-%m-%d')}: {version(BINARY)} at commit `{commit}`{build}, "
        f"beside {', '.join(others)}, with Redisson {REDISSON} and {OLD_REDISSON}. The machine has "
        f"{os.cpu_count()} cores ({cpu[0] if cpu else platform.machine()}) and runs Linux "
        f"{'.'.join(platform.release().split('.')[:2])}.",
        120, break_on_hyphens=False) + "\n"


def measure(name: str, setup: Setup, file: Path) -> None:
    def work() -> None:
        signal.signal(signal.SIGTERM, lambda *_: sys.exit(f"{name} has taken more than {LIMIT_S} s"))
        file.write_text(TABLES[name](setup))

    print(f"== {name}", flush=True)
    file.unlink(missing_ok=True)
    start, process = time.monotonic(), forks.Process(target=work)
    process.start()
    process.join(None if name == "ten-million" else LIMIT_S)
    for end in process.terminate, process.kill:
        end()
        process.join(10)
    print(file.read_text() if file.exists() else "FAILED", f"({time.monotonic() - start:.0f} s)\n", flush=True)


def update_pages(results: Path) -> None:
    """A table without a result loses its old figures, because they are of another run."""
    def part(found: re.Match[str]) -> str:
        file = results / f"{found[1]}.md"
        text = file.read_text() if file.exists() else "Not measured.\n"
        return f"<!-- begin {found[1]} -->\n\n{text}\n<!-- end {found[1]} -->"

    for page in PAGES:
        page.write_text(re.sub(r"(?s)<!-- begin (\S+) -->.*?<!-- end \1 -->", part, page.read_text()))


def main() -> None:
    parser = argparse.ArgumentParser(prog="run")
    parser.add_argument("--short", action="store_true", help="only checks that all works; leaves the pages alone")
    parser.add_argument("tables", nargs="*", help=", ".join(TABLES))
    arguments = parser.parse_args()
    if unknown := set(arguments.tables) - set(TABLES):
        parser.error(f"unknown tables: {', '.join(unknown)}")
    resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)
    setup, names = Setup(arguments.short), arguments.tables or list(TABLES if arguments.short else PUBLISHED)
    # One directory for each binary, so that a table can be measured again, but two builds never meet on the page.
    digest = hashlib.sha256(BINARY.read_bytes()).hexdigest()[:12]
    results = ROOT / "bench-results" / (digest + "-short" * setup.is_short)
    results.mkdir(parents=True, exist_ok=True)
    if not arguments.tables or not (results / "run.md").exists():
        (results / "run.md").write_text(describe_run(setup))
    print((results / "run.md").read_text())
    for name in names:
        measure(name, setup, results / f"{name}.md")
        is_complete = all((results / f"{each}.md").exists() for each in PUBLISHED)
        if not setup.is_short and (is_complete or not arguments.tables):
            update_pages(results)
    print(f"saved in {results}")
    if failed := [name for name in names if not (results / f"{name}.md").exists()]:
        sys.exit(f"failed; to try again: HOLDFAST_BIN={BINARY} benches/run {' '.join(failed)}")


if __name__ == "__main__":
    main()

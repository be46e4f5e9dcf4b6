"""Runs cycles.mjs with both libraries in alternating rounds, and prints the means."""

import argparse
import itertools
import shutil
import statistics
import subprocess
from pathlib import Path

from lib import ROOT, releases
from lib.packages import packages
from lib.processes import running
from lib.server import Server

RELEASE = "0.2.0"
WARM_UP_ROUNDS = 15


def build_release(project: Path) -> Path:
    """Inside the project, so that both libraries use the same Redis client."""
    folder = project / RELEASE
    if not (folder / "dist").exists():
        folder.mkdir(exist_ok=True)
        archive = subprocess.check_output(["git", "archive", f"{releases.COMMITS[RELEASE]}:clients/node"], cwd=ROOT)
        subprocess.run(["tar", "--extract"], input=archive, cwd=folder, check=True)
        packages.fetch(["npm", "ci", "--prefer-offline", "--no-audit", "--no-fund"], cwd=folder)
        packages.fetch(["npm", "run", "prepack", "--", "--noCheck"], cwd=folder)
        shutil.rmtree(folder / "node_modules")
    return folder / "dist" / "index.js"


def measure(process: subprocess.Popen[str], call: str, tasks: int) -> float:
    assert process.stdout
    print(call, tasks, options.cycles, file=process.stdin, flush=True)
    return float(process.stdout.readline())


parser = argparse.ArgumentParser(prog="run")
parser.add_argument("--rounds", type=int, default=40, help="measurements of each cell")
parser.add_argument("--cycles", type=int, default=1000, help="of one measurement")
parser.add_argument("--peer", default="redis@6.4.0", help="the Redis client")
options = parser.parse_args()

project = packages.node_project(options.peer)
program = shutil.copy(Path(__file__).with_name("cycles.mjs"), project)
pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "text": True}
with (Server() as server,
      running(["node", program, build_release(project), server.address], **pipes) as old,
      running(["node", program, "holdfast-lock", server.address], **pipes) as new):
    print(f"| call | tasks | {RELEASE}, µs | this version, µs | ratio |\n|---|---|---|---|---|")
    for call, tasks in itertools.product(("lock", "withLock"), (1, 50)):
        rounds = [[measure(each, call, tasks) for each in (old, new)] for _ in range(WARM_UP_ROUNDS + options.rounds)]
        before, after = map(statistics.mean, zip(*rounds[WARM_UP_ROUNDS:], strict=True))
        print(f"| `{call}` | {tasks} | {before:.0f} | {after:.0f} | {after / before:.2f} |", flush=True)

"""Builds main.go and Busy.java, lets the library and BLOCK take turns in each, and prints the medians.

Each program reads lines `MEASUREMENT library|block`, and answers each with one number.
"""

import argparse
from collections.abc import Callable
from pathlib import Path
from statistics import median

from lib.nodes import Cluster
from lib.packages import packages
from lib.processes import dialogue
from lib.waiting import wait_until

HERE = Path(__file__).resolve().parent
MEASUREMENTS = {"hand-overs": "hand-overs a second, 20 clients", "readers": "ms until 50 readers follow a writer"}


def build_go() -> list[str]:
    program = packages.folder("go") / "busy"
    packages.fetch(["go", "build", "-buildvcs=false", "-o", program], cwd=HERE)
    return [str(program)]


def build_java() -> list[str]:
    classes = packages.folder("classes")
    path = f"{classes}:{packages.java_project()}/target/*"
    packages.fetch(["javac", "-proc:none", "-cp", path, "-d", classes, HERE / "Busy.java"])
    return ["java", "-cp", path, "Busy"]


def compare(tell: Callable[[str], str], measurement: str, warm_up: int, rounds: int) -> str:
    pairs = [(float(tell(f"{measurement} library")), float(tell(f"{measurement} block")))
             for _ in range(warm_up + rounds)][warm_up:]
    library, block = map(median, zip(*pairs, strict=True))
    return f"{library:.1f} | {block:.1f} | {median(ours / plain for ours, plain in pairs):.2f}x"


BUILDS = {"go": build_go, "java": build_java}
parser = argparse.ArgumentParser(prog="run")
parser.add_argument("--rounds", type=int, default=7, help="measurements of each cell")
parser.add_argument("--warm-up", type=int, default=8, help="rounds of Java that do not count; Go has one")
parser.add_argument("--only", choices=BUILDS)
options = parser.parse_args()

commands = {name: build() for name, build in BUILDS.items() if options.only in (None, name)}
with Cluster() as cluster:
    wait_until("QUEUE works", lambda: cluster.leader().ask("LOCK", "a", "a", "PX", 1, "QUEUE", 1, "holdfast_queue:a"))
    cluster.wait_for_followers()
    print("| one key | library | BLOCK | ratio |\n|---|---:|---:|---:|")
    for name, command in commands.items():
        with dialogue([*command, f"redis://{cluster.leader().address}"]) as tell:
            for measurement, title in MEASUREMENTS.items():
                cells = compare(tell, measurement, options.warm_up if name == "java" else 1, options.rounds)
                print(f"| {name.title()}: {title} | {cells} |", flush=True)

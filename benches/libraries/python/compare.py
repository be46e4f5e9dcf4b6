"""Runs cycles.py with the library of each checkout, and prints the medians."""

import argparse
import json
import os
import subprocess
from pathlib import Path
from statistics import median

from lib import ROOT
from lib.packages import packages
from lib.server import Server

parser = argparse.ArgumentParser(prog="run")
parser.add_argument("--rounds", type=int, default=5)
parser.add_argument("--cycles", default="2000", help="of one measurement")
parser.add_argument("checkouts", nargs="*", type=Path)
options = parser.parse_args()

results: dict[Path, list[dict[str, float]]] = {checkout: [] for checkout in (ROOT, *options.checkouts)}
with Server() as server:
    command = [packages.python(), Path(__file__).with_name("cycles.py"), server.address, options.cycles]
    for checkout in options.rounds * list(results):
        source = (checkout / "clients/python/src").resolve(strict=True)
        output = subprocess.check_output(command, env={**os.environ, "PYTHONPATH": str(source)})
        results[checkout].append(json.loads(output))
for checkout, rounds in results.items():
    print(checkout, *(f"{name}: {median(each[name] for each in rounds):.0f} µs" for name in rounds[0]), sep="\t")

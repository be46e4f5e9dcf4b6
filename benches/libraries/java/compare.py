"""Builds Compare.java, starts three nodes, and gives it the address of the leader."""

import argparse
import subprocess
import sys
from pathlib import Path

from lib import releases
from lib.nodes import Cluster
from lib.packages import packages

parser = argparse.ArgumentParser(prog="run")
parser.add_argument("--rounds", type=int, default=5, help="measurements of each cell")
parser.add_argument("--seconds", default="2", help="of one measurement")
parser.add_argument("--warm-up", default="15", help="seconds for each cell before the first round")
options = parser.parse_args()

classes = packages.folder("classes")
path = f"{classes}:{packages.java_project()}/target/*:{packages.jar('org.redisson:redisson-all:4.7.0')}"
packages.fetch(["javac", "-proc:none", "-cp", path, "-d", classes, Path(__file__).with_name("Compare.java")])
if options.rounds > 0:
    with Cluster() as cluster:
        cluster.wait_for_level(releases.LEVEL)
        cluster.wait_for_followers()
        status = subprocess.call(["java", "-cp", path, "Compare", f"redis://{cluster.leader().address}",
                                  str(options.rounds), options.seconds, options.warm_up])
    sys.exit(status)

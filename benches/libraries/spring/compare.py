"""Builds Compare.java, and runs it with three nodes and a PostgreSQL that syncs its commits."""

import argparse
import os
import re
import subprocess
from pathlib import Path

from lib.nodes import Cluster
from spring.builds import builds
from spring.databases import PostgreSQL

parser = argparse.ArgumentParser(prog="run")
parser.add_argument("--rounds", default="9", help="measurements of each cell")
parser.add_argument("--seconds", default="1", help="of one measurement")
parser.add_argument("--warm-up", default="15", help="seconds for each cell before the first round")
parser.add_argument("--meters", action="store_true", help="with Actuator, which records only the annotation's cycles")
options = parser.parse_args()

absent = "hibernate|jpa|persistence|spring-(orm|data|aspects)" + ("" if options.meters else "|actuator|micrometer-core")
classes = builds.folder("classes")
path = ":".join(str(jar) for jar in [classes, *builds.class_path("3.5.16")] if not re.search(absent, jar.name))
source = Path(__file__).with_name("Compare.java")
builds.fetch(["javac", "-proc:none", "-parameters", "-cp", path, "-d", classes, source])
if int(options.rounds) > 0:
    with Cluster() as cluster, PostgreSQL(durable=True) as database:
        cluster.wait_for_followers()
        subprocess.run(["java", "-cp", path, "Compare", options.rounds, options.seconds, options.warm_up], check=True,
                       env={**os.environ, **database.environment, "HOLDFAST_URL": cluster.leader().address})

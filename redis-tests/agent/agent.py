"""Runs the parts of this suite; see `run`."""

import os
import sys
import time

import applications
import counting
import operation
import planned
import replays
import service
import transparency
from lib import harness


def faults(default):
    return int(os.environ.get("AGENT_FAULTS", default))


def short(client):
    service.service(client)
    operation.operation(client)
    planned.table(client)
    replays.replays(client)
    counting.cluster(client, 6)
    counting.single(client, 3)
    applications.redisson(client, 2, ["4.7.0"])


PARTS = {
    "service": service.service,
    "operation": operation.operation,
    "planned": planned.table,
    "replays": replays.replays,
    "watch-versions": replays.older_versions,
    "stalls": operation.stalls,
    "versions": operation.versions,
    "counting": lambda client: counting.cluster(client, faults(100)),
    "partitions": lambda client: counting.partitions(client, faults(100)),
    "single": lambda client: counting.single(client, faults(100)),
    "queue-order": counting.queue_order,
    "members": service.members,
    "redisson": lambda client: applications.redisson(client, faults(40), ["3.20.0", "4.7.0"]),
    "restarts": lambda client: applications.restarts(client, faults(20), ["3.20.0", "4.7.0"]),
    "celery": applications.celery,
    "libraries": applications.libraries,
    "compare": transparency.random_commands,
    "official": transparency.official,
}


def main(client):
    known = {"short": short, **PARTS}
    if unknown := set(sys.argv[1:]) - set(known):
        sys.exit(f"unknown parts: {', '.join(sorted(unknown))}")
    for name in sys.argv[1:] or PARTS:
        start = time.monotonic()
        known[name](client)
        print(f"  {name} took {time.monotonic() - start:.0f} s", flush=True)


harness.run("agent", "holdfast agent", main)

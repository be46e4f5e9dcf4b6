"""The longest pause of a client while the leader of three zones crashes, hangs, or hands over."""

import signal
import time

from clusters import Etcd, Holdfast, Load
from lab import Lab
from markdown import figure, rounded, table
from setup import Setup, short_version
from zones import ROUND_TRIP_MS

EVENTS = {"crash (`SIGKILL`)": signal.SIGKILL, "hang (`SIGSTOP`)": signal.SIGSTOP,
          "planned: shutdown (`SIGTERM`)": signal.SIGTERM, "planned: `FAILOVER`, or `MoveLeader` of etcd": None}
ROUNDS = 5
# The client of etcd repeats a request itself. A short timeout adds little to its pause.
TIMEOUTS_S = {Holdfast: 10, Etcd: 0.1}


def pause_ms(nodes: Holdfast | Etcd, number: signal.Signals | None, errors: list[str]) -> float:
    old, follower, _ = nodes.settle()
    # The node that has started last catches up.
    time.sleep(0.5)
    process = nodes.processes[old]
    with Load(nodes, nodes.lasting_endpoint(follower), pause_s=0.001, timeout=TIMEOUTS_S[type(nodes)]) as load:
        if number is None:
            nodes.fail_over(old)
        else:
            process.send_signal(number)
        if number == signal.SIGTERM:
            process.wait(30)
        load.wait_for_replies(20)
    if number is not None:
        process.kill()
        process.wait()
        nodes.start(old)
    assert number is not None or nodes.settle()[0] != old, "the leader has not changed"
    errors += load.errors
    return float(load.longest_pause_s * 1000)


def measure(setup: Setup) -> str:
    rows = [[event] for event in EVENTS]
    errors: dict[type, list[str]] = {Holdfast: [], Etcd: []}
    for kind, its_errors in errors.items():
        with Lab() as lab:
            lab.set_round_trip(ROUND_TRIP_MS)
            nodes = kind(lab)
            rounds = [[pause_ms(nodes, each, its_errors) for each in EVENTS.values()] for _ in setup.rounds(ROUNDS)]
        for row, pauses in zip(rows, zip(*rounds, strict=True), strict=True):
            row += [figure(pauses), rounded(max(pauses))]
    print(*errors[Holdfast], sep="\n")
    head = ["pause, ms", "holdfast: median", "longest", f"{short_version(setup.etcd)}: median", "longest"]
    return table(head, rows) + f"\nIn all these failovers, the client of holdfast got {len(errors[Holdfast])} errors.\n"

"""The longest pause of a fleet, and of one client, while the leader crashes, hangs, or resigns."""

import contextlib
import signal
import time
from collections.abc import Callable, Iterator

from agents import AGENTS, POOL_SIZES
from lib.fleet import Fleet
from lib.processes import SENTINEL_OFFSET
from lib.resp import ErrorReply
from lib.secure import Certificates
from markdown import figure, rounded, table
from network.clusters import PORT, Etcd, Holdfast, Load
from network.lab import NODES, Lab, address
from setup import Setup, short_version
from zones import ROUND_TRIP_MS

EVENTS = {"crash (`SIGKILL`)": signal.SIGKILL, "hang (`SIGSTOP`)": signal.SIGSTOP,
          "planned: shutdown (`SIGTERM`)": signal.SIGTERM, "planned: `FAILOVER`, or `MoveLeader` of etcd": None}
ROUNDS = 5
# The client of etcd repeats a request itself. A short timeout adds little to its pause.
TIMEOUTS_S = {Holdfast: 10, Etcd: 0.1}


class HoldfastWithFleet(Holdfast):  # type: ignore[misc]
    """With TLS and a password."""

    def __init__(self, lab: Lab) -> None:
        self.certificates = Certificates(lab.folder, map(address, NODES))
        super().__init__(lab, *self.certificates.node_options(PORT))
        self.fleet = lab.enter_context(Fleet([f"{address(node)}:{PORT}" for node in NODES], self.certificates, AGENTS))
        self.fleet.connect(POOL_SIZES[0])

    def read_role(self, host: str) -> tuple[None, bool]:
        return None, self.certificates.log_in(PORT, host, 5).ask("ROLE")[0] == b"master"

    def connect(self, endpoint: tuple[str, int], timeout: float) -> Callable[[str, str], object]:
        connection = self.certificates.log_in(endpoint[1], endpoint[0], timeout)
        return lambda key, owner: connection.ask("LOCK", key, owner, "PX", 600_000)

    def fail_over(self, leader: int) -> object:
        return self.certificates.log_in(PORT + SENTINEL_OFFSET, address(leader), 30).ask("FAILOVER")


@contextlib.contextmanager
def clients(nodes: Holdfast | Etcd, follower: int, pauses_ms: list[float], errors: list[str]) -> Iterator[None]:
    """Adds the longest pause, and the errors, of clients that work during the `with` block."""
    if isinstance(nodes, HoldfastWithFleet):
        # Each agent connects to the node that has started last.
        time.sleep(1)
        with nodes.fleet.working():
            yield
            time.sleep(3)
        pauses_ms.append(nodes.fleet.pause_ms)
        errors += map(": ".join, nodes.fleet.problems)
        return
    with Load(nodes, nodes.lasting_endpoint(follower), pause_s=0.001, timeout=TIMEOUTS_S[type(nodes)]) as load:
        yield
        load.wait_for_replies(20)
    pauses_ms.append(load.longest_pause_s * 1000)
    errors += load.errors


def fail_over(nodes: Holdfast | Etcd, leader: int, errors: list[str]) -> None:
    """A leader gives up if the failover takes too long. That counts as an error, and the pause covers both attempts."""
    try:
        nodes.fail_over(leader)
    except ErrorReply as error:
        errors.append(f"FAILOVER: {error}")
        print((nodes.lab.folder / f"{leader}.log").read_text()[-2000:])
        nodes.fail_over(leader)


def fail(nodes: Holdfast | Etcd, number: signal.Signals | None, pauses_ms: list[float], errors: list[str]) -> None:
    old, follower, _ = nodes.settle()
    # The node that has started last catches up.
    time.sleep(0.5)
    process = nodes.processes[old]
    with clients(nodes, follower, pauses_ms, errors):
        if number is None:
            fail_over(nodes, old, errors)
        else:
            process.send_signal(number)
        if number == signal.SIGTERM:
            process.wait(30)
    if number is not None:
        process.kill()
        process.wait()
        nodes.start(old)
    assert number is not None or nodes.settle()[0] != old, "the leader has not changed"


def measure(setup: Setup) -> str:
    rows = [[event] for event in EVENTS]
    errors: list[str] = []
    for kind in HoldfastWithFleet, Holdfast, Etcd:
        pauses: dict[signal.Signals | None, list[float]] = {number: [] for number in EVENTS.values()}
        with Lab() as lab:
            lab.set_round_trip(ROUND_TRIP_MS)
            nodes = kind(lab)
            for _ in setup.rounds(ROUNDS):
                for number, pauses_ms in pauses.items():
                    fail(nodes, number, pauses_ms, [] if kind is Etcd else errors)
        for row, pauses_ms in zip(rows, pauses.values(), strict=True):
            row.append(f"{figure(pauses_ms)} ({rounded(max(pauses_ms))})")
    print(*set(errors), sep="\n")
    head = ["pause, ms: median (longest)", "holdfast, fleet with TLS", "holdfast, one client",
            f"{short_version(setup.etcd)}, one client"]
    return (table(head, rows) + "\nFailed requests (including `FAILOVER` itself), closed connections and lost leases "
            f"with holdfast, in total: {len(errors)}.\n")

"""Three nodes with default settings, on slow links and slow disks. Elections and closed connections are checked.

Each scenario also returns its times, which `-s` shows beside those of etcd. `-k 'not Etcd'` omits etcd.
"""

import itertools
import signal
import statistics
import time

import pytest
from lib.secure import make_certificate
from lib.waiting import wait_until
from network.clusters import PORT, Etcd, Holdfast, Load
from network.lab import CLIENT, NODES, Lab, address


def direct(node):
    return address(node), PORT


def stalls(lab, kind):
    def pause(leader, *_):
        nodes.processes[leader].send_signal(signal.SIGSTOP)
        time.sleep(0.7)
        nodes.processes[leader].send_signal(signal.SIGCONT)

    faults = [lambda leader, *_: lab.stall_disks([leader], 0.7), lambda _, *others: lab.stall_disks(others, 0.7),
              pause, lambda *_: lab.drop_packets(0.3)] * 6
    lab.set_round_trip(2)
    nodes, errors = kind(lab), []
    term = nodes.term()
    for fault in faults:
        order = nodes.settle()
        with Load(nodes, direct(order[0])) as at_leader, Load(nodes, direct(order[1])) as at_follower:
            fault(*order)
            time.sleep(1.5)
        errors += at_leader.errors + at_follower.errors
    elections = nodes.term() - term
    assert kind is Etcd or (elections, errors) == (0, []), (elections, errors)
    return f"{elections} elections and {len(errors)} errors in {len(faults)} stalls"


def slow_leader(lab, kind):
    nodes = kind(lab)
    leader = nodes.settle()[0]
    with Load(nodes, direct(leader), clients=5) as load:
        healthy = load.median_ms(200)
        lab.set_sync([leader], 200)
        times = load.wait_for_replies(100)
    assert not load.errors, load.errors
    return (f"a lock takes {healthy:.1f} ms; with syncs of 200 ms on the leader {statistics.median(times):.1f} ms, "
            f"and the first ten at most {max(times[:10]):.1f} ms")


def slow_disks(lab, kind):
    nodes, sync_ms = kind(lab), 30
    leader = direct(nodes.settle()[0])
    lab.set_sync(NODES, sync_ms)
    with Load(nodes, leader, clients=20, pause_s=0) as writers, Load(nodes, leader, key="probe") as refused:
        write, refusal = writers.median_ms(1000) / sync_ms, refused.median_ms(40) / sync_ms
    assert not writers.errors + refused.errors, writers.errors + refused.errors
    return f"a write takes the time of {write:.2f} syncs, and a refused attempt of {refusal:.2f}"


def tls_options(folder):
    """One certificate for all nodes, which is its own authority."""
    key, certificate = folder / "key", folder / "certificate"
    make_certificate(certificate, key, ",".join(f"IP:{address(node)}" for node in NODES))
    return ["--tls-cluster", "yes", "--tls-key-file", key, "--tls-cert-file", certificate,
            "--tls-ca-cert-file", certificate]


def planned(lab, kind):
    nodes, pauses = kind(lab, *tls_options(lab.folder)), {}
    lab.set_round_trip(150)
    for change in ["FAILOVER", "SIGTERM"] * 2:
        time.sleep(3)
        old, *others = nodes.settle()
        own, one, other = (Load(nodes, direct(node)) for node in (old, *others))
        with own, one, other:
            if change == "FAILOVER":
                assert nodes.fail_over(old) == b"OK"
            else:
                nodes.processes[old].terminate()
                assert nodes.processes[old].wait(10) == 0
                nodes.start(old)
            for load in [one, other] + [own] * (change == "FAILOVER"):
                load.wait_for_replies(3)
                assert not load.errors, (change, load.errors)
                pauses[change] = max(pauses.get(change, 0), load.longest_pause_s)
        assert nodes.settle()[0] != old, change
    return "the longest pause is " + " and ".join(f"{seconds:.1f} s in {change}" for change, seconds in pauses.items())


def far_leader(lab, kind):
    nodes = kind(lab)
    far, *near = nodes.settle()
    lab.set_round_trip(70, near=[*near, CLIENT])
    start = time.monotonic()
    with Load(nodes, direct(near[0])) as load:
        before = load.median_ms(10)
        wait_until("a near node leads", lambda: nodes.settle()[0] != far, seconds=120, pause_s=0.5)
        seconds, after = time.monotonic() - start, load.median_ms(20)
    assert not load.errors, load.errors
    return f"a near node leads after {seconds:.0f} s; a lock takes {after:.0f} ms instead of {before:.0f}"


def pauses_after(nodes, number, count):
    """Sends a signal to each of so many leaders, and returns the pauses of a client."""
    pauses = []
    for _ in range(count):
        time.sleep(1)
        old, follower, _ = nodes.settle()
        with Load(nodes, nodes.lasting_endpoint(follower), timeout=nodes.failover_timeout_s) as load:
            nodes.processes[old].send_signal(number)
            load.wait_for_replies(3)
        assert isinstance(nodes, Etcd) or not load.errors or load.longest_pause_s > 2.5, load.errors
        pauses.append(load.longest_pause_s)
        nodes.processes[old].kill()
        nodes.processes[old].wait()
        nodes.start(old)
    return pauses


def describe(pauses):
    return f"median {statistics.median(pauses):.2f} s, longest {max(pauses):.2f} s"


def failures(lab, kind):
    lab.set_round_trip(2)
    nodes = kind(lab)
    kills, freezes = (pauses_after(nodes, number, 9) for number in (signal.SIGKILL, signal.SIGSTOP))
    return f"pause after a kill: {describe(kills)}; after a freeze: {describe(freezes)}"


def far_kills(lab, kind):
    nodes = kind(lab)
    lab.set_round_trip(150, near=[0, CLIENT])
    pauses = pauses_after(nodes, signal.SIGKILL, 12)
    return f"{sum(pause > 2.5 for pause in pauses)} of {len(pauses)} pauses exceed 2.5 s: {describe(pauses)}"


@pytest.mark.idle
@pytest.mark.forked
@pytest.mark.parametrize(("scenario", "kind"), [
    *itertools.product([stalls, slow_leader, slow_disks, failures, far_kills], [Holdfast, Etcd]),
    (planned, Holdfast), (far_leader, Holdfast),
])
def test_network(scenario, kind):
    # The lab has no network for the download.
    if kind is Etcd:
        Etcd.program()
    with Lab() as lab:
        print(scenario(lab, kind), flush=True)

"""What happens to nodes while clients work."""

import itertools
import time
import uuid

from lib import IS_SHORT

# For how long a test makes faults.
SECONDS = 20 if IS_SHORT else 40
# Longer than any request waits, and shorter than a round of faults.
LEASE_MS = 4000


def time_to_lock(nodes):
    """Seconds until a client that connects to one node after another gets a new lock."""
    start = time.monotonic()
    for node in itertools.cycle(nodes):
        try:
            connection = node.connect()
            if connection.ask("SET", f"probe:{uuid.uuid4()}", "x", "NX", "PX", LEASE_MS):
                connection.close()
                return time.monotonic() - start
        except (OSError, RuntimeError):
            if time.monotonic() - start > 20:
                raise AssertionError("no node gives locks") from None
            time.sleep(0.01)


def choose_victim(cluster, chance):
    """Returns the leader or any node, its role, and the other nodes."""
    victim = chance.choice([cluster.leader(), chance.choice(cluster.nodes)])
    return victim, "leader" if victim.leads() else "follower", [node for node in cluster.nodes if node is not victim]


def kill_or_stop(cluster, chance, times):
    """Kills a node and starts it again, or stops it and lets it continue. Adds the time until the next lock to `times`.
    """
    victim, role, others = choose_victim(cluster, chance)
    time.sleep(1)
    if chance.random() < 0.5:
        victim.kill()
        times.setdefault(f"{role} killed", []).append(time_to_lock(others))
        cluster.compact(chance)
        time.sleep(chance.random())
        victim.start(cluster.nodes)
    else:
        victim.stop()
        times.setdefault(f"{role} stopped", []).append(time_to_lock(others))
        time.sleep(chance.random())
        victim.resume()


def cut_off(cluster, chance, times):
    """Cuts a node off from one or both other nodes, while clients reach all nodes."""
    victim, role, others = choose_victim(cluster, chance)
    time.sleep(1)
    cut = others if chance.random() < 0.7 else others[:1]
    cluster.separate(victim, cut)
    times.setdefault(f"{role} cut off from {len(cut)}", []).append(time_to_lock(others))
    time.sleep(2 * chance.random())
    cluster.heal()


def show(times):
    for what, seconds in sorted(times.items()):
        print(f"  {what:32} {' '.join(f'{1000 * value:.0f}' for value in seconds)} ms until the next lock", flush=True)

"""A partner allows three exports at a time. Three workers hold a permit each, and a fourth waits. One of the three is
killed. Its permit returns, because each permit has its own lease. A semaphore that is only a counter loses the permit.
"""

import os
import signal
import time

from lib.processes import Worker
from lib.waiting import wait_until
from stories.story import connect

PERMITS, LEASE_S = 3, 4
LEASES = {"lease": ("EX", LEASE_S), "session": ("SESSION",)}
COUNT_DOWN = "return redis.call('GET', KEYS[1]) ~= '0' and redis.call('DECR', KEYS[1]) + 1"


def export(port, kind):
    """Takes a permit, and works until it is killed. `kind` is a key of LEASES, or `counter`."""
    client = connect(port, single_connection_client=True)
    if kind == "counter":
        while not client.eval(COUNT_DOWN, 1, "free"):
            time.sleep(0.05)
        client.rpush("working", os.getpid())
        signal.pause()
    request = ("LOCK", "exports", os.getpid(), *LEASES[kind], "SHARED", "LIMIT", PERMITS)
    while not (token := client.execute_command(*request, "BLOCK", 1000)):
        pass
    client.rpush("working", os.getpid())
    while client.execute_command(*request, "XX") == token:
        time.sleep(LEASE_S / 8)
    client.rpush("lost", os.getpid())


def kill_one(port, kind):
    """Returns how many have begun before the kill, how many seconds after it the next began (None: not within three
    leases), and how many have lost their permits."""
    watch = connect(port)
    watch.flushall()
    watch.set("free", PERMITS)
    workers = [Worker(export, port, kind) for _ in range(PERMITS + 1)]
    try:
        wait_until("three work", lambda: watch.llen("working") >= PERMITS)
        time.sleep(1.5 * LEASE_S)
        before, killed = watch.llen("working"), time.monotonic()
        os.kill(int(watch.lindex("working", 0)), signal.SIGKILL)
        while watch.llen("working") == PERMITS and time.monotonic() < killed + 3 * LEASE_S:
            time.sleep(0.01)
        delay = round(time.monotonic() - killed, 2) if watch.llen("working") > PERMITS else None
        time.sleep(LEASE_S / 4)
        return before, delay, watch.llen("lost")
    finally:
        for worker in workers:
            worker.process.kill()
            worker.process.join()


def test_killed_permit(story):
    with story.server() as server:
        before, delay, lost = kill_one(server.port, "lease")
        story.check("three work, and the fourth waits", before == PERMITS, f"{before} work")
        story.check("the permit returns after its lease, not before", delay is not None and delay > LEASE_S / 2,
                    f"{delay} s after the kill, with a lease of {LEASE_S} s")
        story.check("the others keep their permits", lost == 0, f"{lost} lost")
        before, delay, lost = kill_one(server.port, "session")
        story.check("a permit that lasts as long as the connection returns at once",
                    (before, lost) == (PERMITS, 0) and delay is not None and delay < LEASE_S / 2,
                    f"{delay} s after the kill; {before} worked, {lost} lost")
        _, delay, _ = kill_one(server.port, "counter")
        story.check("with a counter, the permit does not return", delay is None, f"waited {3 * LEASE_S} s")

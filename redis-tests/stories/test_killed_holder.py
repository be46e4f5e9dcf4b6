"""One machine imports a file, and another waits. The first is killed during the work. The second then continues by
itself: after the lease of the first has ended, and not before, because requests of the first may still arrive.
"""

import os
import signal
import time

from lib.processes import Worker
from lib.waiting import wait_until
from stories.story import connect

LEASE_S = 2


def import_file(port, locked):
    """Records when it requested the lock and when it began, and then works until it is killed. `locked` is false, true,
    or SESSION for a lock that lasts as long as the connection."""
    machine, asked = connect(port, single_connection_client=True), time.monotonic()
    if locked == "SESSION":
        while not machine.execute_command("LOCK", "lock:import", os.getpid(), "SESSION", "BLOCK", 1000):
            pass
    elif locked and not machine.lock("lock:import", timeout=LEASE_S).acquire(blocking_timeout=40):
        return
    machine.rpush("begun", f"{asked} {time.monotonic()}")
    time.sleep(60)


def take_over(port, locked):
    """Returns when the first requested the lock, when it was killed, and when the second began."""
    watch = connect(port)
    watch.flushall()
    first = Worker(import_file, port, locked)
    wait_until("the first works", lambda: watch.llen("begun") == 1)
    second = Worker(import_file, port, locked)
    if locked:
        time.sleep(0.5)
    else:
        wait_until("the second works", lambda: watch.llen("begun") == 2)
    killed = time.monotonic()
    os.kill(first.pid, signal.SIGKILL)
    wait_until("the second works", lambda: watch.llen("begun") == 2)
    os.kill(second.pid, signal.SIGKILL)
    (asked, _), (_, began) = [map(float, times.split()) for times in watch.lrange("begun", 0, 1)]
    return asked, killed, began


def test_killed_holder(story):
    with story.server() as server:
        asked, killed, began = take_over(server.port, locked=True)
        story.check("the lock of a killed client is free after its lease, not before", began > asked + LEASE_S,
                    f"{began - asked:.2f} s after it was taken for {LEASE_S} s, {began - killed:.2f} s after the kill")
        _, killed, began = take_over(server.port, locked="SESSION")
        story.check("a lock that lasts as long as the connection is free at once", 0 < began - killed < 1,
                    f"{began - killed:.2f} s after the kill")
        _, killed, began = take_over(server.port, locked=False)
        story.check("without the lock, the second begins while the first still works", began < killed,
                    f"{killed - began:.2f} s before the kill")

        watch = connect(server.port)
        watch.delete("lock:import")
        watch.lock("lock:import").acquire()
        free = watch.lock("lock:import", timeout=LEASE_S).acquire(blocking_timeout=LEASE_S + 1)
        story.check("a lock without a lease never becomes free", not free, f"still taken after {LEASE_S + 1} s")

"""A Java service reads a price list under the read lock of Redisson, in several threads at once. A Python job changes
the list in two steps, under `LOCK` on the same key. No reader sees half of a change.

The Java service is Prices.java.
"""

import contextlib
import subprocess
import time

from lib.jvm import redisson_class_path
from lib.processes import bound
from lib.waiting import LIMIT_S
from stories.story import HERE, command_lock, connect

CHANGES = 50


def change_prices(client, locked):
    for net in range(1, CHANGES + 1):
        with command_lock(client, "lock:prices") if locked else contextlib.nullcontext():
            client.hset("prices", "net", net)
            time.sleep(0.03)
            client.hset("prices", "gross", 2 * net)
        time.sleep(0.02)


def read_during_changes(client, jars, port, locked):
    """Returns the number of reads, the number of wrong ones, and the most readers at the same time."""
    client.hset("prices", mapping={"net": 0, "gross": 0})
    command = bound("java", "-cp", jars, HERE / "Prices.java", str(port))
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL) as java:
        assert java.stdout.readline() == b"ready\n", "the Java service does not start"
        change_prices(client, locked)
        counts, _ = java.communicate(timeout=LIMIT_S)
    return map(int, counts.split())


def test_writer_among_readers(story):
    jars = redisson_class_path()
    with story.server() as server:
        client = connect(server.port)
        reads, wrong, most = read_during_changes(client, jars, server.port, locked=True)
        story.check("no reader sees half of a change", wrong == 0 and reads > CHANGES, f"{wrong} of {reads} reads")
        story.check("readers share the lock", most > 1, f"{most} at the same time")
        reads, wrong, _ = read_during_changes(client, jars, server.port, locked=False)
        story.check("if Python ignores the lock, readers see half of a change", wrong > 0, f"{wrong} of {reads} reads")

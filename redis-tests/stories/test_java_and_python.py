"""A Java service and a Python service deposit money in the same account. Java takes the lock with Redisson, Python takes
the same one with `LOCK`. No deposit is lost.

The Java service is Deposits.java.
"""

import contextlib
import subprocess
import time

from lib.jvm import redisson_class_path
from lib.processes import bound
from lib.waiting import LIMIT_S
from stories.story import HERE, command_lock, connect

DEPOSITS = 200


def deposit(client, locked):
    for _ in range(DEPOSITS):
        with command_lock(client, "lock:account") if locked else contextlib.nullcontext():
            balance = int(client.get("account"))
            time.sleep(0.001)
            client.set("account", balance + 1)


def balance(client, jars, port, locked):
    """Both services deposit at the same time. Returns the balance at the end."""
    client.set("account", 0)
    command = bound("java", "-cp", jars, HERE / "Deposits.java", str(port), str(DEPOSITS))
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL) as java:
        assert java.stdout.readline() == b"ready\n", "the Java service does not start"
        java.stdin.close()
        deposit(client, locked)
        assert java.wait(LIMIT_S) == 0, "the Java service failed"
    return int(client.get("account"))


def test_java_and_python(story):
    jars = redisson_class_path()
    with story.server() as server:
        client = connect(server.port)
        found = balance(client, jars, server.port, locked=True)
        story.check("each deposit counts", found == 2 * DEPOSITS, f"{found} of {2 * DEPOSITS}")
        found = balance(client, jars, server.port, locked=False)
        story.check("if Python ignores the lock, deposits are lost", found < 2 * DEPOSITS, f"{found} of {2 * DEPOSITS}")

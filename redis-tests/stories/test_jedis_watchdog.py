"""A lock written with Jedis: it has a short lease, and a watchdog thread that renews the lease during the work. The
work takes longer than several leases, and no other client gets the lock. Without the watchdog, another client gets it.

The lock is WatchdogLock.java in ../third-party/programs/java, the story is WatchdogStory.java in the same directory.
"""

from lib.jvm import Programs


def test_jedis_watchdog(client):
    programs = Programs(client)
    programs.tap("WatchdogStory", title="Jedis 8.0.2")
    programs.tap("WatchdogStory", title="Jedis 3.10.0", old=True)

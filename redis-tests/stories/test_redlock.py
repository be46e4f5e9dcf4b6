"""Redlock over five independent servers: a client holds the lock if most of the servers accept it. With two servers
stopped, the lock still works. With three stopped, no client gets a lock, because the other two cannot know whether it
is held.
"""

import time
from contextlib import ExitStack, nullcontext

from pottery import Redlock
from redis.backoff import NoBackoff
from redis.retry import Retry
from stories.story import connect, together

SERVERS, PROCESSES, ROUNDS = 5, 4, 5


def lock(ports):
    """The Redlock of pottery."""
    # With five servers, there is no need to retry on one that is stopped.
    masters = {connect(port, retry=Retry(NoBackoff(), 0), socket_timeout=5) for port in ports}
    return Redlock(key="count", masters=masters, auto_release_time=30)


def count(_, ports, locked):
    """Increments a number on the last server, which never stops."""
    server = connect(ports[-1])
    for _ in range(ROUNDS):
        with lock(ports) if locked else nullcontext():
            number = int(server.get("number") or 0)
            time.sleep(0.01)
            server.set("number", number + 1)


def test_redlock(story):
    with ExitStack() as others, ExitStack() as third, ExitStack() as two:
        ports = [stack.enter_context(story.server()).port for stack in (two, two, third, others, others)]

        def counted(locked):
            connect(ports[-1]).delete("number")
            together(PROCESSES, count, ports, locked)
            return int(connect(ports[-1]).get("number"))

        before = lock(ports)
        assert before.acquire(blocking=False), "no lock with five servers"
        two.close()
        story.check("the lock stays held when two of five servers stop", not lock(ports).acquire(blocking=False),
                    "a second client is refused")
        before.release()
        whole = PROCESSES * ROUNDS
        number = counted(locked=True)
        story.check("with three servers, four processes lose no increment", number == whole, f"{number} of {whole}")
        number = counted(locked=False)
        story.check("without the lock, they lose some", number < whole, f"{number} of {whole}")
        third.close()
        story.check("with two servers, no client gets the lock", not lock(ports).acquire(timeout=1), "refused for 1 s")

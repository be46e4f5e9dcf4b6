"""A job queue or a cache fills a cluster that evicts nothing, and its locks continue to work."""

import contextlib

import pytest
from lib import releases
from lib.agent import PATIENT, Agent
from lib.cycles import Cycles
from lib.jvm import REDISSON
from lib.nodes import Cluster
from lib.waiting import wait_until

from .applications import MAXMEMORY, MB, Cache, Queue, RedissonLocks, django, info
from .contests import LOCK_NAMES, Contests

# The reserve for locks, what scripts and workers may add, and the buffers of the clients.
EXCESS_BYTES_MAX = 6 * MB
# A writer that the server does not stop exceeds that with these bytes.
FURTHER_BYTES = EXCESS_BYTES_MAX + MB


class Shop(contextlib.ExitStack):
    """A cluster with an agent, a backlog of jobs, and the clients of locks."""

    def __enter__(self):
        with contextlib.ExitStack() as stack:
            self.cluster = stack.enter_context(Cluster(options=["--maxmemory", MAXMEMORY, "--lock-names", LOCK_NAMES]))
            self.cluster.wait_for_level(releases.LEVEL)
            self.agent = stack.enter_context(Agent(self.cluster.nodes, *PATIENT))
            self.agent.wait_until_ready()
            self.cycles = stack.enter_context(Cycles(REDISSON, [self.agent.port]))
            self.queue = stack.enter_context(Queue(self.agent.port))
            assert self.queue.write() == 0
            # This creates the semaphores, which are data.
            self.cycles.start()
            self.cycles.stop_and_check(self.agent)
            self.push(stack.pop_all())
        return self

    def start_locking(self):
        """From now on, the clients take locks all the time, which slows the writers down."""
        self.cycles.start()
        self.contests = self.enter_context(Contests(self.agent))

    def check_memory(self):
        def is_near_maxmemory():
            # The Raft log in memory does not count for `maxmemory`.
            fields = info(self.agent)
            return fields["used_memory"] - fields["mem_not_counted_for_evict"] < MAXMEMORY + EXCESS_BYTES_MAX

        # A compaction needs some more memory while it runs.
        wait_until("the used memory is near maxmemory", is_near_maxmemory)

    def fill(self, writers, further_bytes):
        """Writes until the server refuses each writer, and then tries to write `further_bytes` more with each."""
        for writer in writers:
            while not writer.write():
                self.check_memory()
            end_bytes = writer.sent_bytes + further_bytes
            while writer.sent_bytes < end_bytes:
                writer.write()
                self.check_memory()

    def check_locks(self, writers):
        """Each kind of lock works on a full server. First the writers take any memory that has become free."""
        self.fill(writers, 0)
        self.contests.wait_for_progress()
        self.cycles.wait_for_progress()

    def kill_leader(self):
        self.cluster.wait_for_followers()
        leader = self.cluster.leader()
        leader.kill()
        self.cluster.leader()
        leader.start(self.cluster.nodes)

    def drain_and_check(self):
        assert self.queue.drain() == self.queue.added
        self.check_memory()
        self.contests.wait_for_progress()
        self.cycles.stop_and_check(self.agent)


@pytest.mark.parametrize("framework", ["bullmq", "django"])
def test_locks_work_and_the_queue_drains_on_a_full_cluster(framework):
    with Shop() as shop, RedissonLocks(shop.agent.port) as held:
        writers = [shop.queue if framework == "bullmq" else shop.enter_context(Cache(django, shop.agent.port))]
        shop.start_locking()
        shop.fill(writers, FURTHER_BYTES)
        held.take()
        shop.check_locks(writers)

        shop.kill_leader()
        shop.fill(writers, FURTHER_BYTES)
        shop.check_locks(writers)
        deadline = shop.agent.ask("PEXPIRETIME", held.RENEWED)
        wait_until("Redisson renews its lock", lambda: shop.agent.ask("PEXPIRETIME", held.RENEWED) > deadline + 1000)
        assert held.release() == []
        shop.drain_and_check()


@pytest.mark.gate
def test_locks_work_beside_a_full_queue_and_cache():
    with Shop() as shop, Cache(django, shop.agent.port) as cache:
        writers = [shop.queue, cache]
        shop.fill([shop.queue], FURTHER_BYTES)
        shop.start_locking()
        shop.check_locks(writers)
        shop.kill_leader()
        shop.check_locks(writers)
        shop.drain_and_check()

"""Real workers drain the backlog that has filled a server, and real libraries go on releasing locks on it."""

import itertools
import random

import pytest
from lib import IS_SHORT, SEED
from lib.resp import ErrorReply
from lib.waiting import wait_until

from .applications import MB, Celery, ManyLocks, Queue, deployed, info

numbers = itertools.count()


def set_until_refused(server, prefix, value, *options):
    """Returns the new keys."""
    keys = []
    with server.connect(60) as connection:
        while True:
            batch = [f"{prefix}:{next(numbers)}" for _ in range(max(1, min(200, 10_000 // len(value))))]
            replies = connection.ask_all([("SET", key, value, *options) for key in batch])
            keys += [key for key, reply in zip(batch, replies) if reply == b"OK"]
            assert len(keys) < 100_000 and len(keys) * len(value) < 100 * MB, "the server refuses nothing"
            if isinstance(replies[-1], ErrorReply):
                assert str(replies[-1]).startswith("OOM")
                return keys


def drain_backlogs(server, runs, fills_reserve):
    """In each run, jobs fill the last 2 MB or so while the worker is held back, and then it must run them all."""
    chance = random.Random(SEED)
    with Celery(server) as celery:
        celery.start_worker()
        assert celery.send(1) == 1
        celery.check_that_each_job_runs_once()

        others = []
        for run in range(runs):
            # The server's own tables grow meanwhile, so each run makes its room anew.
            others += set_until_refused(server, "other", "x" * 50_000)
            server.ask("DEL", *(others.pop() for _ in range(40)))
            # This moves the limit to another place within the last job.
            server.ask("SET", "padding", "x" * chance.randrange(12_000))
            with celery.busy() if run % 2 else celery.frozen():
                assert 50 < celery.send(1000) < 1000
                guards = set_until_refused(server, "request", "seen", "NX", "EX", 3600) if fills_reserve else []
            celery.check_that_each_job_runs_once()
            if fills_reserve:
                assert server.ask("DEL", *guards) == len(guards) > 500


@pytest.mark.parametrize("fills_reserve", [False, True], ids=["alone", "beside_set_nx"])
@pytest.mark.parametrize("nodes", [1, 3])
def test_celery_loses_no_job_of_a_full_queue(nodes, fills_reserve):
    with deployed(nodes, 8 * MB) as server:
        drain_backlogs(server, 4 if IS_SHORT else 20, fills_reserve)


@pytest.mark.gate
def test_celery_drains_a_full_queue_beside_a_full_reserve():
    with deployed(1, 8 * MB) as server:
        drain_backlogs(server, 1, fills_reserve=True)


@pytest.mark.parametrize("nodes", [1, 3])
def test_compaction_takes_no_room_from_a_worker(nodes):
    """These are Celery's requests. Its real worker meets a compaction only now and then."""
    job = "x" * 11_000
    filing = [("MULTI",), ("ZADD", "unacked_index", 1, "tag"), ("HSET", "unacked", "tag", job), ("EXEC",)]

    def run_job(*before):
        """Returns whether a compaction was still running after the job had started."""
        *_, popped = worker.ask_all([*before, ("RPOP", "celery")])
        *_, filed, persistence = worker.ask_all([*filing, ("INFO", "persistence")])
        assert (popped, filed) == (job.encode(), [1, 1])
        worker.ask("DEL", "unacked_index", "unacked")
        return b"aof_rewrite_in_progress:1" in persistence

    with deployed(nodes, 8 * MB, "--appendonly", "yes") as server, server.connect(60) as worker:
        worker.ask("LPUSH", "celery", *[job] * 200)
        overlapped_compactions = 0
        while overlapped_compactions < 5:
            assert worker.ask("LLEN", "celery") >= 5, "too few jobs have met a compaction"
            set_until_refused(server, "other", "x" * 5000)
            if run_job(("BGREWRITEAOF",)):
                overlapped_compactions += 1
                for _ in range(4):
                    run_job()
            wait_until("the compaction has ended", lambda: not info(server)["aof_rewrite_in_progress"])


@pytest.mark.parametrize("nodes", [1, 3])
def test_bullmq_drains_a_full_queue_and_keeps_the_results(nodes):
    jobs = 5000 if IS_SHORT else 50_000
    with deployed(nodes, 32 * MB) as server, Queue(server.port, job_bytes=20) as queue:
        while queue.added < jobs:
            assert queue.write(1000) == 0
        set_until_refused(server, "other", "x" * 50_000)
        while not queue.write():
            assert queue.added < 2 * jobs

        assert queue.drain() == queue.added
        assert server.ask("ZCARD", "bull:mails:completed") == queue.added
        assert server.ask("HGET", f"bull:mails:{jobs}", "returnvalue") == b'"sent"'


@pytest.mark.parametrize("library", ["redisson", "python-redis-lock"])
@pytest.mark.parametrize("nodes", [1, 3])
def test_different_locks_are_released_on_a_full_server(nodes, library):
    """The release scripts of both libraries create a key that lives for a short time."""
    count, at_once = 10_000 if IS_SHORT else 100_000, 500
    with deployed(nodes, 16 * MB) as server, ManyLocks(library, server.port) as locks:
        set_until_refused(server, "other", "x" * 50_000)
        # Now the server stays full, whatever its buffers do.
        server.ask("CONFIG", "SET", "maxmemory", 15 * MB)
        for _ in range(count // at_once):
            locks.replace(at_once)
            assert set_until_refused(server, "other", "x" * 1500) == []
        locks.replace(0)
        assert server.ask("KEYS", "order:*") == server.ask("KEYS", "lock:*") == []

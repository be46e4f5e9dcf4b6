"""Adds jobs with RQ and runs them. Prints each acknowledged job, and at the end the number of jobs with the right
result, which RQ stores in a stream. Arguments: the number of jobs, and the Sentinel ports."""

import contextlib
import sys
import threading
import time

from redis.exceptions import RedisError
from redis.sentinel import Sentinel
from rq import Queue, SimpleWorker
from rq.job import Job

JOBS, *PORTS = map(int, sys.argv[1:])
# Each kill of the leader can interrupt the one job that the worker has taken.
INTERRUPTED_MAX = 2

connection = Sentinel([("127.0.0.1", port) for port in PORTS]).master_for("mymaster")
queue = Queue("squares", connection=connection)


def add(n):
    while True:
        try:
            return queue.enqueue("operator.mul", n, n, job_id=f"job-{n}", result_ttl=-1)
        except RedisError:
            time.sleep(0.1)


def add_all():
    for n in range(1, JOBS + 1):
        add(n)
        print("added", n, flush=True)


def work():
    """Returns when the queue is empty, or when the worker ends after an error."""
    with contextlib.suppress(RedisError):
        SimpleWorker([queue], connection=connection).work(max_idle_time=2, logging_level="CRITICAL")
    time.sleep(0.1)


producer = threading.Thread(target=add_all, daemon=True)
producer.start()
while producer.is_alive() or queue.count:
    work()
# This raises an error for a lost job.
jobs = [Job.fetch(f"job-{n}", connection=connection) for n in range(1, JOBS + 1)]
# RQ moves such a job to its registry of failed jobs after some minutes. The test does not wait for that.
interrupted = [job for job in jobs if job.return_value() is None]
assert len(interrupted) <= INTERRUPTED_MAX, interrupted
for job in interrupted:
    queue.enqueue_job(job)
while queue.count:
    work()
print("finished", sum(job.return_value(refresh=True) == job.args[0] ** 2 for job in jobs))

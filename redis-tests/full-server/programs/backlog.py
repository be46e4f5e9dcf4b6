"""A producer and a worker of SAQ, RQ or Celery with the default settings. backlogs.py describes the protocol."""

import asyncio
import base64
import hashlib
import logging
import os
import sys
from pathlib import Path

import redis

# RQ compresses its jobs.
TEXT = base64.b64encode(hashlib.shake_128().digest(3000)).decode()
URL = f"redis://127.0.0.1:{os.environ['PORT']}"


def work(number, text):
    assert text == TEXT
    with Path("done").open("a") as done:
        print(number, file=done)


class Saq:
    def __init__(self):
        import saq

        self.saq, self.loop = saq, asyncio.new_event_loop()
        self.queue = saq.Queue.from_url(URL)

    def add(self, number):
        assert self.loop.run_until_complete(self.queue.enqueue("run", number=number, text=TEXT))

    def start(self):
        async def run(_, *, number, text):
            work(number, text)

        self.loop.run_until_complete(self.saq.Worker(self.queue, functions=[("run", run)]).start())

    def kept(self):
        async def unfinished():
            return [job async for job in self.queue.iter_jobs([self.saq.Status.QUEUED, self.saq.Status.ACTIVE])]

        return [job.kwargs["number"] for job in self.loop.run_until_complete(unfinished())]


class Rq:
    def __init__(self):
        import rq

        self.rq, self.queue = rq, rq.Queue(connection=redis.from_url(URL))

    def add(self, number):
        self.queue.enqueue("backlog.work", number, TEXT)

    def start(self):
        # The default worker sends the same requests, but forks for each job.
        self.rq.SimpleWorker([self.queue]).work()

    def kept(self):
        """RQ later files a job as failed that has left the queue without being started."""
        return [job.args[0] for job in self.queue.get_jobs()]


class Celery:
    def __init__(self):
        import celery

        self.app = celery.Celery(broker=URL)
        self.task = self.app.task(name="work")(work)

    def add(self, number):
        self.task.delay(number, TEXT)

    def start(self):
        # The number of processes is the default of a machine with two cores.
        self.app.worker_main(["worker", "--concurrency", "2"])

    def kept(self):
        server = redis.from_url(URL)
        messages = server.lrange("celery", 0, -1) + server.hvals("unacked")
        return [int(message.split(b'"argsrepr": "(')[1].split(b",")[0]) for message in messages]


def add(library, numbers):
    for number in numbers:
        try:
            library.add(number)
        except Exception as error:
            if "maxmemory" not in str(error):
                raise
            return
        yield number


if __name__ == "__main__":
    logging.basicConfig(level=logging.WARNING)
    library = {"saq": Saq, "rq": Rq, "celery": Celery}[sys.argv[1]]()
    if sys.argv[2] == "worker":
        library.start()
    else:
        for line in sys.stdin:
            verb, *ends = line.split()
            print(verb, *(add(library, range(*map(int, ends))) if verb == "add" else library.kept()), flush=True)

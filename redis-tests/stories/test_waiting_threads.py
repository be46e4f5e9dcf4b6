"""Two hundred threads need the same lock. Each of them tries for half a second at a time, until it gets the lock."""

import threading
import time

from lib.waiting import LIMIT_S
from stories.story import connect

THREADS = 200


class Resource:
    """A resource that only one thread at a time may use."""

    def __init__(self):
        self.users = self.most_users = self.uses = 0

    def use(self):
        self.users += 1
        self.most_users = max(self.most_users, self.users)
        time.sleep(0.002)
        self.users -= 1
        self.uses += 1


def work(client, resource, barrier, locked):
    barrier.wait(LIMIT_S)
    if not locked:
        return resource.use()
    lock, end = client.lock("lock:resource", timeout=30, sleep=0.05), time.monotonic() + LIMIT_S
    while not lock.acquire(blocking_timeout=0.5):
        if time.monotonic() > end:
            return
    resource.use()
    lock.release()


def run_threads(port, locked):
    client, resource, barrier = connect(port, max_connections=THREADS), Resource(), threading.Barrier(THREADS)
    threads = [threading.Thread(target=work, args=(client, resource, barrier, locked)) for _ in range(THREADS)]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()
    return resource


def test_waiting_threads(story):
    with story.server() as server:
        resource = run_threads(server.port, locked=True)
        story.check("each thread gets the lock", resource.uses == THREADS, f"{resource.uses} of {THREADS}")
        story.check("never two threads at the same time", resource.most_users == 1,
                    f"{resource.most_users} at the same time")
        resource = run_threads(server.port, locked=False)
        story.check("without the lock, several threads use it together", resource.most_users > 1,
                    f"{resource.most_users} at the same time")

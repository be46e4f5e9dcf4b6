"""Runs in a pod beside an agent, and holds and takes locks until it is stopped.

Its clients are redis-py without retries through the agent, and the Python library on the agent, on the Service, and on
the names of the pods. All compete for one lock, and each holds another one. It prints a line of JSON for each event.
"""

import json
import os
import sys
import threading
import time
import uuid

import holdfast_lock
import redis
from redis.backoff import NoBackoff
from redis.retry import Retry

PASSWORD, POD, LEASE_S = os.environ["PASSWORD"].strip(), os.environ["HOSTNAME"], 10
is_inside, tokens, cycles = threading.Lock(), [0], {}


def report(**event):
    sys.stdout.write(json.dumps({"at": time.time(), **event}) + "\n")


def work(token):
    assert is_inside.acquire(blocking=False), "two holders"
    try:
        assert token > tokens[0], f"the token {token} follows {tokens[0]}"
        tokens[0] = token
        time.sleep(0.01)
    finally:
        is_inside.release()


def repeat(name, action):
    def loop():
        while True:
            try:
                action()
                cycles[name] += 1
            except Exception as error:  # noqa: BLE001 (the suite reads it)
                report(client=name, error=repr(error))
            time.sleep(0.3)

    cycles[name] = 0
    threading.Thread(target=loop, daemon=True).start()


def use_redis_py():
    client = redis.Redis(password=PASSWORD, retry=Retry(NoBackoff(), 0))
    held = client.execute_command("LOCK", f"{POD}:redis-py", POD, "PX", LEASE_S * 1000)

    def cycle():
        assert client.execute_command("LOCK", f"{POD}:redis-py", POD, "PX", LEASE_S * 1000) == held, "a lost lock"
        owner = uuid.uuid4().hex
        if token := client.execute_command("LOCK", f"{POD}:shared", owner, "PX", LEASE_S * 1000):
            work(token)
            assert client.execute_command("UNLOCK", f"{POD}:shared", owner) == 1, "a lost lock"

    repeat("redis-py on the agent", cycle)


def use_library(name, url, held_lease_s=LEASE_S):
    locks = holdfast_lock.connect(url, password=PASSWORD)
    held = locks.lock(f"{POD}:{name}", ttl=held_lease_s).acquire()

    def cycle():
        held.check()
        with locks.lock(f"{POD}:shared", ttl=LEASE_S, wait=30) as lock:
            work(lock.token)

    repeat(f"library on the {name}", cycle)


use_library("agent", "redis://127.0.0.1")
# After a power-off, the Service sends a third of the new connections to the lost pod, and each of these times out.
use_library("Service", "redis://holdfast", held_lease_s=60)
use_library("names", "redis://" + ",".join(f"holdfast-{number}.holdfast-nodes" for number in range(3)))
use_redis_py()
while True:
    report(cycles=cycles)
    time.sleep(1)

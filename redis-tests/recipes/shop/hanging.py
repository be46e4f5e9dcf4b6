"""Hangs inside the lock until it is told of the loss, and needs another second to stop."""

import os
import time

import holdfast_lock
from shop import record

with holdfast_lock.connect(os.environ["HOLDFAST_URL"]).lock("stock:apple", ttl=15) as lock:
    record("begin", lock.token)
    lock.lost.wait()
    time.sleep(1)
    record("end", lock.token)

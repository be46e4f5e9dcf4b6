"""A holder of ../applications.py, with the lock of redis-py. The argument is the port."""

import sys

import redis

lock = redis.Redis(port=int(sys.argv[1])).lock("lock", timeout=600, blocking=False)
# `release` raises an error unless it has released the lock.
steps = {"hold": lock.acquire, "check": lock.owned, "release": lambda: lock.release() is None}
for line in sys.stdin:
    print(int(steps[line.strip()]()), flush=True)

"""Takes and releases a lock of redis-py as workers.py describes."""

import sys

import redis

client = redis.Redis(port=int(sys.argv[1]), client_name=sys.argv[2])
while key := sys.stdin.readline().strip():
    try:
        with client.lock(key, timeout=1):
            print("locked", flush=True)
            sys.stdin.readline()
        print("released", flush=True)
    except redis.exceptions.LockNotOwnedError:
        print("lost", flush=True)

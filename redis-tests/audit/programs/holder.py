"""Holds locks of a Python framework. See frameworks.py for its arguments and its input."""

import contextlib
import sys
import uuid

import redis

FRAMEWORK, PORT = sys.argv[1:]
URL = f"redis://127.0.0.1:{PORT}"
client = redis.Redis.from_url(URL)


def redis_py(key, lease_s):
    lock = client.lock(key, timeout=lease_s or None)
    return lock.acquire(blocking=False) and lock.release


def python_redis_lock(key, lease_s):
    import redis_lock

    lock = redis_lock.Lock(client, key, expire=lease_s)
    return lock.acquire(blocking=False) and lock.release


def python_redis_lock_waiter(key, lease_s):
    import redis_lock

    lock = redis_lock.Lock(redis.Redis.from_url(URL, socket_timeout=None), key, expire=lease_s)
    return lock.acquire() and lock.release


def django(key, lease_s):
    from django.conf import settings
    from django.core.cache import cache

    if not settings.configured:
        settings.configure(CACHES={"default": {"BACKEND": "django.core.cache.backends.redis.RedisCache",
                                               "LOCATION": URL}})
    return cache.add(key, str(uuid.uuid4()), lease_s) and (lambda: cache.delete(key))


def dramatiq(key, lease_s):
    from dramatiq.rate_limits import ConcurrentRateLimiter
    from dramatiq.rate_limits.backends import RedisBackend

    limiter = ConcurrentRateLimiter(RedisBackend(client=client), key, ttl=1000 * lease_s)
    held = contextlib.ExitStack()
    return held.enter_context(limiter.acquire(raise_on_failure=False)) and held.close


release = None
for verb, *arguments in map(str.split, sys.stdin):
    if verb == "take":
        release = globals()[FRAMEWORK](arguments[0], int(arguments[1]))
        print("true" if release else "false", flush=True)
    else:
        # Some frameworks report a lost lock.
        with contextlib.suppress(redis.exceptions.LockNotOwnedError, RuntimeError):
            release()
        print("released", flush=True)

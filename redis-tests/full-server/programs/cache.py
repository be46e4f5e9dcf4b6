"""Writes to Django's cache. See applications.py for its arguments and its input."""

import itertools
import sys

import redis
from django.conf import settings
from django.core.cache import cache

port, *sizes = map(int, sys.argv[1:])
settings.configure(CACHES={"default": {"BACKEND": "django.core.cache.backends.redis.RedisCache",
                                       "LOCATION": f"redis://127.0.0.1:{port}"}})
numbers = itertools.count()

for line in sys.stdin:
    refused = 0
    for number, size in itertools.product(itertools.islice(numbers, int(line)), sizes):
        try:
            cache.set(f"django:{size}:{number}", "x" * size)
        except redis.exceptions.OutOfMemoryError:
            refused += 1
    print(refused, flush=True)

"""A healthy application with Django's cache and jobs of RQ. It serves some requests for each line of its input, and
prints the number of finished jobs. Argument: the port."""

import datetime
import sys
import uuid

import redis
import rq
from django.conf import settings
from django.core.cache import cache

URL = f"redis://127.0.0.1:{sys.argv[1]}"
settings.configure(CACHES={"default": {"BACKEND": "django.core.cache.backends.redis.RedisCache", "LOCATION": URL}})
queue = rq.Queue(connection=redis.Redis.from_url(URL))

for turn, _ in enumerate(sys.stdin):
    for user in range(5):
        cache.get_or_set(f"unread:{user}", turn)
    cache.delete(f"unread:{turn % 4}")

    for slug in ("wall-clock", "building-blocks", "unlock-your-phone"):
        cache.get_or_set(f"price:{slug}", 1999)
        cache.get_or_set(f"stock:{slug}", 3, timeout=2)
        cache.set(f"page:{slug}", "<html>" * 500)

    assert cache.add(f"import-lock-{turn}", str(uuid.uuid4()), 600)
    queue.enqueue_in(datetime.timedelta(seconds=1), "operator.mul", turn, turn)
    cache.delete(f"import-lock-{turn}")
    print(queue.finished_job_registry.count, flush=True)

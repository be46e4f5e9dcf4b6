"""A Django view and a Celery task that increment the file `counter` under a lock of django-redis, with its defaults.

As a program, it sends a task for each line with a name and the seconds of work.
"""

import os
import sys
import time
from pathlib import Path

from celery import Celery
from django.conf import settings
from django.core.cache import cache
from django.core.wsgi import get_wsgi_application
from django.http import HttpResponse
from django.urls import path

URL = os.environ["URL"]
settings.configure(ROOT_URLCONF=__name__, ALLOWED_HOSTS=["*"],
                   CACHES={"default": {"BACKEND": "django_redis.cache.RedisCache", "LOCATION": URL}})
application = get_wsgi_application()
app = Celery(broker=URL)
# The parent process has a connection before it forks, as in an application that reads its cache at the start.
cache.get("flags")


@app.task(name="increment")
def increment(name, seconds):
    try:
        with cache.lock("orders:1", timeout=1):
            count = int(Path("counter").read_text())
            Path(f"{name}.pid").write_text(str(os.getpid()))
            time.sleep(seconds)
            Path("counter").write_text(str(count + 1))
    finally:
        Path(f"{name}.done").touch()


def view(_request, name, seconds):
    increment.run(name, seconds)
    return HttpResponse()


urlpatterns = [path("<name>/<int:seconds>", view)]

if __name__ == "__main__":
    for line in sys.stdin:
        job, work_s = line.split()
        print(increment.delay(job, int(work_s)), flush=True)

"""Runs Celery's beat with RedBeat. Arguments: the port, and optionally the lease of its leader lock in seconds."""

import sys

from celery import Celery

app = Celery(broker=f"redis://127.0.0.1:{sys.argv[1]}")
app.conf.beat_schedule = {"digest": {"task": "digest", "schedule": 1}}
if sys.argv[2:]:
    app.conf.update(redbeat_lock_timeout=int(sys.argv[2]), beat_max_loop_interval=1)
app.start(["beat", "--scheduler", "redbeat.RedBeatScheduler"])

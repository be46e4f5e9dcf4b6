"""Takes new locks with redis-py, which asks the Sentinel ports for the leader. Prints the time of each lock in ms.
Arguments: the Sentinel ports. PASSWORD is that of the leader."""

import os
import sys
import time
import uuid

from redis.exceptions import RedisError
from redis.sentinel import Sentinel

sentinel = Sentinel([("127.0.0.1", int(port)) for port in sys.argv[1:]], socket_timeout=2)
leader = sentinel.master_for("mymaster", socket_timeout=2, password=os.environ.get("PASSWORD"))
while True:
    try:
        if leader.set(str(uuid.uuid4()), "token", nx=True, px=30_000):
            print(int(time.time() * 1000), flush=True)
    except RedisError as error:
        print(error, file=sys.stderr)
    time.sleep(0.01)

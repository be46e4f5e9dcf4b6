"""Takes locks with the cluster client of redis-py. See cluster_mode.py."""

import sys
import time
import uuid

from redis.cluster import ClusterNode, RedisCluster
from redis.exceptions import RedisClusterException, RedisError

key, *ports = sys.argv[1:]
client = RedisCluster(startup_nodes=[ClusterNode("127.0.0.1", int(port)) for port in ports])
while True:
    try:
        if client.lock(key, timeout=600).acquire(blocking=False):
            print(int(time.time() * 1000), flush=True)
    except (RedisError, RedisClusterException) as error:
        print(error, file=sys.stderr)
    key = str(uuid.uuid4())
    time.sleep(0.05)

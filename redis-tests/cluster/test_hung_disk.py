"""The disk of a server does not answer any more, while its process and its connections work."""

import contextlib
import os
import tempfile
import time
from pathlib import Path
from unittest.mock import patch

from cluster.clocks import build
from cluster.sentinel import leader_of
from lib.nodes import Cluster
from lib.resp import Connection, encode
from lib.server import Server
from lib.waiting import wait_until


def test_hung_disk():
    """The leader commits on the other disks, and then hands over with its connections, also after a FAILOVER."""
    cluster = Cluster()
    library = build(cluster.folder, "hung_disk")
    for node in cluster.nodes:
        node.environment = {"LD_PRELOAD": str(library), "HUNG_DISK": f"{node.directory}-hangs"}
    with cluster:
        cluster.wait_for_followers()
        old = cluster.followers()[0]
        cluster.lead(old)
        subscriber, client = old.connect(20), old.connect(20)
        subscriber.ask("SUBSCRIBE", "news")
        assert client.ask("SET", "kept", "owner", "NX", "PX", 600_000) == b"OK"
        mark = Path(old.environment["HUNG_DISK"])
        mark.touch()
        start = time.monotonic()
        assert client.ask("SET", "next", "owner", "NX") == b"OK"
        print(f"  next lock after {1000 * (time.monotonic() - start):.0f} ms")
        others = [node.port for node in cluster.nodes if node is not old]
        wait_until("the old leader names another one", lambda: leader_of(old) in others)
        print(f"  another node leads after {time.monotonic() - start:.1f} s")
        assert "The disk does not answer, but" in old.log(), old.log()
        assert client.ask("SET", "next", "other", "NX") is None
        assert client.ask("PUBLISH", "news", "moved") == 1 and subscriber.reply()[-1] == b"moved"
        mark.unlink()
        cluster.wait_for_followers()
        assert old.connect().ask("GET", "kept") == b"owner", "the old leader follows the new one"


def test_import_to_hung_disk():
    """A single server stops reading from a client whose writes wait for the disk, because these writes would delay
    renewals. It continues when the disk answers, also if the client has turned replies off."""
    with tempfile.TemporaryDirectory() as folder:
        mark = Path(folder, "hangs")
        environment = {"LD_PRELOAD": str(build(folder, "hung_disk")), "HUNG_DISK": str(mark)}
        with patch.dict(os.environ, environment), Server("--appendonly", "yes") as server:
            client = Connection(server.port, timeout=2)
            writes = (encode("SET", "data", "x" * 100_000) + encode("INCR", "count")) * 1000
            requests = memoryview(encode("CLIENT", "REPLY", "OFF") + writes)
            mark.touch()
            with contextlib.suppress(TimeoutError):
                while requests:
                    requests = requests[client.socket.send(requests):]
            mark.unlink()
            assert len(requests) > len(writes) / 2, f"the server has read all but {len(requests)} bytes"
            client.socket.settimeout(60)
            client.socket.sendall(requests)
            assert client.ask("CLIENT", "REPLY", "ON") == b"OK" and client.ask("GET", "count") == b"1000"

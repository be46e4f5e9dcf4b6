"""The disk of a server does not answer any more, while its process and its connections work."""

import contextlib
import os
import re
import subprocess
import tempfile
import time
import urllib.request
from pathlib import Path
from unittest.mock import patch

import pytest
from cluster.clocks import build
from cluster.sentinel import leader_of
from lib import BINARY
from lib.nodes import Cluster
from lib.processes import free_port
from lib.resp import Connection, encode
from lib.server import Server
from lib.waiting import LIMIT_S, wait_until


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


@pytest.mark.parametrize("appendfsync", [pytest.param("always", marks=pytest.mark.gate), "everysec"])
def test_single_server_reports_its_hung_disk(tmp_path, appendfsync):
    mark, http_port = tmp_path / "hangs", free_port()
    server = Server("--appendonly", "yes", "--appendfsync", appendfsync, "--http-port", http_port)
    server.environment = {"LD_PRELOAD": str(build(tmp_path, "hung_disk")), "HUNG_DISK": str(mark)}

    def get(path):
        direct = urllib.request.build_opener(urllib.request.ProxyHandler({}))
        with direct.open(f"http://127.0.0.1:{http_port}{path}", timeout=LIMIT_S) as response:
            return response.read().decode()

    def metric(name):
        return float(re.search(rf"(?m)^holdfast_{name} (\S+)", get("/metrics"))[1])

    def status():
        return subprocess.run([BINARY, "status", "--url", server.address], capture_output=True, text=True, check=False)

    with server, server.connect() as patient:
        mark.touch()
        patient.send("LOCK", "job", "a", "PX", 600_000)
        for number in range(20):
            with server.connect() as impatient:
                impatient.send("LOCK", number, "a", "PX", 600_000)

        wait_until("the log names the disk", lambda: "The disk hangs" in server.log())
        report = status()
        assert (report.returncode, "stalled" in report.stdout, "The disk hangs" in report.stdout) == (1, True, True)
        assert "The disk hangs" in get("/nodes")
        assert metric("node_sync_seconds") >= 2
        assert get("/healthz").strip() == "ok"
        wait_until("the clients that have left are gone", lambda: metric("clients") == 1)

        mark.unlink()
        assert patient.reply() > 0
        wait_until("the server is healthy", lambda: status().returncode == 0 and "keeps up again" in server.log())

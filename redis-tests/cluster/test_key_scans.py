"""The key scans of current command-line clients. They send READONLY first, and accept only the error of Redis."""

import subprocess

from lib import ROOT
from lib.nodes import Cluster

SCANS = {"redis": ["--scan", "--bigkeys", "--memkeys", "--keystats"], "valkey": ["--scan", "--bigkeys", "--memkeys"]}


def test_key_scans():
    with Cluster() as cluster:
        cluster.wait_for_followers()
        cluster.leader().ask("MSET", "small", "x", "largest", "x" * 1000)
        for name, scans in SCANS.items():
            folder = subprocess.check_output([ROOT / "redis-tests" / "conda-server", name], text=True).strip()
            for node in cluster.nodes:
                for scan in scans:
                    command = [f"{folder}/{name}-cli", "-p", str(node.port), scan]
                    done = subprocess.run(command, capture_output=True, text=True, timeout=60, check=False)
                    assert done.returncode == 0 and "largest" in done.stdout, done
            print(f"  {name}-cli {' '.join(scans)}", flush=True)

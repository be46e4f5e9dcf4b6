"""Runs the JUnit tests of Redisson's locks and other objects. See README.md."""

import os
import re
from pathlib import Path

import pytest
from lib import BINARY, IS_SHORT
from lib.jvm import TAP
from lib.nodes import Cluster
from lib.processes import free_port

HERE = Path(__file__).resolve().parent
# Patterns for the names of test classes. In those for TLS, a client subscribes, blocks or is killed.
ALL, LOCKS = "(?!Soak)", ".*(Lock|Semaphore|Latch)"
OVER_TLS = "(Reentrant|Fair|ReadWrite)Lock|Lock(Contention|HolderDeath|Watchdog)|Semaphore|Topic|Queue|Batch"
EVENTS = ("--notify-keyspace-events", "Egx$")
PASSWORD = "secret-7"
JUNIT = {
    "junit.jupiter.execution.timeout.testable.method.default": "60 s",
    "junit.jupiter.execution.timeout.lifecycle.method.default": "60 s",
    "junit.jupiter.execution.timeout.thread.mode.default": "SEPARATE_THREAD",
}


def run_classes(client, server, pattern, protocol="RESP2", profile="current", properties=None):
    client.fetch(["mvn", "-B", "-q", *["-Pold"] * (profile == "old"), "process-test-classes"], cwd=HERE)
    built, pattern = HERE / "target" / profile, os.environ.get("ONLY", pattern)
    classes = sorted(file.stem for file in built.glob("**/*Test.class") if re.match(pattern, file.stem))
    assert classes, f"no test class matches {pattern}"
    properties = {**JUNIT, "protocol": protocol, "server.address": f"redis://{server.address}", "server.password": "",
                  "server.binary": BINARY, "server.ports": ",".join(str(free_port()) for _ in range(3)),
                  "server.dir": client.folder("servers"), "server.cluster": "false", **(properties or {})}
    client.tap(["java", "-Xmx1g", "-XX:+UseSerialGC", *(f"-D{name}={value}" for name, value in properties.items()),
                "-cp", f"{built}/test-classes:{(built / 'classpath').read_text()}", TAP, "holdfast.redisson", *classes],
               HERE, limit_s=600)


@pytest.mark.parametrize("protocol", [pytest.param("RESP2", marks=pytest.mark.gate), "RESP3"])
def test_one_server(client, protocol):
    with client.server(*EVENTS) as server:
        run_classes(client, server, LOCKS if IS_SHORT else ALL, protocol)


@pytest.mark.idle
@pytest.mark.parametrize("pattern", [ALL, "Soak"], ids=["locks", "soak"])
def test_old_version_with_a_password(client, pattern):
    with client.server("--requirepass", PASSWORD) as server:
        run_classes(client, server, pattern, profile="old", properties={"server.password": PASSWORD})


def test_tls(client, tmp_path):
    port = free_port()
    client.fetch([HERE.parent / "tls" / "certificates", tmp_path])
    client.fetch(["keytool", "-importcert", "-noprompt", "-alias", "tests", "-file", "ca.crt", "-keystore", "trust",
                  "-storepass", "changeit"], cwd=tmp_path)
    with client.server(*EVENTS, "--tls-port", port, "--tls-auth-clients", "no",
                       "--tls-cert-file", tmp_path / "server.crt", "--tls-key-file", tmp_path / "server.key") as server:
        run_classes(client, server, OVER_TLS, "RESP3", properties={
            "server.address": f"rediss://127.0.0.1:{port}", "server.plain": f"redis://{server.address}",
            "javax.net.ssl.trustStore": tmp_path / "trust", "javax.net.ssl.trustStorePassword": "changeit"})


def test_cluster_mode_on_one_server(client):
    with client.server(*EVENTS, "--cluster-enabled", "yes") as server:
        run_classes(client, server, LOCKS, properties={"server.cluster": "true"})


@pytest.mark.idle
def test_cluster_mode_on_three_nodes(client):
    """In this mode, the watchdog renews one slot after the other, so 150 commits must fit into a lease of 1.2 s."""
    with Cluster(options=[*EVENTS, "--cluster-enabled", "yes"]) as cluster:
        run_classes(client, cluster.nodes[0], LOCKS, "RESP3", properties={"server.cluster": "true"})
        assert all(node.runs() for node in cluster.nodes)


@pytest.mark.idle
@pytest.mark.parametrize("protocol", ["RESP2", "RESP3"])
def test_soak(client, protocol):
    with client.server() as server:
        run_classes(client, server, "Soak", protocol)

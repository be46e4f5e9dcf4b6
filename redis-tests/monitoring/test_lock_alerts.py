"""The alerts about locks fire in a real Prometheus, even for events from before its first scrape of the server."""

import hashlib
import shlex
import subprocess
import time

from lib import BINARY, ROOT
from lib.processes import free_port
from lib.prometheus import RULES, start_prometheus
from lib.server import Server
from lib.waiting import wait_for


def firing(prometheus):
    labels = [alert["labels"] for alert in prometheus.alerts() if alert["state"] == "firing"]
    return {(one["alertname"], one.get("name")) for one in labels if one["alertname"].startswith("Lock")}


def test_first_events_of_a_server_raise_their_alerts(client):
    port = free_port()
    server = Server("--http-port", port, "--lock-max-hold", "report:* 1ms")
    with server, server.connect() as holder, server.connect() as other:
        assert holder.ask("LOCK", "import:7", "holder", "PX", 600_000)
        for nth in range(12):
            assert other.ask("LOCK", "import:7", f"caller-{nth}", "PX", 1000, "BLOCK", 5) is None

        assert holder.ask("LOCK", "cart:1", "slow", "PX", 1)
        assert other.ask("LOCK", "cart:1", "next", "PX", 600_000, "BLOCK", 0)
        assert not holder.ask("UNLOCK", "cart:1", "slow")

        assert holder.ask("LOCK", "stock:1", "holder", "PX", 600_000) and other.ask("DEL", "stock:1")
        assert holder.ask("LOCK", "calm:1", "holder", "PX", 600_000) and holder.ask("UNLOCK", "calm:1", "holder")

        assert holder.ask("LOCK", "report:1", "hung", "PX", 600_000)
        time.sleep(0.05)
        assert holder.ask("LOCK", "report:1", "hung", "PX", 600_000, "XX") is None

        with start_prometheus(client, [f"127.0.0.1:{port}"], RULES.read_text()) as prometheus:
            wait_for({("LockCallersGiveUp", "import:*"), ("LockOverlap", "cart:*"), ("LockLeasesExpired", None),
                      ("LockReleasedByForce", "stock:*"), ("LockMaxHoldReached", None)}, firing, prometheus)
            assert "A lock of stock:* was taken from its holder" in prometheus.alert_texts("LockReleasedByForce")[0]


def test_stuck_lock_raises_its_alert_with_the_user_of_the_manual(client):
    page = (ROOT / "docs/operating/security.md").read_text()
    (user,) = [shlex.split(line)[3:] for line in page.splitlines() if "ACL SETUSER prometheus" in line]
    rules = RULES.read_text().replace("holdfast_stuck_lock_seconds > 60", "holdfast_stuck_lock_seconds > 1")
    key, port = "voucher:K7QX-WXYZ", free_port()
    logged = f"voucher:<sha256:{hashlib.sha256(key.encode()).hexdigest()[:8]}>"

    server = Server("--http-port", port, "--lock-log-slower-than", 100, "--user", *user)
    login = {"username": "prometheus", "password": "password"}
    with server, server.connect() as holder, server.connect() as waiter:
        assert holder.ask("CLIENT", "SETNAME", "checkout") and holder.ask("LOCK", key, "worker-7", "PX", 600_000)
        waiter.send("LOCK", key, "worker-8", "PX", 1000, "BLOCK", 0)
        with start_prometheus(client, [f"127.0.0.1:{port}"], rules, basic_auth=login) as prometheus:
            wait_for({("LockHeldTooLong", None)}, firing, prometheus)
            (text,) = prometheus.alert_texts("LockHeldTooLong")
            assert f"Client 127.0.0.1 checkout holds the lock {logged}" in text, text
            assert len(prometheus.values(f'holdfast_slow_lock_seconds{{key="{logged}"}}')) == 2
            assert not any(secret in str(prometheus.alerts()) for secret in ("K7QX", "worker"))

        found = subprocess.check_output([BINARY, "locks", logged, "--url", server.address], text=True)
        assert key in found and "worker-7" in found, found
        assert logged in server.log() and "K7QX" not in server.log()

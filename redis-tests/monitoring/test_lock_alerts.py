"""The alerts about locks fire in a real Prometheus, even for events from before its first scrape of the server."""

import time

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

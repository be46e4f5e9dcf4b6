"""The manual's settings for HAProxy."""

import re
import time

from lib import ROOT
from lib.downloads import install
from lib.lossy import stop_receiving
from lib.processes import free_port, listens, running
from lib.resp import Connection
from lib.waiting import wait_until

SESSION_TIMEOUT_S = 10


def test_only_a_dead_machine_loses_its_session_lock_behind_haproxy(server, tmp_path):
    install("haproxy")
    port, config = free_port(), tmp_path / "haproxy.cfg"
    sample = re.search(r"(?s)listen holdfast.*?(?=```)", (ROOT / "docs/guides/redis-clients.md").read_text())[0]
    sample = sample.replace("10.0.0.1:6379", server.address).replace("bind :6379", f"bind 127.0.0.1:{port}")
    config.write_text(f"global\n    maxconn 50\n{sample}")

    with running(["haproxy", "-db", "-f", config]):
        wait_until("HAProxy listens", lambda: listens(port))
        with Connection(port) as paused, Connection(port) as dead, Connection(port) as subscriber:
            holders = {"paused": paused, "dead": dead, "subscriber": subscriber}
            asked_at = time.monotonic()
            assert all(holder.ask("LOCK", key, "me", "SESSION") for key, holder in holders.items())

            # The kernel sends no probes while a message is unacknowledged.
            subscriber.ask("SUBSCRIBE", "news")
            stop_receiving(dead.socket)
            stop_receiving(subscriber.socket)
            server.ask("PUBLISH", "news", "unread")

            wait_until("a lock is free", lambda: server.ask("EXISTS", "dead", "subscriber") < 2, 2 * SESSION_TIMEOUT_S)
            assert time.monotonic() - asked_at >= SESSION_TIMEOUT_S
            wait_until("both are free", lambda: not server.ask("EXISTS", "dead", "subscriber"), SESSION_TIMEOUT_S)
            assert server.ask("EXISTS", "paused")

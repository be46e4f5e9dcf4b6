"""The reports of the server and of the audit, while locks share their server with a cache, jobs and one-time tokens."""

import contextlib
import json
import random
import re
import string
import time
import urllib.request
import uuid

import pytest
from audit.auditing import watching
from audit.frameworks import java, node, python
from lib import SEED
from lib.processes import dialogue, end_group, free_port, running
from lib.prometheus import RULES, start_prometheus
from lib.server import Server
from lib.waiting import wait_until

# Longer than the minute after which LockHeldTooLong fires.
HEALTHY_S = 75


class SharedServer(Server):
    def __init__(self, *options):
        self.http_port = free_port()
        self.chance = random.Random(SEED)
        self.tokens = []
        super().__init__("--http-port", self.http_port, *options)

    def metrics(self):
        opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
        return opener.open(f"http://127.0.0.1:{self.http_port}/metrics").read().decode()

    def issue_tokens(self):
        """Of each kind, most are used, one expires, and one stays valid and is requested twice."""
        kinds = {"pwreset": string.hexdigits, "unlock-code": string.digits, "invite": "ABCDEFGHxyz",
                 "login:link": "ABCDEFGHxyz12-_"}
        with self.connect() as connection:
            for prefix, alphabet in kinds.items():
                tokens = ["".join(self.chance.choices(alphabet, k=24)) for _ in range(8)]
                self.tokens += tokens
                *used, expiring, valid = [f"{prefix}:{token}" for token in tokens]
                for key in used:
                    connection.ask_all([("SET", key, "user-7", "NX", "EX", 3600), ("GET", key), ("DEL", key)])
                connection.ask("SET", expiring, "user-8", "NX", "PX", 100)
                connection.ask_all([("SET", valid, user, "NX", "EX", 3600) for user in ("user-9", "user-10")])

    def published_tokens(self, *reports):
        text = self.log_file.read_text() + self.metrics() + json.dumps(reports)
        return [token for token in self.tokens if token[:12] in text or token[12:] in text]

    def reports_stuck(self, key):
        return (re.search(f'Lock "{key}" .* may be stuck', self.log_file.read_text())
                and re.search(f'holdfast_stuck_lock_seconds.*key="{key}"', self.metrics()))


def names_with(report, field, value):
    return {lock["name"] for lock in report["locks"] if any(it[field] == value for it in lock["findings"])}


@pytest.mark.gate
def test_no_token_reaches_the_log_the_metrics_or_the_audit():
    with SharedServer("--lock-log-slower-than", 200) as server, watching(server) as audit:
        for _ in range(3):
            server.issue_tokens()

        # This lock is younger than the tokens, so the server has examined them when it reports the lock.
        time.sleep(0.5)
        assert server.ask("SETNX", "lock:export", "crashed")
        wait_until("the server reports a real lock", lambda: server.reports_stuck("lock:export"))

        report = audit.finish()
        assert server.published_tokens(report) == []
    assert report["certain"] == 0
    assert names_with(report, "certainty", "likely") >= {"pwreset:*", "unlock-code:*", "invite:*", "login:*"}


class Applications:
    """Real frameworks with their default settings, each without a standby."""

    def __init__(self, server, stack):
        def start(*command):
            return stack.enter_context(dialogue([*command, server.port]))

        self.server = server
        self.shop = start(*python("shop.py"))
        self.jobs = start(*node("jobs.cjs"))
        self.redisson = start(*java(), "redisson")
        self.shedlock = start(*java(), "shedlock_at_least")
        self.redis_py = start(*python(), "redis_py")
        stack.enter_context(running([*python("beat.py"), server.port]))

        worker = [python()[0].with_name("rq"), "worker", "-q", "--with-scheduler", "--url", f"redis://{server.address}"]
        stack.callback(end_group, stack.enter_context(running(worker, start_new_session=True)))

    def work(self):
        """Returns the smaller number of jobs that RQ and BullMQ have finished."""
        self.server.issue_tokens()
        for holder, name, lease_s in (self.redisson, "order", 0), (self.redis_py, "cart", 600):
            assert [holder(f"take {name}:{uuid.uuid4()} {lease_s}"), holder("release")] == ["true", "released"]
        return min(int(self.shop("")), int(self.jobs("")))


def check_healthy(server, applications, prometheus):
    with watching(server) as audit:
        assert [applications.shedlock("take digest 1800"), applications.shedlock("release")] == ["true", "released"]
        wait_until("jobs finish", applications.work, pause_s=1)
        wait_until("RedBeat leads", lambda: server.ask("EXISTS", "redbeat::lock"))

        end = time.monotonic() + HEALTHY_S
        while time.monotonic() < end:
            applications.work()
            assert prometheus.alerts() == []
            time.sleep(1)
        report = audit.finish()

    print(json.dumps(report["locks"]))
    assert prometheus.values("up") == [1]
    assert server.ask("EXISTS", "redbeat::lock", "job-lock:default:digest", "bull:videos:1:lock",
                      "rq:scheduler-lock:default") == 4
    assert "may be stuck" not in server.log_file.read_text()
    assert server.published_tokens(report) == []
    # These are real locks, which check no owner.
    certain = names_with(report, "certainty", "certain")
    assert {":*:import-lock-*"} <= certain <= {":*:import-lock-*", "job-lock:default:digest"}


def check_stuck(server, applications, prometheus):
    def call_and_read_alerts():
        applications.work()
        assert [applications.redisson("take order:7 0"), applications.redis_py("take lock:export 2")] == ["false"] * 2
        return {alert["labels"]["key"] for alert in prometheus.alerts()
                if (alert["labels"]["alertname"], alert["state"]) == ("LockHeldTooLong", "firing")}

    with dialogue([*python(), "redis_py", server.port]) as crashing:
        assert crashing("take lock:export 0") == "true"
    with dialogue([*java(), "redisson", server.port]) as leaking:
        assert leaking("take order:7 0") == "true"
        with watching(server) as audit:
            wait_until("two alerts fire", lambda: len(call_and_read_alerts()) >= 2, 3 * HEALTHY_S, pause_s=1)
            assert call_and_read_alerts() == {"order:<sha256:15e03a86>", "lock:export"}
            report = audit.finish()
        assert server.reports_stuck("order:<sha256:15e03a86>") and server.reports_stuck("lock:export")

    stuck = {it["example"]["key"] for lock in report["locks"] for it in lock["findings"]
             if (lock["certainty"], it["id"]) == ("certain", "never-released")}
    assert stuck == {"order:7", "lock:export"}
    assert server.published_tokens(report) == []


def test_healthy_applications_raise_no_alarm_but_stuck_locks_do(client):
    with (SharedServer() as server, contextlib.ExitStack() as stack,
          start_prometheus(client, [f"127.0.0.1:{server.http_port}"], RULES.read_text()) as prometheus):
        wait_until("Prometheus reads the metrics", lambda: prometheus.values("up") == [1])
        applications = Applications(server, stack)
        check_healthy(server, applications, prometheus)
        check_stuck(server, applications, prometheus)

"""Prometheus reads the metrics of three nodes. Its alerts must fire when nodes are killed, and end when they return.
`holdfast status` must agree, also in a cluster with nodes of 0.1.1, which send no status."""

import base64
import itertools
import re
import subprocess
import urllib.request
from contextlib import ExitStack
from pathlib import Path

from lib import BINARY, releases
from lib.agent import Agent, error_of
from lib.nodes import Cluster
from lib.processes import free_port
from lib.prometheus import RULES, dashboard_queries, start_prometheus
from lib.server import Server
from lib.waiting import wait_for, wait_until

HERE = Path(__file__).resolve().parent
SHORTAGE_WARNINGS = ["The memory is full", "Locks were refused in the last minute"]


class WatchedCluster(Cluster):
    """Each node has an HTTP port."""

    def make_nodes(self):
        nodes = super().make_nodes()
        for node in nodes:
            port = free_port()
            node.http, node.options = f"127.0.0.1:{port}", ["--http-port", str(port)]
        return nodes


def fetch(address, path, **headers):
    with urllib.request.urlopen(urllib.request.Request(f"http://{address}{path}", headers=headers), timeout=20) as page:
        return page.headers["Content-Type"], page.read().decode()


def firing(prometheus):
    """Each alert that fires, with the node that it is about. A busy machine can cause elections and slow syncs."""
    labels = [alert["labels"] for alert in prometheus.alerts() if alert["state"] == "firing"]
    return {(one["alertname"], one.get("peer", one.get("instance"))) for one in labels
            if one["alertname"] not in ("HoldfastLeaderChangesOften", "HoldfastSlowDisk")}


def promtool(client, *arguments, text=None):
    program = client.debian("prometheus").with_name("promtool")
    done = subprocess.run([program, *arguments], input=text, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stdout + done.stderr


def status(*addresses):
    """The exit code of `holdfast status`, and its summary."""
    done = subprocess.run([BINARY, "status", "--url", ",".join(addresses)], capture_output=True, text=True,
                          check=False)
    return done.returncode, done.stdout.partition("\n")[0]


def check_metrics(client, cluster, prometheus):
    login = "Basic " + base64.b64encode(b"prometheus:password").decode()
    with client.check("promtool accepts the metrics of each node"):
        for node in cluster.nodes:
            kind, text = fetch(node.http, "/metrics", Accept="text/plain", Authorization=login)
            assert kind.startswith("text/plain; version=0.0.4"), kind
            promtool(client, "check", "metrics", text=text)
    with client.check("each node has measured its syncs and its round trips"):
        for query, count in ("holdfast_node_sync_seconds", 3), ("holdfast_peer_round_trip_seconds", 6):
            wait_for([count], prometheus.values, f"count({query} > 0 < 2)")
    # The suite `third-party` has the queries that need busy locks, and the schema of Grafana.
    for title, query in dashboard_queries():
        if re.search("holdfast_(has_leader|leader|voters|peer|memory|disk|clients|quota|refused|evicted)", query):
            with client.check(f"dashboard: {title}: {query}"):
                wait_for(True, lambda text: bool(prometheus.values(text)), query)


def check_lost_nodes(client, cluster, prometheus):
    everywhere = [node.address for node in cluster.nodes]
    first = cluster.leader()
    with client.check("one node is killed"):
        assert first.connect().ask("LOCK", "orders:42", "worker", "PX", 3_600_000)
        first.kill()
        one_lost = {("HoldfastDown", first.http), ("HoldfastNodeUnreachable", first.address)}
        wait_for(one_lost, firing, prometheus)
        wait_for((1, "degraded: 2 of 3 nodes reachable"), lambda: status(*everywhere))
    last, second = cluster.leader(), next(node for node in cluster.followers() if node is not first)
    with client.check("two nodes are killed"):
        second.kill()
        wait_for(one_lost | {("HoldfastDown", second.http), ("HoldfastNodeUnreachable", second.address),
                             ("HoldfastNoLeader", last.http), ("HoldfastNoMajority", last.http)}, firing, prometheus)
        text = " ".join(prometheus.alert_texts("HoldfastNoMajority"))
        assert f"{last.http} reaches no majority: only 1 of the voters" in text
        assert status(*everywhere) == (2, "no leader: 1 of 3 nodes reachable")
    with client.check("the log of the last node says what has happened"):
        wait_for(True, lambda: "no leader: 1 of 3 nodes reachable" in last.log())
        assert "No acknowledged change is lost" in last.log() and "{" not in last.log(), last.log()
    with client.check("the alerts end when the nodes return"):
        second.start(cluster.nodes)
        wait_for(one_lost, firing, prometheus)
        first.start(cluster.nodes)
        wait_for(set(), firing, prometheus)
        wait_for((0, "healthy: 3 of 3 nodes reachable"), lambda: status(*everywhere))
        assert cluster.leader().connect().ask("LOCK", "orders:42", "other", "PX", 1000) is None


def shortage_warnings(node):
    """Those of `holdfast status`, and those of the dashboard."""
    done = subprocess.run([BINARY, "status", "--url", node.address], capture_output=True, text=True, check=False)
    texts = done.stdout + done.stderr, fetch(node.http, "/nodes")[1]
    return [[warning for warning in SHORTAGE_WARNINGS if warning in text] for text in texts]


def check_memory(client, cluster, prometheus):
    cluster.wait_for_level(releases.LEVEL)
    leader = cluster.leader()
    with client.check("a cache that turns over raises no alert and no warning"), leader.connect(60) as connection:
        connection.ask("CONFIG", "SET", "maxmemory", "16mb", "maxmemory-policy", "allkeys-lru")
        wait_for([1] * 3, prometheus.values, "holdfast_eviction_enabled")
        numbers = itertools.count()

        def has_evicted_for_five_scrapes():
            for number in itertools.islice(numbers, 20):
                connection.ask("SET", f"page:{number}", "<p>" * 10_000)
            return prometheus.values("changes(holdfast_evicted_keys_total[1m]) >= 5")

        wait_until("the cache has turned over", has_evicted_for_five_scrapes)
        assert prometheus.values("holdfast_memory_used_bytes / holdfast_memory_max_bytes > 0.9")
        assert prometheus.values('count_over_time(ALERTS{alertname=~"Holdfast(Quota|Memory|Locks).*"}[5m])') == []
        assert shortage_warnings(leader) == [[], []] and status(leader.address)[0] == 0
    with client.check("memory is short"):
        leader.ask("CONFIG", "SET", "maxmemory-policy", "noeviction", "maxmemory", 1)
        assert "OOM" in error_of(leader.ask, "SET", "page", "<p>")
        alerts = {("HoldfastQuotaReached", leader.http), ("HoldfastMemoryNearlyFull", leader.http)}
        wait_for(alerts, lambda: firing(prometheus) & alerts)
        assert prometheus.alert_texts("HoldfastLocksRefused") == []
    with client.check("a lock is refused"):
        assert "OOM" in error_of(leader.ask, "LOCK", "orders:43", "worker", "PX", 1000)
        texts = wait_until("the alert fires", lambda: prometheus.alert_texts("HoldfastLocksRefused"), pause_s=0.2)
        assert f"{leader.http} has refused locks, because it was short of memory" in texts[0]
        for node in cluster.nodes:
            wait_for([SHORTAGE_WARNINGS] * 2, shortage_warnings, node)
            wait_for((3, "refusing locks: 3 of 3 nodes reachable"), status, node.address)
    with client.check("the alerts end when there is memory again"):
        leader.ask("CONFIG", "SET", "maxmemory", 0)
        wait_for(set(), firing, prometheus)


def check_resources(client, cluster, prometheus):
    with client.check("clients reach maxclients"), ExitStack() as stack:
        leader = cluster.leader()
        connections = [leader.connect() for _ in range(30)]
        for connection in connections:
            stack.callback(connection.close)
            connection.ask("PING")
        connections[0].ask("CONFIG", "SET", "maxclients", 32)
        wait_for({("HoldfastClientsNearLimit", leader.http)}, firing, prometheus)
        connections[0].ask("CONFIG", "SET", "maxclients", 1000)
        wait_for(set(), firing, prometheus)
    with client.check("the leader changes often"):
        for _ in range(7):
            cluster.wait_for_followers()
            cluster.nodes[0].connect_to_sentinel().ask("FAILOVER")
        wait_for(True, lambda: any("changes of the leader in 15 minutes" in text
                                   for text in prometheus.alert_texts("HoldfastLeaderChangesOften")))
    with client.check("all nodes are killed"):
        for node in cluster.nodes:
            node.kill()
        wait_for({("HoldfastAllDown", None), *(("HoldfastDown", node.http) for node in cluster.nodes)},
                 firing, prometheus)
        assert status(*(node.address for node in cluster.nodes)) == (69, "")


def test_promtool_accepts_the_rules(client):
    promtool(client, "check", "rules", RULES)
    promtool(client, "test", "rules", HERE / "rules.yml")


def test_an_agent_without_a_leader_raises_an_alert(client):
    rules = re.sub(r"for: \w+$", "for: 2s", RULES.read_text(), flags=re.MULTILINE)
    with Server() as server, Agent([server]) as agent:
        address = f"127.0.0.1:{agent.http_port}"
        with start_prometheus(client, [address], rules, job_name="holdfast-agent") as prometheus:
            agent.wait_until_ready()
            for query in (query for _, query in dashboard_queries() if "holdfast_agent_" in query):
                wait_for([0], prometheus.values, query)
            wait_for(set(), firing, prometheus)

            server.kill()
            wait_for({("HoldfastAgentNoLeader", address)}, firing, prometheus)
            agent.kill()
            wait_for({("HoldfastAgentDown", address)}, firing, prometheus)


def test_alerts_fire_and_end(client):
    # The same rules, but they fire within seconds. rules.yml in this directory tests the real times.
    rules = re.sub(r"for: \w+$", "for: 2s", RULES.read_text(), flags=re.MULTILINE)
    rules = rules.replace('{kind="lock"}[5m]', '{kind="lock"}[15s]')
    rules = re.sub(r'(\{kind="lock"} > 0 .* holdfast_uptime_seconds <) 300', r"\1 15", rules)
    login = {"username": "prometheus", "password": "password"}
    with (WatchedCluster() as cluster,
          start_prometheus(client, [node.http for node in cluster.nodes], rules, basic_auth=login) as prometheus):
        cluster.leader().connect().ask("ACL", "SETUSER", "prometheus", "on", ">password", "+locks|slow")
        with client.check("a healthy cluster raises no alert"):
            wait_for([3, 3, 3], lambda: prometheus.values("holdfast_voters_reachable"))
            wait_for([], prometheus.values, 'ALERTS{alertname!="HoldfastSlowDisk"}')
        check_metrics(client, cluster, prometheus)
        check_lost_nodes(client, cluster, prometheus)
        check_memory(client, cluster, prometheus)
        check_resources(client, cluster, prometheus)

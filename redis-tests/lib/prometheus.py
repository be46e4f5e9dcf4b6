"""Debian's Prometheus, with the alert rules and the dashboard queries of the chart."""

import json
import math
import subprocess
import urllib.parse
import urllib.request
from contextlib import contextmanager

from lib import ROOT, evidence
from lib.processes import free_port, running

FILES = ROOT / "docs/deploy/chart/monitoring"
RULES, DASHBOARD = FILES / "prometheus-alerts.yml", FILES / "grafana-dashboard.json"


class Prometheus:
    def __init__(self, port):
        self.url = f"http://127.0.0.1:{port}/api/v1/"

    def ask(self, path, **parameters):
        with urllib.request.urlopen(f"{self.url}{path}?{urllib.parse.urlencode(parameters)}", timeout=20) as page:
            return json.load(page)["data"]

    def values(self, query):
        """The numbers that a query returns. Omits NaN, which Grafana does not draw."""
        found = [float(series["value"][1]) for series in self.ask("query", query=query)["result"]]
        return [value for value in found if not math.isnan(value)]

    def alerts(self):
        """The alerts that are pending or firing."""
        return self.ask("alerts")["alerts"]

    def alert_texts(self, name):
        """The annotations of each alert with this name, as one text for each."""
        return [" ".join(alert["annotations"].values()) for alert in self.alerts()
                if alert["labels"]["alertname"] == name]


@contextmanager
def start_prometheus(client, targets, rules, **job):
    """Scrapes the addresses `targets` and evaluates the text `rules` once a second. `job` adds to the scrape config."""
    folder, port = client.folder("prometheus"), free_port()
    config = {
        "global": {"scrape_interval": "1s", "evaluation_interval": "1s"},
        "rule_files": ["rules.yml"],
        "scrape_configs": [{"job_name": "holdfast", "static_configs": [{"targets": targets}], **job}],
    }
    (folder / "prometheus.yml").write_text(json.dumps(config))
    (folder / "rules.yml").write_text(rules)
    command = [client.debian("prometheus"), f"--config.file={folder}/prometheus.yml",
               f"--storage.tsdb.path={folder}/data", f"--web.listen-address=127.0.0.1:{port}"]
    with (folder / "log").open("wb") as log, running(command, stdout=log, stderr=subprocess.STDOUT):
        evidence.keep_log("prometheus", folder / "log")
        yield Prometheus(port)


def dashboard_queries():
    """Yields (title of the panel, query), with values for the variables of Grafana."""
    for panel in json.loads(DASHBOARD.read_text())["panels"]:
        for target in panel["targets"]:
            yield panel["title"], target["expr"].replace("$instance", ".*").replace("$__rate_interval", "10s")

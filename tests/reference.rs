//! The page of metrics in the manual, from a running server and an agent. `src/config/reference/` has the others.

#[path = "../src/config/reference/page.rs"]
mod page;

use crate::cluster::Cluster;
use crate::harness::{Server, command, free_port, wait_for, wait_for_listener};
use crate::http::request;
use page::{Page, code_list};
use std::collections::BTreeMap;

const INTRODUCTION: &str = "\
holdfast serves these metrics for Prometheus at `/metrics` on its [HTTP port](http.md). Each node reports its own view
of the cluster, and the label `peer` is the client address of another member. A single server counts as one voter
without peers.";

const OF_THE_AGENT: &str = "\
`holdfast agent` serves these metrics at `/metrics` on its `--http-port`. The guide of the agent explains
[each `reason`](../guides/agent.md#when-a-connection-closes).";

#[test]
fn page_of_metrics_is_current() {
    let response = response_with_all_labels();
    let mut page = Page::new("Metrics", "the response to /metrics");
    page.block(INTRODUCTION);
    // Each metric has a line `HELP`, a line `TYPE`, and its samples.
    page.table(["metric", "type", "labels", "meaning"], response.split("# HELP ").skip(1).map(describe));

    page.block("## The agent");
    page.block(OF_THE_AGENT);
    page.table(["metric", "type", "labels", "meaning"], metrics_of_an_agent().iter().map(|metric| describe(metric)));
    page.assert_current("metrics.md");
}

/// The lines of each metric. The agent writes its samples in a random order, so they are sorted here.
fn metrics_of_an_agent() -> Vec<String> {
    let (server, port) = (Server::start(&[]), free_port());
    let [url, listen] = [server.port, free_port()].map(|port| format!("127.0.0.1:{port}"));
    let arguments = ["agent", "--url", &url, "--listen", &listen, "--http-port", &port.to_string()];
    let _agent = Server::launch(port, command().args(arguments));
    wait_for_listener(port);

    let sort_samples = |metric: &str| {
        let mut lines: Vec<_> = metric.lines().collect();
        lines[2..].sort_unstable();
        lines.join("\n")
    };
    request(port, "GET /metrics", "Host: localhost\r\n").split("# HELP ").skip(1).map(sort_samples).collect()
}

/// The response of a leader with one peer, while a lock is stuck. Otherwise some metrics have no sample.
fn response_with_all_labels() -> String {
    let (port, mut cluster) = (free_port(), Cluster::new("reference", Vec::new()));
    cluster.ports.truncate(2);
    cluster.start_node(1);
    cluster.options = ["--http-port", &port.to_string(), "--lock-log-slower-than", "1"].map(str::to_owned).into();
    cluster.start_node(0);
    wait_for_listener(port);
    cluster.make_leader(0);
    assert_eq!(cluster.connect_to_leader().ask("SET lock a NX"), "+OK");
    let mut response = String::new();
    wait_for("a stuck lock", || {
        response = request(port, "GET /metrics", "Host: localhost\r\n");
        ["stuck_lock_seconds{", "peer_lag_entries{", "peer_round_trip_seconds{"]
            .iter()
            .all(|name| response.contains(name))
    });
    response
}

fn describe(metric: &str) -> [String; 4] {
    let mut lines = metric.lines();
    let (name, help) = lines.next().and_then(|line| line.split_once(' ')).expect("a name and its help");
    let kind = lines.next().and_then(|line| line.rsplit(' ').next()).expect("a type");
    let mut labels: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
    let pairs = lines.filter_map(|line| line.split(['{', '}']).nth(1)).flat_map(|pairs| pairs.split(','));
    for (label, value) in pairs.filter_map(|pair| pair.split_once('=')) {
        let values = labels.entry(label).or_default();
        let value = value.trim_matches('"');
        if !values.contains(&value) {
            values.push(value);
        }
    }
    // A label with several values in this response has a fixed set of them.
    let labels = labels.iter().map(|(label, values)| match values[..] {
        [_] => format!("`{label}`"),
        [first, .., last, _] if *label == "le" => format!("`le` ({first} to {last})"),
        _ => format!("`{label}` ({})", code_list(values)),
    });
    let suffix = if kind == "counter" { "_total" } else { "" };
    [format!("`{name}{suffix}`"), kind.to_owned(), labels.collect::<Vec<_>>().join(", "), help.to_owned()]
}

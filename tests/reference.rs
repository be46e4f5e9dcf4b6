//! The page of metrics in the manual, from the response of a running server. `src/config/reference/` has the others.

#[path = "../src/config/reference/page.rs"]
mod page;

use crate::harness::{Server, free_port, wait_for, wait_for_listener};
use crate::http::request;
use page::{Page, code_list};
use std::collections::BTreeMap;

const INTRODUCTION: &str = "\
With the [option](options.md#network) `http-port`, holdfast serves these metrics at `/metrics`, in the OpenMetrics text
format that Prometheus reads. A histogram consists of the series `_bucket`, `_sum` and `_count`.";

#[test]
fn page_of_metrics_is_current() {
    let response = response_with_all_labels();
    let mut page = Page::new("Metrics", "the response to /metrics");
    page.block(INTRODUCTION);
    // Each metric has a line `HELP`, a line `TYPE`, and its samples.
    page.table(["metric", "type", "labels", "meaning"], response.split("# HELP ").skip(1).map(describe));
    page.assert_current("metrics.md");
}

/// The response while a hold is slow. Otherwise the metric for those has no sample.
fn response_with_all_labels() -> String {
    let port = free_port();
    let server = Server::start(&["--http-port", &port.to_string(), "--lock-log-slower-than", "1"]);
    wait_for_listener(port);
    assert_eq!(server.connect().ask("SET lock a NX PX 600000"), "+OK");
    let mut response = String::new();
    wait_for("a slow hold", || {
        response = request(port, "GET /metrics", "Host: localhost\r\n");
        response.contains("holdfast_slow_lock_seconds{")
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
        labels.entry(label).or_default().push(value.trim_matches('"'));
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

//! The counters of the agent, in the text format that Prometheus reads.

use crate::agent_protocol::frame::CloseReason;
use crate::agent_protocol::relay::Report;
use prometheus_client::encoding::text;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::{ConstGauge, Gauge};
use prometheus_client::registry::Registry;

/// Each reason with its label, and with its text in the log unless the close is normal.
const REASONS: [(CloseReason, &str, Option<&str>); 10] = [
    (CloseReason::Client, "client", None),
    (CloseReason::Server, "server", None),
    (CloseReason::Stop, "stop", None),
    (CloseReason::Protocol, "protocol", Some("invalid input")),
    (CloseReason::DataLoss, "data_loss", Some("the servers may have lost acknowledged changes")),
    (CloseReason::NoReceipt, "no_receipt", Some("the receipts lack a reply")),
    (CloseReason::State, "state", Some("its subscriptions, login or session locks cannot be restored")),
    (CloseReason::Unrepeatable, "unrepeatable", Some("a request must not reach a further leader")),
    (CloseReason::NoLeader, "no_leader", Some("no leader has replied in time")),
    (CloseReason::Unprotected, "unprotected", Some("it was only forwarded, and its link has ended")),
];

#[derive(Default)]
pub(super) struct Metrics {
    pub(super) connections: Gauge,
    pub(super) unprotected_connections: Gauge,
    pub(super) leader_changes: Counter,
    replies: Counter,
    replies_from_receipts: Counter,
    repeated_requests: Counter,
    closed: Family<[(&'static str, &'static str); 1], Counter>,
}

impl Metrics {
    pub(super) fn count(&self, report: &Report) {
        if report.replies + report.repeated_requests > 0 {
            self.replies.inc_by(report.replies);
            self.replies_from_receipts.inc_by(report.replies_from_receipts);
            self.repeated_requests.inc_by(report.repeated_requests);
        }
    }

    /// Also logs a close that the client has not asked for.
    pub(super) fn count_close(&self, reason: CloseReason, was_unprotected: bool) {
        let (_, label, why) = REASONS.iter().find(|(known, ..)| *known == reason).expect("the table has each reason");
        self.connections.dec();
        self.unprotected_connections.dec_by(was_unprotected.into());
        self.closed.get_or_create(&[("reason", label)]).inc();
        if let Some(why) = why {
            tracing::warn!(limited = true, "Closed the connection of a client: {why}");
        }
    }

    pub(super) fn text(&self, has_leader: bool) -> String {
        // A series that begins at 1 shows no increase.
        REASONS.iter().for_each(|(_, label, _)| drop(self.closed.get_or_create(&[("reason", label)])));
        let mut registry = Registry::with_prefix("holdfast_agent");
        registry.register(
            "has_leader",
            "1 if the agent can reach a leader, otherwise 0",
            ConstGauge::new(i64::from(has_leader)),
        );
        registry.register("connections", "Open client connections", self.connections.clone());
        let unprotected = self.unprotected_connections.clone();
        registry.register(
            "unprotected_connections",
            "Open connections that are only forwarded, and would not survive a node failure",
            unprotected,
        );
        for (name, help, counter) in [
            ("leader_changes", "Leader changes seen by the agent", &self.leader_changes),
            ("replies", "Requests that received a reply", &self.replies),
            (
                "replies_from_receipts",
                "Replies that were lost in a failure and then recovered",
                &self.replies_from_receipts,
            ),
            ("repeated_requests", "Requests that were retried because they had not run", &self.repeated_requests),
        ] {
            registry.register(name, help, counter.clone());
        }
        registry.register("closed_connections", "Closed client connections", self.closed.clone());
        let mut out = String::new();
        text::encode(&mut out, &registry).expect("a string takes all text");
        out
    }
}

//! [`SourceStatus`]: the Redis server that a server or a cluster follows after REPLICAOF.

use super::{info_line, parse_info_line};
use borsh::{BorshDeserialize, BorshSerialize};
use serde_json::{Value, json};

/// Nodes of different versions exchange it.
#[derive(Debug, Clone, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub(crate) struct SourceStatus {
    pub(crate) address: String,
    /// `following`, `loading`, `interrupted` or `stopped`.
    pub(crate) state: String,
    /// The time since the leader last stored something from the source; `None` if it has stored nothing.
    pub(crate) lag_ms: Option<i64>,
}

impl SourceStatus {
    /// For example `replica of 10.0.0.9:6379 (following, lag 0.2 s)`.
    pub(super) fn summary(&self) -> String {
        let lag = self.lag_ms.map_or("unknown".to_owned(), |ms| format!("{:.1} s", ms as f64 / 1000.0));
        format!("replica of {} ({}, lag {lag})", self.address, self.state)
    }

    pub(super) fn fields(&self) -> [(&'static str, Value); 3] {
        [("address", json!(self.address)), ("state", json!(self.state)), ("lag-ms", json!(self.lag_ms))]
    }

    pub(super) fn to_info(&self) -> String {
        info_line(self.fields())
    }

    pub(super) fn from_info(text: &str) -> Option<Self> {
        let fields = parse_info_line(text);
        Some(Self {
            address: (*fields.get("address")?).to_owned(),
            state: (*fields.get("state")?).to_owned(),
            lag_ms: fields.get("lag_ms").and_then(|ms| ms.parse().ok()),
        })
    }
}

//! [`Cluster`]: which cluster has the locks. Only ids count, because another server can take over an address.

use crate::error::{is_syntax_error, not_holdfast, permanent};
use crate::node::Node;
use redis::aio::MultiplexedConnection;
use redis::{RedisError, RedisResult, Value};
use std::collections::{HashMap, HashSet};
use std::io;

/// A leader serves through the node with this index.
#[derive(Clone, Default)]
pub(crate) struct Answer {
    pub(crate) index: usize,
    pub(crate) is_leader: bool,
    /// Empty unless the server is holdfast.
    ids: HashSet<String>,
}

/// Opens a connection, and asks who answers on it.
pub(crate) async fn probe(node: &Node, index: usize) -> RedisResult<(Answer, MultiplexedConnection)> {
    let mut connection = node.connect().await?;
    let hello = match redis::cmd("HELLO").arg(2).arg("WITHIDS").query_async(&mut connection).await {
        // Redis does not know WITHIDS.
        Err(error) if is_syntax_error(&error) => HashMap::<String, Value>::new(),
        reply => reply?,
    };

    let text = |field: &str| match hello.get(field) {
        Some(Value::BulkString(bytes)) => String::from_utf8_lossy(bytes),
        _ => "".into(),
    };
    let ids = text("ids").split_whitespace().map(str::to_owned).collect();
    Ok((Answer { index, is_leader: text("role") == "master", ids }, connection))
}

#[derive(Default)]
pub(crate) struct Cluster {
    /// The error of the latest check.
    pub(crate) mismatch: Option<RedisError>,
    warned: HashSet<usize>,
    known: Answer,
}

impl Cluster {
    /// Takes the answers of the first search, and fails unless they come from one cluster of holdfast.
    pub(crate) fn learn(&mut self, nodes: &[Node], answers: &[Answer]) -> RedisResult<()> {
        if answers.iter().any(|answer| answer.ids.is_empty()) {
            return Err(not_holdfast());
        }
        for a in answers {
            if let Some(b) = answers.iter().find(|b| a.ids.is_disjoint(&b.ids)) {
                return Err(permanent(describe_separate(&nodes[a.index], &nodes[b.index])));
            }
        }
        self.known = answers[0].clone();
        Ok(())
    }

    /// Fails with a temporary error if `answer` comes from another cluster.
    pub(crate) fn check(&mut self, nodes: &[Node], answer: &Answer) -> RedisResult<()> {
        if !self.known.ids.is_disjoint(&answer.ids) {
            (self.known, self.mismatch) = (answer.clone(), None);
            return Ok(());
        }
        let other = &nodes[answer.index];
        let conflict = if answer.index == self.known.index {
            format!("{other} now belongs to another cluster, which grants its own locks")
        } else {
            describe_separate(&nodes[self.known.index], other)
        };
        if self.warned.insert(answer.index) {
            tracing::warn!(ignored = %other, "{conflict}");
        }
        let text = format!("{conflict}. If the cluster was replaced on purpose, restart this client");
        Err(self.mismatch.insert(io::Error::other(text).into()).clone())
    }

    /// Changes to the cluster at a majority of the addresses, if there is one, and returns its answers. Call it only
    /// if no address reports the known cluster.
    pub(crate) fn adopt(&mut self, nodes: &[Node], strangers: &[Answer]) -> Vec<Answer> {
        for candidate in strangers {
            let group = strangers.iter().filter(|answer| !candidate.ids.is_disjoint(&answer.ids));
            if 2 * count_distinct(group.clone().map(|answer| &nodes[answer.index])) > count_distinct(nodes.iter()) {
                (self.known, self.mismatch) = (candidate.clone(), None);
                self.warned.clear();
                tracing::warn!(at = %nodes[candidate.index], "using the new cluster, which most addresses now report");
                return group.cloned().collect();
            }
        }
        Vec::new()
    }
}

fn count_distinct<'a>(nodes: impl Iterator<Item = &'a Node>) -> usize {
    nodes.map(Node::to_string).collect::<HashSet<_>>().len()
}

fn describe_separate(a: &Node, b: &Node) -> String {
    format!("{a} and {b} are not nodes of the same cluster, so each grants its own locks")
}

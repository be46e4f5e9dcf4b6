//! [`Cluster`]: which addresses share their locks, as their answers to probes show.

use crate::error::{is_syntax_error, is_temporary, permanent};
use crate::node::{Connection, Node};
use redis::{RedisResult, Value};
use std::collections::{HashMap, HashSet};

/// A leader serves through the node with this index.
pub(crate) struct Answer {
    pub(crate) index: usize,
    pub(crate) is_leader: bool,
    pub(crate) is_info_denied: bool,
    /// Empty if unknown.
    pub(crate) ids: HashSet<String>,
}

/// Uses a new connection.
pub(crate) async fn probe(node: &Node, index: usize, asks_info: bool) -> RedisResult<Answer> {
    let connection = node.connect().await?;
    let hello = match ask(&connection, &["HELLO", "2", "WITHIDS"]).await {
        // A server before version 0.4.
        Err(error) if is_syntax_error(&error) => ask(&connection, &["HELLO"]).await,
        reply => reply,
    };
    let hello: HashMap<String, Value> = redis::from_redis_value(hello?)?;
    let is_leader = matches!(hello.get("role"), Some(Value::BulkString(role)) if role == b"master");
    let mut answer = Answer { index, is_leader, is_info_denied: false, ids: HashSet::new() };
    if let Some(Value::BulkString(ids)) = hello.get("ids") {
        answer.ids = String::from_utf8_lossy(ids).split(' ').map(str::to_owned).collect();
    } else if asks_info {
        match ask(&connection, &["INFO", "server", "nodes"]).await {
            Ok(info) => answer.ids = ids_in(&redis::from_redis_value::<String>(info)?),
            Err(error) if is_temporary(&error) => return Err(error),
            Err(error) => answer.is_info_denied = error.code() == Some("NOPERM"),
        }
    }
    Ok(answer)
}

async fn ask(connection: &Connection, words: &[&str]) -> RedisResult<Value> {
    let mut commands = redis::pipe();
    commands.cmd(words[0]).arg(&words[1..]);
    connection.clone().exchange(commands).await?.pop().unwrap_or(Ok(Value::Nil))
}

/// Those of the members of a cluster, or else that of a single server.
fn ids_in(info: &str) -> HashSet<String> {
    let members = info.lines().filter_map(|line| line.strip_prefix("node")?.split_once(":id=")?.1.split(',').next());
    let mut ids: HashSet<_> = members.map(str::to_owned).collect();
    if ids.is_empty() {
        ids.extend(info.lines().filter_map(|line| line.strip_prefix("run_id:")).map(str::to_owned));
    }
    ids
}

#[derive(Default)]
pub(crate) struct Cluster {
    /// Each further attempt would add to the ACL log.
    pub(crate) is_info_denied: bool,
    /// These may show new ids, because their servers can be restarted or restored.
    pub(crate) trusted: HashSet<usize>,
    warned: HashSet<usize>,
    ids: HashSet<String>,
}

impl Cluster {
    /// Takes the answers of the first search, and fails if they come from separate servers.
    pub(crate) fn learn(&mut self, nodes: &[Node], answers: &[Answer]) -> RedisResult<()> {
        for a in answers {
            if let Some(b) = answers.iter().find(|b| are_separate(&a.ids, &b.ids)) {
                return Err(permanent(describe_separate(&nodes[a.index], &nodes[b.index])));
            }
        }
        for answer in answers {
            self.remember(answer);
        }
        Ok(())
    }

    /// Whether the client may move from `current` to the node of `answer`.
    pub(crate) fn admit(&mut self, nodes: &[Node], current: usize, answer: &Answer) -> bool {
        let is_usable = self.trusted.contains(&answer.index) || !are_separate(&self.ids, &answer.ids);
        if is_usable {
            self.remember(answer);
        } else if self.warned.insert(answer.index) {
            let other = &nodes[answer.index];
            tracing::warn!(ignored = %other, "{}", describe_separate(&nodes[current], other));
        }
        is_usable
    }

    fn remember(&mut self, answer: &Answer) {
        if !answer.ids.is_empty() {
            self.ids.clone_from(&answer.ids);
            self.trusted.insert(answer.index);
        }
    }
}

fn are_separate(a: &HashSet<String>, b: &HashSet<String>) -> bool {
    !a.is_empty() && !b.is_empty() && a.is_disjoint(b)
}

fn describe_separate(a: &Node, b: &Node) -> String {
    format!("{a} and {b} are not nodes of the same cluster, so each grants its own locks")
}

//! Asks all addresses at once, and finds the best one.

use crate::cluster::{Answer, probe};
use crate::error::{catch_panic, is_temporary, timed_out};
use crate::nodes::{FAILOVER_PAUSE, Nodes, Visit};
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use redis::{RedisError, RedisResult};
use std::pin::pin;
use std::time::Duration;
use tokio::time::sleep;

/// After one node has refused the login, the others have this long to accept it.
const REFUSAL_PATIENCE: Duration = Duration::from_secs(1);

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Wanted {
    AnyNode,
    Leader,
}

/// Returns the index of a node, or `None` if a later search may succeed. `from` is `None` in the first search.
pub(crate) async fn find_best(nodes: &Nodes, from: Option<Visit>, wanted: Wanted) -> RedisResult<Option<usize>> {
    let probe_after = |pause, index: usize| async move {
        sleep(pause).await;
        (index, catch_panic(probe(&nodes.all[index], index)).await.map(|(answer, _)| answer))
    };
    let mut probes: FuturesUnordered<_> =
        (0..nodes.all.len()).map(|index| probe_after(Duration::ZERO, index)).collect();
    let mut search = Search {
        nodes,
        from,
        probes: vec![0; nodes.all.len()],
        usable: Vec::new(),
        strangers: Vec::new(),
        refusal: None,
        failure: None,
    };
    let mut limit = pin!(sleep(nodes.timeout()));
    while !search.is_decided() {
        let (index, result) = tokio::select! {
            biased;
            Some(ended) = probes.next() => ended,
            () = &mut limit => break,
        };
        if result.as_ref().is_err_and(is_temporary) {
            probes.push(probe_after(FAILOVER_PAUSE, index));
        }
        if let Some(patience) = search.record(index, result) {
            limit.set(sleep(patience));
        }
        if search.has_probed_all(1) {
            search.consider_strangers();
        }
    }
    search.consider_strangers();
    search.finish(wanted)
}

struct Search<'a> {
    nodes: &'a Nodes,
    from: Option<Visit>,
    /// How many have ended, for each node.
    probes: Vec<usize>,
    usable: Vec<Answer>,
    /// From other clusters.
    strangers: Vec<Answer>,
    /// An error that no repetition avoids.
    refusal: Option<RedisError>,
    failure: Option<RedisError>,
}

impl Search<'_> {
    /// Returns how long the search still waits for the other nodes, if that changes.
    fn record(&mut self, index: usize, result: RedisResult<Answer>) -> Option<Duration> {
        self.probes[index] += 1;
        if result.as_ref().err().is_none_or(|error| error.code().is_some()) {
            self.nodes.record_contact();
        }
        match result {
            Ok(answer) => {
                if self.from.is_some() && self.nodes.cluster().check(&self.nodes.all, &answer).is_err() {
                    self.strangers.push(answer);
                    return None;
                }
                self.usable.push(answer);
                (self.usable.len() == 1).then(|| self.nodes.patience())
            }
            Err(error) if is_temporary(&error) => {
                self.failure = Some(error);
                None
            }
            Err(error) => (self.refusal.replace(error).is_none() && self.usable.is_empty()).then_some(REFUSAL_PATIENCE),
        }
    }

    /// Call it once each address has answered, failed or timed out.
    fn consider_strangers(&mut self) {
        if self.usable.is_empty() {
            self.usable = self.nodes.cluster().adopt(&self.nodes.all, &self.strangers);
        }
    }

    fn is_decided(&self) -> bool {
        if self.usable.is_empty() && self.refusal.is_none() {
            !self.nodes.has_contact() && self.has_probed_all(2)
        } else {
            self.has_probed_all(1) || self.from.is_some() && self.usable.iter().any(|answer| answer.is_leader)
        }
    }

    fn has_probed_all(&self, times: usize) -> bool {
        self.probes.iter().all(|count| *count >= times)
    }

    fn finish(self, wanted: Wanted) -> RedisResult<Option<usize>> {
        let current = self.from.map(|from| from.index);
        let rank = |answer: &&Answer| (!answer.is_leader, Some(answer.index) != current, answer.index);
        if let Some(best) = self.usable.iter().min_by_key(rank) {
            if current.is_none() {
                self.nodes.cluster().learn(&self.nodes.all, &self.usable)?;
            }
            return Ok((best.is_leader || wanted == Wanted::AnyNode).then_some(best.index));
        }
        let seem_wrong = !self.nodes.has_contact() && (self.nodes.outage().is_some() || self.has_probed_all(2));
        let failure = self.failure.unwrap_or_else(timed_out);
        self.nodes.record_failure(self.from, &failure);
        self.refusal.or(seem_wrong.then_some(failure)).map_or(Ok(None), Err)
    }
}

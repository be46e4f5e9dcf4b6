//! [`Nodes`]: chooses the node that all connections of a client use.

use crate::cluster::{Cluster, probe};
use crate::error::{catch_panic, is_temporary, refuses_login, timed_out};
use crate::node::Node;
use crate::search::Wanted;
use crate::{enter, search};
use redis::aio::MultiplexedConnection;
use redis::{RedisError, RedisResult};
use std::future::pending;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Mutex, MutexGuard};
use std::time::{Duration, Instant};
use tokio::sync::Notify;
use tokio::time::{sleep, timeout};

pub(crate) const FAILOVER_PAUSE: Duration = Duration::from_millis(50);
const DEFAULT_TIMEOUT: Duration = Duration::from_secs(2);
const PATIENCE_MIN: Duration = Duration::from_millis(300);
/// After failures, the timeout grows up to this factor, so that a slow cluster still serves.
const TIMEOUT_FACTOR_MAX: u32 = 3;
/// A longer timeout lasts this long after the last failure. Under overload, each repetition would add to the load.
const FAILURE_MEMORY: Duration = Duration::from_secs(30);

pub(crate) struct Nodes {
    pub(crate) all: Vec<Node>,
    /// How many locks the client renews.
    pub(crate) holds: AtomicUsize,
    breaks: AtomicUsize,
    state: Mutex<State>,
    cluster: Mutex<Cluster>,
    /// Locked during a search.
    searching: tokio::sync::Mutex<()>,
    moved: Notify,
}

#[derive(Default)]
struct State {
    /// `None` before the first search.
    visit: Option<Visit>,
    chosen_at: Option<Instant>,
    timeout: Duration,
    /// Smoothed.
    reply_time: Duration,
    failures: u32,
    last_failure: Option<Instant>,
    outage: Option<RedisError>,
    /// A server has replied, so the addresses are right.
    has_contact: bool,
}

/// The stay at one node. A connection serves only one visit.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Visit {
    pub(crate) index: usize,
    number: usize,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Purpose {
    /// The connection that renews the holds.
    Main,
    /// One that blocks or subscribes.
    Waiting,
}

/// The end of a connection, or of an attempt to open one.
pub(crate) struct Failure {
    pub(crate) cause: RedisError,
    pub(crate) purpose: Purpose,
    /// A full server accepts a connection only to refuse it.
    pub(crate) had_replied: bool,
}

impl Nodes {
    pub(crate) fn new(all: Vec<Node>) -> Self {
        let state =
            State { visit: (all.len() == 1).then(Visit::default), timeout: DEFAULT_TIMEOUT, ..State::default() };
        Self {
            all,
            holds: 0.into(),
            breaks: 0.into(),
            state: state.into(),
            cluster: Mutex::default(),
            searching: ().into(),
            moved: Notify::new(),
        }
    }

    pub(crate) fn set_timeout(&self, timeout: Duration) {
        enter(&self.state).timeout = timeout;
    }

    pub(crate) fn current(&self) -> Option<Visit> {
        enter(&self.state).visit
    }

    /// How often the client has lost a connection that had worked, or has moved to another node.
    pub(crate) fn breaks(&self) -> usize {
        self.breaks.load(Ordering::Relaxed)
    }

    pub(crate) fn cluster(&self) -> MutexGuard<'_, Cluster> {
        enter(&self.cluster)
    }

    /// Fails if another cluster answers at the address.
    pub(crate) async fn connect(&self, index: usize) -> RedisResult<MultiplexedConnection> {
        // A single address is its own majority.
        if !self.has_choice() {
            return self.all[index].connect().await;
        }
        let (answer, connection) = probe(&self.all[index], index).await?;
        self.cluster().check(&self.all, &answer)?;
        Ok(connection)
    }

    fn has_choice(&self) -> bool {
        self.all.len() > 1
    }

    /// The silence after which a connection counts as dead.
    pub(crate) fn timeout(&self) -> Duration {
        let mut state = enter(&self.state);
        if state.last_failure.take_if(|at| at.elapsed() > FAILURE_MEMORY).is_some() {
            state.failures = 0;
        }
        state.timeout.saturating_mul(1 + state.failures)
    }

    /// The silence after which the client asks the other nodes.
    pub(crate) fn patience(&self) -> Duration {
        let state = enter(&self.state);
        (4 * state.reply_time).max(PATIENCE_MIN).min(state.timeout)
    }

    /// Waits for `work` at a node, which a healthy server may delay for `blocks`. If the node is silent, it looks for a
    /// better one. It fails at the timeout, and when the client moves.
    pub(crate) async fn supervise<T>(
        &self,
        visit: Visit,
        blocks: Duration,
        work: impl Future<Output = RedisResult<T>> + Unpin,
    ) -> RedisResult<T> {
        let silence = async {
            let limit = self.timeout();
            let patience = if self.has_choice() { self.patience() } else { limit };
            sleep(patience.saturating_add(blocks)).await;
            if limit > patience {
                let _ = Box::pin(timeout(limit.saturating_sub(patience), self.keep_choosing(visit, patience))).await;
            }
        };
        tokio::select! {
            biased;
            result = catch_panic(work) => result,
            () = self.left(visit), if self.has_choice() => Err(timed_out()),
            () = silence => Err(timed_out()),
        }
    }

    /// Completes when the client moves to another node.
    pub(crate) async fn left(&self, visit: Visit) {
        let moved = self.moved.notified();
        if self.current() == Some(visit) {
            moved.await;
        }
    }

    async fn keep_choosing(&self, from: Visit, interval: Duration) {
        while self.choose(Some(from), interval, Wanted::AnyNode).await.is_ok() {
            sleep(FAILOVER_PAUSE).await;
        }
        pending::<()>().await;
    }

    /// Searches for the best node, unless the client has left `from`, or has chosen it again within `interval`.
    async fn choose(&self, from: Option<Visit>, interval: Duration, wanted: Wanted) -> RedisResult<()> {
        let asked = Instant::now();
        let _searching = self.searching.lock().await;
        if self.current() != from || enter(&self.state).chosen_at.is_some_and(|at| at + interval > asked) {
            return Ok(());
        }
        let Some(index) = search::find_best(self, from, wanted).await? else { return Ok(()) };
        enter(&self.state).chosen_at = Some(Instant::now());
        if from.is_none_or(|from| from.index != index) {
            enter(&self.state).visit = Some(Visit { index, number: from.map_or(0, |from| from.number + 1) });
            if let Some(from) = from {
                self.breaks.fetch_add(1, Ordering::Relaxed);
                self.moved.notify_waiters();
                tracing::warn!(from = %self.all[from.index], to = %self.all[index], "moved to another node");
            }
        }
        Ok(())
    }

    /// `reply_time` is `None` if the server was free to delay the reply.
    pub(crate) fn succeeded(&self, reply_time: Option<Duration>) {
        let mut state = enter(&self.state);
        (state.outage, state.has_contact) = (None, true);
        if let Some(reply_time) = reply_time {
            state.reply_time = (7 * state.reply_time + reply_time) / 8;
        }
    }

    /// Whether another attempt, perhaps at another node, can avoid `error`.
    pub(crate) fn is_failure(&self, error: &RedisError) -> bool {
        is_temporary(error) || self.has_choice() && refuses_login(error)
    }

    /// Prepares the next attempt after a failure. Returns an error if further attempts are useless.
    pub(crate) async fn fail_over(&self, visit: Option<Visit>, failure: Failure, failures: usize) -> RedisResult<()> {
        let Failure { cause, purpose, had_replied } = failure;
        if visit.is_some() {
            self.record_failure(visit, &cause);
        }
        if had_replied {
            self.breaks.fetch_add(1, Ordering::Relaxed);
        }

        // A name or a Sentinel may now lead to another server, so all connections begin anew. But a full server would
        // not replace the main one, which therefore stays unless it is probably silent too.
        let replaces_all = !self.has_choice() && (purpose == Purpose::Main || had_replied && cause.is_timeout());
        if replaces_all && let Some(current) = enter(&self.state).visit.as_mut().filter(|it| Some(**it) == visit) {
            current.number += 1;
        }

        if self.has_choice() {
            // A full node fails each probe, but serves its open connections. Only a leader is worth giving those up.
            let is_renewing = purpose != Purpose::Main && self.holds.load(Ordering::Relaxed) > 0;
            self.choose(visit, Duration::ZERO, if is_renewing { Wanted::Leader } else { Wanted::AnyNode }).await?;
            if self.current() != visit {
                return Ok(());
            } else if refuses_login(&cause) {
                return Err(cause);
            }
        } else if !self.has_contact() && failures >= 2 {
            return Err(cause);
        }
        sleep(FAILOVER_PAUSE).await;
        Ok(())
    }

    pub(crate) fn record_failure(&self, visit: Option<Visit>, error: &RedisError) {
        let mut state = enter(&self.state);
        state.has_contact |= error.code().is_some();
        if visit == state.visit {
            state.failures = (state.failures + 1).min(TIMEOUT_FACTOR_MAX - 1);
            (state.last_failure, state.outage) = (Some(Instant::now()), Some(error.clone()));
        }
    }

    /// The error of the last attempt, if that has failed.
    pub(crate) fn outage(&self) -> Option<RedisError> {
        let error = enter(&self.state).outage.clone()?;
        Some(self.cluster().mismatch.clone().unwrap_or(error))
    }

    pub(crate) fn record_contact(&self) {
        enter(&self.state).has_contact = true;
    }

    pub(crate) fn has_contact(&self) -> bool {
        enter(&self.state).has_contact
    }
}

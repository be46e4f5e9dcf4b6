//! [`Stale`]: the keys on Redis that would count again after a move back, although holdfast has the current ones.
//!
//! Redis may serve other applications, whose locks must not be deleted. So a key is stale only if the clients of the
//! proxy use its name, if it would move and was part of the first move, or if holdfast has a key that moves there.

use super::Remarks;
use crate::lock::format::redisson::is_token_counter;
use crate::tools::cli::migrate::attempt::Attempt;
use crate::tools::cli::migrate::direction::Direction;
use crate::tools::cli::migrate::error::{Error, Result, Server};
use crate::tools::cli::migrate::examples::Examples;
use crate::tools::cli::migrate::leases::DbKey;
use crate::tools::cli::migrate::names::UsedNames;
use crate::tools::cli::migrate::record::{Record, SEARCH_TIMEOUT};
use crate::tools::cli::migrate::scan::{Found, KEY, Scan, ask_each};
use crate::tools::cli::migrate::scope::Scope;
use crate::tools::cli::migrate::selection::{Selection, holds_with_lock};
use crate::tools::cli::migrate::wire::Wire;
use crate::tools::cli::migrate::writes::{ForeignWrites, Write, open_monitor, read_writes};
use crate::tools::cli::status::text;
use crate::tools::cli::system::{Uptime, now};
use ahash::{AHashMap, AHashSet};
use std::time::Duration;
use tokio::time::timeout;

pub(super) struct Stale {
    /// What the move from this Redis has taken.
    first_move: Option<Selection>,
    /// The keys on holdfast that move.
    moving: AHashSet<DbKey>,
}

impl Stale {
    /// Also adds the keys of the first move to `--locks-only`, because the clients may not have used them all since.
    pub(super) async fn read_first_move(attempt: &mut Attempt<'_>) -> Result<Self> {
        let (forward, back) = (Direction::ToHoldfast, Direction::ToRedis);
        let on_holdfast = Record::read(&mut attempt.holdfast, back).await?.marker(forward)?;
        let on_redis = Record::read_on_redis(&mut attempt.target, back).await?;
        if on_redis.is_committed() {
            return Err(Error::OtherReturn);
        }
        let on_redis = on_redis.marker(forward)?;

        let mut selection = attempt.scope.selection.borrow_mut();
        let first = on_holdfast.as_ref().or(on_redis.as_ref()).map(|marker| &marker.selection);
        if let Some(first) = first.filter(|first| first.locks.is_some() && selection.locks.is_some()) {
            selection.locks.clone_from(&first.locks);
            selection.matched.extend_from_slice(&first.matched);
        }

        let address = attempt.proxy.route.describe(Server::Redis);
        let marker = on_redis.or(on_holdfast.filter(|marker| marker.redis == address));
        Ok(Self { first_move: marker.map(|marker| marker.selection), moving: AHashSet::new() })
    }

    /// Finds the stale keys, and watches Redis for clients that write them, until `watch_end`.
    pub(super) async fn check(
        &mut self,
        attempt: &mut Attempt<'_>,
        watch_end: Uptime,
        remarks: &mut Remarks,
    ) -> Result<()> {
        let slow = Error::SlowSearch(Server::Either, SEARCH_TIMEOUT);
        let keys = timeout(SEARCH_TIMEOUT, self.find(attempt)).await.unwrap_or(Err(slow))?;
        let newer = newer_counters(&keys, &mut attempt.source, &mut attempt.target).await?;
        if !newer.is_empty() {
            remarks.refuse(Error::NewerCounters(newer));
        }

        let mut examples = Examples::default();
        keys.iter().for_each(|(_, key)| examples.add(key));
        match examples.list() {
            None => {}
            Some(names) if attempt.request.deletes_stale => {
                remarks.facts.push(format!("stale keys to delete on Redis: {}: {names}", keys.len()));
                attempt.stale = keys;
            }
            Some(_) => remarks.refuse(Error::StaleKeys(keys.len(), examples)),
        }

        let shortest = Duration::from_millis(attempt.request.watch_ms) / 2;
        self.watch(&attempt.scope, watch_end.saturating_sub(now()).max(shortest), remarks).await
    }

    async fn find(&mut self, attempt: &mut Attempt<'_>) -> Result<Vec<DbKey>> {
        let Attempt { proxy, scope, source, target, .. } = attempt;
        self.moving = Scan::list(proxy, source, None, |_, key| scope.contains(key)).await?.into_iter().collect();
        Scan::list(proxy, target, None, |db, key| self.claims(scope, db, key)).await
    }

    /// Whether such a key on Redis is stale.
    fn claims(&self, scope: &Scope, db: u32, key: &[u8]) -> bool {
        let is_used = || holds_with_lock(key, |key| !scope.uses(key).is_empty());
        let has_moved = || self.first_move.as_ref().is_some_and(|first| first.names(key, &UsedNames::default()));
        !scope.excludes(key)
            && (is_used() || has_moved() && scope.contains(key) || self.moving.contains(&(db, key.to_vec())))
    }

    /// A key that a client writes on Redis is not stale: that client and those of the proxy must come together first.
    async fn watch(&self, scope: &Scope, time: Duration, remarks: &mut Remarks) -> Result<()> {
        let monitor = match open_monitor(&scope.proxy, Server::Redis).await {
            Err(Error::Unwatched(why)) => {
                remarks.warn(format_args!("{why}, so make sure yourself that no client uses these locks there"));
                return Ok(());
            }
            monitor => monitor?,
        };
        let mut writes = ForeignWrites::default();
        let note = |client: &[u8], db, write: Write| {
            if let Some(write) = write.filter(|key| self.claims(scope, db, key)).filter(|it| !it.keys.is_empty()) {
                writes.add(Server::Redis, client, write, scope);
            }
        };
        let ended = timeout(time, read_writes(monitor, note)).await;
        writes.errors().into_iter().for_each(|problem| remarks.refuse(problem));
        ended.map_or(Ok(()), |failure| Err(Error::MonitorEnded(Box::new(failure))))
    }
}

/// The fencing counters among the keys that the copy would set back.
async fn newer_counters(keys: &[DbKey], holdfast: &mut Wire, redis: &mut Wire) -> Result<Examples> {
    let counters = Vec::from_iter(keys.iter().filter(|(_, key)| is_token_counter(key)).cloned());
    let count = |key: &Found| text(&key.replies[0]).parse::<i64>().ok();
    let mut on_redis = AHashMap::new();
    ask_each(redis, counters.clone(), &[&[b"GET", KEY]], |key| {
        _ = on_redis.insert((key.db, key.name.clone()), count(&key))
    })
    .await?;

    let mut newer = Examples::default();
    ask_each(holdfast, counters, &[&[b"GET", KEY]], |key| {
        if count(&key).is_some_and(|current| on_redis[&(key.db, key.name.clone())] > Some(current)) {
            newer.add(&key.name);
        }
    })
    .await?;
    Ok(newer)
}

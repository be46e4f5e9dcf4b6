//! [`Pause`]: holds the clients, copies the keys, and commits.
//!
//! Until the proxy has sent the commit, any failure lets the clients continue on Redis. Afterwards it holds them until
//! holdfast has said whether the commit has happened, and has made sure that it cannot happen later.

use super::attempt::Attempt;
use super::check::is_replica;
use super::copy::{self, KeyCopy};
use super::error::{Error, Result, Server};
use super::gate::Phase;
use super::leases::Leases;
use super::proxy::POLL_PAUSE;
use super::record::{Marker, Operation, Report};
use super::tally::Tally;
use super::wire::{shown_time, within};
use crate::base::limits::CLI_SERVER_TIMEOUT;
use crate::tools::cli::system::{Uptime, now, sleep_until};
use std::convert::Infallible;
use std::time::Duration;
use tokio::select;
use tokio::time::{sleep, timeout};

/// How long an open WATCH or MULTI may continue. A later EXEC runs on holdfast, or fails there if it follows WATCH.
const TRANSACTION_TIME: Duration = Duration::from_millis(100);
/// While requests still run on Redis, the proxy looks for new leases at this interval.
const LOOK_PAUSE: Duration = Duration::from_millis(20);
/// The end of `--max-pause` is kept for the commit, and for moving the blocked commands.
const COMMIT_TIME: Duration = Duration::from_millis(200);
/// A lease is short if it ends within two pauses, or within one pause and this time. The others last until the proxy
/// has extended them after a cancel.
const SHORT_MARGIN: Duration = Duration::from_secs(1);

pub(super) struct Pause<'a> {
    attempt: Attempt<'a>,
    leases: Leases,
    max_pause: Duration,
    start: Uptime,
    /// The proxy sends no commit after this time.
    deadline: Uptime,
    tally: Tally,
}

impl<'a> Pause<'a> {
    /// An error means that the clients continue on Redis.
    pub(super) async fn run(attempt: Attempt<'a>, leases: Leases, marker: &Marker) -> Result<Report> {
        let (proxy, max_pause, start) = (attempt.proxy, attempt.request.max_pause(), now());
        let commit_time = COMMIT_TIME.min(max_pause / 10);
        let deadline = start + max_pause - commit_time;
        let mut pause = Self { attempt, leases, max_pause, start, deadline, tally: Tally::default() };
        tracing::info!("Pausing the clients");

        let keys = match pause.switch(marker).await {
            Ok(keys) => keys,
            Err(why) => return Err(pause.cancel(why).await),
        };

        let connections = proxy.gate.places().len() as u64;
        proxy.gate.enter(Phase::Move);
        // A relay that is late continues by itself.
        let _ = timeout(deadline.saturating_sub(now()) + commit_time, proxy.gate.settle()).await;
        proxy.gate.enter(Phase::Holdfast);

        let length = now() - start;
        tracing::info!("Switched to holdfast: {keys} keys, {connections} connections, {}", shown_time(length));
        proxy.lock_holder.replace(Some(pause.attempt.holdfast));
        Ok(Report::Switched { keys, connections, pause_ms: length.as_millis() as u64 })
    }

    /// Returns the number of keys after the commit. An error proves that it has not happened, and never will.
    async fn switch(&mut self, marker: &Marker) -> Result<u64> {
        let copied = select! {
            // A process that was frozen must notice its deadline before it continues.
            biased;
            () = sleep_until(self.deadline) => None,
            copied = self.hold_and_copy() => Some(copied),
        };
        let keys = copied.filter(|_| now() < self.deadline).ok_or_else(|| self.explain_timeout())??;

        tracing::info!("Committing");
        let commit = Operation::Commit { attempt: self.attempt.id, marker }.run(&mut self.attempt.holdfast);
        let why = match timeout(self.deadline.saturating_sub(now()) + COMMIT_TIME / 2, commit).await {
            Ok(Ok(record)) if record.is_committed() => return Ok(keys),
            Ok(Err(why)) => why,
            _ => Error::LateCommit,
        };
        if self.resolve_doubt().await { Ok(keys) } else { Err(why) }
    }

    async fn hold_and_copy(&mut self) -> Result<u64> {
        self.hold().await?;
        let Attempt { proxy, id, request, redis, holdfast, watch } = &mut self.attempt;

        // After this round trip, Redis has sent each blocked client the element that it has removed for it.
        redis.call(&[b"PING"]).await?;
        tracing::info!("Copying the keys");
        copy::copy_code(proxy, redis, holdfast).await?;
        Operation::Begin { attempt: id, id: &proxy.id }.run(holdfast).await?;
        let selection = &request.selection;
        let copy = KeyCopy { proxy, selection, leases: &self.leases, pause: self.max_pause, attempt: Some(id) };
        let keys = copy.run(redis, holdfast, &mut self.tally).await?;

        // After a failover since the checks, the clients have written to another server than the one that was copied.
        if is_replica(redis).await? || proxy.has_failed_over.get() {
            return Err(Error::FailedOver);
        }

        // Not earlier, because subscribers would get the keyspace events of the copy.
        proxy.gate.enter(Phase::Prepare);
        proxy.gate.settle().await?;
        if let Some(watch) = watch {
            watch.catch_up(redis).await?;
        }
        Ok(keys)
    }

    /// Returns when no request runs on Redis any more, and no lease can end there in the pause.
    async fn hold(&mut self) -> Result<()> {
        let gate = &self.attempt.proxy.gate;
        let transactions_end = self.start + TRANSACTION_TIME.min(self.max_pause / 10);
        gate.enter(Phase::FinishTransactions);
        loop {
            self.extend_short(self.max_pause).await?;
            let is_settled = timeout(LOOK_PAUSE, gate.settle()).await.ok().transpose()?.is_some();
            if gate.phase() == Phase::FinishTransactions {
                if is_settled || now() > transactions_end {
                    gate.enter(Phase::Hold);
                }
                continue;
            }

            // Only MONITOR shows the keys that a script has written. Without it, the proxy must read all keys again.
            let Attempt { proxy, request, redis, watch, .. } = &mut self.attempt;
            match watch {
                Some(watch) => watch.catch_up(redis).await?,
                None => self.leases.scan(proxy, redis, &request.selection).await?,
            }
            if is_settled {
                return self.extend_short(self.max_pause).await;
            }
        }
    }

    async fn extend_short(&mut self, total: Duration) -> Result<()> {
        self.extend(now() + self.max_pause + self.max_pause.max(SHORT_MARGIN), total).await
    }

    /// Extends the leases that end before `horizon` to `total`: first the known ones, and then the newest.
    async fn extend(&mut self, horizon: Uptime, total: Duration) -> Result<()> {
        self.leases.extend(&mut self.attempt.redis, horizon, total).await?;
        let written = self.attempt.take_written_keys();
        self.leases.update(&mut self.attempt.redis, written).await?;
        self.leases.extend(&mut self.attempt.redis, horizon, total).await
    }

    fn explain_timeout(&self) -> Error {
        let gate = &self.attempt.proxy.gate;
        match (gate.phase(), gate.late_client()) {
            (Phase::Prepare, Some(client)) => Error::SlowMove(self.max_pause, client),
            (Phase::Hold, Some(client)) => Error::SlowRequest(self.max_pause, client),
            _ => Error::SlowCopy(self.max_pause, self.tally),
        }
    }

    /// Lets the clients continue on Redis, and adds the pause to the leases that have not yet got it.
    async fn cancel(mut self, why: Error) -> Error {
        let written = self.attempt.take_written_keys();
        let length = now() - self.start;
        self.attempt.proxy.gate.enter(Phase::Redis);

        let extend = async {
            // The attempt's connection may have been interrupted in the middle of a reply.
            let mut redis = self.attempt.proxy.route.log_in_to_redis().await?;
            self.leases.update(&mut redis, written).await?;
            self.leases.extend(&mut redis, Uptime::MAX, length).await
        };
        if let Err(failure) = within(2 * CLI_SERVER_TIMEOUT, Server::Redis, extend).await {
            tracing::warn!("Cannot add the pause to the long leases: {failure}");
        }
        Error::Cancelled(Box::new(why), length)
    }

    /// Waits until holdfast says whether the commit has happened. Meanwhile no lease ends on Redis.
    async fn resolve_doubt(&mut self) -> bool {
        let Attempt { proxy, id, .. } = self.attempt;
        // The prepared connections may not survive the wait, and would get the events of keys that expire too early.
        proxy.gate.enter(Phase::Hold);
        let ask = async {
            loop {
                match proxy.route.update_record(Operation::Finish { attempt: id }).await {
                    Ok(record) => return record.is_committed(),
                    Err(why) => tracing::warn!(limited = true, "Holding the clients until holdfast answers: {why}"),
                }
                sleep(POLL_PAUSE).await;
            }
        };
        let is_committed = select! { it = ask => it, never = self.keep_leases() => match never {} };
        if !is_committed {
            return false;
        }

        if now() > self.deadline
            && let Err(why) = within(CLI_SERVER_TIMEOUT + self.max_pause, Server::Either, self.copy_leases()).await
        {
            tracing::warn!("Leases may have ended on holdfast while it did not answer: {why}");
        }
        tokio::task::yield_now().await;
        proxy.gate.enter(Phase::Prepare);
        // A client that cannot move is closed, because there is no way back.
        let _ = timeout(self.max_pause, async { while proxy.gate.settle().await.is_err() {} }).await;
        true
    }

    /// Keeps the short leases on Redis one pause ahead of the time for which their holders have waited.
    async fn keep_leases(&mut self) -> Infallible {
        loop {
            let total = now() - self.start + self.max_pause;
            if within(CLI_SERVER_TIMEOUT, Server::Redis, self.extend_short(total)).await.is_ok() {
                sleep(self.max_pause / 2).await;
                continue;
            }
            self.attempt.redis = loop {
                sleep(POLL_PAUSE).await;
                if let Ok(redis) = self.attempt.proxy.route.log_in_to_redis().await {
                    break redis;
                }
            };
        }
    }

    /// The copy had only one pause added, so its leases may have ended since. Redis still has them.
    async fn copy_leases(&mut self) -> Result<()> {
        let Attempt { proxy, request, .. } = self.attempt;
        self.attempt.redis = proxy.route.log_in_to_redis().await?;
        self.attempt.holdfast = proxy.route.log_in_to_copy().await?;

        let pause = now() - self.start + self.max_pause;
        self.extend_short(pause).await?;
        let copy = KeyCopy { proxy, selection: &request.selection, leases: &self.leases, pause, attempt: None };
        copy.run(&mut self.attempt.redis, &mut self.attempt.holdfast, &mut self.tally).await.map(drop)
    }
}

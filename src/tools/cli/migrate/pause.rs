//! [`Pause`]: holds the clients, copies the keys, and commits.
//!
//! Until the proxy has sent the commit, any failure lets the clients continue on the source. Afterwards it holds them
//! until holdfast has said whether the commit has happened, and has made sure that it cannot happen later.

use super::attempt::Attempt;
use super::check::is_replica;
use super::copy::{self, KeyCopy};
use super::direction::Direction;
use super::error::{Error, Result, Server};
use super::gate::{Phase, Place};
use super::leases::Leases;
use super::proxy::POLL_PAUSE;
use super::record::{Marker, Operation, Report};
use super::tally::Tally;
use super::wire::{shown_time, within};
use crate::base::limits::CLI_SERVER_TIMEOUT;
use crate::tools::cli::system::{Uptime, now, sleep_until};
use std::convert::Infallible;
use std::rc::Rc;
use std::time::Duration;
use tokio::select;
use tokio::time::{sleep, timeout};

/// How long an open WATCH or MULTI may continue. A later EXEC runs on the target, or fails there if it follows WATCH.
const TRANSACTION_TIME: Duration = Duration::from_millis(100);
/// While requests still run on the source, the proxy looks for new leases at this interval.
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
    /// An error means that the clients continue on the source.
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
        proxy.gate.enter(Phase::Target);

        let length = now() - start;
        tracing::info!(
            "Switched to {}: {keys} keys, {connections} connections, {}",
            proxy.route.target(),
            shown_time(length)
        );
        proxy.lock_holder.replace(Some(pause.attempt.target));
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
        let Attempt { id, request, holdfast, .. } = &mut self.attempt;
        let commit = Operation::Commit { attempt: id, marker }.run(holdfast, request.direction);
        let why = match timeout(self.deadline.saturating_sub(now()) + COMMIT_TIME / 2, commit).await {
            Ok(Ok(record)) if record.is_committed() => return Ok(keys),
            Ok(Err(why)) => why,
            _ => Error::LateCommit,
        };
        if self.resolve_doubt().await { Ok(keys) } else { Err(why) }
    }

    async fn hold_and_copy(&mut self) -> Result<u64> {
        self.hold().await?;
        self.attempt.check_staying().await?;
        let listed = self.attempt.listed_keys(&self.leases);
        let Attempt { proxy, id, request, scope, source, target, holdfast, .. } = &mut self.attempt;
        let direction = request.direction;

        // After this round trip, the source has sent each blocked client the element that it has removed for it.
        source.call(&[b"PING"]).await?;
        tracing::info!("Copying the keys");
        copy::copy_code(scope, source, target).await?;
        Operation::Begin { attempt: id, id: &proxy.id }.run(holdfast, direction).await?;
        let copy = KeyCopy { scope, leases: &self.leases, listed, pause: self.max_pause, attempt: Some(id) };
        self.tally.selected = 0;
        let keys = copy.run(source, target, &mut self.tally).await?;

        // After a failover since the checks, the clients use another Redis than the copy does.
        let redis = if direction == Direction::ToRedis { &mut *target } else { &mut *source };
        if is_replica(redis).await? || proxy.has_failed_over.get() {
            return Err(Error::FailedOver(Server::Redis));
        }

        // Not earlier, because subscribers would get the keyspace events of the copy.
        proxy.gate.enter(Phase::Prepare);
        proxy.gate.settle().await?;
        // On holdfast, the commit does the same.
        if direction == Direction::ToRedis {
            Operation::Seal { attempt: id }.run(target, direction).await?;
        }
        self.attempt.catch_up().await?;
        Ok(keys)
    }

    /// Returns when no request runs on the source any more, the leases know each moving key, and none can end there in
    /// the pause.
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
            self.attempt.catch_up().await?;
            if self.attempt.must_list_again() {
                tracing::info!(limited = true, "Scanning the keys again");
                self.tally = Tally::default();
                self.attempt.list_keys(&mut self.leases, &mut self.tally).await?;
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
        self.leases.extend(&mut self.attempt.source, horizon, total).await?;
        let written = self.attempt.take_written_keys();
        self.leases.update(&mut self.attempt.source, written).await?;
        self.leases.extend(&mut self.attempt.source, horizon, total).await
    }

    fn explain_timeout(&self) -> Error {
        let gate = &self.attempt.proxy.gate;
        match (gate.phase(), gate.late_client()) {
            (Phase::Prepare, Some(client)) => Error::SlowMove(self.max_pause, client),
            (Phase::Hold, Some(client)) => Error::SlowRequest(self.max_pause, client),
            _ => Error::SlowCopy(self.max_pause, self.tally),
        }
    }

    /// Lets the clients continue on the source, and adds the pause to the leases that have not yet got it.
    async fn cancel(mut self, why: Error) -> Error {
        let written = self.attempt.take_written_keys();
        let length = now() - self.start;
        self.attempt.proxy.gate.enter(Phase::Source);

        let route = &self.attempt.proxy.route;
        let extend = async {
            // The attempt's connection may have been interrupted in the middle of a reply.
            let mut source = route.log_in(route.source()).await?;
            self.leases.update(&mut source, written).await?;
            self.leases.extend(&mut source, Uptime::MAX, length).await
        };
        if let Err(failure) = within(2 * CLI_SERVER_TIMEOUT, route.source(), extend).await {
            tracing::warn!("Cannot add the pause to the long leases: {failure}");
        }
        Error::Cancelled(Box::new(why), length)
    }

    /// Waits until holdfast says whether the commit has happened. Meanwhile no lease ends on the source.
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
            tracing::warn!("Leases may have ended while holdfast did not answer: {why}");
        }
        tokio::task::yield_now().await;
        proxy.gate.enter(Phase::Prepare);
        // A client that cannot move is closed, because there is no way back.
        let _ = timeout(self.max_pause, async { while proxy.gate.settle().await.is_err() {} }).await;

        // These connections have begun to watch the record after the commit has changed it.
        let seal =
            async { proxy.route.run(Operation::Seal { attempt: id }, &mut proxy.route.log_in_to_copy().await?).await };
        let is_watching = |place: &Rc<Place>| place.session.borrow().is_in_transaction();
        if proxy.gate.places().iter().any(is_watching) && seal.await.is_err() {
            proxy.gate.places().into_iter().filter(is_watching).for_each(|place| place.close());
        }
        true
    }

    /// Keeps the short leases on the source one pause ahead of the time for which their holders have waited.
    async fn keep_leases(&mut self) -> Infallible {
        let route = &self.attempt.proxy.route;
        loop {
            let total = now() - self.start + self.max_pause;
            if within(CLI_SERVER_TIMEOUT, route.source(), self.extend_short(total)).await.is_ok() {
                sleep(self.max_pause / 2).await;
                continue;
            }
            self.attempt.source = loop {
                sleep(POLL_PAUSE).await;
                if let Ok(source) = route.log_in(route.source()).await {
                    break source;
                }
            };
        }
    }

    /// The copy had only one pause added, so its leases may have ended since. The source still has them.
    async fn copy_leases(&mut self) -> Result<()> {
        let proxy = self.attempt.proxy;
        self.attempt.source = proxy.route.log_in(proxy.route.source()).await?;
        self.attempt.target = proxy.route.log_in_to_copy().await?;

        let pause = now() - self.start + self.max_pause;
        self.extend_short(pause).await?;
        let listed = self.attempt.listed_keys(&self.leases);
        let copy = KeyCopy { scope: &self.attempt.scope, leases: &self.leases, listed, pause, attempt: None };
        copy.run(&mut self.attempt.source, &mut self.attempt.target, &mut self.tally).await.map(drop)
    }
}

//! [`Attempt`]: the proxy's side of one `holdfast migrate switch`, from the checks to the commit.
//!
//! Until the proxy has sent the commit, any failure lets the clients continue on Redis. Afterwards it holds them until
//! holdfast has said whether the commit has happened, and has made sure that it cannot happen later.

use super::check;
use super::copy::{self, Tally};
use super::gate::Phase;
use super::leases::Leases;
use super::proxy::{POLL_PAUSE, Proxy};
use super::record::{Marker, Operation, Record, Report, Request};
use super::watch::Watch;
use super::wire::{Fallible, Wire, shown_time, within};
use crate::base::limits::{CLI_LIST_TIMEOUT, CLI_SERVER_TIMEOUT};
use crate::lock::view::history::MIGRATE_CLIENT_NAME;
use crate::tools::cli::system::{Uptime, now, sleep_until};
use std::rc::Rc;
use std::time::Duration;
use tokio::select;
use tokio::time::{sleep, timeout};

/// How long the proxy waits for the operator's answer.
const CONFIRMATION_TIMEOUT: Duration = Duration::from_secs(300);
/// How long an open WATCH or MULTI may continue. A later EXEC runs on holdfast, or fails there if it follows WATCH.
const TRANSACTION_TIME: Duration = Duration::from_millis(100);
/// The time in which a reply that Redis has begun to send reaches the proxy.
const REPLY_TIME: Duration = Duration::from_millis(10);
/// How long the other requests wait until the blocked commands have reached their server again, at most.
const RESUME_TIME: Duration = Duration::from_millis(200);
/// The part of the pause that does not depend on the keys, for the estimate.
const FIXED_TIME: Duration = Duration::from_millis(50);

struct Attempt<'a> {
    proxy: &'a Rc<Proxy>,
    id: &'a str,
    request: &'a Request,
    max_pause: Duration,
    redis: Wire,
    holdfast: Wire,
    /// `None` if Redis has no MONITOR.
    watch: Option<Watch>,
}

/// Returns when the clients continue on one of the servers: with the marker, if that is holdfast.
pub(super) async fn run(proxy: &Rc<Proxy>, id: &str, request: &Request) -> Option<Marker> {
    let (report, marker) = match Attempt::run(proxy, id, request).await {
        Ok(switched) => switched.map(|(report, marker)| (report, Some(marker)))?,
        Err(why) => {
            tracing::warn!("The clients stay on Redis: {why}");
            (Report::Failed(why), None)
        }
    };

    // Without the report, the command still finds the outcome in the record.
    let _ = proxy.route.update_record(Operation::Report { attempt: id, report: &report }).await;
    marker
}

impl<'a> Attempt<'a> {
    /// `None` after a dry run.
    async fn run(proxy: &'a Rc<Proxy>, id: &'a str, request: &'a Request) -> Fallible<Option<(Report, Marker)>> {
        let mut attempt = Self {
            holdfast: proxy.route.log_in_to_holdfast().await?,
            redis: proxy.route.log_in_to_redis().await?,
            proxy,
            id,
            request,
            max_pause: Duration::from_millis(request.max_pause_ms),
            watch: None,
        };
        attempt.holdfast.require(&[b"HELLO", b"2", b"SETNAME", MIGRATE_CLIENT_NAME]).await?;
        attempt.report(Report::Checking).await?;
        let plan = within(request.check_timeout(), "Redis or holdfast", attempt.check()).await?;
        attempt.report(Report::Checked(plan)).await?;
        if request.is_dry_run {
            return Ok(None);
        }

        within(CONFIRMATION_TIMEOUT, "the operator", attempt.wait_for_confirmation()).await?;
        let (marker, leases) = within(CLI_LIST_TIMEOUT, "Redis or holdfast", attempt.prepare()).await?;
        Ok(Some((attempt.switch(&marker, leases).await?, marker)))
    }

    async fn report(&mut self, report: Report) -> Fallible<()> {
        let operation = Operation::Report { attempt: self.id, report: &report };
        within(CLI_SERVER_TIMEOUT, "holdfast", operation.run(&mut self.holdfast)).await.map(drop)
    }

    /// Changes nothing. Returns the lines of the plan.
    async fn check(&mut self) -> Fallible<Vec<String>> {
        let (proxy, request) = (self.proxy, self.request);
        check::compare_servers(proxy, &mut self.redis, &mut self.holdfast).await?;
        Operation::Inspect { attempt: self.id, id: &proxy.id }.run(&mut self.holdfast).await?;
        copy::read_functions(proxy, &mut self.redis).await?;

        self.watch = Watch::start(proxy, &mut self.redis, &request.selection).await?;
        if self.watch.is_none() && !request.is_unchecked {
            return Err(
                "Redis refuses MONITOR, so the switch cannot check that all clients use the proxy. Make sure of \
                that yourself, and add --unchecked"
                    .to_owned(),
            );
        }
        let watch_end = now() + Duration::from_millis(request.watch_ms);
        let (tally, estimate) = self.estimate().await?;
        let others = match &self.watch {
            None => "not checked, because Redis refuses MONITOR".to_owned(),
            Some(watch) => {
                while watch.verdict().map(|()| now() < watch_end)? {
                    sleep(POLL_PAUSE).await;
                }
                watch.catch_up(&mut self.redis).await?;
                let hosts = check::list(watch.other_hosts(&mut self.redis).await?);
                hosts.map_or("none".to_owned(), |hosts| format!("{hosts} (they have written no key that moves)"))
            }
        };

        let mut plan = vec![
            format!("source: {}", proxy.route.source),
            format!("connections through the proxy: {}", proxy.gate.connection_count()),
            format!("other clients of Redis: {others}"),
            format!("keys to move: {} ({:.1} MB)", tally.keys, tally.bytes as f64 / 1e6),
            format!("estimated pause: {} (at most {})", shown_time(estimate), shown_time(self.max_pause)),
        ];
        if estimate > self.max_pause {
            plan.push("warning: the switch may be cancelled. Choose fewer keys, or raise --max-pause".to_owned());
        }
        plan.extend(check::warnings(proxy, &request.selection));
        Ok(plan)
    }

    /// Reads the keys while the clients continue. Storing them takes about half as long again.
    async fn estimate(&mut self) -> Fallible<(Tally, Duration)> {
        let (start, mut tally) = (now(), Tally::default());
        let survey = copy::survey(self.proxy, &mut self.redis, &self.request.selection, &mut tally);
        timeout(self.request.survey_timeout(), survey).await.unwrap_or_else(|_| {
            Err(format!(
                "Redis has too much data for a pause of {}: it has sent only {} keys in {}. Choose fewer keys with \
                 --match or --skip, raise --max-pause, or use replication",
                shown_time(self.max_pause),
                tally.keys,
                shown_time(now() - start)
            ))
        })?;
        Ok((tally, FIXED_TIME + (now() - start) * 3 / 2))
    }

    async fn wait_for_confirmation(&mut self) -> Fallible<()> {
        loop {
            self.watch.as_ref().map_or(Ok(()), Watch::verdict)?;
            let record = Record::read(&mut self.holdfast).await?;
            if record.attempt() != Some(self.id) {
                return Err("the switch was interrupted, or another proxy or switch has started".to_owned());
            }
            if record.is_confirmed(self.id) {
                return Ok(());
            }
            sleep(POLL_PAUSE).await;
        }
    }

    /// The work that need not wait for the pause.
    async fn prepare(&mut self) -> Fallible<(Marker, Leases)> {
        let marker = Marker {
            source: self.proxy.route.source.to_string(),
            target_ids: check::target_ids(&mut self.holdfast).await?,
            selection: self.request.selection.clone(),
        };
        let leases = Leases::find(self.proxy, &mut self.redis, self.max_pause).await?;
        Ok((marker, leases))
    }

    /// The pause.
    async fn switch(mut self, marker: &Marker, mut leases: Leases) -> Fallible<Report> {
        let gate = &self.proxy.gate;
        let resume_time = RESUME_TIME.min(self.max_pause / 10);
        let start = now();
        let deadline = start + self.max_pause - resume_time;
        tracing::info!("Pausing the clients");

        let mut tally = Tally::default();
        let copied = select! {
            // A process that was frozen must notice its deadline before it continues.
            biased;
            () = sleep_until(deadline) => None,
            copied = self.pause_and_copy(&mut leases, &mut tally, deadline) => Some(copied),
        };
        let outcome = match copied.filter(|_| now() < deadline) {
            Some(Ok(())) => self.commit(marker, &mut leases, deadline).await,
            Some(Err(why)) => Err(why),
            None => Err(self.explain_timeout(&tally)),
        };

        let connections = gate.connection_count() as u64;
        gate.enter(if outcome.is_ok() { Phase::Move } else { Phase::Return });
        // A relay that is late continues by itself.
        let _ = timeout(resume_time, gate.settle()).await;
        gate.enter(if outcome.is_ok() { Phase::Holdfast } else { Phase::Redis });

        let pause = now() - start;
        outcome.map_err(|why| format!("{why}. The clients were paused for {}", shown_time(pause)))?;
        tracing::info!("Switched to holdfast: {} keys, {connections} connections, {}", tally.keys, shown_time(pause));
        // For the watchdog, this connection has taken the copied locks.
        self.proxy.lock_holder.replace(Some(self.holdfast));
        Ok(Report::Switched { keys: tally.keys, connections, pause_ms: pause.as_millis() as u64 })
    }

    async fn pause_and_copy(&mut self, leases: &mut Leases, tally: &mut Tally, deadline: Uptime) -> Fallible<()> {
        let (proxy, gate) = (&**self.proxy, &self.proxy.gate);
        gate.enter(Phase::FinishTransactions);
        leases.extend_short(proxy, &mut self.redis).await?;
        let _ = timeout(TRANSACTION_TIME.min(self.max_pause / 10), gate.settle()).await;
        gate.enter(Phase::Hold);
        gate.settle().await?;
        leases.extend_ending(proxy, &mut self.redis, deadline.saturating_sub(now()) + RESUME_TIME).await?;

        // Ending a blocked command cuts off a reply that Redis is still sending. After this round trip Redis has served
        // each client that it can, and no request is left that could make it serve another.
        self.redis.call(&[b"PING"]).await?;
        sleep(REPLY_TIME).await;
        gate.settle().await?;
        gate.enter(Phase::Unblock);
        gate.settle().await?;
        tracing::info!("Copying the keys");

        copy::copy_code(proxy, &mut self.redis, &mut self.holdfast).await?;
        Operation::Begin { attempt: self.id, id: &proxy.id }.run(&mut self.holdfast).await?;
        copy::copy_keys(proxy, (&mut self.redis, &mut self.holdfast), self.id, &self.request.selection, tally).await?;

        // Not earlier, because subscribers would get the keyspace events of the copy.
        gate.enter(Phase::Prepare);
        gate.settle().await?;
        match &self.watch {
            Some(watch) => watch.catch_up(&mut self.redis).await,
            None => Ok(()),
        }
    }

    fn explain_timeout(&self, tally: &Tally) -> String {
        let (gate, limit) = (&self.proxy.gate, shown_time(self.max_pause));
        match (gate.phase(), gate.late_client()) {
            (Phase::Prepare, Some(client)) => format!("after {limit}, the client {client} was not yet on holdfast"),
            (Phase::Hold | Phase::Unblock, Some(client)) => {
                format!("after {limit}, Redis had not yet finished a request of the client {client}")
            }
            _ => format!(
                "the copy has not ended within {limit} ({} keys were read). Check that both servers are healthy, \
                 choose fewer keys with --match or --skip, or raise --max-pause",
                tally.keys
            ),
        }
    }

    /// An error proves that the commit has not happened, and never will.
    async fn commit(&mut self, marker: &Marker, leases: &mut Leases, deadline: Uptime) -> Fallible<()> {
        let proxy = &**self.proxy;
        tracing::info!("Committing");
        let commit = Operation::Commit { attempt: self.id, marker }.run(&mut self.holdfast);
        let patience = deadline.saturating_sub(now()) + RESUME_TIME / 2;
        let why = match timeout(patience, commit).await {
            Ok(Ok(record)) if record.is_committed() => return Ok(()),
            Ok(Err(why)) => why,
            _ => "holdfast has not confirmed the commit in time".to_owned(),
        };

        let ask = async {
            loop {
                match proxy.route.update_record(Operation::Finish { attempt: self.id }).await {
                    Ok(record) => return record.is_committed(),
                    Err(why) => tracing::warn!(limited = true, "Holding the clients until holdfast answers: {why}"),
                }
                sleep(POLL_PAUSE).await;
            }
        };
        let keep_leases = async {
            while leases.extend_ending(proxy, &mut self.redis, self.max_pause).await.is_ok() {
                sleep(self.max_pause / 2).await;
            }
            std::future::pending().await
        };
        let is_committed = select! { it = ask => it, it = keep_leases => it };
        if is_committed { Ok(()) } else { Err(why) }
    }
}

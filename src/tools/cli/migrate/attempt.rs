//! [`Attempt`]: the proxy's side of one `holdfast migrate switch`, from the checks to the start of the pause.

use super::error::{Error, Result, Server};
use super::leases::{DbKey, Leases};
use super::pause::Pause;
use super::proxy::{POLL_PAUSE, Proxy};
use super::record::{Marker, Operation, Record, Report, Request};
use super::watch::Watch;
use super::wire::{Wire, within};
use super::{check, copy};
use crate::base::limits::{CLI_LIST_TIMEOUT, CLI_SERVER_TIMEOUT};
use std::rc::Rc;
use std::time::Duration;
use tokio::time::{sleep, timeout};

/// How long the proxy waits for the operator's answer.
const CONFIRMATION_TIMEOUT: Duration = Duration::from_secs(300);

pub(super) struct Attempt<'a> {
    pub(super) proxy: &'a Rc<Proxy>,
    pub(super) id: &'a str,
    pub(super) request: &'a Request,
    pub(super) redis: Wire,
    pub(super) holdfast: Wire,
    /// `None` before the checks have started it, and if Redis has no MONITOR.
    pub(super) watch: Option<Watch>,
}

/// Returns when the clients continue on one of the servers: with the marker, if that is holdfast.
pub(super) async fn run(proxy: &Rc<Proxy>, id: &str, request: &Request) -> Option<Marker> {
    let (report, marker) = match Attempt::run(proxy, id, request).await {
        Ok(switched) => switched.map(|(report, marker)| (report, Some(marker)))?,
        Err(why) => {
            tracing::warn!("The clients stay on Redis: {}", why.for_log());
            (Report::Failed(why.to_string()), None)
        }
    };

    // Without the report, the command still finds the outcome in the record.
    let _ = proxy.route.update_record(Operation::Report { attempt: id, report: &report }).await;
    marker
}

impl<'a> Attempt<'a> {
    /// `None` after a dry run.
    async fn run(proxy: &'a Rc<Proxy>, id: &'a str, request: &'a Request) -> Result<Option<(Report, Marker)>> {
        proxy.has_failed_over.set(false);
        let holdfast = proxy.route.log_in_to_copy().await?;
        let redis = proxy.route.log_in_to_redis().await?;
        let mut attempt = Self { proxy, id, request, redis, holdfast, watch: None };

        attempt.report(Report::Checking).await?;
        let plan = within(request.check_timeout(), Server::Either, check::run(&mut attempt)).await?;
        attempt.report(Report::Checked(plan)).await?;
        if request.is_dry_run {
            return Ok(None);
        }

        let confirmed = timeout(CONFIRMATION_TIMEOUT, attempt.wait_for_confirmation()).await;
        confirmed.unwrap_or(Err(Error::Unconfirmed(CONFIRMATION_TIMEOUT)))?;
        let (marker, leases) = within(CLI_LIST_TIMEOUT, Server::Either, attempt.prepare()).await?;
        Ok(Some((Pause::run(attempt, leases, &marker).await?, marker)))
    }

    async fn report(&mut self, report: Report) -> Result<()> {
        let operation = Operation::Report { attempt: self.id, report: &report };
        within(CLI_SERVER_TIMEOUT, Server::Holdfast, operation.run(&mut self.holdfast)).await.map(drop)
    }

    async fn wait_for_confirmation(&mut self) -> Result<()> {
        loop {
            self.watch.as_ref().map_or(Ok(()), Watch::verdict)?;
            let record = Record::read(&mut self.holdfast).await?;
            if record.attempt() != Some(self.id) {
                return Err(Error::Interrupted);
            }
            if record.is_confirmed(self.id) {
                return Ok(());
            }
            sleep(POLL_PAUSE).await;
        }
    }

    /// The work that need not wait for the pause.
    async fn prepare(&mut self) -> Result<(Marker, Leases)> {
        let marker = Marker {
            source: self.proxy.route.source.to_string(),
            target_ids: check::target_ids(&mut self.holdfast).await?,
            selection: self.request.selection.clone(),
        };
        // The pause loads the code again, but then holdfast has already compiled and accepted nearly all of it.
        copy::copy_code(self.proxy, &mut self.redis, &mut self.holdfast).await?;

        // In this order, each key is either in the scan or among the written ones.
        let mut leases = Leases::default();
        self.take_written_keys();
        leases.scan(self.proxy, &mut self.redis, &marker.selection).await?;
        let written = self.take_written_keys();
        leases.update(&mut self.redis, written).await?;
        Ok((marker, leases))
    }

    /// The moving keys that MONITOR has shown writes of since the last call.
    pub(super) fn take_written_keys(&self) -> Vec<DbKey> {
        self.watch.as_ref().map(Watch::take_written_keys).unwrap_or_default()
    }
}

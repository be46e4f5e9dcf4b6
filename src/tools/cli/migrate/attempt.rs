//! [`Attempt`]: the proxy's side of one `holdfast migrate switch`, from the checks to the start of the pause.

use super::direction::Direction;
use super::error::{Error, Result, Server};
use super::leases::{DbKey, Leases};
use super::listing::Listing;
use super::pause::Pause;
use super::proxy::{POLL_PAUSE, Proxy};
use super::record::{Marker, Operation, RECORD_KEY, Record, Report, Request};
use super::scan::BATCH_KEYS;
use super::scope::Scope;
use super::staying::Staying;
use super::tally::Tally;
use super::watch::Watch;
use super::wire::{Wire, within};
use super::{check, copy};
use crate::base::limits::CLI_SERVER_TIMEOUT;
use crate::lock::LockNames;
use ahash::AHashSet;
use std::rc::Rc;
use std::time::Duration;
use tokio::time::{sleep, timeout};

/// How long the proxy waits for the operator's answer.
const CONFIRMATION_TIMEOUT: Duration = Duration::from_secs(300);

pub(super) struct Attempt<'a> {
    pub(super) proxy: &'a Rc<Proxy>,
    pub(super) id: &'a str,
    pub(super) request: &'a Request,
    pub(super) scope: Rc<Scope>,
    pub(super) source: Wire,
    pub(super) target: Wire,
    /// A second connection to holdfast, for the record.
    pub(super) holdfast: Wire,
    /// `None` before the checks have started it, and if the source has no MONITOR.
    pub(super) watch: Option<Watch>,
    /// The keys on Redis that the operator has agreed to delete.
    pub(super) stale: Vec<DbKey>,
}

/// Why the clients stay on the source.
struct Refusal {
    plan: Vec<String>,
    reasons: Vec<Error>,
}

impl From<Error> for Refusal {
    fn from(why: Error) -> Self {
        Self { plan: Vec::new(), reasons: vec![why] }
    }
}

/// Returns when the clients continue on one of the servers: with the marker, if that is the target.
pub(super) async fn run(proxy: &Rc<Proxy>, id: &str, request: &Request) -> Option<Marker> {
    let (report, marker) = match Attempt::run(proxy, id, request).await {
        Ok(switched) => switched.map(|(report, marker)| (report, Some(marker)))?,
        Err(Refusal { plan, reasons }) => {
            let why = Vec::from_iter(reasons.iter().map(Error::for_log)).join("; ");
            tracing::warn!("The clients stay on {}: {why}", proxy.route.source());
            (Report::Failed { plan, reasons: reasons.iter().map(Error::to_string).collect() }, None)
        }
    };

    // Without the report, the command still finds the outcome in the record.
    let _ = proxy.route.update_record(Operation::Report { attempt: id, report: &report }).await;
    marker
}

impl<'a> Attempt<'a> {
    /// `None` after a dry run.
    async fn run(
        proxy: &'a Rc<Proxy>,
        id: &'a str,
        request: &'a Request,
    ) -> std::result::Result<Option<(Report, Marker)>, Refusal> {
        proxy.has_failed_over.set(false);
        let mut attempt = Self::connect(proxy, id, request).await?;
        attempt.report(Report::Checking).await?;
        let (plan, reasons) = check::run(&mut attempt).await;
        if !reasons.is_empty() {
            return Err(Refusal { plan, reasons });
        }
        attempt.report(Report::Checked(plan)).await?;
        if request.is_dry_run {
            return Ok(None);
        }

        let confirmed = timeout(CONFIRMATION_TIMEOUT, attempt.wait_for_confirmation()).await;
        confirmed.unwrap_or(Err(Error::Unconfirmed(CONFIRMATION_TIMEOUT)))?;
        let (marker, leases) = within(request.prepare_timeout(), Server::Either, attempt.prepare()).await?;
        Ok(Some((Pause::run(attempt, leases, &marker).await?, marker)))
    }

    async fn connect(proxy: &'a Rc<Proxy>, id: &'a str, request: &'a Request) -> Result<Self> {
        let mut holdfast = proxy.route.log_in(Server::Holdfast).await?;
        let lock_names = within(CLI_SERVER_TIMEOUT, Server::Holdfast, holdfast.setting("lock-names")).await?;
        let scope = Scope::new(proxy, request.selection.clone(), &lock_names.unwrap_or(LockNames::DEFAULT.into()));
        let target = proxy.route.log_in_to_copy().await?;
        let source = proxy.route.log_in(proxy.route.source()).await?;
        Ok(Self { proxy, id, request, scope, source, target, holdfast, watch: None, stale: Vec::new() })
    }

    /// Replaces the connections to both servers, after a check has ended in the middle of their replies.
    pub(super) async fn reconnect(&mut self) -> Result<()> {
        self.target = self.proxy.route.log_in_to_copy().await?;
        self.source = self.proxy.route.log_in(self.proxy.route.source()).await?;
        self.proxy.traffic.borrow_mut().note_connection(self.source.ends);
        Ok(())
    }

    async fn report(&mut self, report: Report) -> Result<()> {
        self.proxy
            .route
            .run(Operation::Report { attempt: self.id, report: &report }, &mut self.holdfast)
            .await
            .map(drop)
    }

    async fn wait_for_confirmation(&mut self) -> Result<()> {
        loop {
            self.watch.as_ref().map_or(Ok(()), Watch::check_writers)?;
            let record = Record::read(&mut self.holdfast, self.request.direction).await?;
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
        let route = &self.proxy.route;
        let marker = Marker {
            redis: route.describe(Server::Redis),
            holdfast_ids: check::holdfast_ids(&mut self.holdfast).await?,
            selection: self.scope.to_selection(),
            holdfast: route.describe(Server::Holdfast),
        };
        if route.direction == Direction::ToRedis {
            // From now on, a failover cancels the attempt, because MONITOR may miss the first writes of the new leader.
            route.run(Operation::Begin { attempt: self.id, id: &self.proxy.id }, &mut self.holdfast).await?;
        }

        // In this order, each key is either in the scan or among the written ones.
        let mut leases = Leases::default();
        self.catch_up().await?;
        self.take_written_keys();
        self.list_keys(&mut leases, &mut Tally::default()).await?;

        // The pause repeats these two, but then has little left to do.
        copy::copy_code(&self.scope, &mut self.source, &mut self.target).await?;
        if self.watch.is_some() {
            self.check_staying().await?;
        }
        match route.direction {
            Direction::ToHoldfast => self.forget_return().await?,
            Direction::ToRedis => self.prepare_return().await?,
        }

        self.catch_up().await?;
        let written = self.take_written_keys();
        leases.update(&mut self.source, written).await?;
        Ok((marker, leases))
    }

    /// Waits until MONITOR has shown all that the source has run. Fails if another client has written a moving key.
    pub(super) async fn catch_up(&mut self) -> Result<()> {
        let Some(watch) = &self.watch else { return Ok(()) };
        watch.catch_up(&mut self.source).await?;
        watch.check_writers()
    }

    /// Scans for the keys that move, and begins a new [`Listing`] if others stay.
    pub(super) async fn list_keys(&mut self, leases: &mut Leases, tally: &mut Tally) -> Result<()> {
        let is_kept = self.watch.is_some() && self.request.selection.is_partial();
        self.proxy.traffic.borrow_mut().listing = is_kept.then(Listing::default);
        leases.scan(&self.scope, &mut self.source, tally).await
    }

    /// Whether a moving key may be neither in the last scan nor among the written ones.
    pub(super) fn must_list_again(&self) -> bool {
        self.watch.is_none() || self.proxy.traffic.borrow().listing.as_ref().is_some_and(|it| it.is_outdated)
    }

    /// The keys for the copy, once the clients are held. `None` if all keys move, because a scan then costs no more.
    pub(super) fn listed_keys(&self, leases: &Leases) -> Option<Vec<DbKey>> {
        self.request.selection.is_partial().then(|| {
            let silent = self.watch.iter().flat_map(Watch::silent_keys);
            Vec::from_iter(AHashSet::from_iter(leases.keys().chain(silent)))
        })
    }

    /// After this move, the marker of an earlier move back must not lead a proxy to Redis while holdfast is down.
    async fn forget_return(&mut self) -> Result<()> {
        let back = Direction::ToRedis;
        if Record::read_on_redis(&mut self.source, back).await?.is_committed() {
            let forward = Direction::ToHoldfast.marker_field().as_bytes();
            self.source.require(&[b"HDEL", RECORD_KEY, back.marker_field().as_bytes(), forward]).await?;
        }
        Ok(())
    }

    /// Deletes the stale keys, and repeats the checks whose result may have changed while the operator has decided.
    async fn prepare_return(&mut self) -> Result<()> {
        check::check_commands_on_redis(self.proxy, &mut self.target).await?;
        Operation::Open { attempt: self.id }.run(&mut self.target, Direction::ToRedis).await?;
        for batch in self.stale.chunk_by(|one, other| one.0 == other.0).flat_map(|keys| keys.chunks(BATCH_KEYS)) {
            let keys = Vec::from_iter(batch.iter().map(|(_, key)| key.clone()));
            let delete = Operation::Delete { attempt: self.id, db: batch[0].0, keys: &keys };
            delete.run(&mut self.target, Direction::ToRedis).await?;
        }
        check::check_watchdog(&self.scope, &mut self.source).await.map(drop)
    }

    /// Fails if a key that stays behind has become a held lock since the checks, or a script needs it now.
    pub(super) async fn check_staying(&mut self) -> Result<()> {
        let mut staying = Staying::default();
        match &self.watch {
            _ if !self.request.selection.is_partial() => {}
            Some(watch) => staying.update(&self.scope, &mut self.source, watch.take_suspects()).await?,
            None => staying.search_again(&self.scope, &mut self.source).await?,
        }
        staying.problems().next().map_or(Ok(()), Err)
    }

    /// The moving keys that MONITOR has shown writes of since the last call.
    pub(super) fn take_written_keys(&self) -> Vec<DbKey> {
        self.watch.as_ref().map(Watch::take_written_keys).unwrap_or_default()
    }
}

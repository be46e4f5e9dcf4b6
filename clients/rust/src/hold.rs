//! [`Hold`]: renews the lease of a held lock, and signals its loss.

use crate::claim::{Claim, Grant};
use crate::client::Shared;
use crate::clock::Moment;
use crate::events::warn_about;
use crate::pipeline::Reply;
use crate::{Error, EventKind, LossReason, enter};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::sync::Notify;
use tokio::time::sleep;

const RENEWAL_PAUSE: Duration = Duration::from_millis(100);

pub(crate) struct Hold {
    pub(crate) client: Arc<Shared>,
    pub(crate) claim: Arc<Claim>,
    pub(crate) tokens: Vec<u64>,
    pub(crate) granted: Moment,
    /// The [breaks](crate::nodes::Nodes::breaks) of the client at the grant or the latest renewal.
    known_breaks: AtomicUsize,
    state: Mutex<State>,
    ended: Notify,
}

enum State {
    Held(Lease),
    Released,
    Lost(LossReason),
}

struct Lease {
    /// When the last request that got the tokens was sent.
    confirmed: Moment,
    /// It reaches the end of the longest hold.
    is_last: bool,
    renewal_began_in_time: bool,
    renewal_error: Option<Box<Error>>,
}

impl Lease {
    fn new(claim: &Claim, granted: Moment, confirmed: Moment) -> Self {
        // After a BLOCK the first lease ends well before the longest hold, because it counts from the request.
        let reach = claim.ttl.saturating_add(confirmed.since(granted) + claim.ttl / 50);
        let is_last = claim.longest_hold.is_some_and(|most| reach.saturating_sub(granted.since(confirmed)) >= most);
        Self { confirmed, is_last, renewal_began_in_time: false, renewal_error: None }
    }
}

impl Hold {
    pub(crate) fn new(client: Arc<Shared>, claim: Arc<Claim>, Grant { tokens, sent, granted }: Grant) -> Self {
        let state = Mutex::new(State::Held(Lease::new(&claim, granted, sent)));
        let known_breaks = client.nodes.breaks().into();
        Self { client, claim, tokens, granted, known_breaks, state, ended: Notify::new() }
    }

    /// Renews the lease and signals its loss, until the hold ends.
    pub(crate) async fn keep(&self) {
        let work = async {
            self.client.sleep(|| self.until_due()).await;
            // Most holds end before this, and so need only a small task.
            Box::pin(async {
                tokio::select! {
                    () = self.renew() => {}
                    () = self.client.sleep(|| self.until_loss()) => {}
                }
            })
            .await;
        };
        tokio::select! {
            biased;
            () = self.ended() => {}
            () = work => {}
        }
    }

    /// Signals the loss if it is due.
    pub(crate) fn loss_reason(&self) -> Option<LossReason> {
        self.until_loss();
        if let State::Lost(reason) = *enter(&self.state) { Some(reason) } else { None }
    }

    /// Completes at the loss, or when the release begins.
    pub(crate) async fn ended(&self) {
        let ended = self.ended.notified();
        if self.with_lease(|_| ()).is_some() {
            ended.await;
        }
    }

    /// Prevents further renewals. Returns whether the lock was held until now.
    pub(crate) fn begin_release(&self) -> bool {
        !self.until_loss().is_zero() && self.end(State::Released).is_some()
    }

    pub(crate) fn report_loss(&self, reason: LossReason, cause: Option<Error>) {
        warn_about!(self.claim, %reason, error = cause.map(tracing::field::display), "the lock was lost");
        self.claim.tell(EventKind::Lost(reason), || self.granted.elapsed());
    }

    pub(crate) fn lose(&self, reason: LossReason) {
        if let Some(State::Held(lease)) = self.end(State::Lost(reason)) {
            let outage = (reason == LossReason::NoServer).then(|| self.client.unavailable());
            self.report_loss(reason, lease.renewal_error.map(|error| *error).or(outage));
            self.client.waits().vacate(&self.client, &self.claim.target);
        }
    }

    /// Returns the previous state, or `None` if the hold has ended before.
    fn end(&self, end: State) -> Option<State> {
        let mut state = enter(&self.state);
        let previous = matches!(*state, State::Held(_)).then(|| std::mem::replace(&mut *state, end))?;
        drop(state);
        self.ended.notify_waiters();
        Some(previous)
    }

    /// Returns `None` after the end. The hold cannot end during `action`.
    fn with_lease<T>(&self, action: impl FnOnce(&mut Lease) -> T) -> Option<T> {
        if let State::Held(lease) = &mut *enter(&self.state) { Some(action(lease)) } else { None }
    }

    /// The time until a renewal or the loss. Signals the loss if it is due.
    pub(crate) fn until_due(&self) -> Duration {
        self.until_renewal().min(self.until_loss())
    }

    fn until_renewal(&self) -> Duration {
        // If the server has restarted without its data, the holder must learn it.
        if self.known_breaks.load(Ordering::Relaxed) != self.client.nodes.breaks() {
            return Duration::ZERO;
        }

        self.with_lease(|lease| if lease.is_last { Duration::MAX } else { self.claim.until_renewal(lease.confirmed) })
            .unwrap_or_default()
    }

    /// Signals the loss if it is due. Zero after the end.
    fn until_loss(&self) -> Duration {
        self.with_lease(|lease| self.judge(lease)).unwrap_or(Ok(Duration::ZERO)).unwrap_or_else(|reason| {
            self.lose(reason);
            Duration::ZERO
        })
    }

    /// Returns the time until the loss. The last tenth of a lease is for stopping the work, and for clock drift.
    fn judge(&self, lease: &Lease) -> Result<Duration, LossReason> {
        let (ttl, age) = (self.claim.ttl, lease.confirmed.elapsed());
        let left = ttl.saturating_sub(age).min(self.claim.next_lease(self.granted)).saturating_sub(ttl / 10);
        if self.client.has_ended() {
            Err(LossReason::Closed)
        } else if !left.is_zero() {
            Ok(left)
        } else if lease.is_last {
            Err(LossReason::LongestHold)
        } else if matches!(lease.renewal_error.as_deref(), Some(Error::Denied(_))) {
            Err(LossReason::NoRight)
        } else if !lease.renewal_began_in_time || age > ttl / 10 * 9 + ttl / 3 {
            Err(LossReason::Blocked)
        } else {
            Err(LossReason::NoServer)
        }
    }

    /// Returns when the hold has ended.
    async fn renew(&self) {
        while let Some(reply) = self.next_renewal().await {
            let sent = reply.sent;
            match reply.tokens(&self.claim).map_err(Error::from) {
                _ if self.until_loss().is_zero() => {}
                Ok(Some(tokens)) if tokens == self.tokens => {
                    let next = Lease::new(&self.claim, self.granted, sent);
                    if self.with_lease(|lease| self.is_late(&std::mem::replace(lease, next))) == Some(true) {
                        warn_about!(self.claim, lease_ms = self.claim.ttl.as_millis(), "a renewal was late");
                    }
                }
                Ok(_) | Err(Error::WrongType) => self.lose(LossReason::Deleted),
                Err(error) => {
                    self.with_lease(|lease| lease.renewal_error = Some(Box::new(error)));
                    sleep(RENEWAL_PAUSE).await;
                }
            }
        }
    }

    async fn next_renewal(&self) -> Option<Reply> {
        self.client.sleep(|| self.until_due()).await;
        self.known_breaks.store(self.client.nodes.breaks(), Ordering::Relaxed);

        let (claim, granted) = (Arc::clone(&self.claim), self.granted);
        // It is sent before the end of the hold, so it cannot follow the release.
        let reply = self.with_lease(|lease| {
            lease.renewal_began_in_time |= !self.is_late(lease);
            self.client.main.call(Arc::new(move || claim.renew(claim.next_lease(granted), None)), Duration::ZERO)
        });
        Some(reply?.await)
    }

    fn is_late(&self, lease: &Lease) -> bool {
        lease.confirmed.elapsed() > self.claim.ttl / 3 * 2
    }
}

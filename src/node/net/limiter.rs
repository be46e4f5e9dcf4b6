//! `maxclients`: counts the connections of all ports for clients, and closes those of strangers to admit others.

use super::link::Link;
use crate::base::time::{Clock, Millis};
use crate::execution::engine::SharedAtomics;
use crate::execution::session::SessionFlags;
use parking_lot::Mutex;
use std::collections::VecDeque;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Weak};
use tokio::runtime::Handle;
use tokio::task::AbortHandle;

/// So many connections beyond `maxclients` may exist while older ones close to make room for them.
const REPLACED_AT_ONCE: u64 = 16;
/// At `maxclients`, the server ends an older [`Replaceable`] task rather than a login that is younger than this.
const LOGIN_MS: i64 = 2000;

/// A task of [`ConnectionLimiter::spawn_replaceable`].
struct Replaceable {
    task: AbortHandle,
    /// Has no strong reference if the task has ended, or must no longer be replaced.
    is_replaceable: Weak<()>,
    created: Millis,
}

/// The permission to be one of `maxclients` connections. Dropping it admits another client.
pub(crate) struct ClientPermit {
    limiter: Arc<ConnectionLimiter>,
    /// See [`ConnectionLimiter::acquire_extra_permit`].
    is_extra: bool,
}

impl Drop for ClientPermit {
    fn drop(&mut self) {
        self.limiter.permits.fetch_sub(1, Ordering::Relaxed);
        self.limiter.extra_permits.fetch_sub(self.is_extra.into(), Ordering::Relaxed);
    }
}

/// Gives each connection a [`ClientPermit`].
pub(crate) struct ConnectionLimiter {
    atomics: Arc<SharedAtomics>,
    clock: Arc<Clock>,
    /// How many [`ClientPermit`]s exist.
    permits: AtomicUsize,
    /// Those among them that do not count for `maxclients`.
    extra_permits: AtomicU64,
    /// Connections that had to log in when they were accepted, oldest first. Some have done so since, or are closed.
    logins: Mutex<VecDeque<Weak<Link>>>,
    /// See [`ConnectionLimiter::spawn_replaceable`]; oldest first. Some have ended.
    replaceable: Mutex<VecDeque<Replaceable>>,
}

impl ConnectionLimiter {
    pub(super) fn new(atomics: Arc<SharedAtomics>, clock: Arc<Clock>) -> Self {
        Self {
            atomics,
            clock,
            permits: AtomicUsize::new(0),
            extra_permits: AtomicU64::new(0),
            logins: Mutex::default(),
            replaceable: Mutex::default(),
        }
    }

    /// Notes a connection that an I/O thread serves from now on. `link_count` says how many of these there are.
    pub(super) fn note_connection(&self, link: &Arc<Link>, link_count: impl FnOnce() -> usize) {
        if self.must_log_in(link) {
            let mut logins = self.logins.lock();
            if logins.len() >= 2 * link_count() {
                logins.retain(|link| link.strong_count() > 0);
            }
            logins.push_back(Arc::downgrade(link));
        }
    }

    /// The number of permits, including those beyond `maxclients`.
    pub(super) fn permit_count(&self) -> usize {
        self.permits.load(Ordering::Relaxed)
    }

    /// The connections that count for `maxclients`.
    pub(crate) fn client_count(&self) -> u64 {
        (self.permit_count() as u64).saturating_sub(self.extra_permit_count())
    }

    /// Whether the client has not finished its TLS handshake, or needs a password that it has not sent.
    fn must_log_in(&self, link: &Link) -> bool {
        let needs_password = self.atomics.auth_required.load(Ordering::Relaxed);
        needs_password && link.session.has(SessionFlags::NOT_LOGGED_IN) || link.is_handshaking()
    }

    /// Spawns the task that serves a new client. While the task holds the value that `serve` gets, the server may end
    /// it to accept another client when `maxclients` is reached.
    pub(crate) fn spawn_replaceable<F: Future<Output = ()> + Send + 'static>(
        &self,
        runtime: &Handle,
        serve: impl FnOnce(Arc<()>) -> F,
    ) {
        let replaceable = Arc::new(());
        let (is_replaceable, created) = (Arc::downgrade(&replaceable), self.clock.now());
        let task = runtime.spawn(serve(replaceable)).abort_handle();
        let mut tasks = self.replaceable.lock();
        if tasks.len() >= 2 * self.permits.load(Ordering::Relaxed) {
            tasks.retain(|task| task.is_replaceable.strong_count() > 0);
        }
        tasks.push_back(Replaceable { task, is_replaceable, created });
    }

    /// `None` if there are `maxclients` connections and none can be closed for a new one.
    pub(crate) fn acquire_permit(self: &Arc<Self>) -> Option<ClientPermit> {
        let max = self.permit_limit();
        self.acquire_permit_below(max).or_else(|| {
            let permit = self.acquire_permit_below(max + REPLACED_AT_ONCE)?;
            self.close_replaceable().then_some(permit)
        })
    }

    fn acquire_permit_below(self: &Arc<Self>, max: u64) -> Option<ClientPermit> {
        let one_more = |count: usize| ((count as u64) < max).then_some(count + 1);
        self.permits.fetch_update(Ordering::Relaxed, Ordering::Relaxed, one_more).ok()?;
        Some(ClientPermit { limiter: Arc::clone(self), is_extra: false })
    }

    /// Closes a connection for a new one, so that strangers cannot keep others out; false if there is none. That is the
    /// connection that has waited longest for its login, or the oldest one of [`ConnectionLimiter::spawn_replaceable`].
    fn close_replaceable(&self) -> bool {
        let mut tasks = self.replaceable.lock();
        while tasks.front().is_some_and(|task| task.is_replaceable.strong_count() == 0) {
            tasks.pop_front();
        }
        let created_before = tasks.front().map(|task| task.created.max(Millis(self.clock.now().0 - LOGIN_MS)));
        if self.close_oldest_login(created_before) {
            return true;
        }
        let Some(oldest) = tasks.pop_front() else { return false };
        tracing::warn!(limited = true, "Closed a silent or a Sentinel connection: maxclients is reached");
        oldest.task.abort();
        true
    }

    /// Closes the oldest connection whose client has not logged in. False if there is none, or if it was not created
    /// before this time.
    fn close_oldest_login(&self, created_before: Option<Millis>) -> bool {
        let mut logins = self.logins.lock();
        while let Some(login) = logins.pop_front() {
            let stranger = login.upgrade().filter(|link| !link.session.has(SessionFlags::KILLED));
            let Some(link) = stranger.filter(|link| self.must_log_in(link)) else { continue };
            if created_before.is_some_and(|created_before| link.session.created >= created_before) {
                logins.push_front(login);
                break;
            }
            let addr = link.session.info.lock().addr.clone();
            tracing::warn!(limited = true, "Closed {addr}, which has not logged in: maxclients is reached");
            // It can hold a session lock from a time without a password.
            link.session.interrupt();
            link.wake();
            return true;
        }
        false
    }

    /// How many more connections `maxclients` allows.
    pub(crate) fn free_permit_count(&self) -> u64 {
        self.permit_limit().saturating_sub(self.permits.load(Ordering::Relaxed) as u64)
    }

    fn permit_limit(&self) -> u64 {
        self.atomics.maxclients.load(Ordering::Relaxed) + self.extra_permit_count()
    }

    /// The number of permits beyond `maxclients`.
    pub(crate) fn extra_permit_count(&self) -> u64 {
        self.extra_permits.load(Ordering::Relaxed)
    }

    /// A permit beyond `maxclients`.
    pub(crate) fn acquire_extra_permit(self: &Arc<Self>) -> ClientPermit {
        self.extra_permits.fetch_add(1, Ordering::Relaxed);
        self.permits.fetch_add(1, Ordering::Relaxed);
        ClientPermit { limiter: Arc::clone(self), is_extra: true }
    }
}

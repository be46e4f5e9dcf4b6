//! `maxclients`: counts the connections of all ports for clients, and closes those of strangers to admit others.
//!
//! Each connection holds a *permit* until it closes. Below the limit, a new connection simply gets one. At the limit:
//!
//! 1. It *replaces* a connection whose loss costs little: one that has not logged in, one that has sent a follower
//!    nothing yet, or one to the Sentinel port. Otherwise clients without a password could keep all others out.
//! 2. If there is none, it gets one of a few *spare* permits, which only an operator may keep (`spare.rs`).
//! 3. If these are taken too, it is refused.
//!
//! A client that a planned failover brings here keeps its place, even if the count then exceeds the limit.
//!
//! There are two limits, because a *channel* needs no file: it is one of many clients on the *shared socket* of an
//! agent or a follower. For example, with `maxclients 10000` and files for only 1,000 sockets, the start reduces the
//! setting to 1,000. Ten agents with 800 channels each then take 10 of the files and 8,000 of the 10,000 permits, so
//! 990 more sockets or 2,000 more channels fit.

use super::channel_ports::ChannelPorts;
use super::link::Link;
use crate::base::limits::SPARE_CONNECTIONS_MAX;
use crate::base::time::{Clock, Millis};
use crate::execution::engine::SharedAtomics;
use crate::execution::session::SessionFlags;
use parking_lot::Mutex;
use std::collections::VecDeque;
use std::net::{IpAddr, SocketAddr};
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock, Weak};
use tokio::runtime::Handle;
use tokio::sync::Notify;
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
    kind: PermitKind,
}

/// What a connection uses.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum PermitKind {
    Socket,
    /// A channel counts for `maxclients`, but needs no file.
    Channel,
    /// A connection of the HTTP port to its own server. It does not count for `maxclients`.
    Extra,
    /// An operator's connection at `maxclients`, or one that may still turn out to be that. It does not count either.
    Spare,
}

/// The permission to be one of `maxclients` connections. Dropping it admits another client.
pub(crate) struct ClientPermit {
    limiter: Arc<ConnectionLimiter>,
    pub(crate) kind: PermitKind,
    /// Boxed, so that other connections take less memory.
    channel_address: Option<Box<SocketAddr>>,
}

impl ClientPermit {
    /// Reserves an address for the channel of an agent at `ip`; `None` if all are in use.
    pub(crate) fn reserve_address(&mut self, ip: IpAddr) -> Option<SocketAddr> {
        Some(**self.channel_address.insert(Box::new(self.limiter.channel_ports.take(ip)?)))
    }

    /// Turns the spare permit of a channel into an ordinary one, because its client had a place on the old leader. Any
    /// stranger can claim that, so this returns false at twice the limit.
    pub(crate) fn keep_as_channel(&mut self) -> bool {
        let limiter = &self.limiter;
        if limiter.client_count() >= 2 * limiter.client_limit() {
            return false;
        }

        limiter.permits_by_kind[PermitKind::Channel as usize].fetch_add(1, Ordering::Relaxed);
        limiter.permits_by_kind[self.kind as usize].fetch_sub(1, Ordering::Relaxed);
        self.kind = PermitKind::Channel;
        true
    }

    /// Whether the connection may become the shared one of an agent. These need no login and are never closed for
    /// another client, so they get only half of the files.
    pub(crate) fn can_share(&self) -> bool {
        self.kind == PermitKind::Socket && self.limiter.shared_socket_count() < self.limiter.maxclients() / 2
    }

    /// From now on the connection needs a file, but is no client. That ends when the result is dropped.
    pub(crate) fn share(self) -> Arc<()> {
        Arc::clone(&self.limiter.shared_sockets)
    }
}

impl Drop for ClientPermit {
    fn drop(&mut self) {
        self.limiter.permits.fetch_sub(1, Ordering::Relaxed);
        self.limiter.permits_by_kind[self.kind as usize].fetch_sub(1, Ordering::Relaxed);
        self.channel_address.iter().for_each(|address| self.limiter.channel_ports.give_back(**address));
    }
}

/// Gives each connection a [`ClientPermit`].
pub(crate) struct ConnectionLimiter {
    atomics: Arc<SharedAtomics>,
    clock: Arc<Clock>,
    /// How many [`ClientPermit`]s exist.
    permits: AtomicUsize,
    permits_by_kind: [AtomicU64; 4],
    /// See [`ConnectionLimiter::wait_for_shortage_of_spares`].
    shortage_of_spares: Notify,
    /// The shared connection of each agent has a reference.
    shared_sockets: Arc<()>,
    channel_ports: ChannelPorts,
    /// `maxclients` before and after the start has reduced it.
    reduction: OnceLock<(u64, u64)>,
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
            permits_by_kind: Default::default(),
            shortage_of_spares: Notify::new(),
            shared_sockets: Arc::default(),
            channel_ports: ChannelPorts::default(),
            reduction: OnceLock::new(),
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
        (self.permit_count() as u64).saturating_sub(self.uncounted_permit_count())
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
        kind: PermitKind,
        serve: impl FnOnce(Arc<()>) -> F,
    ) {
        let replaceable = Arc::new(());
        let (is_replaceable, created) = (Arc::downgrade(&replaceable), self.clock.now());
        let task = runtime.spawn(serve(replaceable)).abort_handle();
        let mut tasks = self.replaceable.lock();
        if tasks.len() >= 2 * self.permits.load(Ordering::Relaxed) {
            tasks.retain(|task| task.is_replaceable.strong_count() > 0);
        }
        tasks.push_back(Replaceable { task, is_replaceable, created, kind });
    }

    /// `None` if there are `maxclients` connections and none can be closed for a new one.
    pub(crate) fn acquire_permit(self: &Arc<Self>, kind: PermitKind) -> Option<ClientPermit> {
        let max = self.permit_limit(kind);
        self.acquire_permit_below(max, kind).or_else(|| {
            let permit = self.acquire_permit_below(max + REPLACED_AT_ONCE, kind)?;
            let lacks_file = max < self.permit_limit(PermitKind::Channel);
            let makes_room = |closed| match closed {
                PermitKind::Socket => true,
                PermitKind::Channel => !lacks_file,
                PermitKind::Extra | PermitKind::Spare => false,
            };
            self.close_replaceable(makes_room).then_some(permit)
        })
    }

    /// For a connection that has got no other permit; `None` if all spare ones are taken.
    pub(crate) fn acquire_spare_permit(self: &Arc<Self>) -> Option<ClientPermit> {
        let permit = self.acquire_permit_below(u64::MAX, PermitKind::Spare)?;
        let count = self.count(PermitKind::Spare) as usize;
        if count >= SPARE_CONNECTIONS_MAX {
            self.displace_spare();
        }
        (count <= SPARE_CONNECTIONS_MAX).then_some(permit)
    }

    /// Returns when the caller should give up its spare permit, because none is left and it has waited longest. So
    /// silent connections cannot keep an operator out.
    pub(super) async fn wait_for_shortage_of_spares(&self) {
        self.shortage_of_spares.notified().await;
    }

    /// Ends the longest wait in [`ConnectionLimiter::wait_for_shortage_of_spares`].
    pub(super) fn displace_spare(&self) {
        self.shortage_of_spares.notify_one();
    }

    fn acquire_permit_below(self: &Arc<Self>, max: u64, kind: PermitKind) -> Option<ClientPermit> {
        let one_more = |count: usize| ((count as u64) < max).then_some(count + 1);
        self.permits.try_update(Ordering::Relaxed, Ordering::Relaxed, one_more).ok()?;
        self.permits_by_kind[kind as usize].fetch_add(1, Ordering::Relaxed);
        Some(ClientPermit { limiter: Arc::clone(self), kind, channel_address: None })
    }

    /// Closes a connection for a new one, so that strangers cannot keep others out; false if there is none. That is the
    /// connection that has waited longest for its login, or the oldest one of [`ConnectionLimiter::spawn_replaceable`].
    /// Only one whose kind `makes_room` is closed.
    fn close_replaceable(&self, makes_room: impl Fn(PermitKind) -> bool) -> bool {
        let mut tasks = self.replaceable.lock();
        while tasks.front().is_some_and(|task| task.is_replaceable.strong_count() == 0) {
            tasks.pop_front();
        }
        let oldest = tasks.iter().position(|task| task.is_replaceable.strong_count() > 0 && makes_room(task.kind));
        let created_before = oldest.map(|at| tasks[at].created.max(Millis(self.clock.now().0 - LOGIN_MS)));
        if self.close_oldest_login(created_before, makes_room) {
            return true;
        }
        let Some(oldest) = oldest.and_then(|at| tasks.remove(at)) else { return false };
        tracing::warn!(limited = true, "Closed a silent or a Sentinel connection: maxclients is reached");
        oldest.task.abort();
        true
    }

    /// Closes the oldest connection whose client has not logged in. False if there is none, or if it was not created
    /// before this time. An operator's tool first gets the time for its TLS handshake.
    fn close_oldest_login(&self, created_before: Option<Millis>, makes_room: impl Fn(PermitKind) -> bool) -> bool {
        let (mut logins, mut at) = (self.logins.lock(), 0);
        let now = self.clock.now();
        while let Some(login) = logins.get(at) {
            let stranger = login.upgrade().filter(|link| !link.session.has(SessionFlags::KILLED));
            let Some(link) = stranger.filter(|link| self.must_log_in(link)) else {
                logins.remove(at);
                continue;
            };
            let is_tool = link.writer.has_announced_operator() && now.since(link.session.created) < LOGIN_MS;
            if is_tool || !makes_room(link.permit.kind) {
                at += 1;
                continue;
            }
            if created_before.is_some_and(|created_before| link.session.created >= created_before) {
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

    /// How many more sockets `maxclients` allows.
    pub(crate) fn free_permit_count(&self) -> u64 {
        self.permit_limit(PermitKind::Socket).saturating_sub(self.permits.load(Ordering::Relaxed) as u64)
    }

    /// The start has reduced `maxclients` from `requested` to what the limit on open files allows. That does not apply
    /// to channels, until CONFIG SET changes the value.
    pub(crate) fn allow_channels_up_to(&self, requested: u32) {
        self.reduction.get_or_init(|| (requested.into(), self.maxclients()));
    }

    /// The limit for sockets and channels together.
    pub(crate) fn client_limit(&self) -> u64 {
        let maxclients = self.maxclients();
        self.reduction
            .get()
            .filter(|(_, reduced)| *reduced == maxclients)
            .map_or(maxclients, |(requested, _)| *requested)
    }

    /// A connection of this kind is admitted while there are fewer permits.
    fn permit_limit(&self, kind: PermitKind) -> u64 {
        let of_files = (self.maxclients() + self.count(PermitKind::Channel)).saturating_sub(self.shared_socket_count());
        let clients = if kind == PermitKind::Channel { self.client_limit() } else { self.client_limit().min(of_files) };
        clients + self.uncounted_permit_count()
    }

    fn uncounted_permit_count(&self) -> u64 {
        self.count(PermitKind::Extra) + self.count(PermitKind::Spare)
    }

    fn maxclients(&self) -> u64 {
        self.atomics.maxclients.load(Ordering::Relaxed)
    }

    fn count(&self, kind: PermitKind) -> u64 {
        self.permits_by_kind[kind as usize].load(Ordering::Relaxed)
    }

    fn shared_socket_count(&self) -> u64 {
        Arc::strong_count(&self.shared_sockets) as u64 - 1
    }

    /// The number of permits that the HTTP port has.
    pub(crate) fn extra_permit_count(&self) -> u64 {
        self.count(PermitKind::Extra)
    }

    /// For the HTTP port, and for a client that another node moves here in a planned failover.
    pub(crate) fn acquire_permit_beyond_limit(self: &Arc<Self>, kind: PermitKind) -> ClientPermit {
        self.acquire_permit_below(u64::MAX, kind).expect("there are fewer connections")
    }
}

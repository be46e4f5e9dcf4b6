//! What all I/O threads share: the engine and its lock, the busy handler that answers while a slow script runs, the
//! links through which messages reach their sockets, and the timer.

use super::cluster::Cluster;
use super::event_loop::EventLoop;
use super::link::{Flushed, Link};
use super::timer::Timer;
use crate::engine::{BusyHandler, Engine, SharedAtomics};
use crate::journal::{Callback, ReadCommitted, Ticket};
use crate::request::ClientId;
use crate::server_commands;
use crate::session::{Client, Registry, Session, SessionFlags};
use crate::time::{Clock, Millis};
use dashmap::DashMap;
use parking_lot::{Mutex, MutexGuard};
use std::collections::VecDeque;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;
use tokio::runtime::Handle;
use tokio::sync::Notify;
use tokio::task::AbortHandle;

/// The thread that ran a command sends its messages itself if they have at most this many receivers. Otherwise the
/// thread of each receiver sends them, a few in each round.
const MAX_DIRECT_RECEIVERS: usize = 8;

/// So many connections beyond `maxclients` may exist while older ones close to make room for them.
const REPLACED_AT_ONCE: u64 = 16;
/// At `maxclients`, the server ends an older [`Replaceable`] task rather than a login that is younger than this.
const LOGIN_MS: i64 = 2000;

/// A task of [`Shared::spawn_replaceable`].
struct Replaceable {
    task: AbortHandle,
    /// Has no strong reference if the task has ended, or must no longer be replaced.
    is_replaceable: Weak<()>,
    created: Millis,
}

/// The permission to be one of `maxclients` connections. Dropping it admits another client.
pub(super) struct ClientPermit {
    shared: Arc<Shared>,
    /// See [`Shared::acquire_extra_permit`].
    is_extra: bool,
}

impl Drop for ClientPermit {
    fn drop(&mut self) {
        self.shared.permits.fetch_sub(1, Ordering::Relaxed);
        self.shared.extra_permits.fetch_sub(self.is_extra.into(), Ordering::Relaxed);
    }
}

/// Access to the journal without the lock of the engine.
struct JournalHandle {
    /// Returns what is committed; `None` if every entry is committed at once.
    read_committed: Option<ReadCommitted>,
    /// Starts writing appended entries; `None` if the journal always does so itself.
    flush: Option<Callback>,
}

impl JournalHandle {
    fn of(engine: &Engine) -> Self {
        Self { read_committed: engine.read_committed(), flush: engine.journal_flush() }
    }
}

/// What the thread that unlocks the engine must do afterwards.
struct PendingWork {
    /// Sessions that have new output or were woken.
    ready: Vec<Arc<Session>>,
    /// Whether the journal must start writing appended entries.
    appended: bool,
}

pub(super) struct Shared {
    engine: Mutex<Engine>,
    pub(super) busy_handler: Arc<BusyHandler>,
    pub(super) clock: Arc<Clock>,
    pub(super) registry: Arc<Registry>,
    links: DashMap<ClientId, Arc<Link>, ahash::RandomState>,
    /// One for each I/O thread.
    event_loops: Vec<EventLoop>,
    pub(super) timer: Timer,
    /// Settings and counters that need no lock.
    pub(super) atomics: Arc<SharedAtomics>,
    /// Whether replies wait for the journal.
    delays_replies: AtomicBool,
    journal: Mutex<JournalHandle>,
    /// The value of [`Engine::journals_changed`] when `journal` was made.
    journals_changed: AtomicU64,
    /// Sessions to flush when the journal has committed more.
    delayed_sessions: Mutex<Vec<Arc<Session>>>,
    /// The journal notifies it when the commit position has changed.
    pub(super) on_progress: Arc<Notify>,
    next_id: AtomicU64,
    /// How many [`ClientPermit`]s exist.
    permits: AtomicUsize,
    /// Those among them that do not count for `maxclients`.
    extra_permits: AtomicU64,
    /// Connections that had to log in when they were accepted, oldest first. Some have done so since, or are closed.
    logins: Mutex<VecDeque<Weak<Link>>>,
    /// The capacity of the query buffers of all clients that must log in.
    pub(super) unauthenticated_input_bytes: AtomicUsize,
    /// See [`Shared::spawn_replaceable`]; oldest first. Some have ended.
    replaceable: Mutex<VecDeque<Replaceable>>,
    /// This node stops, and takes no new clients.
    pub(super) stopping: AtomicBool,
    /// `None` on a single server.
    pub(super) cluster: Option<Arc<Cluster>>,
}

impl Shared {
    pub(super) fn new(mut engine: Engine, threads: usize, timer: Timer, cluster: Option<Arc<Cluster>>) -> Self {
        let on_progress = Arc::new(Notify::new());
        let notify = Arc::clone(&on_progress);
        engine.set_on_progress(Arc::new(move || notify.notify_one()));
        Self {
            busy_handler: engine.busy_handler(),
            clock: engine.clock(),
            registry: engine.sessions(),
            links: DashMap::default(),
            event_loops: (0..threads).map(|_| EventLoop::default()).collect(),
            timer,
            atomics: engine.atomics(),
            delays_replies: AtomicBool::new(engine.delays_replies()),
            journal: Mutex::new(JournalHandle::of(&engine)),
            journals_changed: AtomicU64::new(engine.journals_changed()),
            delayed_sessions: Mutex::default(),
            on_progress,
            engine: Mutex::new(engine),
            next_id: AtomicU64::new(1),
            permits: AtomicUsize::new(0),
            extra_permits: AtomicU64::new(0),
            logins: Mutex::default(),
            unauthenticated_input_bytes: AtomicUsize::new(0),
            replaceable: Mutex::default(),
            stopping: AtomicBool::new(false),
            cluster,
        }
    }

    /// Locks the engine. `None` if a slow script holds the lock; shorter commands are waited for.
    pub(super) fn lock(&self) -> Option<MutexGuard<'_, Engine>> {
        if let Some(engine) = self.engine.try_lock() {
            return Some(engine);
        }
        loop {
            if self.busy_handler.is_busy() {
                return None;
            }
            if let Some(engine) = self.engine.try_lock_for(Duration::from_millis(2)) {
                return Some(engine);
            }
        }
    }

    /// Unlocks the engine after a turn of `own`, and sends the messages of that turn to other clients. With `fairly` a
    /// waiting thread gets the lock next.
    pub(super) fn unlock(&self, mut engine: MutexGuard<'_, Engine>, own: &Session, fairly: bool) {
        let work = self.take_pending_work(&mut engine);
        if fairly {
            MutexGuard::unlock_fair(engine);
        } else {
            drop(engine);
        }
        if work.appended {
            self.event_loop(own.thread).note_append(self.clock.now_us());
        }
        if !work.ready.is_empty() {
            self.flush_ready(work.ready);
        }
    }

    /// Starts writing appended entries.
    pub(super) fn flush_journal(&self) {
        if let Some(flush) = &self.journal.lock().flush {
            flush();
        }
    }

    /// Takes what must be done after unlocking the engine, and sets the timer.
    fn take_pending_work(&self, engine: &mut Engine) -> PendingWork {
        self.follow_journal_change(engine);
        if let Some(soonest) = engine.take_next_wakeup() {
            self.timer.arm(soonest, &self.clock);
        }
        PendingWork { ready: engine.take_ready(), appended: engine.take_appended() }
    }

    /// Unlocks the engine when no connection was served, and starts writing appended entries at once.
    fn unlock_and_flush(&self, mut engine: MutexGuard<'_, Engine>) {
        let work = self.take_pending_work(&mut engine);
        drop(engine);
        if work.appended {
            self.flush_journal();
        }
        self.flush_ready(work.ready);
    }

    /// Counts the memory of a connection that has grown. If all connections exceed `maxmemory-clients`, closes
    /// some of them.
    pub(super) fn limit_clients(&self, session: &Session) {
        if self.atomics.limits_clients() {
            const LARGE_BYTES: usize = 128 * 1024;
            let bytes = session.account(&self.atomics.client_bytes);
            let is_busy = self.atomics.clients_overrun() && !self.with_engine(|engine| engine.evict_clients(None));
            // While a slow script holds the engine, this thread closes a large connection that still grows.
            // One with session locks must exceed the limit alone.
            let limit_bytes = self.atomics.client_limit_bytes.load(Ordering::Relaxed) as usize;
            let bytes_max = if session.has(SessionFlags::SESSION_LOCK) { limit_bytes } else { LARGE_BYTES };
            if is_busy && bytes > bytes_max && !session.has(SessionFlags::NO_EVICT) {
                session.interrupt();
            }
        }
    }

    /// Calls `run` with the engine. Returns false, without the call, if a slow script holds the lock.
    pub(super) fn with_engine(&self, run: impl FnOnce(&mut Engine)) -> bool {
        self.lock().is_some_and(|engine| self.run_and_flush(engine, run))
    }

    /// Like [`Self::with_engine`], but also returns false if a command holds the lock for longer than most commands do.
    pub(super) fn try_with_engine(&self, run: impl FnOnce(&mut Engine)) -> bool {
        self.engine.try_lock_for(Duration::from_millis(10)).is_some_and(|engine| self.run_and_flush(engine, run))
    }

    fn run_and_flush(&self, mut engine: MutexGuard<'_, Engine>, run: impl FnOnce(&mut Engine)) -> bool {
        run(&mut engine);
        self.unlock_and_flush(engine);
        true
    }

    /// INFO and CLIENT LIST for a crash report. `None` if the engine stays locked for longer than any command should
    /// take.
    pub(super) fn crash_report(&self) -> Option<String> {
        self.engine.try_lock_for(Duration::from_millis(500)).map(|mut engine| server_commands::report(&mut engine))
    }

    /// Flushes sessions that got messages or were woken, or lets their threads do it.
    fn flush_ready(&self, mut ready: Vec<Arc<Session>>) {
        if ready.len() <= MAX_DIRECT_RECEIVERS {
            // As in Redis, a message leaves before the reply of the command that published it.
            return self.send_scheduled(&ready);
        }
        for (thread, event_loop) in self.event_loops.iter().enumerate() {
            if ready.iter().any(|session| session.thread == thread) {
                event_loop.queue_messages(ready.extract_if(.., |session| session.thread == thread));
            }
        }
    }

    /// [Sends](Self::send) the output of sessions that were taken out of a list of sessions to flush.
    pub(super) fn send_scheduled(&self, sessions: &[Arc<Session>]) {
        let mut now = None;
        for session in sessions {
            // Cleared first, so that a message which arrives during the flush schedules another one.
            session.outbox.lock().flush_scheduled = false;
            if let Some(link) = self.link(session.id) {
                self.send(&link, *now.get_or_insert_with(|| self.clock.now()));
            }
        }
    }

    /// Sends as much output as the socket accepts. Wakes the connection if it must send the rest, close, or continue
    /// after a wait.
    pub(super) fn send(&self, link: &Link, now: Millis) {
        let flushed = link.flush(self, now);
        let needs_connection = SessionFlags::KILLED | SessionFlags::CLOSE_AFTER_REPLY | SessionFlags::WOKEN;
        if flushed != Flushed::Done || link.session.has(needs_connection) {
            link.session.clear_flags(SessionFlags::WOKEN);
            link.wake();
        }
    }

    pub(super) fn event_loop(&self, thread: usize) -> &EventLoop {
        &self.event_loops[thread]
    }

    /// Uses the new journal if the engine has replaced it.
    fn follow_journal_change(&self, engine: &Engine) {
        let changed = engine.journals_changed();
        if self.journals_changed.load(Ordering::Relaxed) != changed {
            self.journals_changed.store(changed, Ordering::Relaxed);
            *self.journal.lock() = JournalHandle::of(engine);
            self.delays_replies.store(engine.delays_replies(), Ordering::Release);
            self.on_progress.notify_one();
        }
    }

    /// The greatest ticket whose output can be sent.
    pub(super) fn committed(&self) -> Ticket {
        if !self.delays_replies() {
            return Ticket::MAX;
        }
        self.journal.lock().read_committed.as_ref().map_or(Ticket::MAX, |read_committed| read_committed())
    }

    /// Lets the engine react to a new commit position, to a loss or to a failure of the journal. Returns false if the
    /// engine was locked; with `wait`, only if a slow script holds the lock.
    pub(super) fn follow_journal(&self, wait: bool) -> bool {
        let engine = if wait { self.lock() } else { self.engine.try_lock() };
        let Some(mut engine) = engine else { return false };
        if let Some(reason) = engine.journal_failure() {
            tracing::error!("The journal cannot be written: {reason}. Exiting...");
            engine.shut_down(1);
        } else {
            engine.recover_if_lost();
            if let Some(cluster) = &self.cluster {
                cluster.follow_members();
                cluster.follow_level(&mut engine);
                cluster.follow(&engine);
            }
            engine.serve_disk_waits();
            self.unlock_and_flush(engine);
        }
        true
    }

    /// Schedules a flush of `session` when the journal has committed more than `committed`.
    pub(super) fn flush_after_commit(&self, session: &Arc<Session>, committed: Ticket) {
        self.delayed_sessions.lock().push(Arc::clone(session));
        // The notification about a commit since then may have come before the session was in the list.
        if self.committed() != committed {
            self.on_progress.notify_one();
        }
    }

    /// The sessions with delayed output. The caller must pass them to [`Shared::send_scheduled`].
    pub(super) fn take_delayed_sessions(&self) -> Vec<Arc<Session>> {
        std::mem::take(&mut *self.delayed_sessions.lock())
    }

    /// Whether replies wait for the journal.
    pub(super) fn delays_replies(&self) -> bool {
        self.delays_replies.load(Ordering::Acquire)
    }

    pub(super) fn next_id(&self) -> ClientId {
        self.next_id.fetch_add(1, Ordering::Relaxed)
    }

    /// Another leader has used the lower ids.
    pub(super) fn skip_ids_below(&self, id: ClientId) {
        self.next_id.fetch_max(id, Ordering::Relaxed);
    }

    /// Removes a connection that leaves for another leader.
    pub(super) fn remove_link(&self, link: &Arc<Link>) {
        // The session may be back already, if this node leads again.
        self.registry.remove_if(&link.session.id, |_, session| Arc::ptr_eq(session, &link.session));
        self.links.remove_if(&link.session.id, |_, known| Arc::ptr_eq(known, link));
    }

    /// Adds a connection whose session is in the registry.
    pub(super) fn add(&self, link: &Arc<Link>) {
        self.links.insert(link.session.id, Arc::clone(link));
        if self.must_log_in(link) {
            let mut logins = self.logins.lock();
            if logins.len() >= 2 * self.links.len() {
                logins.retain(|link| link.strong_count() > 0);
            }
            logins.push_back(Arc::downgrade(link));
        }
    }

    /// Whether the client has not finished its TLS handshake, or needs a password that it has not sent.
    fn must_log_in(&self, link: &Link) -> bool {
        let needs_password = self.atomics.auth_required.load(Ordering::Relaxed);
        needs_password && link.session.has(SessionFlags::NOT_LOGGED_IN) || link.is_handshaking()
    }

    /// Spawns the task that serves a new client. While the task holds the value that `serve` gets, the server may end
    /// it to accept another client when `maxclients` is reached.
    pub(super) fn spawn_replaceable<F: Future<Output = ()> + Send + 'static>(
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
    pub(super) fn acquire_permit(self: &Arc<Self>) -> Option<ClientPermit> {
        let max = self.permit_limit();
        self.acquire_permit_below(max).or_else(|| {
            let permit = self.acquire_permit_below(max + REPLACED_AT_ONCE)?;
            self.close_replaceable().then_some(permit)
        })
    }

    fn acquire_permit_below(self: &Arc<Self>, max: u64) -> Option<ClientPermit> {
        let one_more = |count: usize| ((count as u64) < max).then_some(count + 1);
        self.permits.fetch_update(Ordering::Relaxed, Ordering::Relaxed, one_more).ok()?;
        Some(ClientPermit { shared: Arc::clone(self), is_extra: false })
    }

    /// Closes a connection for a new one, so that strangers cannot keep others out; false if there is none. That is the
    /// connection that has waited longest for its login, or the oldest one of [`Shared::spawn_replaceable`].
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
    pub(super) fn free_permit_count(&self) -> u64 {
        self.permit_limit().saturating_sub(self.permits.load(Ordering::Relaxed) as u64)
    }

    fn permit_limit(&self) -> u64 {
        self.atomics.maxclients.load(Ordering::Relaxed) + self.extra_permit_count()
    }

    /// The number of permits beyond `maxclients`.
    pub(super) fn extra_permit_count(&self) -> u64 {
        self.extra_permits.load(Ordering::Relaxed)
    }

    /// A permit beyond `maxclients`.
    pub(super) fn acquire_extra_permit(self: &Arc<Self>) -> ClientPermit {
        self.extra_permits.fetch_add(1, Ordering::Relaxed);
        self.permits.fetch_add(1, Ordering::Relaxed);
        ClientPermit { shared: Arc::clone(self), is_extra: true }
    }

    /// Removes a closed connection from the server.
    pub(super) fn disconnect(&self, client: &mut Client) {
        // Set first, so that the engine does not serve a blocked client whose reply would be lost.
        client.session.set_flags(SessionFlags::KILLED);
        if self.cluster.as_ref().is_some_and(|cluster| cluster.is_forwarded_by_stopping_node(&client.session)) {
            client.session.set_flags(SessionFlags::INTERRUPTED);
        }
        self.registry.remove(&client.session.id);
        self.links.remove(&client.session.id);
        // Tried in turn, because a slow script may begin or end between the two calls.
        while !self.with_engine(|engine| engine.disconnect(client)) && !self.busy_handler.disconnect(client) {}
    }

    pub(super) fn client_ids(&self) -> Vec<ClientId> {
        self.links.iter().map(|link| *link.key()).collect()
    }

    /// `None` if the connection is closed.
    pub(super) fn link(&self, id: ClientId) -> Option<Arc<Link>> {
        self.links.get(&id).map(|link| Arc::clone(&link))
    }

    /// Whether replies or messages are not sent yet to clients that can receive them.
    pub(super) fn owes_output(&self) -> bool {
        self.links.iter().any(|link| link.owes_output())
    }

    /// Whether there are connections that close as soon as their replies are sent.
    pub(super) fn sends_last_replies(&self) -> bool {
        self.links.iter().any(|link| link.session.has(SessionFlags::CLOSE_AFTER_REPLY))
    }

    /// Whether there are clients that the engine of this server does not serve, because another node leads.
    pub(super) fn forwards_clients(&self) -> bool {
        self.permits.load(Ordering::Relaxed) > self.links.len()
    }

    pub(super) fn count_input(&self, bytes: usize) {
        self.atomics.reads.fetch_add(1, Ordering::Relaxed);
        self.atomics.input_bytes.fetch_add(bytes as u64, Ordering::Relaxed);
    }

    pub(super) fn count_output(&self, bytes: usize) {
        self.atomics.writes.fetch_add(1, Ordering::Relaxed);
        self.atomics.output_bytes.fetch_add(bytes as u64, Ordering::Relaxed);
    }

    pub(super) fn proto_max_bulk_len(&self) -> usize {
        self.atomics.proto_max_bulk_len.load(Ordering::Relaxed) as usize
    }

    pub(super) fn query_buffer_limit(&self) -> usize {
        self.atomics.query_buffer_limit.load(Ordering::Relaxed) as usize
    }

    /// Logs and counts a client that is closed because of its unparsed input.
    pub(super) fn report_query_buffer_overrun(&self, session: &Session) {
        let addr = session.info.lock().addr.clone();
        tracing::warn!(limited = true, "Closing client {addr} that reached max query buffer length");
        self.atomics.query_buffer_kills.fetch_add(1, Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::Config;
    use crate::journal::Memory;
    use crate::session::ClientInfo;
    use crate::transcript::Stage;
    use std::pin::pin;
    use std::task::{Context, Waker};

    #[test]
    fn commit_before_a_delayed_session_is_listed_causes_a_notification() {
        let engine = Stage::with_journal(Config::default(), Box::new(Memory::new())).engine;
        let shared = Shared::new(engine, 1, Timer::new().expect("a descriptor"), None);
        let session = Session::new(1, 0, Millis(0), ClientInfo::default());
        let is_notified = || {
            let notified = pin!(shared.on_progress.notified());
            notified.poll(&mut Context::from_waker(Waker::noop())).is_ready()
        };
        shared.flush_after_commit(&session, shared.committed());
        assert!(!is_notified());
        shared.flush_after_commit(&session, Ticket::default());
        assert!(is_notified());
        assert_eq!(shared.take_delayed_sessions().len(), 2);
    }
}

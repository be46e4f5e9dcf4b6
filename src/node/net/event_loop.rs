//! The event loop of an I/O thread. Each round serves the connections that have input, in order of arrival, then sends
//! replies and messages, then starts writing appended entries to the journal.
//!
//! The connections are no tokio tasks. With one task for each connection, tokio would run the one woken last
//! first and could pass over others. The server would also not know when it has served all requests that arrived
//! together, and that is when it sends the replies: a reply sent at once wakes its client for that reply alone, and
//! both sides pay for one wake-up per reply.
//!
//! One thread serves the loop at a time, for a [`Shift`]. A round that blocks loses its shift (`io_thread.rs`).

use super::SharedServer;
use super::connection::Connection;
use super::link::Link;
use crate::execution::session::{Session, SessionFlags};
use crate::storage::journal::Callback;
use parking_lot::{Mutex, MutexGuard};
use std::collections::VecDeque;
use std::future::poll_fn;
use std::ops::ControlFlow;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::task::{Context, Poll, Wake, Waker};
use tokio::task::yield_now;

/// A round ends after this many connections or this time, so that expiry and new connections are not delayed, and the
/// first replies of a thousand requests do not wait for the last one.
const CONNECTIONS_PER_ROUND: usize = 64;
const ROUND_US: i64 = 1_000;
/// The longest time that a round spends on each queue of new clients.
const NEW_CLIENTS_US_MAX: i64 = 5_000;
/// A client with the password needs fewer slices than this for its login, unless it sends a long pipeline over TLS.
const LOGIN_SLICES: u32 = 4;
/// Connections served between two reads of the clock.
const CONNECTIONS_PER_CLOCK_READ: usize = 8;
/// Sessions that are sent their messages in one round.
const MESSAGE_RECEIVERS_PER_ROUND: usize = 64;
/// If more sessions than this wait for messages, they need many rounds. These rounds are shorter, because each request
/// that arrives meanwhile waits for two of them.
const MANY_RECEIVERS: usize = 1024;

/// The longest time that appended entries wait for more while every round appends some: about the duration of a sync. A
/// sync costs as much processor time as ten requests, and all entries that are there when it starts share it. With a
/// longer wait the server would have nothing to do while the disk is busy.
const MAX_APPEND_DELAY_US: i64 = 300;

/// The time for which one thread serves an event loop. Each shift ends the one before it.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Shift(u64);

/// The connections of one I/O thread that have something to do.
#[derive(Default)]
pub(crate) struct EventLoop {
    queues: Mutex<Queues>,
}

#[derive(Default)]
struct Queues {
    shift: Shift,
    /// Connections to serve, in order of arrival.
    runnable: VecDeque<Arc<RegisteredConnection>>,
    /// Connections whose client must log in, in order of arrival. In `runnable`, thousands of clients without the
    /// password could delay the renewal of a lease for seconds.
    logins: VecDeque<Arc<RegisteredConnection>>,
    /// Like `logins`, for clients that have not logged in during [`LOGIN_SLICES`]. In `logins`, thousands of them could
    /// delay a holder that reconnects until its lease ends.
    slow_logins: VecDeque<Arc<RegisteredConnection>>,
    /// Connections whose TLS handshake continues; the newest is served first. A step can take a millisecond. In
    /// `runnable`, a thousand clients that reconnect at once would delay all others for seconds.
    handshakes: Vec<Arc<RegisteredConnection>>,
    /// Connections served in this round that have output.
    replies: Vec<Arc<Link>>,
    /// Other sessions that have output.
    messages: VecDeque<Arc<Session>>,
    unwritten: UnwrittenEntries,
    /// Wakes the thread of the shift. Set while it has nothing to do.
    idle: Option<Waker>,
}

impl Queues {
    /// Adds `connection` to the queue that its flags select. They are read under the lock of the queues, so that a
    /// concurrent [`Queues::change_queue`] cannot miss the connection.
    fn push(&mut self, connection: &Arc<RegisteredConnection>) {
        // A killed connection counts for `maxclients` until it is served. So it must not wait for other new clients.
        if !connection.is_new() || connection.session.has(SessionFlags::KILLED) {
            self.runnable.push_back(Arc::clone(connection));
        } else if connection.is_handshaking.load(Ordering::Relaxed) {
            self.handshakes.push(Arc::clone(connection));
        } else if connection.login_slices.load(Ordering::Relaxed) < LOGIN_SLICES {
            self.logins.push_back(Arc::clone(connection));
        } else {
            self.slow_logins.push_back(Arc::clone(connection));
        }
    }

    /// If `connection` waits among the new clients, moves it to the queue that its flags select now.
    fn change_queue(&mut self, connection: &Arc<RegisteredConnection>) {
        if !connection.is_runnable.load(Ordering::Relaxed) {
            return;
        }
        let is_same = |other: &Arc<_>| Arc::ptr_eq(other, connection);
        if let Some(index) = self.handshakes.iter().rposition(is_same) {
            self.handshakes.remove(index);
        } else if let Some(index) = self.logins.iter().rposition(is_same) {
            self.logins.remove(index);
        } else if let Some(index) = self.slow_logins.iter().rposition(is_same) {
            self.slow_logins.remove(index);
        } else {
            return;
        }
        self.push(connection);
    }

    fn has_connections(&self) -> bool {
        self.runnable.len() + self.logins.len() + self.slow_logins.len() + self.handshakes.len() > 0
    }

    fn need_round(&self) -> bool {
        self.has_connections() || !self.messages.is_empty() || self.unwritten.since_us.is_some()
    }
}

/// Whether the journal has entries that it has not started to write.
#[derive(Default)]
struct UnwrittenEntries {
    /// When the first of them was appended; `None` if there are none.
    since_us: Option<i64>,
    /// This round has appended some.
    appended_this_round: bool,
}

impl UnwrittenEntries {
    /// Called at the end of a round. Returns whether the journal must start writing now.
    fn take_due(&mut self, now_us: i64) -> bool {
        let appended = std::mem::take(&mut self.appended_this_round);
        let due = self.since_us.is_some_and(|since_us| !appended || now_us - since_us >= MAX_APPEND_DELAY_US);
        if due {
            self.since_us = None;
        }
        due
    }
}

/// A connection in the event loop of its I/O thread. Its socket and [`Link::wake`] make it runnable.
struct RegisteredConnection {
    shared: Arc<SharedServer>,
    session: Arc<Session>,
    /// Whether it is in one of the [`Queues`].
    is_runnable: AtomicBool,
    /// Whether its client has had to log in after each of its slices.
    must_log_in: AtomicBool,
    /// Whether its TLS handshake has not finished.
    is_handshaking: AtomicBool,
    /// How many slices it has had between its handshake and its login.
    login_slices: AtomicU32,
    /// `None` once closed.
    open: Mutex<Option<OpenConnection>>,
}

struct OpenConnection {
    connection: Connection,
    /// Refers to the [`RegisteredConnection`] that contains it. Closing the connection breaks this cycle.
    waker: Waker,
}

impl Wake for RegisteredConnection {
    fn wake(self: Arc<Self>) {
        self.wake_by_ref();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        if !self.is_runnable.swap(true, Ordering::AcqRel) {
            self.event_loop().update(|queues| queues.push(self));
        } else if self.is_new() && self.session.has(SessionFlags::KILLED) {
            self.event_loop().update(|queues| queues.change_queue(self));
        }
    }
}

impl RegisteredConnection {
    fn event_loop(&self) -> &EventLoop {
        self.shared.event_loop(self.session.thread)
    }

    /// Whether the connection has not finished its handshake or its first login.
    fn is_new(&self) -> bool {
        self.is_handshaking.load(Ordering::Relaxed) || self.must_log_in.load(Ordering::Relaxed)
    }

    fn serve(self: &Arc<Self>) {
        // Cleared first, so that input which arrives from here on makes the connection runnable again.
        self.is_runnable.store(false, Ordering::Release);
        // Locked while the thread of an earlier shift serves this connection; that thread wakes it afterwards.
        let Some(mut open) = self.open.try_lock() else { return };
        let Some(OpenConnection { connection, waker }) = &mut *open else { return };
        if connection.poll(&mut Context::from_waker(waker)).is_ready() {
            return open.take().into_iter().for_each(|open| open.connection.end());
        }
        if self.is_new() {
            self.note_progress(connection.link().is_handshaking(), connection.must_log_in());
        }
    }

    /// Must be called after each slice of a new connection. The slice may have queued the connection among the
    /// handshakes or logins, although it has finished its own. There, newer handshakes could delay the connection
    /// without limit.
    fn note_progress(self: &Arc<Self>, is_handshaking: bool, must_log_in: bool) {
        self.login_slices.fetch_add(u32::from(!is_handshaking), Ordering::Relaxed);
        let has_ended_handshake = !is_handshaking && self.is_handshaking.swap(false, Ordering::Relaxed);
        let has_logged_in = !must_log_in && self.must_log_in.swap(false, Ordering::Relaxed);
        if has_ended_handshake || has_logged_in {
            self.event_loop().update(|queues| queues.change_queue(self));
        }
    }
}

/// Adds `connection` to the event loop of its I/O thread, which serves it until it is closed.
pub(super) fn register(shared: &Arc<SharedServer>, connection: Connection) {
    let link = Arc::clone(connection.link());
    let registered = Arc::new(RegisteredConnection {
        shared: Arc::clone(shared),
        session: Arc::clone(&link.session),
        is_runnable: AtomicBool::new(false),
        must_log_in: AtomicBool::new(connection.must_log_in()),
        is_handshaking: AtomicBool::new(link.is_handshaking()),
        login_slices: AtomicU32::new(0),
        open: Mutex::new(None),
    });
    let waker = Waker::from(Arc::clone(&registered));
    *registered.open.lock() = Some(OpenConnection { connection, waker: waker.clone() });
    link.set_waker(waker);
    registered.wake();
}

impl EventLoop {
    /// Changes the queues and wakes the thread of the shift if it is idle.
    fn update(&self, change: impl FnOnce(&mut Queues)) {
        let mut queues = self.queues.lock();
        change(&mut queues);
        let idle = queues.idle.take();
        drop(queues);
        if let Some(thread) = idle {
            thread.wake();
        }
    }

    /// Sends the replies of `link` at the end of this round, in which it is served.
    pub(crate) fn queue_replies(&self, link: &Arc<Link>) {
        self.queues.lock().replies.push(Arc::clone(link));
    }

    /// Sends the messages of `sessions` in this round or later ones.
    pub(crate) fn queue_messages(&self, sessions: impl Iterator<Item = Arc<Session>>) {
        self.update(|queues| queues.messages.extend(sessions));
    }

    /// Notes that this round has appended entries. The journal starts writing them after a round that appends none, or
    /// after [`MAX_APPEND_DELAY_US`].
    pub(crate) fn note_append(&self, now_us: i64) {
        let unwritten = &mut self.queues.lock().unwritten;
        unwritten.since_us.get_or_insert(now_us);
        unwritten.appended_this_round = true;
    }

    /// Notes that replies of this round wait for a ReadIndex request. One flush after the round sends it for all.
    pub(crate) fn note_read_request(&self, now_us: i64) {
        self.queues.lock().unwritten.since_us.get_or_insert(now_us);
    }

    /// Like [`EventLoop::note_append`], between two rounds. The journal of a cluster has ignored the flushes while it
    /// waited for a commit, and the clients that have just got their replies may send their next requests.
    pub(super) fn flush_after_next_requests(&self, now_us: i64) {
        self.update(|queues| queues.unwritten = UnwrittenEntries { since_us: Some(now_us), appended_this_round: true });
    }

    /// Ends the running shift, and returns the next one.
    pub(super) fn begin_shift(&self) -> Shift {
        let mut shift = Shift::default();
        self.update(|queues| {
            queues.shift.0 += 1;
            shift = queues.shift;
        });
        shift
    }

    /// Locks the queues. Breaks if `shift` has ended.
    fn queues_of(&self, shift: Shift) -> ControlFlow<(), MutexGuard<'_, Queues>> {
        let queues = self.queues.lock();
        if queues.shift == shift { ControlFlow::Continue(queues) } else { ControlFlow::Break(()) }
    }

    /// Ready when there is work for a round, or `shift` has ended. The runtime first runs its tasks and polls its
    /// sockets, so that a busy loop cannot starve them.
    pub(super) async fn wait_for_round(&self, shift: Shift) {
        let mut has_waited = false;
        poll_fn(|cx| match self.queues_of(shift) {
            ControlFlow::Continue(mut queues) if !queues.need_round() => {
                (queues.idle, has_waited) = (Some(cx.waker().clone()), true);
                Poll::Pending
            }
            _ => Poll::Ready(()),
        })
        .await;

        if !has_waited {
            yield_now().await;
        }
    }

    /// Runs one round. Breaks if `shift` has ended. The journal calls `on_hang` if the round waits for a hanging disk.
    pub(super) fn run_round(&self, shared: &SharedServer, shift: Shift, on_hang: &Callback) -> ControlFlow<()> {
        let start_us = shared.clock.now_us();
        self.serve_connections(shared, shift, start_us)?;
        self.send(shared, start_us);
        let end_us = shared.clock.now_us();
        shared.count_round(end_us - start_us);

        let mut queues = self.queues_of(shift)?;
        if queues.unwritten.take_due(end_us) {
            // While there is other work, the journal's thread waits for the disk instead of this one.
            let may_wait = !queues.need_round();
            drop(queues);
            shared.commits.flush_journal(may_wait.then_some(on_hang));
        }
        ControlFlow::Continue(())
    }

    /// Serves the connections of one round. Breaks if `shift` has ended.
    fn serve_connections(&self, shared: &SharedServer, shift: Shift, start_us: i64) -> ControlFlow<()> {
        for served in 1..=CONNECTIONS_PER_ROUND {
            let mut queues = self.queues_of(shift)?;
            if !queues.has_connections() {
                return ControlFlow::Continue(());
            }
            let Some(connection) = queues.runnable.pop_front() else { break };
            drop(queues);
            self.serve_connection(&connection, shift)?;
            // A connection that used up its time is runnable again, and its time is as long as a round.
            let used_up = connection.is_runnable.load(Ordering::Relaxed);
            if used_up || served % CONNECTIONS_PER_CLOCK_READ == 0 && shared.clock.now_us() - start_us > ROUND_US {
                break;
            }
        }
        // Each queue gets at least as much time as the one before.
        self.serve_new_clients(shared, shift, start_us, |queues| queues.slow_logins.pop_front())?;
        self.serve_new_clients(shared, shift, start_us, |queues| queues.logins.pop_front())?;
        self.serve_new_clients(shared, shift, start_us, |queues| queues.handshakes.pop())
    }

    /// Serves one connection that `next` returns, or several for as much time as the round has taken so far. With less,
    /// busy clients would keep new ones out, and closed connections would stay in the queue and count for `maxclients`.
    fn serve_new_clients(
        &self,
        shared: &SharedServer,
        shift: Shift,
        start_us: i64,
        next: impl Fn(&mut Queues) -> Option<Arc<RegisteredConnection>>,
    ) -> ControlFlow<()> {
        let mut end_us = None;
        loop {
            let Some(connection) = next(&mut self.queues.lock()) else { break };
            let end_us = *end_us.get_or_insert_with(|| {
                let now_us = shared.clock.now_us();
                now_us + (now_us - start_us).min(NEW_CLIENTS_US_MAX)
            });
            self.serve_connection(&connection, shift)?;
            if shared.clock.now_us() >= end_us {
                break;
            }
        }
        ControlFlow::Continue(())
    }

    /// Breaks if `shift` has ended meanwhile, for example because the connection has run a slow script.
    fn serve_connection(&self, connection: &Arc<RegisteredConnection>, shift: Shift) -> ControlFlow<()> {
        connection.serve();
        if self.queues_of(shift).is_continue() {
            return ControlFlow::Continue(());
        }
        // The next shift could not serve what arrived for this connection meanwhile.
        connection.wake_by_ref();
        ControlFlow::Break(())
    }

    /// Sends messages, then replies. As in Redis, a message leaves before the reply of the command that published it,
    /// unless it has many receivers.
    fn send(&self, shared: &SharedServer, round_start_us: i64) {
        let mut queues = self.queues.lock();
        let mut replies = std::mem::take(&mut queues.replies);
        let waiting = queues.messages.len();
        let mut count = match waiting {
            ..=MANY_RECEIVERS => waiting.min(MESSAGE_RECEIVERS_PER_ROUND),
            _ => replies.len().clamp(MESSAGE_RECEIVERS_PER_ROUND / 4, MESSAGE_RECEIVERS_PER_ROUND),
        };
        if count < waiting {
            // A round with a slow command counts as several, or the last receiver would wait for hundreds of them.
            let rounds = (shared.clock.now_us() - round_start_us) / ROUND_US;
            count = waiting.min(count * rounds.max(1) as usize);
        }
        let messages: Vec<Arc<Session>> = queues.messages.drain(..count).collect();
        drop(queues);
        shared.send_scheduled(&messages);
        let now = shared.clock.now();
        replies.drain(..).for_each(|link| shared.send(&link, now));
        let mut queues = self.queues.lock();
        if queues.replies.is_empty() {
            // Keeps the allocated buffer for the next round.
            queues.replies = replies;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::time::Millis;
    use crate::config::Config;
    use crate::execution::session::ClientInfo;
    use crate::node::net::timer::Timer;
    use crate::storage::journal::Memory;
    use crate::testing::transcript::Stage;
    use std::pin::pin;

    #[derive(Default)]
    struct WakeFlag(AtomicBool);

    impl Wake for WakeFlag {
        fn wake(self: Arc<Self>) {
            self.0.store(true, Ordering::Relaxed);
        }
    }

    fn new_shared() -> Arc<SharedServer> {
        let engine = Stage::with_journal(Config::default(), Box::new(Memory::new())).engine;
        Arc::new(SharedServer::new(engine, 1, Timer::new().expect("a descriptor"), None))
    }

    fn run_round(shared: &SharedServer, shift: Shift) -> ControlFlow<()> {
        shared.event_loop(0).run_round(shared, shift, &(Arc::new(|| ()) as Callback))
    }

    /// Adds a connection without a socket to the queue that these flags select.
    fn connect(shared: &Arc<SharedServer>, is_handshaking: bool, must_log_in: bool) -> Arc<RegisteredConnection> {
        let connection = Arc::new(RegisteredConnection {
            shared: Arc::clone(shared),
            session: Session::new(1, 0, Millis(0), ClientInfo::default()),
            is_runnable: AtomicBool::new(false),
            must_log_in: AtomicBool::new(must_log_in),
            is_handshaking: AtomicBool::new(is_handshaking),
            login_slices: AtomicU32::new(0),
            open: Mutex::new(None),
        });
        connection.wake_by_ref();
        connection
    }

    #[test]
    fn many_logins_do_not_delay_other_connections() {
        let shared = new_shared();
        let logins: Vec<_> = (0..1000).map(|_| connect(&shared, false, true)).collect();
        let (handshake, other) = (connect(&shared, true, true), connect(&shared, false, false));
        assert!(run_round(&shared, Shift::default()).is_continue());
        let waits = [&other, &handshake, &logins[0], &logins[1]].map(|it| it.is_runnable.load(Ordering::Relaxed));
        assert_eq!(waits, [false, false, false, true], "a round serves the oldest login, and the other queues");
        logins[999].session.interrupt();
        logins[999].wake_by_ref();
        assert!(run_round(&shared, Shift::default()).is_continue());
        assert!(!logins[999].is_runnable.load(Ordering::Relaxed), "a killed connection is served at once");
    }

    #[test]
    fn clients_that_never_log_in_do_not_delay_a_login() {
        let shared = new_shared();
        let serve_round = || assert!(run_round(&shared, Shift::default()).is_continue());
        let strangers: Vec<_> = (0..100).map(|_| connect(&shared, false, true)).collect();
        for stranger in strangers.iter().cycle().take(100 * LOGIN_SLICES as usize) {
            serve_round();
            stranger.note_progress(false, true);
            stranger.wake_by_ref();
        }
        let login = connect(&shared, false, true);
        serve_round();
        assert!(!login.is_runnable.load(Ordering::Relaxed));
        (0..100).for_each(|_| serve_round());
        assert!(strangers.iter().all(|it| !it.is_runnable.load(Ordering::Relaxed)), "each gets its slice");
    }

    #[test]
    fn many_handshakes_do_not_delay_other_connections() {
        let shared = new_shared();
        let handshakes: Vec<_> = (0..1000).map(|_| connect(&shared, true, false)).collect();
        let other = connect(&shared, false, false);
        let serve_round = || assert!(run_round(&shared, Shift::default()).is_continue());
        let waiting = || handshakes.iter().filter(|it| it.is_runnable.load(Ordering::Relaxed)).count();
        serve_round();
        assert!(!other.is_runnable.load(Ordering::Relaxed), "the first round serves it");
        assert_eq!(waiting(), 999, "and one handshake");
        handshakes[1].session.interrupt();
        handshakes[1].wake_by_ref();
        serve_round();
        assert!(!handshakes[1].is_runnable.load(Ordering::Relaxed), "a killed connection is served at once");
        (0..998).for_each(|_| serve_round());
        assert_eq!(waiting(), 0);
    }

    /// `connect` makes the connection runnable, as a slice does that reaches its limit.
    #[test]
    fn connection_changes_its_queue_after_its_handshake_or_login() {
        for (was, is, expected) in [
            ((true, true), (true, true), [0, 0, 1]),
            ((true, true), (false, true), [0, 1, 0]),
            ((true, true), (false, false), [1, 0, 0]),
            ((true, false), (false, true), [1, 0, 0]),
            ((false, true), (false, false), [1, 0, 0]),
        ] {
            let shared = new_shared();
            connect(&shared, was.0, was.1).note_progress(is.0, is.1);
            let queues = shared.event_loop(0).queues.lock();
            let lengths = [queues.runnable.len(), queues.logins.len(), queues.handshakes.len()];
            assert_eq!(lengths, expected, "from {was:?} to {is:?}");
        }
    }

    #[test]
    fn slow_round_sends_more_messages() {
        let shared = new_shared();
        let event_loop = shared.event_loop(0);
        event_loop.queue_messages((0..1000).map(|id| Session::new(id, 0, Millis(0), ClientInfo::default())));
        for (rounds, left) in [(0, 1000 - MESSAGE_RECEIVERS_PER_ROUND), (100, 0)] {
            event_loop.send(&shared, shared.clock.now_us() - rounds * ROUND_US);
            assert_eq!(event_loop.queues.lock().messages.len(), left);
        }
    }

    /// A transaction with two slow scripts begins two shifts. The first may be waiting for work at that time.
    #[test]
    fn ended_shift_stops_waiting_and_leaves_all_work_to_the_next_one() {
        let shared = new_shared();
        let event_loop = shared.event_loop(0);
        let woken = [(); 2].map(|()| Arc::new(WakeFlag::default()));
        let [first_waker, second_waker] = woken.clone().map(Waker::from);
        let first = event_loop.begin_shift();
        let mut first_wait = pin!(event_loop.wait_for_round(first));
        assert!(first_wait.as_mut().poll(&mut Context::from_waker(&first_waker)).is_pending());

        let second = event_loop.begin_shift();
        assert!(woken[0].0.load(Ordering::Relaxed), "the first thread is woken, so that it ends");
        let mut second_wait = pin!(event_loop.wait_for_round(second));
        assert!(second_wait.as_mut().poll(&mut Context::from_waker(&second_waker)).is_pending());
        assert!(first_wait.as_mut().poll(&mut Context::from_waker(&first_waker)).is_ready());

        let connection = connect(&shared, false, false);
        assert!(woken[1].0.load(Ordering::Relaxed), "new work wakes the second thread");
        assert!(run_round(&shared, first).is_break() && connection.is_runnable.load(Ordering::Relaxed));
        assert!(run_round(&shared, second).is_continue() && !connection.is_runnable.load(Ordering::Relaxed));
    }
}

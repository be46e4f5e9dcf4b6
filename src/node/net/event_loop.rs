//! The event loop of an I/O thread. Each round serves the connections that have input, in order of arrival, then sends
//! replies and messages, then starts writing appended entries to the journal.
//!
//! One task serves all connections of its thread. With one task for each connection, tokio would run the one woken last
//! first and could pass over others. The server would also not know when it has served all requests that arrived
//! together, and that is when it sends the replies: a reply sent at once wakes its client for that reply alone, and
//! both sides pay for one wake-up per reply.
//!
//! When a connection runs a slow script, its thread keeps only that connection. A new task on another thread serves all
//! others until the script has ended.

use super::connection::Connection;
use super::link::Link;
use super::threads::{move_tasks_to_spare_thread, wake_after_other_tasks};
use super::{BUSY_RETRY, SharedServer};
use crate::execution::session::{Session, SessionFlags};
use parking_lot::Mutex;
use std::cell::OnceCell;
use std::collections::VecDeque;
use std::ops::ControlFlow;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::sync::{Arc, OnceLock};
use std::task::{Context, Poll, Wake, Waker};
use std::thread::{ThreadId, current};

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

thread_local! {
    /// The event loop that this thread serves: the server and the number of the I/O thread.
    static SERVED_LOOP: OnceCell<(Arc<SharedServer>, usize)> = const { OnceCell::new() };
}

/// The connections of one I/O thread that have something to do.
#[derive(Default)]
pub(crate) struct EventLoop {
    queues: Mutex<Queues>,
    /// The number of the task that serves this loop. A slow script replaces the task.
    current_task: AtomicU32,
    /// The thread that has served this loop first, and so has allocated its data.
    first_thread: OnceLock<ThreadId>,
}

#[derive(Default)]
struct Queues {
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
    /// Wakes the task. Set while the task has nothing to do.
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
        // Locked while another thread runs a slow script of this connection; that thread wakes it afterwards.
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
    /// Changes the queues and wakes the task if it is idle.
    fn update(&self, change: impl FnOnce(&mut Queues)) {
        let mut queues = self.queues.lock();
        change(&mut queues);
        let idle = queues.idle.take();
        drop(queues);
        if let Some(task) = idle {
            task.wake();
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

    /// Returns the number of the task that must serve this loop from now on, and wakes the current one, which then
    /// ends.
    fn replace_task(&self) -> u32 {
        let task = self.current_task.fetch_add(1, Ordering::Relaxed) + 1;
        self.update(|_| ());
        task
    }

    /// Runs one round as the task with this number. Ready when another task has replaced it.
    fn run_round(&self, shared: &Arc<SharedServer>, task: u32, cx: &Context<'_>) -> Poll<()> {
        if self.current_task.load(Ordering::Relaxed) != task {
            // The wake-up may have been meant for the task that replaced this one.
            self.update(|_| ());
            return Poll::Ready(());
        }
        let start_us = shared.clock.now_us();
        if self.serve_connections(shared, task, start_us).is_break() {
            return Poll::Ready(());
        }
        self.send(shared, start_us);
        let end_us = shared.clock.now_us();
        shared.count_round(end_us - start_us);
        let mut queues = self.queues.lock();
        let write = queues.unwritten.since_us.is_some() && queues.unwritten.take_due(end_us);
        let done = !queues.has_connections() && queues.messages.is_empty() && queues.unwritten.since_us.is_none();
        // Compared under the lock, because a new task may have set its own waker.
        if done && self.current_task.load(Ordering::Relaxed) == task {
            queues.idle = Some(cx.waker().clone());
        } else {
            wake_after_other_tasks(cx.waker());
        }
        drop(queues);
        if write {
            shared.commits.flush_journal();
        }
        Poll::Pending
    }

    /// Serves the connections of one round. Breaks if another task has replaced this one.
    fn serve_connections(&self, shared: &SharedServer, task: u32, start_us: i64) -> ControlFlow<()> {
        for served in 1..=CONNECTIONS_PER_ROUND {
            let mut queues = self.queues.lock();
            if !queues.has_connections() {
                return ControlFlow::Continue(());
            }
            let Some(connection) = queues.runnable.pop_front() else { break };
            drop(queues);
            self.serve_connection(&connection, task)?;
            // A connection that used up its time is runnable again, and its time is as long as a round.
            let used_up = connection.is_runnable.load(Ordering::Relaxed);
            if used_up || served % CONNECTIONS_PER_CLOCK_READ == 0 && shared.clock.now_us() - start_us > ROUND_US {
                break;
            }
        }
        // Each queue gets at least as much time as the one before.
        self.serve_new_clients(shared, task, start_us, |queues| queues.slow_logins.pop_front())?;
        self.serve_new_clients(shared, task, start_us, |queues| queues.logins.pop_front())?;
        self.serve_new_clients(shared, task, start_us, |queues| queues.handshakes.pop())
    }

    /// Serves one connection that `next` returns, or several for as much time as the round has taken so far. With less,
    /// busy clients would keep new ones out, and closed connections would stay in the queue and count for `maxclients`.
    fn serve_new_clients(
        &self,
        shared: &SharedServer,
        task: u32,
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
            self.serve_connection(&connection, task)?;
            if shared.clock.now_us() >= end_us {
                break;
            }
        }
        ControlFlow::Continue(())
    }

    /// Breaks if the connection has run a slow script, so that another task serves this loop.
    fn serve_connection(&self, connection: &Arc<RegisteredConnection>, task: u32) -> ControlFlow<()> {
        connection.serve();
        if self.current_task.load(Ordering::Relaxed) == task {
            return ControlFlow::Continue(());
        }
        // The new task could not serve what arrived for this connection meanwhile.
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

/// Serves the connections of `thread` as the task with this number, until another task replaces it. The first task has
/// number 0.
pub(crate) async fn serve(shared: Arc<SharedServer>, thread: usize, task: u32) {
    let event_loop = shared.event_loop(thread);
    event_loop.first_thread.get_or_init(|| current().id());
    let rounds = std::future::poll_fn(|cx| {
        SERVED_LOOP.with(|served| {
            served.get_or_init(|| (Arc::clone(&shared), thread));
        });
        event_loop.run_round(&shared, task, cx)
    });
    // Without tokio's budget, because a round has its own limits.
    tokio::task::unconstrained(rounds).await;
}

/// Moves all other connections of this thread to a new thread; a slow script calls this. Returns when the new thread
/// has taken them.
pub(crate) fn hand_over_connections() {
    let Some((shared, thread)) = SERVED_LOOP.with(|served| served.get().cloned()) else { return };
    let task = shared.event_loop(thread).replace_task();
    if !move_tasks_to_spare_thread() {
        tracing::warn!("No thread took over the connections while a slow script runs");
    }
    tokio::spawn(serve(Arc::clone(&shared), thread, task));
    tokio::spawn(return_to_first_thread(shared, thread, task));
}

/// Moves the loop back to its first thread once the slow script has ended. The allocator lets no other thread reuse the
/// pages of the data, so the server would otherwise need its memory a second time when new values replace them.
async fn return_to_first_thread(shared: Arc<SharedServer>, thread: usize, task: u32) {
    /// The first thread may not be idle yet, and tokio may choose another spare thread.
    const ATTEMPTS_MAX: usize = 32;
    let event_loop = shared.event_loop(thread);
    let mut attempts = 0;
    loop {
        tokio::time::sleep(BUSY_RETRY).await;
        // A later slow script starts a task of its own for this.
        let is_replaced = event_loop.current_task.load(Ordering::Relaxed) != task;
        if is_replaced || event_loop.first_thread.get() == Some(&current().id()) || attempts == ATTEMPTS_MAX {
            return;
        }
        if !shared.busy_handler.is_busy() {
            attempts += 1;
            move_tasks_to_spare_thread();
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
        let mut serving = pin!(serve(Arc::clone(&shared), 0, 0));
        assert!(serving.as_mut().poll(&mut Context::from_waker(Waker::noop())).is_pending());
        let waits = [&other, &handshake, &logins[0], &logins[1]].map(|it| it.is_runnable.load(Ordering::Relaxed));
        assert_eq!(waits, [false, false, false, true], "a round serves the oldest login, and the other queues");
        logins[999].session.interrupt();
        logins[999].wake_by_ref();
        assert!(serving.as_mut().poll(&mut Context::from_waker(Waker::noop())).is_pending());
        assert!(!logins[999].is_runnable.load(Ordering::Relaxed), "a killed connection is served at once");
    }

    #[test]
    fn clients_that_never_log_in_do_not_delay_a_login() {
        let shared = new_shared();
        let mut serving = pin!(serve(Arc::clone(&shared), 0, 0));
        let mut serve_round = || assert!(serving.as_mut().poll(&mut Context::from_waker(Waker::noop())).is_pending());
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
        let mut serving = pin!(serve(Arc::clone(&shared), 0, 0));
        let mut serve_round = || assert!(serving.as_mut().poll(&mut Context::from_waker(Waker::noop())).is_pending());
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

    /// A transaction with two slow scripts starts two tasks. The first may be in the middle of a round at that time.
    #[test]
    fn replaced_task_wakes_the_next_one_and_ends() {
        let shared = new_shared();
        let event_loop = shared.event_loop(0);
        let woken = [(); 2].map(|()| Arc::new(WakeFlag::default()));
        let [first_waker, second_waker] = woken.clone().map(Waker::from);
        let mut first = pin!(serve(Arc::clone(&shared), 0, 0));
        assert!(first.as_mut().poll(&mut Context::from_waker(&first_waker)).is_pending());
        let mut second = pin!(serve(Arc::clone(&shared), 0, event_loop.replace_task()));
        assert!(woken[0].0.load(Ordering::Relaxed), "the first task is woken, so that it ends");
        assert!(second.as_mut().poll(&mut Context::from_waker(&second_waker)).is_pending());
        assert!(first.as_mut().poll(&mut Context::from_waker(&first_waker)).is_ready());
        assert!(woken[1].0.swap(false, Ordering::Relaxed), "the first task wakes the second");
        assert!(second.as_mut().poll(&mut Context::from_waker(&second_waker)).is_pending());
        event_loop.queue_messages(std::iter::empty());
        assert!(woken[1].0.load(Ordering::Relaxed), "new work wakes the second task");
    }
}

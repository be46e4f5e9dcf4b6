//! The task of one client: moves bytes between its socket, its [`ClientRelay`] and its link, and opens links as needed.

use super::Agent;
use super::idle::BatchWait;
use super::nodes::{LATE_MS, Stage, View};
use super::route::Route;
use crate::agent_protocol::Buffer;
use crate::agent_protocol::control::ConnectionId;
use crate::agent_protocol::frame::CloseReason;
use crate::agent_protocol::newcomer::MAXCLIENTS_REACHED;
use crate::agent_protocol::relay::{ClientRelay, Phase, Timeouts};
use crate::base::limits::AGENT_SILENCE_MS;
use crate::base::time::Millis;
use crate::execution::planned_failover::timeline::duration;
use crate::node::net::endpoint::Stream;
use crate::node::net::silence::SilenceWatch;
use crate::node::net::stream::{has_left, is_unreachable, poll_read_with};
use rand::TryRng;
use rand::rngs::SysRng;
use std::future::poll_fn;
use std::io;
use std::os::fd::AsFd;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWrite, AsyncWriteExt, BufReader};
use tokio::select;
use tokio::sync::watch;
use tokio::task::coop::has_budget_remaining;
use tokio::time::{Sleep, sleep, timeout};

/// The pause after an attempt that has not led to a working link.
const RETRY_PAUSE: Duration = Duration::from_millis(50);
/// How long a client may take to close its side. A close with unread input could destroy its last reply.
pub(super) const LINGER: Duration = Duration::from_millis(100);
/// How long a closing connection refuses the requests of a client that never pauses.
const LATECOMERS_TIME_MAX: Duration = Duration::from_secs(2);

const NEEDS_PASSWORD: &[u8] =
    b"-DENIED This agent serves other machines only if the servers need a password, and they need none\r\n";

type Connecting = Pin<Box<dyn Future<Output = io::Result<Connected>> + Send>>;

/// The result of a connection to a node.
enum Connected {
    Ready(Box<dyn Stream>),
    /// The client is on another machine, and the server would serve it without a password.
    WithoutPassword,
    /// The server has reached `maxclients`.
    Full,
}

enum LinkSocket {
    None,
    Connecting(Connecting),
    Open { stream: Box<dyn Stream>, is_shut_down: bool },
}

/// The socket of a client.
pub(super) trait ClientStream: Stream + AsFd {}

impl<S: Stream + AsFd> ClientStream for S {}

struct Connection {
    agent: Arc<Agent>,
    client: Box<dyn ClientStream>,
    /// For a client on another machine: its watch, and the time of the next check.
    remote: Option<Box<(SilenceWatch, Pin<Box<Sleep>>)>>,
    relay: ClientRelay,
    link: LinkSocket,
    /// Set while an idle client waits for a link, or attaches it.
    batch_wait: Option<BatchWait>,
    /// Where `link` goes.
    route: Option<Route>,
    /// The last attempt on `route` has not served.
    has_failed: bool,
    /// The node of the open link is abandoned. Its frames that have arrived are still read.
    is_abandoned: bool,
    /// Whether the metrics count it as one that is only forwarded.
    is_unprotected: bool,
    timer: Option<(Millis, Pin<Box<Sleep>>)>,
}

/// Starts the task for a new client. It has a `watch` if it is on another machine.
pub(super) fn start(agent: &Arc<Agent>, client: Box<dyn ClientStream>, watch: Option<SilenceWatch>) -> io::Result<()> {
    let mut id = ConnectionId([0; 16]);
    SysRng.try_fill_bytes(&mut id.0).map_err(|error| io::Error::other(error.to_string()))?;
    let timeouts = Timeouts {
        request_ms: agent.options.request_timeout.as_millis() as i64,
        connection_ms: agent.options.connection_timeout.as_millis() as i64,
    };
    let mut relay = ClientRelay::new(id, timeouts, crate::node::server::may_write, agent.clock.now());
    relay.restores_subscriptions = agent.options.restores_subscriptions;
    relay.share_seen_libraries(&agent.libraries);
    let connection = Box::new(Connection {
        agent: Arc::clone(agent),
        client,
        remote: watch.map(|watch| Box::new((watch, Box::pin(sleep(Duration::ZERO))))),
        relay,
        link: LinkSocket::None,
        batch_wait: None,
        route: None,
        has_failed: false,
        is_abandoned: false,
        is_unprotected: false,
        timer: None,
    });
    tokio::spawn(connection.serve(agent.nodes.view.subscribe()));
    Ok(())
}

impl Connection {
    async fn serve(mut self: Box<Self>, mut view: watch::Receiver<View>) {
        self.agent.metrics.connections.inc();
        let reason = loop {
            self.follow(&view.borrow_and_update());
            select! {
                biased;
                _ = view.changed() => {}
                reason = poll_fn(|cx| self.poll(cx)) => break reason,
            }
        };
        (self.link, self.batch_wait) = (LinkSocket::None, None);
        if matches!(reason, CloseReason::NoLeader | CloseReason::Server) {
            self.agent.link_check.doubt.notify_one();
        }
        self.agent.metrics.count_close(reason, self.is_unprotected);
        // The client may have left.
        let _ = Box::pin(self.close()).await;
    }

    async fn close(&mut self) -> io::Result<()> {
        timeout(self.agent.options.connection_timeout, self.client.write_all(&self.relay.to_client)).await??;
        if let Ok(refused) = timeout(LATECOMERS_TIME_MAX, self.refuse_latecomers()).await {
            refused?;
        }

        self.client.shutdown().await?;
        timeout(LINGER, tokio::io::copy(&mut self.client, &mut tokio::io::sink())).await?.map(drop)
    }

    /// Ends when the client pauses, because it is then unlikely to send a request before it notices the close.
    async fn refuse_latecomers(&mut self) -> io::Result<()> {
        while self.relay.expects_latecomers() {
            self.relay.to_client.clear();
            let now = self.agent.clock.now();
            let read = poll_fn(|cx| poll_read(&mut self.client, cx, |bytes| self.relay.refuse_latecomers(bytes, now)));
            let Ok(read) = timeout(LINGER, read).await else { break };
            read?;
            self.client.write_all(&self.relay.to_client).await?;
        }
        Ok(())
    }

    /// Applies the decisions about the nodes.
    fn follow(&mut self, view: &View) {
        let now = self.agent.clock.now();
        match view.stage {
            Stage::Serving => {}
            Stage::Draining => self.agent.drained.lock().extend(self.relay.drain(now).then_some(self.relay.id.0)),
            Stage::Closing => self.relay.end(CloseReason::Stop, now),
            Stage::Exiting => self.relay.give_up_without_leader(now),
        }
        let Some(route) = &self.route else { return };
        self.is_abandoned = view.abandoned.iter().any(|(node, _)| *node == route.node);
        let has_better = view.best.as_ref().is_some_and(|best| best != route);
        // An earlier leader ends idle links itself, when they delay no other client.
        let ends_soon = self.relay.leader().is_some_and(|it| (1..view.term).contains(&it.term))
            && self.relay.phase() == Phase::Serving
            && self.relay.is_idle();
        match &self.link {
            LinkSocket::Open { .. } => self.relay.prefer_other_node(has_better && !ends_soon, now),
            _ if has_better || self.is_abandoned => self.link = LinkSocket::None,
            _ => {}
        }
    }

    /// Ready when the connection must close.
    fn poll(&mut self, cx: &mut Context<'_>) -> Poll<CloseReason> {
        loop {
            let now = self.agent.clock.now();
            self.relay.share_stamp(*self.agent.stamp.lock());
            // In this order, one pass takes a request to the server, or a reply to the client.
            let steps = [
                self.poll_client_input(cx, now),
                self.poll_link(cx, now),
                self.poll_client_output(cx, now),
                self.poll_timer(cx, now),
                self.poll_silence(cx, now),
            ];
            self.report();
            match self.relay.phase() {
                Phase::Closed(reason) => return Poll::Ready(reason),
                _ if steps.iter().all(Poll::is_pending) => return Poll::Pending,
                _ => {}
            }
        }
    }

    fn poll_client_input(&mut self, cx: &mut Context<'_>, now: Millis) -> Poll<()> {
        if !self.relay.wants_client_input() {
            return Poll::Pending;
        }
        let read = ready!(poll_read(&mut self.client, cx, |bytes| self.relay.receive_from_client(bytes, now)));
        read.unwrap_or_else(|error| self.lose_client(&error, now));
        Poll::Ready(())
    }

    fn poll_client_output(&mut self, cx: &mut Context<'_>, now: Millis) -> Poll<()> {
        let written = ready!(poll_write(&mut self.client, cx, &mut self.relay.to_client));
        written.unwrap_or_else(|error| self.lose_client(&error, now));
        Poll::Ready(())
    }

    fn poll_silence(&mut self, cx: &mut Context<'_>, now: Millis) -> Poll<()> {
        let Some((watch, timer)) = self.remote.as_deref_mut() else { return Poll::Pending };
        ready!(timer.as_mut().poll(cx));

        let checked = watch.check(&self.client);
        timer.set(sleep(*checked.as_ref().unwrap_or(&Duration::MAX)));
        if let Err(error) = checked {
            self.lose_client(&error, now);
        }
        Poll::Ready(())
    }

    fn lose_client(&mut self, error: &io::Error, now: Millis) {
        if is_unreachable(error) {
            tracing::warn!(limited = true, "Closed the connection of a client whose machine has stopped answering");
        }

        // After lost packets, the client may still work under its session locks.
        if has_left(error) { self.relay.end(CloseReason::Client, now) } else { self.relay.abort() }
    }

    /// Resets the shared connection if it loses packets, and may still deliver a request whose client has left. The
    /// other clients continue as after a crash, so a stall of the server must not cause this.
    fn discard_lost_request(&self, now: Millis) {
        let is_late = || self.relay.waiting_since().is_some_and(|since| now.since(since) >= LATE_MS);
        if self.relay.phase() != Phase::Serving || !is_late() {
            return;
        }
        let Some(Route { node, socket, shared: Some(shared), .. }) = &self.route else { return };

        // The checks begin before the client leaves, so that the reset comes before its next request.
        shared.check_acknowledgements(now);
        if !self.relay.has_client_left() {
            return;
        }

        let Some(time) = shared.unacknowledged_for(now) else { return };
        if self.is_abandoned || time >= self.agent.nodes.patience(*node).max(duration(AGENT_SILENCE_MS)) {
            tracing::warn!(
                limited = true,
                "Reset the connection to {socket}, because it loses packets and a client has given up a request on it"
            );
            shared.abort();
        }
    }

    fn poll_link(&mut self, cx: &mut Context<'_>, now: Millis) -> Poll<()> {
        self.discard_lost_request(now);
        match (&mut self.link, self.relay.phase()) {
            (_, Phase::Closed(_)) => {}
            (LinkSocket::None, _) if !self.relay.wants_link() => return Poll::Pending,
            (LinkSocket::None, _) => {
                ready!(self.poll_batch(cx, now));
                let Some(route) = self.agent.nodes.best() else { return Poll::Pending };
                let pauses = std::mem::replace(&mut self.has_failed, true) && self.route.as_ref() == Some(&route);
                (self.route, self.is_abandoned) = (Some(route.clone()), false);
                let connecting = connect(Arc::clone(&self.agent), route, pauses, self.password_check());
                self.link = LinkSocket::Connecting(Box::pin(connecting));
            }
            (LinkSocket::Connecting(connecting), _) => match ready!(connecting.as_mut().poll(cx)) {
                Ok(Connected::Ready(stream)) => {
                    self.link = LinkSocket::Open { stream, is_shut_down: false };
                    self.relay.link_opened();
                }
                Ok(Connected::WithoutPassword) => self.relay.refuse(NEEDS_PASSWORD),
                Ok(Connected::Full) => {
                    self.relay.note_full_server(now);
                    self.drop_link();
                }
                Err(error) => {
                    self.log_failure(&error);
                    self.drop_link();
                }
            },
            (LinkSocket::Open { .. }, Phase::Detached) => self.drop_link(),
            (LinkSocket::Open { stream, is_shut_down }, phase) => {
                if phase != Phase::Attaching && self.has_failed {
                    (self.has_failed, self.batch_wait) = (false, None);
                }
                let written = match poll_write(stream, cx, &mut self.relay.to_link) {
                    Poll::Ready(Err(error)) if !has_left(&error) => {
                        // A later write could succeed, and the server would not notice the gap.
                        self.lose_link(&error, now);
                        return Poll::Ready(());
                    }
                    // A closed link is read to its end: the server may have said why it closes.
                    written => written.map(drop),
                };
                if self.relay.is_link_finished() && self.relay.to_link.is_empty() && !*is_shut_down {
                    *is_shut_down = Pin::new(&mut *stream).poll_shutdown(cx).is_ready();
                }
                if !self.relay.wants_link_input() {
                    return written;
                }
                match poll_read(stream, cx, |bytes| self.relay.receive_from_link(bytes, now)) {
                    Poll::Pending if self.is_abandoned && has_budget_remaining() => self.abandon_link(now),
                    Poll::Pending => return written,
                    Poll::Ready(read) => read.unwrap_or_else(|error| self.lose_link(&error, now)),
                }
                if phase == Phase::Attaching && self.relay.phase() == Phase::Serving {
                    self.check_cluster(now);
                }
            }
        }
        Poll::Ready(())
    }

    /// The request that finds out whether the server needs a password, if the client needs that check. The server sees
    /// only the address of the agent, so neither `protected-mode` nor a firewall keeps a stranger out.
    fn password_check(&self) -> Option<&'static [u8]> {
        // At `maxclients`, the first request decides whether a link is admitted. A session that continues after a
        // planned failover has passed the check.
        let request: &[u8] = if self.relay.needs_spare_connection() { b"INFO nodes\r\n" } else { b"PING\r\n" };
        (self.remote.is_some() && self.relay.handover().is_none()).then_some(request)
    }

    /// Pending while an idle client waits for its batch.
    fn poll_batch(&mut self, cx: &mut Context<'_>, now: Millis) -> Poll<()> {
        if self.awaits_batch() {
            self.relay.restart_wait(now);
        }
        if !self.agent.nodes.has_best() || !self.relay.is_idle() {
            self.batch_wait = None;
            return Poll::Ready(());
        }

        self.batch_wait.get_or_insert_with(|| BatchWait::new(&self.agent)).poll(cx)
    }

    /// A node serves meanwhile, so this time does not count for `--connection-timeout`.
    fn awaits_batch(&self) -> bool {
        matches!(self.batch_wait, Some(BatchWait::Waiting(_)))
    }

    /// A socket of its own may have reached another server than the probe. No request has been written to it yet.
    fn check_cluster(&mut self, now: Millis) {
        // During a slow script, a server does not say who it is.
        if let Some(leader) = self.relay.leader().filter(|leader| leader.run != 0)
            && let Err(error) = self.agent.nodes.check_cluster(&leader)
        {
            self.lose_link(&error, now);
        }
    }

    fn abandon_link(&mut self, now: Millis) {
        let node = self.route.as_ref().map(|route| route.node);
        let silence = self.agent.nodes.view.borrow().abandoned.iter().copied().find(|(key, _)| Some(*key) == node);
        self.lose_link(&io::Error::other("the node is silent"), silence.map_or(now, |(_, since)| since));
    }

    fn lose_link(&mut self, error: &io::Error, since: Millis) {
        // A server closes links for ordinary reasons. The probes report one that has ended.
        if error.kind() != io::ErrorKind::UnexpectedEof && !self.relay.is_link_finished() {
            self.log_failure(error);
        }
        self.relay.link_lost(since);
    }

    fn log_failure(&self, error: &io::Error) {
        self.route.iter().for_each(|route| self.agent.note_link_failure(route, error));
    }

    fn drop_link(&mut self) {
        if self.has_failed {
            self.agent.link_check.doubt.notify_one();
        }
        self.link = LinkSocket::None;
        self.agent.nodes.doubt.notify_waiters();
    }

    /// One timer serves the deadline of the relay and the check for late replies. A request does not move it.
    fn poll_timer(&mut self, cx: &mut Context<'_>, now: Millis) -> Poll<()> {
        if self.awaits_batch() {
            return Poll::Pending;
        }

        let late_at = self.relay.waiting_since().map(|since| Millis(since.0 + LATE_MS));
        let check_at = late_at.map(|at| if at > now { at } else { Millis(now.0 + LATE_MS) });
        if let Some(due) = self.relay.deadline().into_iter().chain(check_at).min()
            && self.timer.as_ref().is_none_or(|(at, _)| due < *at)
        {
            self.timer = Some((due, Box::pin(self.agent.sleep_until(due))));
        }
        let Some((_, timer)) = &mut self.timer else { return Poll::Pending };
        ready!(timer.as_mut().poll(cx));
        self.timer = None;
        if late_at.is_some_and(|at| at <= now) {
            self.agent.nodes.doubt.notify_waiters();
        }
        self.relay.check_time(now);
        Poll::Ready(())
    }

    fn report(&mut self) {
        let report = std::mem::take(&mut self.relay.report);
        self.agent.metrics.count(&report);
        if report.has_leader_resigned
            && let Some(leader) = self.relay.leader()
        {
            self.agent.nodes.note_resignation(leader, self.agent.clock.now());
        }
        if let Some(members) = report.members {
            self.agent.learn_members(members);
        }
        if self.relay.phase() == Phase::Forwarding && !std::mem::replace(&mut self.is_unprotected, true) {
            self.agent.metrics.unprotected_connections.inc();
        }
    }
}

/// Connects to a node, and sends it the request of [`Connection::password_check`].
async fn connect(agent: Arc<Agent>, route: Route, pauses: bool, check: Option<&[u8]>) -> io::Result<Connected> {
    const REPLY_BYTES_MAX: u64 = 1024;
    if pauses {
        sleep(RETRY_PAUSE).await;
    }
    let mut server = agent.connect(&route).await?;
    let Some(check) = check else { return Ok(Connected::Ready(server)) };

    server.write_all(check).await?;
    server.flush().await?;
    let mut reply = String::new();
    BufReader::new((&mut server).take(REPLY_BYTES_MAX)).read_line(&mut reply).await?;

    let is_served = reply.starts_with(['+', '$']) || reply.starts_with("-NOPERM") || reply.starts_with("-DENIED");
    if is_served {
        tracing::warn!(limited = true, "Refused a client of another machine, because the servers need no password");
        Ok(Connected::WithoutPassword)
    } else if reply.starts_with("-NOAUTH") {
        Ok(Connected::Ready(server))
    } else if reply.as_bytes() == MAXCLIENTS_REACHED {
        Ok(Connected::Full)
    } else {
        Err(io::Error::other(reply))
    }
}

/// Reads once. The end of the input is an error.
fn poll_read(stream: &mut impl Stream, cx: &mut Context<'_>, take: impl FnOnce(&[u8])) -> Poll<io::Result<()>> {
    Poll::Ready(ready!(poll_read_with(stream, cx, take))?.ok_or_else(|| io::ErrorKind::UnexpectedEof.into()))
}

/// Writes once. Pending if there is no output. An error discards all output.
pub(crate) fn poll_write(stream: &mut impl Stream, cx: &mut Context<'_>, output: &mut Buffer) -> Poll<io::Result<()>> {
    if output.is_empty() {
        // TLS may have kept some bytes. The next read reports an error, too.
        let _ = Pin::new(stream).poll_flush(cx);
        return Poll::Pending;
    }
    let written = ready!(Pin::new(stream).poll_write(cx, output));
    output.advance(*written.as_ref().unwrap_or(&output.len()));
    Poll::Ready(written.map(drop))
}

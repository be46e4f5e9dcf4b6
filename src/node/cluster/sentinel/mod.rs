//! The Sentinel port: each node tells clients which node leads, as Redis Sentinel does. Administrators send their
//! requests to this port, too (`operations.rs`).
//!
//! Clients must find a leader that serves them, or none. So a node names a leader only after that one has committed an
//! entry of its own term, and a question for the leader waits up to 800 ms for one.

mod access;
mod health;
mod requests;
mod view;

pub(super) use access::lists_replicas;
pub(super) use health::silent_nodes;
pub(super) use requests::NO_SUCH_MASTER;
pub(super) use view::NamedLeader;

use super::Cluster;
use super::forwarding::{Stream, open};
use super::operations::encode_error;
use super::planned_failover::Watcher;
use crate::base::limits::{LOGIN_OUTPUT_BYTES_MAX, SENTINEL_ARGUMENT_BYTES_MAX, SENTINEL_ARGUMENTS_MAX};
use crate::config::{Config, SentinelPort};
use crate::execution::engine::Flow;
use crate::execution::session::{Client, Session};
use crate::node::net::SharedServer;
use crate::node::net::dispatcher::{Dispatcher, NewClient};
use crate::node::net::stream::NewSocket;
use crate::protocol::resp::{Limits, Parsed, Parser};
use crate::storage::journal::NodeId;
use crate::storage::replication::NodeHandle;
use access::asks_for_leader;
use health::{DownNodes, Health};
use requests::Subscriber;
use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt, BufReader, join};
use tokio::select;
use tokio::task::yield_now;
use tokio::time::{MissedTickBehavior, interval, sleep, timeout};
use view::{Event, Options, View};

/// How long the leader waits before it names itself. go-redis asks all nodes at once and stays connected to the one
/// that replies first. If that is the leader, go-redis needs three seconds to ask another node after the leader's loss.
const OWN_NAME_DELAY: Duration = Duration::from_millis(20);

/// How often a subscriber learns of followers that have failed or returned.
const HEALTH_INTERVAL: Duration = Duration::from_secs(1);

/// The reader of an open socket needs a buffer that is larger than a TLS record.
const TLS_READ_BYTES: usize = 64 * 1024;

/// What all clients of the Sentinel port share.
pub(super) struct Sentinel {
    pub(super) options: Options,
    pub(super) port: SentinelPort,
    /// `sentinel-open-lookup`.
    is_lookup_open: bool,
    health: tokio::sync::Mutex<Health>,
}

impl Sentinel {
    pub(super) fn new(config: &Config) -> Self {
        Self {
            options: Options::new(config),
            port: SentinelPort::of(config),
            is_lookup_open: config.is_sentinel_lookup_open(),
            health: tokio::sync::Mutex::default(),
        }
    }
}

/// Serves a client of the Sentinel port. If its socket is open already, `input` has what was read from it.
pub(crate) async fn serve(
    client: NewClient,
    input: Vec<u8>,
    dispatcher: Arc<Dispatcher>,
    cluster: Arc<Cluster>,
    _replaceable: Arc<()>,
) {
    let NewClient { permit, info, flags, socket } = client;
    let addr = info.addr.clone();
    let shared = &dispatcher.shared;
    let session = Session::new(shared.next_id(), 0, shared.clock.now(), info);
    session.set_flags(flags);
    let watcher = cluster.planned.switching_clients.watcher(session.id, &addr);
    let client = Client::new(session, !shared.atomics.auth_required.load(Ordering::Relaxed));
    let served = async {
        let client = Subscriber::new(client, cluster.sentinel.is_lookup_open);
        let NewSocket::Open(reader, writer) = socket else {
            let stream = open(socket, shared.session_timeout()).await?;
            return serve_requests(stream, client, watcher, &cluster, shared).await;
        };

        writer.close_after_silence(shared.session_timeout())?;
        let reader = input.as_slice().chain(BufReader::with_capacity(TLS_READ_BYTES, reader));
        serve_requests(join(reader, &writer), client, watcher, &cluster, shared).await
    };
    if let Err(error) = served.await {
        tracing::debug!("Lost the Sentinel connection from {addr}: {error}");
    }
    drop(permit);
}

async fn serve_requests(
    mut stream: impl Stream,
    mut client: Subscriber,
    mut watcher: Watcher<'_>,
    cluster: &Arc<Cluster>,
    shared: &Arc<SharedServer>,
) -> io::Result<()> {
    let mut named = cluster.leader.named.subscribe();
    let mut last = *named.borrow_and_update();
    let mut closes = cluster.planned.closes_clients.subscribe();
    let (mut parser, mut input, mut buffer) = (Parser::new(), Vec::new(), [0; 1024]);
    let mut bytes_without_login = 0;
    let (mut health_checks, mut last_down) = (interval(HEALTH_INTERVAL), None);
    health_checks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        let mut reply = Vec::new();
        select! {
            count = stream.read(&mut buffer) => match count? {
                0 => return Ok(()),
                count => input.extend_from_slice(&buffer[..count]),
            },
            _ = async { closes.wait_for(|closes| *closes).await.is_ok() } => return Ok(()),
            _ = health_checks.tick(), if client.follows_health() => {
                client.announce(&cluster.health_events(shared, &mut last_down).await, &mut reply);
            }
            // This ends only with the server.
            _ = named.changed() => {
                let leader = *named.borrow_and_update();
                if leader.is_current {
                    if let (Some(old), Some(new)) = (cluster.address(last.node), cluster.address(leader.node))
                        && last.node != leader.node
                    {
                        client.announce(&cluster.view().switch_events(&old, &new), &mut reply);
                    }
                    last = leader;
                }
            }
        }
        let mut used = 0;
        loop {
            match parser.parse(&input[used..], &limits(&client)) {
                Ok(Parsed::Incomplete) => break,
                Ok(Parsed::Empty { consumed }) => used += consumed,
                Ok(Parsed::Request { consumed }) => {
                    let source = parser.source(&input[used..]);
                    let argv: Vec<&[u8]> = parser.args().iter().map(|at| &source[at.clone()]).collect();
                    let (is_allowed, start) = (client.may_send(&argv), reply.len());
                    if is_allowed {
                        watcher.note_request(&argv);
                    }
                    if answer(&argv, &mut client, cluster, shared, &mut reply).await == Flow::Close {
                        return stream.write_all(&reply).await;
                    }
                    // Lookups do not count, because some clients repeat them each second on one connection.
                    bytes_without_login += if is_allowed { 0 } else { reply.len() - start };
                    used += consumed;
                }
                Err(error) => return stream.write_all(&[b"-", &*error.wire_text(), b"\r\n"].concat()).await,
            }
        }
        input.drain(..used);
        stream.write_all(&reply).await?;
        stream.flush().await?;
        if bytes_without_login > LOGIN_OUTPUT_BYTES_MAX && !client.is_authenticated() {
            return Ok(());
        }
        // Otherwise this client could send thousands of requests before others are served.
        yield_now().await;
    }
}

/// Appends the reply to one request, once this node knows what the reply needs.
async fn answer(
    argv: &[&[u8]],
    client: &mut Subscriber,
    cluster: &Arc<Cluster>,
    shared: &Arc<SharedServer>,
    reply: &mut Vec<u8>,
) -> Flow {
    if let Some(operation) = client.operation(argv, &shared.busy_handler) {
        match operation {
            Ok(operation) => reply.extend(operation.run(argv, cluster, shared).await),
            Err(error) => reply.extend(encode_error(&error)),
        }
        return Flow::Next;
    }
    if client.may_send(argv) && asks_for_leader(argv) {
        cluster.wait_for_leader().await;
    }
    let needs_health = client.may_send(argv) && access::lists_nodes(argv);
    let down = if needs_health { cluster.down_nodes(shared).await } else { DownNodes::new() };
    client.execute(argv, || View { down: down.clone(), ..cluster.view() }, &shared.busy_handler, reply)
}

fn limits(client: &Subscriber) -> Limits {
    let authenticated = client.is_authenticated();
    Limits {
        max_multibulk: SENTINEL_ARGUMENTS_MAX,
        proto_max_bulk_len: SENTINEL_ARGUMENT_BYTES_MAX,
        max_line: SENTINEL_ARGUMENT_BYTES_MAX,
        authenticated,
    }
}

impl Cluster {
    /// The connection from `node` has closed. If this is the leader, it has probably failed. The log may notice that
    /// only after the election timeout, so questions for the leader wait until then, or until it answers again.
    pub(super) async fn suspect(&self, node: NodeId) {
        let was_named = self.leader.named.send_if_modified(|named| named.suspect(node));
        if was_named {
            self.expect_election();
        }
        select! {
            true = self.check_process(node) => {}
            () = sleep(self.leader_timeout()) => {}
        }
        if was_named {
            self.leader.named.send_modify(NamedLeader::trust);
            self.follow_leader();
        }
    }

    /// Waits until a leader is known, for at most [`Cluster::election_wait`]. If this node leads, also waits for
    /// [`OWN_NAME_DELAY`].
    async fn wait_for_leader(&self) {
        let mut named = self.leader.named.subscribe();
        let _ = timeout(self.election_wait(), named.wait_for(|leader| leader.is_current)).await;
        if named.borrow().node == self.node {
            sleep(OWN_NAME_DELAY).await;
        }
    }

    /// The messages about followers that have failed or returned since `last_down`, which this updates.
    async fn health_events(
        self: &Arc<Self>,
        shared: &Arc<SharedServer>,
        last_down: &mut Option<DownNodes>,
    ) -> Vec<Event> {
        let view = View { down: self.down_nodes(shared).await, ..self.view() };
        let before = view.leader().and_then(|_| last_down.replace(view.down.clone()));
        before.map_or_else(Vec::new, |before| view.health_events(&before))
    }

    fn view(&self) -> View {
        let members = self.known_nodes();
        let (leader, options) = (*self.leader.named.borrow(), self.sentinel.options.clone());
        let peers = self.log.get().map(NodeHandle::peers).unwrap_or_default();
        View { own: self.node, members, leader, options, down: DownNodes::new(), peers }
    }
}

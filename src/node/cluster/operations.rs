//! What administrators can do with the cluster. Each node takes these requests on its Sentinel port.
//!
//! The node that gets a request checks the permissions of the user. If only the leader can do the work, the node passes
//! the request on, on a connection of its own, and returns the reply of the leader.
//!
//! To add an operation, add a line to [`OPERATIONS`], and declare a command of the same name in
//! `execution/server_commands/`: the user needs the permission for that command.

use super::forwarding::LeaderRoute;
use super::member_operations::{bootstrap, forget, info, meet, nodes, reset};
use super::peers::{read_frame, write_frame};
use super::planned_failover::{drain, failover, note_stop, sentinel_failover};
use super::restored_users::restore_users;
use super::sentinel::silent_nodes;
use super::{Cluster, ConnectionKind, PeerStream};
use crate::base::limits::CLUSTER_OPERATION_TIMEOUT;
use crate::database::command::CommandError;
use crate::execution::server_commands::digest_of_node;
use crate::node::net::SharedServer;
use crate::node::net::request_shutdown;
use crate::protocol::reply::Sink;
use crate::protocol::request::Owned;
use crate::protocol::resp::{Encoder, Limits, Parsed, Parser};
use std::io;
use std::ops::RangeInclusive;
use std::pin::Pin;
use std::sync::Arc;
use tokio::io::AsyncWriteExt;
use tokio::task::spawn_blocking;
use tokio::time::timeout;

/// The longest request and the longest reply.
const BYTES_MAX: u32 = 1 << 20;

const OPERATIONS: &[Operation] = &[
    Operation { name: &["FAILOVER"], args: 0..=5, permission: "failover", runs_on: RunsOn::Leader, run: failover },
    Operation {
        name: &["SENTINEL", "FAILOVER"],
        args: 1..=1,
        permission: "failover",
        runs_on: RunsOn::Leader,
        run: sentinel_failover,
    },
    Operation { name: &["CLUSTER", "INFO"], args: 0..=0, permission: "cluster|info", runs_on: RunsOn::Here, run: info },
    Operation {
        name: &["CLUSTER", "NODES"],
        args: 0..=0,
        permission: "cluster|nodes",
        runs_on: RunsOn::Here,
        run: nodes,
    },
    Operation {
        name: &["CLUSTER", "MEET"],
        args: 2..=3,
        permission: "cluster|meet",
        runs_on: RunsOn::Leader,
        run: meet,
    },
    Operation { name: &["MEET"], args: 2..=3, permission: "cluster|meet", runs_on: RunsOn::Leader, run: meet },
    Operation {
        name: &["CLUSTER", "FORGET"],
        args: 1..=1,
        permission: "cluster|forget",
        runs_on: RunsOn::Leader,
        run: forget,
    },
    Operation { name: &["FORGET"], args: 1..=1, permission: "cluster|forget", runs_on: RunsOn::Leader, run: forget },
    Operation {
        name: &["CLUSTER", "RESET"],
        args: 0..=0,
        permission: "cluster|reset",
        runs_on: RunsOn::Here,
        run: reset,
    },
    Operation {
        name: &["CLUSTER", "BOOTSTRAP"],
        args: 0..=0,
        permission: "cluster|reset",
        runs_on: RunsOn::Here,
        run: bootstrap,
    },
    Operation { name: &["INFO", "NODES"], args: 0..=0, permission: "info", runs_on: RunsOn::Here, run: status },
    Operation { name: &["DEBUG", "DIGEST"], args: 0..=0, permission: "debug", runs_on: RunsOn::Here, run: digest },
    Operation { name: &["SHUTDOWN"], args: 0..=0, permission: "shutdown", runs_on: RunsOn::Here, run: shut_down },
];

/// Another node sends these, on a connection that proves that it belongs to the cluster. No administrator can.
const NODE_OPERATIONS: [&Operation; 4] = [SILENT_NODES, RESTORE_USERS, NODE_DRAIN, NODE_STOPS];

pub(super) const SILENT_NODES: &Operation = &Operation {
    name: &["NODE", "SILENT"],
    args: 0..=0,
    permission: "cluster|nodes",
    runs_on: RunsOn::Leader,
    run: silent_nodes,
};

pub(super) const NODE_DRAIN: &Operation =
    &Operation { name: &["NODE", "DRAIN"], args: 1..=1, permission: "shutdown", runs_on: RunsOn::Leader, run: drain };

pub(super) const NODE_STOPS: &Operation = &Operation {
    name: &["NODE", "STOPS"],
    args: 1..=1,
    permission: "shutdown",
    runs_on: RunsOn::Leader,
    run: note_stop,
};

pub(super) const RESTORE_USERS: &Operation = &Operation {
    name: &["ACL", "RESTORE"],
    args: 1..=1,
    permission: "acl|setuser",
    runs_on: RunsOn::Leader,
    run: restore_users,
};

/// The reply that says only that the work is done.
pub(super) const OK: &[u8] = b"+OK\r\n";

const OTHER_VERSION: CommandError = CommandError::Text("ERR The leader runs another version, which lacks this command");

/// A request that an administrator can send to any node.
pub(super) struct Operation {
    /// The words of its name, in upper case.
    name: &'static [&'static str],
    /// How many arguments follow the name.
    args: RangeInclusive<usize>,
    /// The full name of the command that the user must be allowed to run.
    pub(super) permission: &'static str,
    runs_on: RunsOn,
    run: for<'a> fn(Request<'a>) -> Running<'a>,
}

/// Where an operation runs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum RunsOn {
    /// On the leader.
    Leader,
    /// On the node that the administrator is connected to.
    Here,
}

/// What an operation works with.
pub(super) struct Request<'a> {
    pub(super) cluster: &'a Arc<Cluster>,
    pub(super) shared: &'a Arc<SharedServer>,
    /// The arguments after the name.
    pub(super) args: &'a [&'a [u8]],
}

/// Returns the reply in RESP2.
pub(super) type Running<'a> = Pin<Box<dyn Future<Output = Result<Vec<u8>, CommandError>> + Send + 'a>>;

impl Operation {
    /// The operation that a request names; `None` if it names none.
    ///
    /// # Errors
    /// The number of arguments is wrong.
    pub(super) fn find(argv: &[&[u8]]) -> Option<Result<&'static Self, CommandError>> {
        Self::find_among(OPERATIONS, argv)
    }

    fn find_among(
        operations: impl IntoIterator<Item = &'static Self>,
        argv: &[&[u8]],
    ) -> Option<Result<&'static Self, CommandError>> {
        operations.into_iter().find(|operation| operation.is_named(argv)).map(|operation| {
            let has_args = operation.args.contains(&(argv.len() - operation.name.len()));
            if has_args { Ok(operation) } else { Err(CommandError::Arity(operation.permission)) }
        })
    }

    fn is_named(&self, argv: &[&[u8]]) -> bool {
        argv.len() >= self.name.len()
            && self.name.iter().zip(argv).all(|(word, arg)| arg.eq_ignore_ascii_case(word.as_bytes()))
    }

    /// Runs the operation where it belongs, and returns the reply in RESP2.
    pub(super) async fn run(&self, argv: &[&[u8]], cluster: &Arc<Cluster>, shared: &Arc<SharedServer>) -> Vec<u8> {
        if self.runs_on == RunsOn::Here {
            return self.run_here(argv, cluster, shared).await;
        }
        match cluster.find_leader(&mut cluster.leadership(), ConnectionKind::Operation).await {
            Some(LeaderRoute::Own) => self.run_here(argv, cluster, shared).await,
            Some(LeaderRoute::Peer(node, leader)) => {
                let passed = timeout(CLUSTER_OPERATION_TIMEOUT, pass(leader, argv))
                    .await
                    .unwrap_or_else(|ended| Err(ended.into()));
                passed.unwrap_or_else(|error| {
                    let leader = cluster.name(node);
                    encode_error(&CommandError::Owned(format!(
                        "ERR Lost the connection to the leader, node {leader}: {error}. It may have run the command"
                    )))
                })
            }
            None if !cluster.status().lacks_quorum() => encode_error(&CommandError::Owned(format!(
                "ERR No node leads the cluster ({}). Try again. If this lasts, the logs of the nodes give the reason",
                cluster.status().reach()
            ))),
            None => encode_error(&CommandError::Text(
                "ERR No node leads the cluster. Start nodes until a majority of them runs and reaches each other. If \
                 a majority has lost its files, `holdfast members reset` continues with one node",
            )),
        }
    }

    /// Runs the operation in a task of its own, because the server may abort the task of the client. If a FAILOVER
    /// stopped midway, requests would wait forever.
    async fn run_here(&self, argv: &[&[u8]], cluster: &Arc<Cluster>, shared: &Arc<SharedServer>) -> Vec<u8> {
        let (run, args) = (self.run, Owned::new(&argv[self.name.len()..]));
        let (runtime, cluster, shared) = (&cluster.threads.operations, Arc::clone(cluster), Arc::clone(shared));
        let task =
            runtime.spawn(async move { run(Request { cluster: &cluster, shared: &shared, args: &args.argv() }).await });
        let result = task.await.unwrap_or(Err(CommandError::Text("ERR The server is shutting down")));
        result.unwrap_or_else(|error| encode_error(&error))
    }
}

/// Stops the node that the administrator is connected to, as SIGTERM does.
fn shut_down(_: Request<'_>) -> Running<'_> {
    Box::pin(async {
        request_shutdown();
        Ok(OK.to_vec())
    })
}

/// The cluster as this node sees it.
fn status(request: Request<'_>) -> Running<'_> {
    Box::pin(async move {
        let mut reply = Vec::new();
        request.cluster.write_status(&mut reply);
        Ok(reply)
    })
}

/// The digest of the data that this node has, whether it leads or not.
fn digest(request: Request<'_>) -> Running<'_> {
    let shared = Arc::clone(request.shared);
    Box::pin(async move {
        // On another thread, because a slow script may hold the engine.
        let computed = spawn_blocking(move || {
            let mut digest = None;
            shared.with_engine(|engine| digest = Some(digest_of_node(engine)));
            digest
        });
        let digest = computed.await.ok().flatten().ok_or(CommandError::Text("BUSY A slow script is running"))?;
        let mut reply = Vec::new();
        Encoder::new(&mut reply, false).status(&digest);
        Ok(reply)
    })
}

pub(super) fn encode_error(error: &CommandError) -> Vec<u8> {
    let mut reply = Vec::new();
    Encoder::new(&mut reply, false).error(&error.wire_text());
    reply
}

/// Sends a request to the leader, and returns its reply.
async fn pass(mut leader: PeerStream, argv: &[&[u8]]) -> io::Result<Vec<u8>> {
    let mut request = Vec::new();
    Encoder::new(&mut request, false).request(argv);
    write_frame(&mut leader, &request).await?;
    leader.flush().await?;
    Ok(read_frame(&mut leader, BYTES_MAX).await?.to_vec())
}

/// Runs the request that another node passes on to the leader, this node.
pub(super) async fn accept(
    mut stream: PeerStream,
    cluster: &Arc<Cluster>,
    shared: &Arc<SharedServer>,
) -> io::Result<()> {
    let request = read_frame(&mut stream, BYTES_MAX).await?;
    let mut parser = Parser::new();
    let Ok(Parsed::Request { .. }) = parser.parse(&request, &Limits::default()) else {
        return Err(io::ErrorKind::InvalidData.into());
    };
    let source = parser.source(&request);
    let argv: Vec<&[u8]> = parser.args().iter().map(|at| &source[at.clone()]).collect();
    let reply = match Operation::find_among(OPERATIONS.iter().chain(NODE_OPERATIONS), &argv) {
        Some(Ok(operation)) => operation.run_here(&argv, cluster, shared).await,
        Some(Err(error)) => encode_error(&error),
        None => encode_error(&OTHER_VERSION),
    };
    write_frame(&mut stream, &reply).await?;
    stream.shutdown().await
}

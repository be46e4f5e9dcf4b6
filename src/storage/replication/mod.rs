//! One Raft group: which node leads, and which entries of the log are committed.
//!
//! This module makes every Raft decision, and only this module uses the crate `raft`. It has no sockets and starts no
//! thread. Messages leave through `SendMessage` and arrive through [`NodeHandle::receive`]; `node/cluster/` carries
//! them. The write-ahead log stores batches, the hard state and snapshots, and lends two threads
//! (`storage/journal/wal/replicated.rs`). One Raft entry holds one batch of that log, or a list of the members.
//!
//! # The way of a write
//!
//! The leader runs a command first, and replicates its effects afterwards. It holds back the reply until a quorum has
//! them on disk, so a client never sees a lock that a failover could undo.
//!
//! 1. The engine appends the effects to the journal, which only queues them. The reply waits with its ticket.
//! 2. At the end of its round, the I/O thread wakes the thread `replication`. That takes all queued records as one
//!    batch (`storage/journal/wal/batcher.rs`), and proposes it as one Raft entry (`proposer.rs`).
//! 3. `driver.rs` sends the entry to the followers. Meanwhile the thread `journal` writes it to the local disk and
//!    calls fsync (`disk_worker.rs`). Each follower acknowledges it after its own fsync.
//! 4. The thread `cluster` reads the acknowledgements and runs the driver. When a quorum has the entry, the driver
//!    advances the commit position (`state.rs`), and `node/net/commit_watch.rs` sends the replies.
//!
//! A reply that changed nothing, such as the refusal of a LOCK, has no entry. It waits for Raft's ReadIndex instead
//! (`read_requests.rs`). Only the message with which Redisson announces a release waits for neither: it merely makes
//! the waiters try again, and the replies to their attempts do wait.
//!
//! # Names
//!
//! The journal also serves a single server, so some of its names are not those of Raft.
//!
//! | here | in Raft | meaning |
//! |---|---|---|
//! | `RaftEntry`, batch | log entry | The records that are written and replicated together. |
//! | `index` of a `RaftEntry` or an `EntryId` | log index | Counts Raft entries, and means the same on each node. |
//! | record, `journal::Entry` | command | The effects of one command, script or transaction. |
//! | `last_record`, `Position::index` | none | Counts records. Each node counts for itself. |
//! | `Position::epoch` | none | Rises when this node begins to lead or has lost entries. |
//! | `committed` | commit index | The `index` or `Position` of the last committed entry. |
//! | `StoredHardState` | hard state | Term, vote and commit index, and also the id of the node. |
//! | `Members` | configuration | The voters and the learners. |
//! | `keyspace::State` | state machine | The data that the entries change. |
//!
//! # Structures
//!
//! ```text
//! engine -> Wal -> Consensus --+      Batcher -> Proposer
//!                              v                    v          jobs
//! cluster -> NodeHandle ----> Node <------------> Driver <------------> DiskWorker -> Storage
//!                    (NodeState, Inbox)             |        outcomes   (on the log's thread)
//!                                                  Core (the crate `raft`)
//! ```
//!
//! - `Core` (`core.rs`) adapts the crate, without I/O or clock. It takes messages, proposals and ticks, and returns
//!   `Work` (`work.rs`): what to save and send. `store.rs` keeps the newest entries in memory, and
//!   `log_index.rs` the places of the others on the disk. `message.rs` and `snapshot_message.rs` encode messages; the
//!   parser of protobuf never sees them.
//!   `core/election.rs` decides when the node stands for election, and `options.rs` has the times. `core/events.rs`
//!   explains each change of the role.
//! - `Driver` (`driver.rs`) does that work, and compacts the log. For a follower that lags, it reads entries from
//!   the segments (`driver/catch_up.rs`). A follower that lags more gets the snapshot
//!   (`driver/snapshot_transfer.rs`). The driver runs on the thread that has input for it: that of a connection, that
//!   of the log, or the node's own one, which brings ticks and the engine's records (`proposer.rs`).
//! - `DiskWorker` (`disk_worker.rs`) does all that needs the disk (`jobs.rs`). So heartbeats, reads and the commit by
//!   other disks continue during a sync.
//! - `Node` (`node.rs`) is what other threads see. Its `NodeState` (`state.rs`) has the role, the commit position and
//!   the entries that the engine must apply. Its `Inbox` (`inbox.rs`) has the input for the next step. `majority.rs`
//!   knows how much the disks of the other nodes can still take.
//! - `startup.rs` starts a node from its log. `first_snapshot.rs` turns the log of a single server into that of the
//!   first node. `members.rs` lists the nodes, and `feature_level.rs` numbers what their versions can exchange.
//! - `stepper.rs` lets the simulator run a node. `base/mistake.rs` breaks the invariants on purpose, to show that
//!   the simulator notices it.
//!
//! # Invariants
//!
//! 1. A message that promises a term, a vote or an entry leaves only when that is durable.
//! 2. The engine leads only after an entry of the node's own term is committed, and the engine has applied all entries.
//! 3. The node proposes a record only in the term in which the engine has executed it. Otherwise the journal is lost:
//!    no later commit releases a reply, and the engine rebuilds its State from the committed entries.
//! 4. A reply that wrote nothing waits until a majority has confirmed the leadership after the command ran. No clock
//!    decides who leads.
//! 5. A snapshot replaces entries only when all of its State is committed and durable.
//! 6. The members change by one voter at a time. Such a change takes effect on a node when that has stored its commit.
//!    Later entries and their replies do not wait for this.
//! 7. A node that has lost its vote or a durable entry stops, because others count on what it has confirmed.
//! 8. A committed entry may be missing on the disk of the leader. The engine reads only durable entries from the files.
//!
//! Release builds assert what concerns only this node's own bookkeeping, because a node that stops is safer than one
//! that continues with wrong state. What all nodes would find in the same entry is asserted only in debug builds, or
//! that entry could stop the cluster for good. No assertion is a check of input: `message.rs` drops the messages, and
//! `startup.rs` refuses the files, that could break one.

mod arrivals;
mod core;
mod disk_worker;
mod driver;
mod feature_level;
mod first_snapshot;
mod handle;
mod inbox;
mod jobs;
mod log_index;
mod majority;
mod members;
mod message;
mod node;
mod options;
mod proposer;
mod read_requests;
mod snapshot_message;
mod startup;
mod state;
mod store;
mod work;

#[cfg(test)]
mod stepper;

pub(crate) use self::core::ElectionReason;
pub(crate) use feature_level::{FeatureLevel, LevelSupport};
pub(crate) use handle::NodeHandle;
pub(crate) use members::{MemberChange, Members};
pub(crate) use message::carries_data;
pub(crate) use options::RaftOptions;
pub(crate) use startup::Membership;
#[cfg(test)]
pub(crate) use stepper::Stepper;
pub(crate) use work::Leader;

//! holdfast: a lock server that speaks the Redis protocol and behaves like redis-server 7.0.15.
//!
//! This page is the map of the code. Each file begins with a comment that explains its part, and `cargo doc
//! --document-private-items --open` renders them all.
//!
//! Three ideas shape the server. One *engine* runs all commands, one at a time, and knows no socket, so a test can
//! drive a whole server and set its clock. The *journal* stores the effects of commands, from which a restart or a
//! follower rebuilds the same data. And a command runs first, while its reply waits until these effects are safe.
//!
//! # The way of one request
//!
//! 1. An I/O thread reads the bytes of a connection (`node/net/connection.rs`), and parses them (`protocol/resp/`). On
//!    a follower, the bytes are first forwarded to the leader (`node/cluster/forwarding.rs`).
//! 2. The thread locks the engine, once for all requests that have arrived on this connection. If a slow script holds
//!    that lock, the busy handler replies instead (`execution/engine/busy/`).
//! 3. `execution/engine/request/admission.rs` checks whether the request may run: its arguments, the user's
//!    permissions, and the memory and disk space.
//! 4. `call.rs` beside it runs the command, whether a client sent it, EXEC runs it or a script calls it. A *data
//!    command* (`database/command/`) sees only the keys of one database. A *server command*
//!    (`execution/server_commands/`) can also reach clients, scripts and settings. For LOCK, the module `lock` decides
//!    whether the owner gets the lock or has to wait.
//! 5. All work on keys runs inside `Engine::change_data` (`change.rs`). It collects the effects, and notifies the
//!    clients that watch, wait for or cache a changed key.
//! 6. `finish.rs` appends the effects to the journal as one *entry*, and serves the clients that were blocked on a
//!    changed key.
//! 7. The reply goes into the outbox of the connection (`execution/session/`) with a *ticket*: the position of the
//!    newest entry that it depends on. The thread unlocks the engine.
//! 8. The journal writes all waiting entries as one batch. They are *committed* when they are on disk, or in a cluster
//!    on the disks of a quorum (`storage/replication/` has these steps).
//! 9. `node/net/commit_watch.rs` sends each reply whose ticket is committed. In a cluster, a reply that changed nothing
//!    waits until a quorum has confirmed that this node still leads.
//!
//! An application usually connects through `holdfast agent`, which keeps each request until it has the reply. The
//! leader stores the reply to a write in the entry of that write. So after a failover, the agent either gets the stored
//! reply or can safely send the request again (`agent_protocol/`).
//!
//! # The folders
//!
//! The folders of `src/` are layers, listed here from the lowest to the highest. Each uses only lower ones, and
//! `tests/tidy/layers.rs` checks that for every module. Code imports a module by its folder, as in
//! `crate::protocol::resp`. The crate has no public interface except [`main`].
//!
//! - `base/`: limits, numbers, time, timers and the hash index. Only `time` reads a clock, and only `platform` depends
//!   on the operating system.
//! - `protocol/`: requests, replies and their bytes. Input may end after any byte, and a command writes its reply
//!   without knowing the version of the protocol.
//! - `config/`: settings from files, the command line and CONFIG SET. It only reads and checks values, and other
//!   modules apply them.
//! - `data_types/`: strings, hashes and the other values, and their RDB format. A value knows neither its key nor the
//!   time. Invalid bytes are refused, and never cost more memory than their length.
//! - `lock/`: the formats, queues, deadlocks, sessions and tokens of locks, and the conventions of client libraries.
//!   Events go in and decisions come out: it has no engine, no keyspace and no clock.
//! - `script/`: Lua 5.1 as EVAL offers it. It knows the server only through one trait, and no other module may use
//!   `unsafe`.
//! - `storage/`: the journal, and one Raft group on top of it. It does not know what an entry means. Neither an append
//!   nor a heartbeat waits for the disk.
//! - `agent_protocol/`: how a request through the agent runs exactly once. It has no sockets and no clock.
//! - `database/`: the keys, the data commands and the quota. Every change goes through a database handle, and a data
//!   command reaches no client, script or journal. Only a leader runs commands and deletes expired keys. Applying an
//!   entry reads no clock and uses no randomness, so the same entries always make the same data.
//! - `execution/`: the engine, sessions, permissions, subscriptions and server commands. It opens no socket and starts
//!   no thread. The engine's fields are private, and it never undoes a change: if the journal loses entries, it closes
//!   all connections and rebuilds its data.
//! - `node/`: the process with its sockets and threads, TLS, HTTP, and the connections to other nodes. It decides
//!   nothing about data, and makes no Raft decision.
//! - `tools/`: the agent, `holdfast lock`, `holdfast migrate` and the subcommands for operators. They are clients, and
//!   run no engine. They share code with the server, though: `audit` and `migrate` read its table of commands.
//! - `testing/`: transcripts on a bare engine, fuzzing, and a simulated cluster. Only tests compile it.
//!
//! # Glossary
//!
//! Each of these words has one meaning in the code. Choose another word for anything else.
//!
//! | term | meaning |
//! |---|---|
//! | **Storage** | |
//! | effect | One change in the form that the journal stores. A *hint* is one that an older release may ignore. |
//! | entry | All effects of one command, script or transaction. They apply together or not at all. |
//! | State | What the entries can rebuild: keys, deadlines, tokens, functions, and the stored settings. |
//! | dataset | State, with the role, the term and the clock of this server. Leaders and followers both have one. |
//! | committed | On disk, or in a cluster on the disks of a quorum, and therefore safe to reveal. |
//! | ticket | The position in the journal that a reply depends on. The reply waits until that is committed. |
//! | snapshot | Entries that rebuild State, and replace the older part of the journal. |
//! | image | The data in the RDB format of Redis, as in a backup or a full sync. |
//! | watermark | A batch without entries, which only says how much of the journal is durable. |
//! | source | The Redis that this server follows after REPLICAOF. |
//! | feature level | The number that says which effects and messages all nodes of a cluster understand. |
//! | server time | The clock of all deadlines. A step of the wall clock does not change it. |
//! | **Connections** | |
//! | session | The state of one connection that all threads share, such as its flags and its outbox. |
//! | slice | A limited piece of work, after which a thread serves others. |
//! | quantum | The bytes that one client may add to the shared connection of an agent while others wait. |
//! | link | The part of a client's connection between its agent and a node. A failover replaces it. |
//! | stamp | How many receipts the leader has stored, so that it can tell whether it has forgotten one. |
//! | receipt | The replies to an agent's requests, stored with a write so that no request runs twice. |
//! | handover | The sessions and waits that a leader passes to its successor in a planned failover. |
//! | **Locks** | |
//! | owner | The name under which a client holds a lock. |
//! | hold | What one owner has of one lock, from its grant to its end. |
//! | lease | The time for which a hold lasts without a renewal. Its end is the *deadline*. |
//! | token | The fencing token of a hold, which is larger than that of each earlier hold. |
//! | session lock | A lock of `LOCK .. SESSION`, which lasts as long as a connection. |
//! | keeper | What keeps the session locks of one connection. After an interruption, it outlasts that session. |
//! | place | A request in the queue of a lock. Its *claim* is the part that the journal stores. |
//! | outsider | A client that waits for a lock without a place, as those of other libraries do. |
//! | turn | The time in which only one waiter is told to try a lock. |
//! | format | How one library stores a lock in its keys. |
//! | verdict | How sure the server is that a key is a lock. |
//! | origin | The kind of command that has created a string, such as `SET .. NX`. |
//! | lock flag | The bit of a key that says that the view lists it. |
//! | extras | What the keyspace knows about an unusual hold besides its key, such as its note. |
//! | outage | A time in which no server can renew a lock. It counts for each key, and locks get it back. |
//! | stall | More than two seconds in which a running server confirms no write. It is an outage. |
//! | break | An event that may lose a request or a reply. It puts each hold *in doubt* that was only granted. |
//! | own deadline | When a hold would end without its reentries. Its *own count* is the count without them. |
//! | refused hold | A hold in doubt that was reentered after its own deadline. It can only expire or be renewed. |
//! | watchdog | The part that extends the leases of listed locks while their holders are connected. |
//! | view | What LOCKS, the metrics and the log show about holders and waiters. It only reads. |
//! | **Tests** | |
//! | transcript | Requests with their expected replies, which a `Stage` plays on an engine without sockets. |
//! | mistake | A bug that a test plants, to prove that another check finds it. |
//! | rare case | A branch that a test must prove it has reached. |
//!
//! # Where to read on
//!
//! | subject | module |
//! |---|---|
//! | the rules of locks, and how to add a format | `lock/` |
//! | what the journal stores, and how to add an effect | `database/effect/` |
//! | how to add a command | `database/command/` |
//! | server time, which no step of the wall clock changes | `base/time.rs` |
//! | the files of the journal, and its reserve for a full disk | `storage/journal/wal/` |
//! | which writes run on a full server | `database/quota.rs` |
//! | planned failovers | `execution/planned_failover/` |
//! | the threads | `node/` |

mod agent_protocol;
mod base;
mod config;
mod data_types;
mod database;
mod execution;
mod lock;
mod node;
mod protocol;
mod script;
mod storage;
#[cfg(test)]
mod testing;
mod tools;

#[cfg(feature = "benchmarks")]
#[path = "../benches/micro/mod.rs"]
mod benchmarks;

// The crate has no other public items, so the compiler reports all code that the binary does not use.
#[cfg(feature = "benchmarks")]
pub use benchmarks::run_benchmarks;
pub use tools::dispatch::main;

/// The Redis version that holdfast announces everywhere, error texts included. Behaviour is that of 7.0.15.
const REDIS_VERSION: &str = "7.4.0";

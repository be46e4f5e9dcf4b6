//! holdfast: a lock server that speaks the Redis protocol and behaves like redis-server 7.0.15.
//!
//! This page is the map of the code. It takes a quarter of an hour to read.
//!
//! # From a socket to a reply
//!
//! 1. An I/O thread reads the bytes of a connection (`node/net/connection.rs`) and parses the first request (`resp`):
//!    a list of borrowed slices (`request`).
//! 2. The thread locks the `engine`, once for all requests that have arrived on this connection. If a slow script
//!    holds the lock, the busy handler replies instead: it runs a few commands, and refuses all
//!    others with `BUSY`.
//! 3. `Engine::execute` reads the clock and checks whether the request may run
//!    (`execution/engine/request/admission.rs`): whether the command exists, the arguments are valid, the user has
//!    permission, and there is enough memory and disk space. After MULTI it queues the request; during CLIENT PAUSE it
//!    delays the request.
//! 4. `execution/engine/request/call.rs` runs the command. All commands run there, whether a client sent them, EXEC
//!    runs them or a script calls them. It also measures the time.
//! 5. A *data command* (`command`) reads and changes the keys of one database through a
//!    `DbHandle` and writes its reply to a `Sink`. A *server command*
//!    (`server_commands`) can also reach clients, scripts and settings. A few of them concern only their connection,
//!    such as AUTH and MULTI: they get a `ConnectionContext` instead of the engine, so
//!    that the busy handler can run them, too.
//! 6. The command runs inside `Engine::change_data`, as does all other work on keys. That function gets the `Caller`,
//!    which says who acts and under which rules. The database handle collects the changes in the `Recorder`, and the
//!    function then notifies clients that watch, wait for or cache a changed key, and subscribers of keyspace events.
//! 7. `execution/engine/request/finish.rs` finishes the command, script or transaction: it appends one entry to the
//!    `journal` and puts messages into outboxes. Then the engine serves the clients that wait for a changed key, oldest
//!    first (`execution/engine/waiters/`). For LOCK, the `lock` module chooses the next owner.
//! 8. The replies go into the outbox of the connection (`session`), together with the journal position that they
//!    depend on. The thread unlocks the engine.
//! 9. When the thread has served all connections that had input (`node/net/event_loop.rs`), it starts writing the
//!    journal and sends the replies that are safe, one write per connection. The others wait for the journal.
//!
//! # A `LOCK` on a cluster, and the way back
//!
//! The leader runs a command first and replicates its effects afterwards. It holds back the reply until a quorum has
//! these effects on disk, so a client never sees a lock that a failover could undo.
//!
//! 1. The node accepts the connection (`node/server/acceptor.rs`). The leader passes it to an I/O thread. A follower
//!    copies its bytes to the leader (`node/cluster/forwarding.rs`), which serves it like a connection of its own.
//! 2. The request takes the steps above. `execution/engine/lock/` parses it and asks the `lock` module whether the
//!    owner may have the lock or has to wait. `database/command/lock/` then stores the hold and its fencing token, and
//!    records the effects.
//! 3. `execution/engine/request/finish.rs` appends the effects to the journal, which only queues them in memory. The
//!    reply goes into the outbox with a [ticket](#journal-and-tickets) that names this entry.
//! 4. At the end of its round, the I/O thread wakes the thread `replication`. This thread takes all queued entries as
//!    one batch (`storage/journal/wal/batcher.rs`) and proposes the batch as one Raft entry
//!    (`storage/replication/proposer.rs`).
//! 5. `storage/replication/driver.rs` sends the Raft entry to the followers (`node/cluster/peers.rs`). At the same
//!    time, the thread `journal` writes it to the local disk and calls fsync (`storage/replication/disk_worker.rs`).
//! 6. Each follower writes the entry in the same way, and acknowledges it after its own fsync.
//! 7. The leader's thread `cluster` reads the acknowledgements and runs the driver. When a quorum has the entry, the
//!    driver advances the commit position (`storage/replication/state.rs`) and notifies `node/net/commit_watch.rs`.
//! 8. There, `send_committed_replies` runs on the first I/O thread. It writes each reply whose ticket is now committed
//!    to its socket (`node/net/link.rs`). If the client is connected to a follower, the follower copies the reply to
//!    it.
//!
//! A reply that changed nothing, such as the refusal of a `LOCK`, has no entry of its own. It waits until a quorum has
//! confirmed that this node is still the leader (Raft's ReadIndex), and then also leaves in step 8. The I/O thread asks
//! once for all such replies of its round (`storage/replication/read_requests.rs`). On a single server, the
//! thread `journal` replaces steps 4 to 7: it writes the batch and reports the commit.
//!
//! Only one kind of output does not wait for its commit: the message with which Redisson announces a release. It only
//! makes the waiters try again, and the replies to these attempts do wait
//! (`execution/engine/commands/subscriptions.rs`).
//!
//! # The same request through the agent
//!
//! An application usually connects to `holdfast agent`, which adds these steps so that a request survives a failover:
//!
//! 1. The agent reads the client's socket (`tools/agent/connection.rs`). The *relay* of that connection numbers the
//!    request, and keeps it until it has the reply (`agent_protocol/relay.rs`).
//! 2. The request travels on the client's own *channel* of the one connection that the agent has to the leader
//!    (`node/net/multiplexer/`). The leader admits each channel like a socket (`node/server/acceptor/agents.rs`), so
//!    the steps above apply.
//! 3. `execution/engine/agent/replies.rs` puts the reply into a frame. If the request has changed anything, it also
//!    adds the reply to the journal entry of that change, as a *receipt*.
//! 4. The relay passes the reply to the client. If the leader fails before that, the agent finds the next one
//!    (`tools/agent/probe.rs`), which answers from the receipt. Without a receipt the request has not taken effect, so
//!    the relay sends it again.
//!
//! # A move from Redis
//!
//! `holdfast migrate proxy` (`tools/cli/migrate/`) is a process of its own, through which all clients reach Redis. For
//! the switch it holds their requests, adds the pause to each TTL, and copies the keys with ordinary commands. It then
//! writes a marker to holdfast, and continues each connection there through an embedded agent. The server takes no
//! part in this protocol. `docs/internals/migration.md` explains why each step is safe.
//!
//! # Threads
//!
//! These are the names that `top -H` and a crash report show. Commands run one at a time, on the thread that holds the
//! lock of the engine.
//!
//! | thread | runs | work |
//! |---|---|---|
//! | `holdfast` | always | Starts the server, and then waits for the shutdown. |
//! | `io-0`, `io-1`, ... | always | Serves clients and runs their commands. `io-0` also runs the timers. |
//! | `log output` | always | Writes the log lines for operators, so that no client waits for them. |
//! | `lazy-free` | always | Frees large values. |
//! | `shutdown` | always | Saves the data and stops the server after SIGTERM or SIGINT. |
//! | `reporter` | always | Writes a crash report after SIGABRT. |
//! | `http` | with an HTTP port | Serves the dashboard, the metrics and the health checks. |
//! | `journal` | with a journal | Writes the journal and calls fsync. |
//! | `journal sync` | with `appendfsync everysec` | Calls fsync while `journal` continues to write. |
//! | `replication` | in a cluster | Proposes batches, and drives Raft's timers. |
//! | `cluster` | in a cluster | Exchanges Raft messages and status reports with the other nodes. |
//! | `handshakes` | in a cluster | Authenticates other nodes, so that TLS handshakes delay no heartbeat. |
//! | `forwarding` | in a cluster | Accepts clients, and on a follower forwards them to the leader. |
//! | `sentinel` | in a cluster | Serves the Sentinel port. |
//! | `operations` | in a cluster | Runs planned failovers and other operations of administrators. |
//! | `certificates` | in a cluster | Reloads renewed certificates. |
//! | `source`, `source-clock` | after REPLICAOF | Read the changes and the clock of a Redis server. |
//! | `loading`, `early clients` | during the start | Load the data, and accept the first clients. |
//! | `background` | for one job | Writes a snapshot, reads one for SYNC, opens a journal, or runs MIGRATE. |
//! | `file removal`, `btrfs sync`, `migrate-timer` | for one job | Wait for the disk or for a timeout. |
//!
//! A thread that runs tokio tasks has a spare thread of the same name for blocking work (`node/net/threads.rs`).
//!
//! # Modules, in reading order
//!
//! Each heading is a folder of `src/`. A module uses only modules above it in this list, so a folder also uses only the
//! folders above it. `tests/tidy/layers.rs` holds the exact table and checks it. Inside the crate, code imports a
//! module by its folder (`crate::protocol::resp`). The crate has no public interface except `main`.
//!
//! ## `base/`: numbers, time and the operating system
//!
//! - `limits`: the fixed limits that a user can meet, each with its reason. Every module may use them.
//! - `number`: numbers as text, as Redis reads and prints them; 80-bit sums for INCRBYFLOAT.
//! - `event`: classes of keyspace events. `glob`: pattern matching. `shrink`: frees unused capacity.
//! - `histogram`: durations in the buckets of the metrics.
//! - `secrets`: hides the random words in a key, for the log and for metric labels.
//! - `allocator`: makes the allocator reuse or return memory that was freed.
//! - `platform`: the calls that differ between Linux and macOS. **Invariant:** no other module depends on the system.
//! - `time`: points in time, and the clock. **Invariant:** no other module reads a clock.
//! - `wheel`: the timer wheel. **Invariant:** no clock; the caller passes the time.
//! - `hash_index`: finds the keys of a database, and the elements of a large collection. **Invariant:** it grows and
//!   shrinks by one segment at a time.
//!
//! ## `protocol/`: requests and replies
//!
//! - `reply`: the parts of a reply. **Invariant:** no bytes, no protocol version, no client.
//! - `request`: the arguments of a request, borrowed or owned.
//! - `resp`: bytes to requests, replies to bytes. **Invariant:** no sockets; input may end after any byte.
//!
//! ## `config/`: settings
//!
//! - `config`: settings from redis.conf, the command line and CONFIG SET. **Invariant:** it only reads and checks
//!   values; others apply them.
//!
//! ## `data_types/`: values and their Redis encoding
//!
//! - `value`: the data types. **Invariant:** no keys, no clock, no replies; encodings stay private.
//! - `rdb`: values in the format of DUMP and dump.rdb. **Invariant:** no keyspace, no clock; invalid bytes are
//!   refused and never cost more memory than their length.
//!
//! ## `lock/`: the rules of locks
//!
//! - `lock`: formats, queue, deadlocks, sessions and tokens of locks, and the conventions of client libraries.
//!   **Invariant:** events go in and decisions come out; no engine, no keyspace, no sockets.
//!
//! ## `script/`: Lua
//!
//! - `script`: Lua 5.1 as EVAL offers it. **Invariant:** it knows the server only as `script::Host`; `unsafe` is
//!   allowed here only.
//!
//! ## `storage/`: the journal and Raft
//!
//! - `journal`: the log of effects. **Invariant:** no keys, no clients, no Raft decision; appending an entry never
//!   waits for the disk.
//! - `replication`: one Raft group on that log. **Invariant:** no sockets, no threads; only it uses the crate `raft`;
//!   no heartbeat waits for a disk.
//!
//! ## `agent_protocol/`: requests that survive a failover
//!
//! - `agent_protocol`: how a request through `holdfast agent` runs once. **Invariant:** no sockets, no clock.
//!
//! ## `database/`: keys and the commands on them
//!
//! - `quota`: which writes may run when memory or disk space is short. **Invariant:** it measures nothing.
//! - `keyspace`: the databases, and which keys eviction may take. **Invariant:** no commands, no clients; every
//!   change goes through a database handle.
//! - `command`: data commands, and how commands are declared. **Invariant:** they reach no client, no script, no
//!   journal. Only `apply`, which replays entries, and `snapshot`, which makes them, know what an entry is.
//! - `replica`: the data set of this server, its clock and its role. **Invariant:** only a leader runs commands and
//!   deletes expired keys; a follower applies entries and decides nothing.
//! - `exchange`: files of redis-server, read and written. **Invariant:** it never changes a file that it reads.
//!
//! ## `execution/`: clients and the engine
//!
//! - `status`: the nodes of a cluster as one of them sees them, as text and JSON. **Invariant:** it measures nothing.
//! - `pubsub`: the subscriptions. `tracking`: which client caches which key. **Invariant:** both only
//!   determine which clients must get a message; they send nothing.
//! - `acl`: users and their permissions. **Invariant:** no connections, no clock, no files.
//! - `session`: the state of a connection. **Invariant:** no sockets, no commands.
//! - `planned_failover`: the steps and the timeline of a planned failover, and of the stop of a node.
//!   **Invariant:** no socket, no clock, no engine.
//! - `engine`: runs all commands, one at a time. **Invariant:** no socket, no thread, and no disk access except
//!   where Redis waits for the disk too (SAVE, CONFIG REWRITE). A test can drive the whole server and set its clock.
//!   Its fields are private: other modules inspect it, or call its operations.
//! - `server_commands`: INFO, CLIENT, CONFIG, ACL and others, each family with its state. **Invariant:** the engine
//!   does not depend on them; it notifies them as observers.
//!
//! ## `node/`: sockets and the server process
//!
//! - `net`: sockets, TLS, I/O threads, and the lock of the engine. **Invariant:** it decides nothing about data.
//! - `cluster`: one node: connections to other nodes, bootstrap, forwarding, Sentinel, operations. **Invariant:** no
//!   Raft decision; `net` knows it only through one trait.
//! - `server`: the process: start, ports, signals, HTTP, log. **Invariant:** it decides nothing about data.
//!
//! ## `tools/`: the agent and the command line
//!
//! - `agent`: the process `holdfast agent`. **Invariant:** it moves bytes; `agent_protocol` decides.
//! - `cli`: `holdfast lock`, and the subcommands for operators. **Invariant:** they are clients, and know a server
//!   only by its replies. `holdfast audit` and `holdfast migrate` also read the table of commands.
//! - `dispatch`: from the command line to a server or a subcommand. **Invariant:** only it prints results.
//!
//! ## `testing/`: tools for tests
//!
//! - `bystander`, `fuzz`, `replay`, `simulation`, `transcript`: unrelated requests between those of locks, mutated
//!   input, random commands that are replayed, a simulated cluster, and transcripts on a bare engine. **Invariant:**
//!   only tests compile them.
//!
//! # How to add a command
//!
//! The code is in one file. Write a `const` with the declaration next to the function, in the file of its Redis group:
//! `database/command/` if the command only needs keys, `execution/server_commands/` if it needs clients, scripts or
//! settings. Add the `const` to the `COMMANDS` slice of that file or of its `mod.rs`. COMMAND, COMMAND DOCS, ACL
//! categories, arity, key positions and HELP derive from the declaration. A write also declares its cost, unless the
//! default fits (`database/command/cost.rs`). Then write a transcript next to it: what a client sends, and what
//! redis-server replies.
//!
//! The tests report what is missing:
//!
//! - the entry in the slice: the compiler (dead code) and `tests/tidy`;
//! - summary, version, syntax, or flags that contradict the keys: `execution/server_commands/command_info/tests.rs`;
//! - the feature level of the next release, `..Spec::new(..).needs_level(10)`:
//!   `execution/engine/leadership/feature_level/tests.rs`. A replicated setting needs the same call, and an effect that
//!   is no command a line in `database/command/levels.rs`. Code that logs such an effect, or a new option of an old
//!   command, first calls `engine.levels().check(..)`;
//! - the page in `docs/reference/`, which `make reference` writes;
//! - a write that has no line in `testing/replay/requests.txt`;
//! - a write that is not recorded, or one that depends on the time or on chance and is logged as it was sent: tests run
//!   the lines in that file with random arguments, and compare the replayed state.
//!
//! # Time
//!
//! *Server time* starts from the wall clock when a log is created, and advances with the monotonic clock. After a
//! restart it continues from the log, as if the server had never stopped. It does not advance while the machine is off
//! (`time::Clock::resume`). Deadlines, journal entries and the timer wheel use it, so neither a step of the wall
//! clock nor a restart shortens a lease. EXPIREAT, PXAT and similar options use Unix time: State stores the offset
//! between the two, and such deadlines follow a wall clock that was stepped by more than 100 ms. `now` does not change
//! during a command, a script or a transaction. A key expires when the millisecond of its deadline has passed. Readers
//! check this, and a timer deletes the key on time. The server that holds the key decides the deletion once and logs
//! it.
//!
//! A single server sets its time back in two cases, by the time that the work took: after it has extended all leases,
//! and after it has rebuilt its data because the journal lost entries. No command runs meanwhile, so no client and no
//! entry sees the later time.
//!
//! # Journal and tickets
//!
//! The journal stores effects, not requests: what Redis would propagate, one entry for each command, script or
//! transaction that changed something. The engine runs a command first and replies when that is safe. Each entry gets
//! a position. Each reply, message and event gets a *ticket*: the position that it depends on. This is the entry that
//! the command wrote, or the newest entry that changed a key which the command read. (The recorder keeps the positions
//! for 65,536 classes of keys.) An outbox sends its bytes in order, up to the newest *committed* position.
//!
//! `journal::Memory` commits at once and keeps nothing. `journal::Wal` commits when an entry is on disk; its thread
//! then wakes the server, which sends the delayed replies. If a journal reports `Lost`, the engine discards delayed
//! replies, closes every connection and rebuilds `State` from the committed entries. It never undoes
//! changes. `command::apply` reads no clock, uses no randomness and expires nothing, so the same entries always make
//! the same State.
//!
//! The log can also be that of a Raft node (`storage/replication/`): an entry is then committed once a majority of the
//! nodes has it on disk. Replies that depend on no new entry wait until the other nodes have confirmed that the leader
//! still leads. Followers apply the entries of the leader. A new leader continues the server time of the one before
//! (`replica`); while leases run, the leader logs the time each second. Every node compacts its log by itself. Before
//! a planned failover, the old leader sends all replies and ends its leadership itself, so that nothing is
//! lost (`execution/planned_failover/`). It hands its sessions to the successor, where their connections continue.
//! Entries of the log also add and remove nodes (`storage/replication/members.rs`).
//! `node/cluster/` connects the nodes, and forwards clients of a follower to the leader. Clients of Redis Cluster see
//! the nodes as one shard (`execution/server_commands/cluster/`). `testing/simulation/` runs three nodes with real
//! engines.
//!
//! In a cluster State also contains what clients expect of each new leader: their scripts, and the users and settings
//! that ACL and CONFIG SET have changed (`execution/engine/leadership/cluster_settings.rs`). Its *feature level* says
//! which effects all members can apply (`execution/engine/leadership/feature_level.rs`).
//!
//! After REPLICAOF, State also names a *source*: a Redis server whose changes the leader logs, together with their
//! offset. Meanwhile clients cannot write, and no key expires (`execution/engine/following/`,
//! `node/server/following/`).
//!
//! A *snapshot* is State at one moment: `dump.rdb`, or the entries that replace an older part of the log. It is taken
//! while commands run: a timer scans the keys in slices of half a millisecond, a command that is about to change a key
//! copies it for the snapshot first, and a thread encodes and writes the keys (`database/keyspace/snapshot_scan.rs`,
//! `execution/engine/persistence/`). CONFIG SET appendonly yes starts a log the same way: a restart uses the log only
//! if it contains such a snapshot.
//!
//! # Decisions that may surprise
//!
//! - `reply::Sink` is a trait object, not an enum, because the encoder and the Lua stack live in modules that `reply`
//!   cannot name.
//! - The engine holds a handle to the clock instead of getting the time with each request, because TIME advances inside
//!   a script, as in Redis 7.0. Tests pass a manual clock.
//! - Keys of up to 17 bytes are stored inline, not up to 24: the time of the last access (OBJECT IDLETIME) shares the
//!   space, and an item takes 56 bytes instead of 64.
//! - A connection owns its `session::Client` and lends it to the engine with each request. Only the state that other
//!   threads need is shared (`session::Session`). So the common path needs no lookup and no second lock.
//! - LOCK stores exclusive and shared locks in Redisson's formats, so both can use one key. The queue for a lock
//!   consists of the places of owners, and the engine keeps it. State has only the places that are a second old: a
//!   short wait costs no entry.
//! - The sessions of LOCK .. SESSION are in State, although no journal contains them: the keyspace asks them before it
//!   lets a key expire. So an idle session lock needs no timer.
//! - The watchdog works in the same way: a key keeps its client's deadline, and the keyspace asks the watchdog after
//!   that has passed. So an extension needs no entry, and each leader finds the same maximum (`lock/watchdog/`).
//! - What LOCKS and the metrics remember has one owner, `lock/view/observation/`. The recorder holds it, and its
//!   events are calls, so that a usual grant or release copies no key.
//! - A format of a lock is a table of functions, and reads other keys through a trait object (`lock/format/`). Only
//!   reports and the releases of operators call these, so a format can be described in one place at no cost to a grant.
//! - Nothing counts the copies that a snapshot keeps. The keyspace counts the growth of its data meanwhile
//!   (`database/keyspace/growth.rs`), and the quota subtracts that from what the allocator reports.
//! - Messages are sent when the command ends, not when it publishes them, because a message must wait for the
//!   journal entry that it depends on.
//! - When a command locks a directory, the engine waits up to half a second for the thread that locks the file in it.
//!   So the reply can name the server that uses the directory, and a hanging disk does not stop all clients.
//! - A connection is a hand-written state machine. An idle connection costs its struct and no saved stack.
//! - The two halves of a TLS connection share one session under a lock, so that each thread can encrypt and send a
//!   message itself.
//! - One task serves all connections of an I/O thread. With one task for each connection, tokio would serve the newest
//!   first, and the server would not know when it has served all that arrived together.
//! - The timer wheel has eleven levels, which cover 63 bits of milliseconds: every deadline that Redis can express.
//! - Deadlines that were given as Unix time have a second wheel, which runs in wall time. With one wheel, a step of the
//!   wall clock would have to move millions of timers while clients wait.
//! - Only a hash whose fields have deadlines has room for them, and its timers are outside of its item
//!   (`database/keyspace/field_expiry.rs`). So these deadlines cost a lock no memory.
//! - A packed collection stores no count, because two more bytes would put each lock into a larger block.
//! - The hash index is extendible hashing ordered by hash. The cursor of SCAN is a hash, so SCAN keeps its guarantee
//!   when the table grows or shrinks, and growth never moves more than one segment.
//!   Another leader has other hashes, and begins the scan again (`database/keyspace/scan_order.rs`).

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

//! A running server: `net` has the connections and I/O threads, `cluster` talks to the other nodes, and `server` starts
//! and stops the process.
//!
//! # Threads
//!
//! These are the names that `top -H` and a crash report show. Commands run one at a time, on the thread that holds the
//! lock of the engine.
//!
//! | thread | runs | work |
//! |---|---|---|
//! | `holdfast` | always | Starts the server, and then waits for the shutdown. |
//! | `io-0`, `io-1`, ... | always | Runs the commands of clients, and syncs small batches. `io-0` runs the timers. |
//! | `log output` | always | Writes the log lines for operators, so that no client waits for them. |
//! | `lazy-free` | always | Frees large values. |
//! | `shutdown` | always | Saves the data and stops the server after SIGTERM or SIGINT. |
//! | `reporter` | always | Writes a crash report after SIGABRT. |
//! | `http` | with an HTTP port | Serves the dashboard, the metrics and the health checks. |
//! | `journal` | with a journal | Writes the journal and calls fsync, or watches an I/O thread that does so. |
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
//! A thread that runs tokio tasks has a spare thread of the same name for blocking work (`net/threads.rs`).

pub(crate) mod cluster;
pub(crate) mod net;
pub(crate) mod server;

//! Three servers in one deterministic loop: real engines on real logs and real Raft nodes, with disks, network and
//! clocks that are simulated.
//!
//! A seed determines a run. [`World`] moves time from event to event. `workload.rs` adds clients that take locks, and
//! random faults: crashes that lose unsynced data, pauses, partitions in one direction, lost, late and repeated
//! messages, slow disks, clocks that run at different speeds, and nodes that are lost, replaced, added or removed.
//! `modes.rs` adds clients that wait for shared locks and for several keys, and run into deadlocks.
//! `planned.rs` changes the leader and stops nodes after such faults, with clients that never connect again.
//! `stalls.rs` has slow links and disks, with the default election timeout.
//! `zones.rs` checks what may happen while a commit is on its way.
//! `watchdog.rs` has holders that work past their leases.
//! `turns/` has processes that wait for hot locks as Redisson does.
//! `forgotten.rs` has threads that lose track of their holds.
//! `promise/` checks the leases of random programs through breaks and outages, also on a single server.
//! `eviction.rs` turns a cache over beside idle locks.
//! `agents/` adds clients behind `holdfast agent`.
//! `mistakes.rs` makes mistakes on purpose, each with a schedule that reveals it.
//!
//! It does not run the sockets and threads of `node/cluster/`, which `tests/` and `redis-tests/cluster` cover.
//!
//! `cargo test simulation` plays a few seeds. `seeds.rs` says how to choose others.

mod acknowledgements;
mod agents;
mod bootstrap;
mod eviction;
mod forgotten;
mod handovers;
mod joining;
mod leases;
mod levels;
mod members;
mod mistakes;
mod modes;
mod planned;
mod promise;
mod scripts;
mod seeds;
mod sessions;
mod settings;
mod snapshots;
mod stalls;
mod transfers;
mod turns;
mod watchdog;
mod workload;
mod world;
mod zones;

use world::World;

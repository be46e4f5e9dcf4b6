//! The cost of a million Redisson locks: the CPU time of a restart, and the memory of a node.

use crate::nodes::{Cluster, holdfast_leads, wait_for};
use crate::report::{median, ratio};
use crate::server::{RESIDENT, Server, holdfast_binary};
use crate::wire::Talk;
use crate::workloads::{Loaded, held_lock, owner};
use std::fmt::Write;
use std::io;
use std::net::SocketAddr;
use std::time::Duration;

/// The names by which `benches/run` selects these measurements.
pub(crate) const RESTART: &str = "restart with a million locks";
pub(crate) const MEMORY: &str = "resident memory with a million locks";

/// No lock expires during a measurement.
pub(crate) const LONG_LEASE: &[u8] = b"3600000";

/// Starts a compaction, and waits for its end. Returns the size of the snapshot.
pub(crate) fn compact(address: SocketAddr) -> io::Result<u64> {
    let mut talk = Talk::to(address)?;
    // The server may be running one that it has started itself.
    wait_for("the start of a compaction", || talk.ask(&[b"BGREWRITEAOF"]).map(Some))?;
    wait_for("the end of a compaction", || {
        let has_ended = talk.info("aof_rewrite_in_progress")? + talk.info("aof_rewrite_scheduled")? == 0;
        has_ended.then(|| talk.info("aof_base_size")).transpose()
    })
}

/// Waits until the server answers, and checks that it has `count` keys.
pub(crate) fn await_keys(address: SocketAddr, count: usize) -> io::Result<()> {
    let size = wait_for("the keys", || Talk::to(address)?.ask(&[b"DBSIZE"]).map(Some))?;
    let is_complete = size == format!(":{count}\r\n").as_bytes();
    if is_complete { Ok(()) } else { Err(io::Error::other(format!("DBSIZE is {}, not {count}", size.escape_ascii()))) }
}

/// Takes the locks at the leader, and returns its address.
fn take_locks(cluster: &Cluster, count: usize) -> io::Result<SocketAddr> {
    let leader = cluster.leader(holdfast_leads)?;
    let (loaded, mut talk) = (Loaded::load(Talk::to(leader)?)?, Talk::to(leader)?);
    talk.ask_all(count, |index, out| loaded.acquire_for(out, &held_lock(index), LONG_LEASE, &owner(index)))?;
    await_keys(leader, count).map(|()| leader)
}

/// Kills each of the `servers` after a compaction, and starts it again. Returns a table.
pub(crate) fn compare_restarts(servers: &[Server], count: usize, rounds: usize) -> io::Result<String> {
    let mut measured = Vec::new();
    for server in servers {
        let single = Cluster::single(&server.binary)?;
        let snapshot_bytes = compact(take_locks(&single, count)?)?;
        measured.push((single, snapshot_bytes, Vec::new()));
    }
    for _ in 0..rounds {
        for (single, _, cpu_seconds) in &mut measured {
            single.kill(0)?;
            single.start_again(0)?;
            await_keys(single.addresses[0], count)?;
            cpu_seconds.push(single.cpu_seconds());
        }
    }
    let mut table =
        format!("\n| {RESTART} | CPU s | each round | bytes of a lock in the snapshot |\n|---|---:|---:|---:|\n");
    for (server, (_, bytes, cpu_seconds)) in servers.iter().zip(&measured) {
        let (cpu, ratio) = (median(cpu_seconds), ratio(&measured[0].2, cpu_seconds, false));
        let (name, bytes) = (&server.name, bytes / count as u64);
        let _ = writeln!(table, "| {name} | {cpu:.2} ({ratio:.2}x) | {cpu_seconds:.2?} | {bytes} |");
    }
    Ok(table)
}

/// Compares the largest of three nodes with a single server, some seconds after the last lock. Returns a table.
pub(crate) fn compare_memory(count: usize, pause: Duration) -> io::Result<String> {
    let measure = |cluster: Cluster| {
        take_locks(&cluster, count)?;
        std::thread::sleep(pause);
        io::Result::Ok(cluster.most_memory_bytes(RESIDENT) as f64 / 1e6)
    };
    let (single, node) = (measure(Cluster::single(&holdfast_binary())?)?, measure(Cluster::of_holdfast()?)?);
    Ok(format!(
        "\n| {MEMORY} | MB |\n|---|---:|\n| single server with a journal | {single:.0} |\n\
         | largest of three nodes | {node:.0} ({:.2}x) |\n",
        node / single
    ))
}

//! What many waiters cost holdfast: for each grant, and in the search for deadlocks.

use crate::load::{Batch, Crowd, Script, histogram};
use crate::moments::put_first;
use crate::report::median;
use crate::server::Server;
use crate::wire::{Talk, request};
use crate::workloads::{held_lock, owner};
use hdrhistogram::Histogram;
use std::fmt::Write;
use std::io;
use std::time::{Duration, Instant};

/// The names by which `benches/run` selects these measurements.
pub(crate) const GRANTS: &str = "lock manager: cost of a grant";
pub(crate) const SEARCH: &str = "lock manager: deadlock search";

const WAIT: [&[u8]; 4] = [b"PX", b"600000", b"BLOCK", b"0"];
/// The grants for each waiter in one round. Before the first the queue fills, and during the last it empties.
const TURNS: u64 = 5;

fn batch(argv: &[&[u8]]) -> Batch {
    let mut bytes = Vec::new();
    request(&mut bytes, argv);
    Batch { bytes, replies: 1 }
}

/// The requests of the waiters in one queue.
struct Queue {
    name: &'static str,
    /// The words before the owner.
    lock: &'static [&'static [u8]],
    unlock: &'static [&'static [u8]],
    /// The last words of every second waiter.
    mode: &'static [&'static [u8]],
}

const QUEUES: [Queue; 3] = [
    Queue { name: "`LOCK`", lock: &[b"LOCK", b"a"], unlock: &[b"UNLOCK", b"a"], mode: &[] },
    Queue {
        name: "half writers, half readers",
        lock: &[b"LOCK", b"a"],
        unlock: &[b"UNLOCK", b"a"],
        mode: &[b"SHARED"],
    },
    Queue {
        name: "`MLOCK` of three keys",
        lock: &[b"MLOCK", b"3", b"a", b"b", b"c"],
        unlock: &[b"MUNLOCK", b"3", b"a", b"b", b"c"],
        mode: &[],
    },
];

/// The server's CPU time for a grant in microseconds, as the median of `rounds` rounds. Each holder releases the lock
/// and joins the queue again.
fn grant_cpu_us(server: &Server, queue: &Queue, waiters: usize, rounds: usize) -> io::Result<f64> {
    let server = server.fresh()?;
    let mut crowd = Crowd::connect(server.address, waiters, |index| {
        let (owner, mode) = (owner(index), if index % 2 == 1 { queue.mode } else { &[] });
        let (lock, unlock) = ([queue.lock, &[&owner], &WAIT, mode].concat(), [queue.unlock, &[&owner]].concat());
        Script { batches: vec![batch(&lock), batch(&unlock)], batches_per_wait: 2, operations_per_wait: 1 }
    })?;
    // The first run is not measured: it includes page faults and the growth of tables and buffers.
    crowd.run(waiters as u64)?;
    let round = |_| {
        let before = server.cpu_seconds();
        let grants = crowd.run(TURNS * waiters as u64)?.operations;
        Ok((server.cpu_seconds() - before) * 1e6 / grants as f64)
    };
    Ok(median(&(0..rounds).map(round).collect::<io::Result<Vec<_>>>()?))
}

/// Like [`grant_cpu_us`], for waiters that share one connection and one subscription. A round has `grants` grants.
fn queued_grant_cpu_us(server: &Server, waiters: usize, grants: usize, rounds: usize) -> io::Result<f64> {
    const CHANNEL: &[u8] = b"holdfast_queue:bench";
    let server = server.fresh()?;
    let (mut talk, mut messages) = (server.talk()?, server.talk()?);
    let lock = |index| batch(&[b"LOCK", b"a", &owner(index), b"PX", b"600000", b"QUEUE", b"0", CHANNEL]).bytes;
    messages.ask(&[b"SUBSCRIBE", CHANNEL])?;
    talk.ask_all(waiters, |index, out| out.extend(lock(index)))?;
    let mut holders = (0..waiters).cycle();
    let round = |_| {
        let before = server.cpu_seconds();
        for holder in holders.by_ref().take(grants) {
            talk.send(&[batch(&[b"UNLOCK", b"a", &owner(holder)]).bytes, lock(holder)].concat())?;
            messages.reply()?;
            talk.send(&lock((holder + 1) % waiters))?;
            if [talk.reply()?, talk.reply()?, talk.reply()?].map(|reply| reply[0]) != *b":$:" {
                return Err(io::Error::other("the lock did not go to the next owner"));
            }
        }
        Ok((server.cpu_seconds() - before) * 1e6 / grants as f64)
    };
    Ok(median(&(0..rounds).map(round).collect::<io::Result<Vec<_>>>()?))
}

/// Returns a table that compares `many` waiters with a tenth of them.
pub(crate) fn compare_grants(server: &Server, many: usize, rounds: usize) -> io::Result<String> {
    let few = many / 10;
    let mut table = format!("\n| {GRANTS} | CPU us, {few} waiters | CPU us, {many} waiters |\n|---|---:|---:|\n");
    for queue in &QUEUES {
        let short = grant_cpu_us(server, queue, few, rounds)?;
        let long = grant_cpu_us(server, queue, many, rounds)?;
        let _ = writeln!(table, "| {} | {short:.2} | {long:.2} ({:.2}x) |", queue.name, long / short);
    }
    let queued = |waiters| queued_grant_cpu_us(server, waiters, TURNS as usize * many, rounds);
    let (short, long) = (queued(few)?, queued(many)?);
    let _ = writeln!(table, "| `QUEUE`, all on two connections | {short:.2} | {long:.2} ({:.2}x) |", long / short);
    Ok(table)
}

/// A name, and the number of the lock for which the holder of a lock waits, given the number of waiters. The holder of
/// the lock with that last number does not wait.
type Shape = (&'static str, Option<fn(usize, usize) -> usize>);

const SHAPES: [Shape; 5] = [
    ("nobody waits", None),
    ("all wait for one lock", Some(|_, count| count)),
    ("one chain", Some(|index, _| index + 1)),
    ("one cycle", Some(|index, count| (index + 1) % count)),
    ("cycles of two", Some(|index, _| index ^ 1)),
];

/// The latencies of a client that sends one request after the other for `length`, in nanoseconds.
fn latencies(mut talk: Talk, length: Duration) -> io::Result<Histogram<u64>> {
    let bystander = std::thread::spawn(move || {
        put_first()?;
        let (mut times, end) = (histogram(), Instant::now() + length);
        while Instant::now() < end {
            let start = Instant::now();
            talk.ask(&[b"SET", b"alone", b"1"])?;
            times.saturating_record(u64::try_from(start.elapsed().as_nanos()).unwrap_or(u64::MAX));
        }
        Ok(times)
    });
    bystander.join().map_err(|_| io::Error::other("the bystander panicked"))?
}

/// Returns a table with the latencies of another client while `count` owners each hold one lock and wait for another.
pub(crate) fn measure_search(server: &Server, count: usize, length: Duration) -> io::Result<String> {
    let mut table =
        format!("\n| {SEARCH}, {count} owners | p99 | longest | deadlock reported |\n|---|---:|---:|---|\n");
    for (name, awaited) in SHAPES {
        // Otherwise the kernel sends a keepalive probe to all waiters at once, and answers each on the server's core.
        let server = server.fresh_with(&["--lock-session-timeout", "600"])?;
        let mut talk = server.talk()?;
        talk.ask_all(count + 1, |index, out| {
            request(out, &[b"LOCK", &held_lock(index), &owner(index), b"EX", b"600"])
        })?;
        let mut waiters = (0..count).map(|_| server.talk()).collect::<io::Result<Vec<_>>>()?;
        for (index, waiter) in waiters.iter_mut().enumerate() {
            let Some(awaited) = awaited else { break };
            let (key, owner) = (held_lock(awaited(index, count)), owner(index));
            let lock = batch(&[&[b"LOCK".as_slice(), &key, &owner][..], &WAIT].concat());
            // The reply to PING keeps these requests from piling up and delaying the measured client.
            waiter.send(&[b"PING\r\n", &lock.bytes[..]].concat())?;
            waiter.reply()?;
        }
        let times = latencies(server.talk()?, length)?;
        let [p99, longest] = [times.value_at_quantile(0.99), times.max()].map(|nanos| nanos as f64 / 1e6);
        let reported = if talk.ask(&[b"LOCKS", b"DEADLOCKS", b"COUNT", b"1"])? == b"*0\r\n" { "no" } else { "yes" };
        let _ = writeln!(table, "| {name} | {p99:.2} ms | {longest:.2} ms | {reported} |");
    }
    Ok(table)
}

//! Compares ten million locks with a million: growth, compaction, restart, failover, and the catch-up of a follower.
//! Meanwhile one client renews its lock without a pause.

use crate::many_locks::{LONG_LEASE, await_keys, compact};
use crate::nodes::{Cluster, holdfast_leads, http_get, wait_for};
use crate::server::{PEAK, RESIDENT, holdfast_binary};
use crate::wire::{Talk, request};
use crate::workloads::{Loaded, owner};
use std::fmt::Write;
use std::io;
use std::net::SocketAddr;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::thread::sleep;
use std::time::{Duration, Instant};

/// The name by which `benches/run` selects this measurement. It runs only then.
pub(crate) const NAME: &str = "ten million";

/// The locks that are renewed while a node is away. Their entries are more than the leader keeps in memory.
const MISSED_RENEWALS: usize = 200_000;

/// What the thread that renews a lock has seen. The thread ends when this is dropped.
#[derive(Default)]
struct Renewals {
    count: AtomicU64,
    longest_us: AtomicU64,
}

impl Renewals {
    /// After an error the client tries the next node, and its wait continues.
    fn start(addresses: Vec<SocketAddr>) -> Arc<Self> {
        let renewals = Arc::new(Self::default());
        let shared = Arc::downgrade(&renewals);
        std::thread::spawn(move || {
            let (mut addresses, mut talk, mut start) = (addresses.iter().cycle(), None::<Talk>, Instant::now());
            while let Some(renewals) = shared.upgrade() {
                let renew = |talk: &mut Talk| talk.ask(&[b"LOCK", b"renewed", b"owner", b"PX", LONG_LEASE]).is_ok();
                if talk.as_mut().is_some_and(renew) {
                    renewals
                        .longest_us
                        .fetch_max(std::mem::replace(&mut start, Instant::now()).elapsed().as_micros() as u64, Relaxed);
                    renewals.count.fetch_add(1, Relaxed);
                } else {
                    talk = addresses.next().and_then(|address| Talk::to(*address).ok());
                }
                sleep(Duration::from_millis(2));
            }
        });
        renewals
    }

    /// Waits until the running renewal has ended. Returns the longest one since the last call, in seconds.
    fn take_longest(&self) -> io::Result<f64> {
        let count = self.count.load(Relaxed);
        wait_for("a renewal", || Ok((self.count.load(Relaxed) > count + 1).then_some(())))?;
        Ok(self.longest_us.swap(0, Relaxed) as f64 / 1e6)
    }
}

/// One row: seconds with the longest renewal in them, or megabytes.
struct Figure {
    name: &'static str,
    value: f64,
    longest_renewal_s: Option<f64>,
}

/// The servers of one measurement, and its figures so far.
struct Trial {
    cluster: Cluster,
    locks: usize,
    renewals: Arc<Renewals>,
    figures: Vec<Figure>,
}

impl Trial {
    fn time(&mut self, name: &'static str, step: impl FnOnce(&mut Self) -> io::Result<()>) -> io::Result<()> {
        self.renewals.take_longest()?;
        let start = Instant::now();
        step(self)?;
        let value = start.elapsed().as_secs_f64();
        // The removal of old files, for example, follows the step.
        sleep(start.elapsed().min(Duration::from_secs(2)));
        let longest_s = self.renewals.take_longest()?;
        eprintln!("{} locks, {name}: {value:.2} s, longest renewal {longest_s:.2} s", self.locks);
        self.figures.push(Figure { name, value, longest_renewal_s: Some(longest_s) });
        Ok(())
    }

    fn note_memory(&mut self, name: &'static str, field: &str) {
        let value = self.cluster.most_memory_bytes(field) as f64 / 1e6;
        self.figures.push(Figure { name, value, longest_renewal_s: None });
    }

    /// Takes these locks, or takes them again: the even ones with the script of Redisson, the odd ones with `LOCK`.
    fn take(&self, indices: Range<usize>) -> io::Result<()> {
        let leader = self.cluster.leader(holdfast_leads)?;
        let loaded = Loaded::load(Talk::to(leader)?)?;
        Talk::to(leader)?.ask_all(indices.len(), |nth, out| {
            let index = indices.start + nth;
            let (lock, owner) = (format!("order:{index:011}").into_bytes(), owner(index));
            match index % 2 {
                0 => loaded.acquire_for(out, &lock, LONG_LEASE, &owner),
                _ => request(out, &[b"LOCK", &lock, &owner, b"PX", LONG_LEASE]),
            }
        })
    }

    fn leader(&self) -> io::Result<usize> {
        let leader = self.cluster.leader(holdfast_leads)?;
        Ok(self.cluster.addresses.iter().position(|address| *address == leader).expect("it is a node"))
    }

    fn compact(&self) -> io::Result<()> {
        compact(self.cluster.leader(holdfast_leads)?).map(drop)
    }

    fn check_keys(&self) -> io::Result<()> {
        await_keys(self.cluster.leader(holdfast_leads)?, self.locks + 1)
    }

    /// Starts a node that was killed, and waits until it has loaded its data and caught up.
    fn start_follower(&mut self, node: usize) -> io::Result<()> {
        self.cluster.start_again(node)?;
        let is_ready = |response: String| response.split(' ').nth(1) == Some("200");
        wait_for("a follower", || Ok(is_ready(http_get(self.cluster.http_ports[node], "/readyz")?).then_some(())))
    }

    fn disturb_nodes(&mut self) -> io::Result<()> {
        let (node, missed) = (self.leader()?, 0..MISSED_RENEWALS.min(self.locks));
        self.time("kill of the leader, s", |trial| {
            trial.cluster.kill(node)?;
            trial.check_keys()
        })?;
        self.take(missed.clone())?;
        self.time("restart of a follower that lacks entries, s", |trial| trial.start_follower(node))?;
        self.cluster.kill(node)?;
        self.take(missed)?;
        self.compact()?;
        self.time("the same if it needs a snapshot, s", |trial| trial.start_follower(node))?;
        self.time("`FAILOVER` to that node, s", |trial| {
            let port = trial.cluster.addresses[node].port().to_string();
            Talk::to(trial.cluster.sentinels[node])?.ask(&[b"FAILOVER", b"TO", b"127.0.0.1", port.as_bytes()])?;
            wait_for("the new leader", || Ok((trial.leader()? == node).then_some(())))?;
            trial.check_keys()
        })
    }
}

fn measure(cluster: Cluster, locks: usize) -> io::Result<Vec<Figure>> {
    let leader = cluster.leader(holdfast_leads)?;
    let renewals = Renewals::start([&[leader], &cluster.addresses[..]].concat());
    let mut trial = Trial { cluster, locks, renewals, figures: Vec::new() };
    trial.time("growth, s", |trial| trial.take(0..locks))?;
    // Otherwise the next step could include a compaction that the growth has started.
    trial.compact()?;
    trial.time("compaction, s", |trial| trial.compact())?;
    trial.note_memory("resident memory, MB", RESIDENT);
    trial.note_memory("its peak, MB", PEAK);
    if trial.cluster.addresses.len() > 1 {
        trial.disturb_nodes()?;
    } else {
        trial.time("restart, s", |trial| {
            trial.cluster.kill(0)?;
            trial.cluster.start_again(0)?;
            trial.check_keys()
        })?;
    }
    Ok(trial.figures)
}

/// Measures `locks` and ten times as many, on one server and on three nodes. Returns two tables.
pub(crate) fn compare(locks: usize) -> io::Result<String> {
    let mut text = String::new();
    for (name, is_single) in [("one server", true), ("three nodes", false)] {
        let start = || if is_single { Cluster::single(&holdfast_binary()) } else { Cluster::of_holdfast() };
        let (few, many) = (measure(start()?, locks)?, measure(start()?, 10 * locks)?);
        let _ =
            writeln!(text, "\n| {name} | {locks} locks | {locks}0 locks | longest renewal, s |\n|---|---:|---:|---:|");
        for (few, Figure { name, value, longest_renewal_s }) in few.iter().map(|figure| figure.value).zip(many) {
            let (digits, renewal) = longest_renewal_s.map_or((0, String::new()), |s| (2, format!("{s:.2} ")));
            let _ = writeln!(text, "| {name} | {few:.digits$} | {value:.digits$} ({:.1}x) | {renewal}|", value / few);
        }
    }
    Ok(text)
}

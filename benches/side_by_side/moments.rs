//! Measurements without load: the delay of events, the time of a hand-over, the memory of a held lock.

use crate::load::histogram;
use crate::server::Server;
use crate::wire::{Talk, request};
use crate::workloads::{Loaded, held_lock, owner};
use hdrhistogram::Histogram;
use rand::SeedableRng;
use rand::rngs::SmallRng;
use rand::seq::SliceRandom;
use std::io::{self, Read};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

/// Times in nanoseconds, and the expected number of measurements.
pub(crate) struct Moments {
    pub(crate) times: Histogram<u64>,
    pub(crate) expected: u64,
}

const EXPIRING: u64 = 1000;

/// The delay between the deadlines of a thousand keys and their `expired` events, while `others` keys have distant
/// deadlines. Stops waiting after `patience`.
pub(crate) fn expired_lag(server: &Server, others: usize, patience: Duration) -> io::Result<Moments> {
    let mut talk = server.talk()?;
    talk.ask(&[b"FLUSHALL"])?;
    talk.ask(&[b"CONFIG", b"SET", b"notify-keyspace-events", b"Ex"])?;
    talk.ask_all(others, |index, out| request(out, &[b"SET", &held_lock(index), b"1", b"PX", b"3600000"]))?;
    let mut listener = server.talk()?;
    listener.ask(&[b"SUBSCRIBE", b"__keyevent@0__:expired"])?;
    let first = unix_nanos() / 1_000_000 + 300;
    talk.ask_all(EXPIRING as usize, |index, out| {
        let deadline = (first + index as u128).to_string();
        request(out, &[b"SET", deadline.as_bytes(), b"1", b"PXAT", deadline.as_bytes()]);
    })?;
    let mut moments = Moments { times: histogram(), expected: EXPIRING };
    let end = Instant::now() + Duration::from_millis(300 + EXPIRING) + patience;
    while moments.times.len() < EXPIRING {
        let left = end.saturating_duration_since(Instant::now()).max(Duration::from_millis(1));
        listener.stream.set_read_timeout(Some(left))?;
        let message = match listener.reply() {
            Ok(message) => message,
            Err(error) if matches!(error.kind(), io::ErrorKind::WouldBlock | io::ErrorKind::TimedOut) => break,
            Err(error) => return Err(error),
        };
        let now = unix_nanos();
        let text = String::from_utf8_lossy(&message);
        let deadline = text.lines().last().and_then(|name| name.parse::<u128>().ok());
        let deadline = deadline.ok_or_else(|| io::Error::other(format!("no event of ours: {text}")))? * 1_000_000;
        moments.times.saturating_record(u64::try_from(now.saturating_sub(deadline)).unwrap_or(u64::MAX));
    }
    talk.ask(&[b"CONFIG", b"SET", b"notify-keyspace-events", b""])?;
    talk.ask(&[b"FLUSHALL"])?;
    Ok(moments)
}

const LOCK: &[u8] = b"order:lock:000000";
const CHANNEL: &[u8] = b"redisson_lock__channel:{order}";

/// Subscribes to [`CHANNEL`] while its key exists. Otherwise holdfast would send each client a message at once, which
/// the client would take for that of the first release.
fn subscribe(listeners: &mut [Talk]) -> io::Result<()> {
    listeners[0].ask(&[b"SET", b"order", b"held"])?;
    listeners.iter_mut().try_for_each(|listener| listener.ask(&[b"SUBSCRIBE", CHANNEL]).map(drop))
}

/// The time from the request that releases a lock to the reply that gives it to a waiting client, as Redisson does it:
/// the release publishes a message to all `clients`, then a waiting client tries again.
pub(crate) fn hand_over(server: &Server, loaded: &Loaded, clients: usize, times: usize) -> io::Result<Moments> {
    let crowd = || (0..clients).map(|_| server.talk()).collect::<io::Result<Vec<_>>>();
    let (mut listeners, mut talks) = (crowd()?, crowd()?);
    talks[0].ask(&[b"FLUSHALL"])?;
    subscribe(&mut listeners)?;
    let mut moments = Moments { times: histogram(), expected: times as u64 };
    let mut out = Vec::new();
    loaded.acquire(&mut out, LOCK, &owner(0));
    talks[0].send(&out)?;
    talks[0].reply()?;
    for turn in 0..times {
        let (holder, waiter) = (turn % clients, (turn + 1) % clients);
        let mut release = Vec::new();
        let latch = format!("redisson_unlock_latch:{{order}}:{turn:032x}");
        loaded.release(&mut release, LOCK, CHANNEL, latch.as_bytes(), &owner(holder));
        out.clear();
        loaded.acquire(&mut out, LOCK, &owner(waiter));
        let start = Instant::now();
        talks[holder].send(&release)?;
        listeners[waiter].reply()?;
        talks[waiter].send(&out)?;
        let reply = talks[waiter].reply()?;
        moments.times.saturating_record(u64::try_from(start.elapsed().as_nanos()).unwrap_or(u64::MAX));
        if reply != b"$-1\r\n" {
            return Err(io::Error::other("the waiter did not get the lock"));
        }
        talks[holder].reply()?;
        talks[holder].ask(&[b"DEL", latch.as_bytes()])?;
        for (_, listener) in listeners.iter_mut().enumerate().filter(|(index, _)| *index != waiter) {
            listener.reply()?;
        }
    }
    Ok(moments)
}

/// The same with the commands LOCK and UNLOCK: the server gives the lock to the client that has waited longest.
pub(crate) fn queue_hand_over(server: &Server, clients: usize, times: usize) -> io::Result<Moments> {
    let mut talks = (0..clients).map(|_| server.talk()).collect::<io::Result<Vec<_>>>()?;
    talks[0].ask(&[b"FLUSHALL"])?;
    let lock = |talk: &mut Talk, index: usize| {
        let mut out = Vec::new();
        request(&mut out, &[b"LOCK", LOCK, &owner(index), b"PX", b"30000", b"BLOCK", b"0"]);
        talk.send(&out)
    };
    lock(&mut talks[0], 0)?;
    talks[0].reply()?;
    for (index, talk) in talks.iter_mut().enumerate().skip(1) {
        lock(talk, index)?;
        // The server must get the requests in this order.
        std::thread::sleep(Duration::from_millis(1));
    }
    let mut moments = Moments { times: histogram(), expected: times as u64 };
    for turn in 0..times {
        let (holder, waiter) = (turn % clients, (turn + 1) % clients);
        let mut release = Vec::new();
        request(&mut release, &[b"UNLOCK", LOCK, &owner(holder)]);
        let start = Instant::now();
        talks[holder].send(&release)?;
        let reply = talks[waiter].reply()?;
        moments.times.saturating_record(u64::try_from(start.elapsed().as_nanos()).unwrap_or(u64::MAX));
        if !reply.starts_with(b":") || talks[holder].reply()? != b":1\r\n" {
            return Err(io::Error::other("the waiter did not get the lock"));
        }
        lock(&mut talks[holder], holder)?;
    }
    Ok(moments)
}

/// The time from a PUBLISH until the last of `listeners` has the message; and the server's CPU seconds for each
/// PUBLISH.
pub(crate) fn fan_out(server: &Server, listeners: usize, times: u64) -> io::Result<(Moments, f64)> {
    let mut crowd: Vec<Talk> = Vec::with_capacity(listeners);
    for _ in 0..listeners {
        let mut talk = server.talk()?;
        talk.ask(&[b"SUBSCRIBE", b"all"])?;
        crowd.push(talk);
    }
    // Otherwise a server that sends in the order of subscription would wait for one wake-up after another.
    crowd.shuffle(&mut SmallRng::seed_from_u64(1));
    let mut talk = server.talk()?;
    let mut moments = Moments { times: histogram(), expected: times };
    let mut message = [0; 64];
    let length = b"*3\r\n$7\r\nmessage\r\n$3\r\nall\r\n$1\r\n0\r\n".len();
    let before = server.cpu_seconds();
    for _ in 0..times {
        let start = Instant::now();
        talk.ask(&[b"PUBLISH", b"all", b"0"])?;
        for listener in &mut crowd {
            listener.stream.read_exact(&mut message[..length])?;
        }
        moments.times.saturating_record(u64::try_from(start.elapsed().as_nanos()).unwrap_or(u64::MAX));
    }
    Ok((moments, (server.cpu_seconds() - before) / times as f64))
}

/// The latency of another client while `waiters` clients want one lock: each release is published to all of them, and
/// all try to take the lock at the same time, `times` times.
pub(crate) fn stampede(server: &Server, loaded: &Loaded, waiters: usize, times: u64) -> io::Result<Moments> {
    const PACE: Duration = Duration::from_micros(500);
    let over = Arc::new(AtomicBool::new(false));
    let bystander = std::thread::spawn({
        let (mut talk, over) = (server.talk()?, Arc::clone(&over));
        move || -> io::Result<Moments> {
            put_first()?;
            let mut moments = Moments { times: histogram(), expected: 0 };
            while !over.load(Ordering::Relaxed) {
                let start = Instant::now();
                talk.ask(&[b"SET", b"order:lock:alone", b"1", b"PX", b"30000"])?;
                // A long latency counts for all requests that would have been sent meanwhile.
                let waited = u64::try_from(start.elapsed().as_nanos()).unwrap_or(u64::MAX).min(moments.times.high());
                moments.times.record_correct(waited, PACE.as_nanos() as u64).map_err(io::Error::other)?;
                std::thread::sleep(PACE.saturating_sub(start.elapsed()));
            }
            Ok(moments)
        }
    });
    let done = contend(server, loaded, waiters, times);
    over.store(true, Ordering::Relaxed);
    let moments = bystander.join().map_err(|_| io::Error::other("the bystander panicked"))??;
    done.map(|()| moments)
}

/// Raises the priority of this thread: it shares its core with the other clients, and waiting for the core would be
/// measured as latency of the server.
pub(crate) fn put_first() -> io::Result<()> {
    let thread = nix::unistd::gettid().to_string();
    let first = std::process::Command::new("chrt").args(["--fifo", "--pid", "1", &thread]).output()?;
    if !first.status.success() {
        eprintln!("the bystander has no precedence: {}", String::from_utf8_lossy(&first.stderr).trim());
    }
    Ok(())
}

fn contend(server: &Server, loaded: &Loaded, waiters: usize, times: u64) -> io::Result<()> {
    const TAKEN: &[u8] = b"$-1\r\n";
    let crowd = || (0..waiters).map(|_| server.talk()).collect::<io::Result<Vec<_>>>();
    let (mut listeners, mut waiting) = (crowd()?, crowd()?);
    subscribe(&mut listeners)?;
    waiting[0].ask(&[b"DEL", LOCK])?;
    let mut bytes = Vec::new();
    let mut holder = None;
    for turn in 0..=times {
        if let Some(holder) = holder.take() {
            let latch = format!("redisson_unlock_latch:{{order}}:{turn:032x}");
            bytes.clear();
            loaded.release(&mut bytes, LOCK, CHANNEL, latch.as_bytes(), &owner(holder));
            waiting[holder].send(&bytes)?;
            waiting[holder].reply()?;
            listeners.iter_mut().try_for_each(|talk| talk.reply().map(drop))?;
        }
        for (index, talk) in waiting.iter_mut().enumerate() {
            bytes.clear();
            loaded.acquire(&mut bytes, LOCK, &owner(index));
            talk.send(&bytes)?;
        }
        for (index, talk) in waiting.iter_mut().enumerate() {
            if talk.reply()? == TAKEN && holder.replace(index).is_some() {
                return Err(io::Error::other("two clients got the lock"));
            }
        }
        if holder.is_none() {
            return Err(io::Error::other("no client got the lock"));
        }
    }
    Ok(())
}

/// The resident bytes for each of `locks` held Redisson locks: a key of 17 bytes, an owner of 38 bytes, a lease. Uses a
/// new server, because free memory from earlier work would hide a part.
pub(crate) fn bytes_a_lock(server: &Server, locks: usize) -> io::Result<f64> {
    let server = server.fresh()?;
    let loaded = Loaded::into_server(&server)?;
    let mut talk = server.talk()?;
    // The first lock causes allocations that do not belong to a single lock.
    talk.ask_all(1000, |index, out| loaded.acquire(out, &held_lock(index), &owner(index)))?;
    let before = server.resident_bytes();
    talk.ask_all(locks, |index, out| loaded.acquire(out, &held_lock(1000 + index), &owner(index)))?;
    let held = talk.ask(&[b"DBSIZE"])?;
    if held != format!(":{}\r\n", 1000 + locks).as_bytes() {
        return Err(io::Error::other(format!("{locks} locks were taken, but DBSIZE returns {}", held.escape_ascii())));
    }
    Ok(server.resident_bytes().saturating_sub(before) as f64 / locks as f64)
}

/// Takes `locks` session locks on one connection, with the names of [`bytes_a_lock`], and then waits for `idle`.
/// Returns the resident bytes for each, and the part of a core that the server has used during the wait.
pub(crate) fn session_locks(server: &Server, locks: usize, idle: Duration) -> io::Result<(f64, f64)> {
    let server = server.fresh()?;
    let mut talk = server.talk()?;
    let take = |index, out: &mut Vec<u8>| request(out, &[b"LOCK", &held_lock(index), &owner(index), b"SESSION"]);
    talk.ask_all(1000, take)?;
    let before = server.resident_bytes();
    talk.ask_all(locks, |index, out| take(1000 + index, out))?;
    let (bytes, cpu_before) = (server.resident_bytes().saturating_sub(before), server.cpu_seconds());
    std::thread::sleep(idle);
    let cpu = (server.cpu_seconds() - cpu_before) / idle.as_secs_f64();
    let state = [talk.ask(&[b"DBSIZE"])?, talk.ask(&[b"PTTL", &held_lock(locks)])?].concat();
    if state != format!(":{}\r\n:10000\r\n", 1000 + locks).as_bytes() {
        return Err(io::Error::other(format!(
            "{locks} locks were taken, but DBSIZE and PTTL return {}",
            state.escape_ascii()
        )));
    }
    Ok((bytes as f64 / locks as f64, cpu))
}

fn unix_nanos() -> u128 {
    SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |since| since.as_nanos())
}

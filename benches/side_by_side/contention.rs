//! Clients that compete for a read-write lock, or for three keys at once. On holdfast they send `LOCK` and `MLOCK`. On
//! Redis they do what Redisson does: try a script, subscribe, and try again after each message.

use crate::load::{Run, histogram};
use crate::report::{self, Figures, Row};
use crate::server::Server;
use crate::wire::{reply_length, request};
use crate::workloads::{Loaded, owner};
use rand::rngs::SmallRng;
use rand::{Rng, SeedableRng};
use std::cell::RefCell;
use std::io;
use std::net::SocketAddr;
use std::rc::Rc;
use std::time::{Duration, Instant};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::task::{JoinSet, LocalSet, yield_now};

/// The name by which `benches/run` selects this measurement.
pub(crate) const NAME: &str = "lock manager: contention";
const CLIENTS: usize = 50;
const KEYS: usize = 10;
const LEASE: &[u8] = b"30000";
const NIL: &[u8] = b"$-1\r\n";
/// Less than a lease, so that a missed message is an error and not a slow round.
const PATIENCE: Duration = Duration::from_secs(25);

/// What a client wants in one turn. Keys are numbers below [`KEYS`].
#[derive(Clone, Copy)]
enum Want {
    Read,
    Write,
    /// In ascending order, so that clients that take one after the other cannot deadlock.
    Three([usize; 3]),
}

type Workload = (&'static str, fn(&mut SmallRng) -> Want);

const WORKLOADS: [Workload; 2] = [
    ("one read-write lock, 10% writes", |random| if random.random_ratio(1, 10) { Want::Write } else { Want::Read }),
    ("three of ten keys", |random| {
        let mut keys = rand::seq::index::sample(random, KEYS, 3).into_vec();
        keys.sort_unstable();
        Want::Three([keys[0], keys[1], keys[2]])
    }),
];

impl Want {
    fn keys(&self) -> &[usize] {
        match self {
            Self::Read | Self::Write => &[0],
            Self::Three(keys) => keys,
        }
    }
}

fn key(number: usize) -> String {
    format!("order:lock:{number:06}")
}

struct Connection {
    stream: TcpStream,
    received: Vec<u8>,
    /// Replies that the client does not wait for.
    ignored: usize,
}

impl Connection {
    async fn to(address: SocketAddr) -> io::Result<Self> {
        let stream = TcpStream::connect(address).await?;
        stream.set_nodelay(true)?;
        Ok(Self { stream, received: Vec::with_capacity(4096), ignored: 0 })
    }

    async fn send(&mut self, argv: &[&[u8]]) -> io::Result<()> {
        let mut bytes = Vec::new();
        request(&mut bytes, argv);
        self.stream.write_all(&bytes).await
    }

    async fn ask(&mut self, argv: &[&[u8]]) -> io::Result<Vec<u8>> {
        self.send(argv).await?;
        self.reply().await
    }

    /// The next reply that has arrived, if any.
    fn take_reply(&mut self) -> io::Result<Option<Vec<u8>>> {
        Ok(reply_length(&self.received)?.map(|length| self.received.drain(..length).collect()))
    }

    async fn reply(&mut self) -> io::Result<Vec<u8>> {
        loop {
            match self.take_reply()? {
                Some(reply) if self.ignored == 0 => return Ok(reply),
                Some(_) => self.ignored -= 1,
                None if self.stream.read_buf(&mut self.received).await? == 0 => {
                    return Err(io::ErrorKind::UnexpectedEof.into());
                }
                None => {}
            }
        }
    }
}

/// The way in which a client takes locks. Each owner takes one lock at a time.
trait Client: Sized + 'static {
    async fn connect(server: &Server, owner: Vec<u8>) -> io::Result<Self>;
    async fn acquire(&mut self, want: Want) -> io::Result<()>;
    async fn release(&mut self, want: Want) -> io::Result<()>;
}

/// `LOCK` and `MLOCK`.
struct Native {
    commands: Connection,
    owner: Vec<u8>,
}

impl Native {
    /// Sends `one` for one key or `many` for several, with the keys, the owner and `options`.
    async fn ask(&mut self, [one, many]: [&[u8]; 2], want: Want, options: &[&[u8]]) -> io::Result<Vec<u8>> {
        let keys: Vec<String> = want.keys().iter().copied().map(key).collect();
        let mut argv = if keys.len() == 1 { vec![one] } else { vec![many, b"3"] };
        argv.extend(keys.iter().map(String::as_bytes));
        argv.push(&self.owner);
        argv.extend(options);
        self.commands.ask(&argv).await
    }
}

impl Client for Native {
    async fn connect(server: &Server, owner: Vec<u8>) -> io::Result<Self> {
        Ok(Self { commands: Connection::to(server.address).await?, owner })
    }

    async fn acquire(&mut self, want: Want) -> io::Result<()> {
        let options: &[&[u8]] = match want {
            Want::Read => &[b"PX", LEASE, b"BLOCK", b"1000", b"SHARED"],
            Want::Write | Want::Three(_) => &[b"PX", LEASE, b"BLOCK", b"1000"],
        };
        while self.ask([b"LOCK", b"MLOCK"], want, options).await?.ends_with(b"-1\r\n") {}
        Ok(())
    }

    async fn release(&mut self, want: Want) -> io::Result<()> {
        let reply = self.ask([b"UNLOCK", b"MUNLOCK"], want, &[]).await?;
        check(reply == format!(":{}\r\n", want.keys().len()).as_bytes(), "a holder has lost its lock")
    }
}

/// Redisson's `RReadWriteLock` and `RedissonMultiLock`, each client in its own process.
struct Redisson {
    commands: Connection,
    messages: Connection,
    owner: Vec<u8>,
    loaded: Loaded,
    releases: u64,
}

impl Redisson {
    fn channel(want: Want, key: &str) -> String {
        let prefix = if matches!(want, Want::Three(_)) { "redisson_lock__channel" } else { "redisson_rwlock" };
        format!("{prefix}:{{{key}}}")
    }

    /// The hold key of a reader.
    fn hold(&self, want: Want, key: &str) -> Option<Vec<u8>> {
        matches!(want, Want::Read).then(|| [b"{", key.as_bytes(), b"}:", &self.owner, b":rwlock_timeout:1"].concat())
    }

    async fn attempt(&mut self, want: Want, key: &str) -> io::Result<bool> {
        let (mut bytes, hold) = (Vec::new(), self.hold(want, key));
        match want {
            Want::Three(_) => self.loaded.acquire(&mut bytes, key.as_bytes(), &self.owner),
            _ => self.loaded.acquire_read_write(&mut bytes, key.as_bytes(), hold.as_deref(), &self.owner),
        }
        self.commands.stream.write_all(&bytes).await?;
        Ok(self.commands.reply().await? == NIL)
    }

    async fn wait_for(&mut self, want: Want, key: &str) -> io::Result<()> {
        let channel = Self::channel(want, key);
        self.messages.send(&[b"SUBSCRIBE", channel.as_bytes()]).await?;
        // Messages of the earlier subscription may come before the reply.
        while !self.messages.reply().await?.starts_with(b"*3\r\n$9\r\nsubscribe") {}
        while !self.attempt(want, key).await? {
            self.messages.reply().await?;
            // Redisson tries once for each message. One attempt for all that have arrived is less work for the server.
            while self.messages.take_reply()?.is_some() {}
        }
        self.messages.send(&[b"UNSUBSCRIBE", channel.as_bytes()]).await
    }
}

impl Client for Redisson {
    async fn connect(server: &Server, owner: Vec<u8>) -> io::Result<Self> {
        let (commands, messages) = (Connection::to(server.address).await?, Connection::to(server.address).await?);
        Ok(Self { commands, messages, owner, loaded: Loaded::into_server(server)?, releases: 0 })
    }

    async fn acquire(&mut self, want: Want) -> io::Result<()> {
        for key in want.keys().iter().copied().map(key) {
            if !self.attempt(want, &key).await? {
                self.wait_for(want, &key).await?;
            }
        }
        Ok(())
    }

    /// Releases all keys in one round trip, and does not wait for the deletion of the latches.
    async fn release(&mut self, want: Want) -> io::Result<()> {
        let (mut releases, mut deletions) = (Vec::new(), Vec::new());
        for key in want.keys().iter().copied().map(key) {
            self.releases += 1;
            let (channel, hold) = (Self::channel(want, &key), self.hold(want, &key));
            let latch =
                [format!("redisson_unlock_latch:{{{key}}}:{}:", self.releases).as_bytes(), &self.owner].concat();
            let (key, channel, owner) = (key.as_bytes(), channel.as_bytes(), &self.owner);
            match want {
                Want::Three(_) => self.loaded.release(&mut releases, key, channel, &latch, owner),
                _ => self.loaded.release_read_write(&mut releases, [key, channel, &latch], hold.as_deref(), owner),
            }
            request(&mut deletions, &[b"DEL", &latch]);
        }
        self.commands.stream.write_all(&releases).await?;
        for _ in want.keys() {
            check(self.commands.reply().await? != NIL, "a holder has lost its lock")?;
        }
        self.commands.ignored += want.keys().len();
        self.commands.stream.write_all(&deletions).await
    }
}

fn check(is_true: bool, otherwise: &str) -> io::Result<()> {
    if is_true { Ok(()) } else { Err(io::Error::other(otherwise)) }
}

/// What the clients of one round share.
struct Round {
    run: Run,
    /// The holders of each key; a writer counts as [`CLIENTS`] readers.
    holders: [usize; KEYS],
}

async fn take_turns(
    mut client: impl Client,
    mut choose: impl FnMut() -> Want,
    end: Instant,
    round: Rc<RefCell<Round>>,
) -> io::Result<()> {
    while Instant::now() < end {
        let (want, start) = (choose(), Instant::now());
        let weight = if matches!(want, Want::Read) { 1 } else { CLIENTS };
        client.acquire(want).await?;
        {
            let Round { run, holders } = &mut *round.borrow_mut();
            run.operations += 1;
            run.waits.saturating_record(u64::try_from(start.elapsed().as_nanos()).unwrap_or(u64::MAX));
            for &key in want.keys() {
                holders[key] += weight;
                check(holders[key] <= CLIENTS, "two clients got the lock")?;
            }
        }
        // The other clients read their replies during this hold.
        yield_now().await;
        want.keys().iter().for_each(|&key| round.borrow_mut().holders[key] -= weight);
        client.release(want).await?;
    }
    Ok(())
}

/// Adds one round to `figures`. Its operations are the grants.
async fn measure<C: Client>(
    server: &Server,
    (_, choose): Workload,
    length: Duration,
    figures: &mut Figures,
) -> io::Result<()> {
    let mut clients = Vec::new();
    for index in 0..CLIENTS {
        clients.push(C::connect(server, owner(index)).await?);
    }
    let run = Run { operations: 0, took: Duration::ZERO, waits: histogram() };
    let round = Rc::new(RefCell::new(Round { run, holders: [0; KEYS] }));
    let (start, cpu_before, mut turns) = (Instant::now(), server.cpu_seconds(), JoinSet::new());
    for (client, seed) in clients.into_iter().zip(0..) {
        let mut random = SmallRng::seed_from_u64(seed);
        turns.spawn_local(take_turns(client, move || choose(&mut random), start + length, Rc::clone(&round)));
    }
    while let Some(outcome) = tokio::time::timeout(length + PATIENCE, turns.join_next()).await? {
        outcome??;
    }
    let run = &mut round.borrow_mut().run;
    run.took = start.elapsed();
    figures.add(run, server.cpu_seconds() - cpu_before);
    Ok(())
}

/// Returns a table. Each round lasts for `length` on each server.
pub(crate) fn compare(holdfast: &Server, rival: &Server, rounds: usize, length: Duration) -> io::Result<String> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let mut rows = Vec::new();
    for workload in WORKLOADS {
        let round = |length, [ours, theirs]: &mut [Figures; 2]| {
            LocalSet::new().block_on(&runtime, async {
                measure::<Native>(holdfast, workload, length, ours).await?;
                measure::<Redisson>(rival, workload, length, theirs).await
            })
        };
        // The first round is not measured: it includes page faults and the growth of tables and buffers.
        round(length / 10, &mut Default::default())?;
        let mut figures = Default::default();
        (0..rounds).try_for_each(|_| round(length, &mut figures))?;
        rows.push(Row { name: workload.0, figures: figures.into() });
    }
    let table = report::table(&[holdfast.name, rival.name], &rows);
    Ok(format!("\n{NAME}, with Redisson's way on {} {}\n\n{table}", rival.name, rival.version))
}

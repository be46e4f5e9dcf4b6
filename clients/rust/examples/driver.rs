//! Takes, releases and observes locks as its input says. `redis-tests/libraries` has the protocol, and tests the
//! library through this program.

use holdfast_lock::{Acquire, Error, Event, EventKind, Holder, LockGuard, Locks, LossReason, Observer};
use redis::sentinel::{SentinelClient, SentinelServerType};
use std::collections::HashMap;
use std::time::Duration;
use std::{env, fs, io};
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};
use tracing_subscriber::fmt::format::Writer;

type Failure = Box<dyn std::error::Error + Send + Sync>;

enum Order {
    Cancel,
    Release,
    Fail,
    /// Starts a task whose lock is inside that of the receiver.
    Enclose(Box<Task>),
}

struct Task {
    id: String,
    request: Acquire,
    orders: UnboundedReceiver<Order>,
}

struct Driver {
    locks: Locks,
    tasks: HashMap<String, UnboundedSender<Order>>,
}

fn main() -> Result<(), Failure> {
    let line_start: fn(&mut Writer<'_>) -> std::fmt::Result = |line| line.write_str("- log");
    tracing_subscriber::fmt().with_timer(line_start).init();
    let runtime = tokio::runtime::Runtime::new()?;
    let _context = runtime.enter();
    let [_, how, addresses] = &env::args().collect::<Vec<_>>()[..] else { return Err("driver HOW ADDRESSES".into()) };
    let mut driver = Driver { locks: configure(connect(how, addresses)?), tasks: HashMap::new() };
    println!("- ready");
    for line in io::stdin().lines() {
        let line = line?;
        let [command, id, words @ ..] = &line.split(' ').collect::<Vec<_>>()[..] else { return Err(line.into()) };
        runtime.block_on(driver.obey(command, (*id).to_owned(), words))?;
    }
    Ok(())
}

impl Driver {
    async fn obey(&mut self, command: &str, id: String, words: &[&str]) -> Result<(), Failure> {
        let locks = self.locks.clone();
        match (command, words) {
            ("lock", [keys, ttl, wait, mode, parent, holds @ ..]) => {
                let request = locks.lock_all(keys.split(','));
                let request = match *mode {
                    "exclusive" => request,
                    "shared" => request.shared(),
                    limit => request.limit(limit.parse()?),
                };
                let task = self.task(id, with_times(request, ttl, wait, holds)?);
                match self.tasks.get(*parent) {
                    Some(parent) => parent.send(Order::Enclose(Box::new(task)))?,
                    None => task.spawn(),
                }
            }
            ("scoped", [key, ttl, wait, holds @ ..]) => {
                tokio::spawn(self.task(id, with_times(locks.lock(*key), ttl, wait, holds)?).scoped(*wait == "skip"));
            }
            ("campaign", [key, ttl, name]) => self.task(id, locks.campaign(*key, *name).ttl(millis(ttl)?)).spawn(),
            ("release", []) => self.tasks[&id].send(Order::Release)?,
            ("fail", []) => self.tasks[&id].send(Order::Fail)?,
            ("cancel", []) => self.tasks[&id].send(Order::Cancel)?,
            ("observe", [key]) => drop(tokio::spawn(observe(id, locks.observe(*key)))),
            ("holders", [key]) => match locks.holders(*key).await {
                Ok(holders) => println!("{id} holders {}", holders.iter().map(describe).collect::<Vec<_>>().join(" ")),
                Err(error) => report(&id, &error, None),
            },
            ("drain", [limit]) => {
                let limit = millis(limit)?;
                tokio::spawn(async move {
                    let is_drained = locks.drain(limit).await;
                    println!("{id} drained {is_drained}");
                });
            }
            ("close", []) => {
                locks.close().await;
                println!("{id} closed");
            }
            ("connect", urls) => match connect("urls", &urls.join(" ")) {
                Ok(next) => {
                    locks.close().await;
                    self.locks = configure(next);
                    println!("{id} connected");
                }
                Err(error) => println!("{id} error other {error}"),
            },
            _ => return Err(format!("unknown command: {command}").into()),
        }
        Ok(())
    }

    fn task(&mut self, id: String, request: Acquire) -> Task {
        let (sender, orders) = unbounded_channel();
        self.tasks.insert(id.clone(), sender);
        Task { id, request, orders }
    }
}

fn millis(text: &str) -> Result<Duration, Failure> {
    Ok(Duration::from_millis(text.parse()?))
}

fn with_times(request: Acquire, ttl: &str, wait: &str, holds: &[&str]) -> Result<Acquire, Failure> {
    let request = request.ttl(millis(ttl)?).wait(millis(wait).unwrap_or(Duration::MAX));
    holds.iter().try_fold(request, |request, word| match word.split_once('=') {
        Some(("most", time)) => Ok(request.hold_at_most(millis(time)?)),
        Some(("least", time)) => Ok(request.hold_at_least(millis(time)?)),
        Some(("name", name)) => Ok(request.name(name)),
        _ => Err(format!("unknown option: {word}").into()),
    })
}

fn describe(holder: &Holder) -> String {
    let left = holder.left.map_or(-1, |left| left.as_millis().cast_signed());
    format!("{},{},{},{left}", holder.owner, holder.token.unwrap_or(0), holder.held.as_millis())
}

fn configure(locks: Locks) -> Locks {
    let locks = locks.with_key_prefix(&env::var("DRIVER_PREFIX").unwrap_or_default());
    if env::var("DRIVER_EVENTS").is_ok() { locks.with_listener(print_event) } else { locks }
}

fn print_event(event: Event<'_>) {
    let reason = if let EventKind::Lost(reason) = event.kind { reason.to_string() } else { "-".into() };
    println!("- event {} {} {} {reason}", event.kind, event.keys.join(","), event.duration.as_millis());
}

fn connect(how: &str, addresses: &str) -> Result<Locks, Failure> {
    Ok(match (how, env::var("DRIVER_CA")) {
        ("sentinel", _) => {
            let urls = addresses.split(',').map(|address| format!("redis://{address}")).collect();
            Locks::with_sentinel(SentinelClient::build(urls, "mymaster", None, SentinelServerType::Master)?)?
        }
        ("client", _) => Locks::with_clients([redis::Client::open(addresses)?])?,
        (_, Ok(file)) => {
            let certificates = redis::TlsCertificates { client_tls: None, root_cert: Some(fs::read(file)?) };
            Locks::connect_with_tls(addresses, &certificates)?
        }
        _ => Locks::connect(addresses)?,
    })
}

impl Task {
    fn spawn(self) {
        let Self { id, request, mut orders } = self;
        tokio::spawn(async move {
            let lock = tokio::select! {
                outcome = request.into_future() => match outcome {
                    Ok(lock) => lock,
                    Err(error) => return report(&id, &error, None),
                },
                Some(Order::Cancel) = orders.recv() => return println!("{id} error cancelled"),
            };
            if work(&id, &lock, orders).await.is_ok() {
                let reason = lock.loss_reason();
                match lock.release().await {
                    Ok(()) => println!("{id} released"),
                    Err(error) => report(&id, &error, reason),
                }
            }
        });
    }

    async fn scoped(self, skips: bool) {
        let (Self { id, request, orders }, mut reason) = (self, None);
        let work = async |lock: &LockGuard| work(&id, lock, orders).await.inspect(|()| reason = lock.loss_reason());
        match if skips { request.try_run(work).await } else { request.run(work).await.map(Some) } {
            Ok(Some(())) => println!("{id} released"),
            Ok(None) => println!("{id} skipped"),
            Err(error) => report(&id, &error, reason),
        }
    }
}

async fn work(id: &str, lock: &LockGuard, mut orders: UnboundedReceiver<Order>) -> Result<(), Error> {
    let tokens: Vec<_> = lock.tokens().iter().map(u64::to_string).collect();
    println!("{id} held {} {}", tokens.join(","), lock.owner());
    let mut is_lost = false;
    loop {
        tokio::select! {
            () = lock.lost(), if !is_lost => {
                is_lost = true;
                println!("{id} lost {}", lock.loss_reason().expect("a loss has a reason"));
            }
            order = orders.recv() => match order {
                Some(Order::Cancel) => {}
                Some(Order::Enclose(task)) => Task { request: task.request.inside(lock), ..*task }.spawn(),
                Some(Order::Release) => return Ok(()),
                Some(Order::Fail) => return Err(Error::Invalid("the work has failed".into())),
                None => std::future::pending().await,
            }
        }
    }
}

async fn observe(id: String, mut observer: Observer) {
    loop {
        match observer.next().await {
            Ok(Some(leader)) => println!("{id} leader {} {}", leader.token, leader.name),
            Ok(None) => println!("{id} leader 0 -"),
            Err(error) => return report(&id, &error, None),
        }
    }
}

fn report(id: &str, error: &Error, reason: Option<LossReason>) {
    let kind = match error {
        Error::Busy => "busy",
        Error::Lost => &format!("lost {}", reason.unwrap_or(LossReason::Deleted)),
        Error::Deadlock => "deadlock",
        Error::Unavailable(_) => "unavailable",
        Error::Denied(_) => "denied",
        Error::WrongType => "wrongtype",
        Error::NotHoldfast => "notholdfast",
        _ => "other",
    };
    println!("{id} error {kind} {error}");
}

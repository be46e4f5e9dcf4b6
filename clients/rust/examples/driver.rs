//! Takes, releases and observes locks as its input says. `redis-tests/libraries` has the protocol, and tests the
//! library through this program.

use holdfast_lock::{Acquire, Error, LockGuard, Locks, Observer};
use redis::sentinel::{SentinelClient, SentinelServerType};
use std::collections::HashMap;
use std::time::Duration;
use std::{env, fs, io};
use tokio::sync::mpsc::{UnboundedReceiver, unbounded_channel};

type Failure = Box<dyn std::error::Error>;

enum Order {
    Cancel,
    Release,
    /// Starts a task whose lock is inside that of the receiver.
    Enclose(Task),
}

struct Task {
    id: String,
    request: Acquire,
    orders: UnboundedReceiver<Order>,
}

fn main() -> Result<(), Failure> {
    let runtime = tokio::runtime::Runtime::new()?;
    let _context = runtime.enter();
    let [_, how, addresses] = &env::args().collect::<Vec<_>>()[..] else { return Err("driver HOW ADDRESSES".into()) };
    let (locks, mut tasks) = (connect(how, addresses)?, HashMap::new());
    println!("- ready");
    for line in io::stdin().lines() {
        let line = line?;
        let mut task = |id: &str, request: Acquire, ttl_ms| {
            let (sender, orders) = unbounded_channel();
            tasks.insert(id.to_owned(), sender);
            Task { id: id.to_owned(), request: request.ttl(Duration::from_millis(ttl_ms)), orders }
        };
        match line.split(' ').collect::<Vec<_>>()[..] {
            ["lock", id, keys, ttl_ms, wait_ms, mode, parent] => {
                let wait = wait_ms.parse().map_or(Duration::MAX, Duration::from_millis);
                let request = locks.lock_all(keys.split(',')).wait(wait);
                let request = match mode {
                    "exclusive" => request,
                    "shared" => request.shared(),
                    limit => request.limit(limit.parse()?),
                };
                let task = task(id, request, ttl_ms.parse()?);
                match tasks.get(parent) {
                    Some(parent) => parent.send(Order::Enclose(task))?,
                    None => task.spawn(),
                }
            }
            ["campaign", id, key, ttl_ms, name] => task(id, locks.campaign(key, name), ttl_ms.parse()?).spawn(),
            ["release", id] => tasks[id].send(Order::Release)?,
            ["cancel", id] => tasks[id].send(Order::Cancel)?,
            ["observe", id, key] => drop(tokio::spawn(observe(id.to_owned(), locks.observe(key)))),
            _ => return Err(format!("unknown command: {line}").into()),
        }
    }
    Ok(())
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
            Locks::with_clients([redis::Client::build_with_tls(addresses, certificates)?])?
        }
        _ => Locks::connect(addresses)?,
    })
}

impl Task {
    fn spawn(self) {
        let Self { id, request, mut orders } = self;
        tokio::spawn(async move {
            tokio::select! {
                outcome = request.into_future() => match outcome {
                    Ok(lock) => hold(&id, lock, orders).await,
                    Err(error) => report(&id, &error),
                },
                Some(Order::Cancel) = orders.recv() => println!("{id} error cancelled"),
            }
        });
    }
}

async fn hold(id: &str, lock: LockGuard, mut orders: UnboundedReceiver<Order>) {
    let tokens: Vec<_> = lock.tokens().iter().map(u64::to_string).collect();
    println!("{id} held {} {}", tokens.join(","), lock.owner());
    let mut is_lost = false;
    loop {
        tokio::select! {
            () = lock.lost(), if !is_lost => {
                is_lost = true;
                println!("{id} lost");
            }
            order = orders.recv() => match order {
                Some(Order::Cancel) => {}
                Some(Order::Enclose(task)) => Task { request: task.request.inside(&lock), ..task }.spawn(),
                Some(Order::Release) => break,
                None => return,
            }
        }
    }
    match lock.release().await {
        Ok(()) => println!("{id} released"),
        Err(error) => report(id, &error),
    }
}

async fn observe(id: String, mut observer: Observer) {
    loop {
        match observer.next().await {
            Ok(Some(leader)) => println!("{id} leader {} {}", leader.token, leader.name),
            Ok(None) => println!("{id} leader 0 -"),
            Err(error) => return report(&id, &error),
        }
    }
}

fn report(id: &str, error: &Error) {
    let kind = match error {
        Error::Busy => "busy",
        Error::Lost => "lost",
        Error::Deadlock => "deadlock",
        Error::Unavailable(_) => "unavailable",
        Error::Denied(_) => "denied",
        Error::WrongType => "wrongtype",
        Error::NotHoldfast => "notholdfast",
        _ => "other",
    };
    println!("{id} error {kind} {error}");
}

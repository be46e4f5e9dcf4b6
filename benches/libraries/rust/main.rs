//! `cycles holdfast|usual`: lock cycles with holdfast-lock or rslock, as ../../tables/lock_libraries.py describes.

use holdfast_lock::Locks;
use rslock::LockManager;
use rustix::time::{ClockId, clock_gettime};
use std::collections::HashMap;
use std::error::Error;
use std::time::{Duration, Instant};
use std::{env, io};
use tokio::task::JoinSet;

type Result<T> = std::result::Result<T, Box<dyn Error + Send + Sync>>;

const LEASE: Duration = Duration::from_secs(30);
const WAIT: Duration = Duration::from_secs(60);

#[derive(Clone)]
enum Client {
    Holdfast(Locks),
    Usual(LockManager),
}

impl Client {
    fn connect(library: &str, url: &str) -> Result<Self> {
        Ok(if library == "holdfast" {
            Self::Holdfast(Locks::connect(url)?)
        } else {
            Self::Usual(LockManager::new(vec![url]))
        })
    }

    async fn cycle(&self, key: &str, work_ms: u64) -> Result<()> {
        match self {
            Self::Holdfast(locks) => {
                let lock = locks.lock(key).wait(WAIT).await?;
                sleep(work_ms).await;
                lock.release().await?;
            }
            Self::Usual(locks) => {
                let lock = locks.acquire(key, LEASE).await?;
                sleep(work_ms).await;
                lock.release().await;
            }
        }
        Ok(())
    }

    async fn repeat(self, key: String, delay_ms: u64, work_ms: u64, end: Instant) -> Result<Vec<Duration>> {
        sleep(delay_ms).await;
        let (mut times, mut began) = (Vec::new(), Instant::now());
        loop {
            self.cycle(&key, work_ms).await?;
            let now = Instant::now();
            times.push(now - began);
            if now >= end {
                return Ok(times);
            }
            began = now;
        }
    }
}

/// A timer of zero would wait for the next millisecond.
async fn sleep(ms: u64) {
    if ms > 0 {
        tokio::time::sleep(Duration::from_millis(ms)).await;
    }
}

fn cpu_time() -> Result<Duration> {
    Ok(clock_gettime(ClockId::ProcessCPUTime).try_into()?)
}

async fn run_round(client: &Client, numbers: &[u64]) -> Result<String> {
    let &[round_ms, callers, keys, work_ms, gap_ms] = numbers else { return Err("a round has five numbers".into()) };
    let (cpu_before, end) = (cpu_time()?, Instant::now() + Duration::from_millis(round_ms));
    let tasks: JoinSet<_> = (0..callers)
        .map(|caller| client.clone().repeat(format!("lock:{}", caller % keys), caller * gap_ms, work_ms, end))
        .collect();
    let of_callers = tasks.join_all().await;

    let mut times = vec![cpu_time()? - cpu_before];
    for of_caller in of_callers {
        times.extend(of_caller?);
    }
    Ok(times.iter().map(|time| time.as_micros().to_string()).collect::<Vec<_>>().join(" "))
}

#[tokio::main]
async fn main() -> Result<()> {
    let library = env::args().nth(1).ok_or("usage: cycles holdfast|usual")?;
    let mut clients = HashMap::new();
    for line in io::stdin().lines() {
        let line = line?;
        let (url, numbers) = line.split_once(' ').ok_or("a round begins with a URL")?;
        let numbers = numbers.split(' ').map(|word| Ok(word.parse()?)).collect::<Result<Vec<_>>>()?;
        if !clients.contains_key(url) {
            clients.insert(url.to_owned(), Client::connect(&library, url)?);
        }
        println!("{}", run_round(&clients[url], &numbers).await?);
    }
    Ok(())
}

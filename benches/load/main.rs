//! The load generator of `benches/run`: one thread with many clients, each of which repeats a cycle of requests.
//!
//! ```text
//! load ADDRESS CLIENTS WORK_MS resp PIPELINE STEP...     a step is the start of the expected reply, then the request
//! load ADDRESS CLIENTS WORK_MS etcd NAME                 `Lock` and `Unlock` of the lock service
//! load ADDRESS [FILE]                                    no load, but the server of `answer.rs`
//! ```
//!
//! `#` in a step or a name stands for a number that differs for each client, and for each cycle of a pipeline. A client
//! waits for `WORK_MS` after each step.
//!
//! Each line of the input starts a round of so many seconds. The answer is a line with the number of cycles, their
//! time in seconds, the median and the 99th percentile of the first step, which takes the lock, and the same two of the
//! whole cycle, in milliseconds.

mod answer;
mod etcd;
mod resp;

use std::error::Error;
use std::time::{Duration, Instant};
use tokio::net::TcpStream;
use tokio::task::{JoinSet, LocalSet, spawn_blocking};

type Result<T> = std::result::Result<T, Box<dyn Error>>;

/// One connection, and the steps of its cycle.
trait Client: 'static {
    fn steps(&self) -> usize;

    /// Fails if the server does not reply as expected, because a refused request must not be measured.
    async fn step(&mut self, index: usize) -> Result<()>;
}

fn main() -> Result<()> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_io().build()?;
    LocalSet::new().block_on(&runtime, start(&std::env::args().skip(1).collect::<Vec<_>>()))
}

async fn start(arguments: &[String]) -> Result<()> {
    if let [address] | [address, _] = arguments {
        return answer::serve(address, arguments.get(1).map(String::as_str)).await;
    }

    let [address, count, work_ms, protocol, first, steps @ ..] = arguments else {
        return Err("too few arguments".into());
    };
    let (count, work): (usize, _) = (count.parse()?, Duration::from_millis(work_ms.parse()?));
    let (mut of_etcd, mut of_resp) = (Vec::new(), Vec::new());
    for number in 0..count {
        let stream = TcpStream::connect(address).await?;
        stream.set_nodelay(true)?;
        match protocol.as_str() {
            "etcd" => of_etcd.push(etcd::Etcd::new(stream, number, numbered(first, number)).await?),
            "resp" => of_resp.push(resp::Resp::new(stream, number, first.parse()?, steps)),
            _ => return Err(format!("unknown protocol {protocol}").into()),
        }
    }
    if of_etcd.is_empty() { rounds(of_resp, first.parse()?, work).await } else { rounds(of_etcd, 1, work).await }
}

fn numbered(text: &str, number: usize) -> String {
    text.replace('#', &format!("{number:04}"))
}

async fn rounds(mut clients: Vec<impl Client>, pipeline: usize, work: Duration) -> Result<()> {
    for line in std::io::stdin().lines() {
        let (start, mut tasks, mut waits) = (Instant::now(), JoinSet::new(), Vec::new());
        let end = start + Duration::from_secs_f64(line?.parse()?);
        for mut client in clients.drain(..) {
            tasks.spawn_local(async move { repeat(&mut client, end, work).await.map(|waits| (client, waits)) });
        }
        while let Some(task) = tasks.join_next().await {
            let (client, own_waits) = task??;
            clients.push(client);
            waits.extend(own_waits);
        }
        let seconds = start.elapsed().as_secs_f64();
        let (first_steps, cycles) = waits.into_iter().unzip::<_, _, Vec<_>, Vec<_>>();
        println!("{} {seconds} {} {}", cycles.len() * pipeline, median_and_p99(first_steps), median_and_p99(cycles));
    }
    Ok(())
}

fn median_and_p99(mut times: Vec<Duration>) -> String {
    times.sort_unstable();
    let [median, p99] = [50, 99].map(|percent| times[times.len() * percent / 100].as_secs_f64() * 1e3);
    format!("{median} {p99}")
}

/// Runs at least one cycle. Returns the time of the first step of each, and that of all its steps.
async fn repeat(client: &mut impl Client, end: Instant, work: Duration) -> Result<Vec<(Duration, Duration)>> {
    let (mut waits, mut start) = (Vec::new(), Instant::now());
    while waits.is_empty() || start < end {
        let mut first_step = Duration::ZERO;
        for index in 0..client.steps() {
            client.step(index).await?;
            if index == 0 {
                first_step = start.elapsed();
            }
            if !work.is_zero() {
                // The timer of tokio would add up to a millisecond.
                spawn_blocking(move || std::thread::sleep(work)).await?;
            }
        }
        let now = Instant::now();
        waits.push((first_step, now - start));
        start = now;
    }
    Ok(waits)
}

//! Measures how long clients wait during FAILOVER. Their connections are spread over three nodes, and stay open. Three
//! of them count without a pause. Each of the others is idle, or counts once a second.

use crate::nodes::{Cluster, holdfast_leads};
use crate::wire::Talk;
use std::cell::Cell;
use std::fmt::Write;
use std::io;
use std::net::SocketAddr;
use std::rc::Rc;
use std::time::{Duration, Instant};
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpStream;
use tokio::task::{JoinSet, LocalSet};
use tokio::time::sleep;

/// The name by which `benches/run` selects this measurement.
pub(crate) const NAME: &str = "pause of a failover";
const FAILOVERS: usize = 20;
const SECOND: Duration = Duration::from_secs(1);

async fn ask(client: &mut BufReader<TcpStream>, request: &str, expected: &str) -> io::Result<()> {
    let mut reply = String::new();
    client.write_all(request.as_bytes()).await?;
    client.read_line(&mut reply).await?;
    if reply.trim_end() == expected { Ok(()) } else { Err(io::Error::other(format!("{reply:?}, not {expected}"))) }
}

async fn connect(address: SocketAddr) -> io::Result<BufReader<TcpStream>> {
    let mut client = BufReader::with_capacity(256, TcpStream::connect(address).await?);
    ask(&mut client, "PING\r\n", "+PONG").await.map(|()| client)
}

/// For each FAILOVER, the longest time that any request has taken; sorted.
async fn measure(connections: usize, others_pause: Duration) -> io::Result<Vec<Duration>> {
    let cluster = Cluster::of_holdfast()?;
    let leader = cluster.leader(holdfast_leads)?;
    let (longest, mut clients) = (Rc::new(Cell::new(Duration::ZERO)), JoinSet::new());
    for number in 0..connections {
        let (mut client, longest) = (connect(cluster.addresses[number % 3]).await?, Rc::clone(&longest));
        clients.spawn_local(async move {
            let request = format!("INCR count:{number}\r\n");
            sleep(SECOND.mul_f64((number * 7 % 1000) as f64 / 1000.0)).await;
            for count in 1_u64.. {
                let start = Instant::now();
                ask(&mut client, &request, &format!(":{count}")).await?;
                longest.set(longest.get().max(start.elapsed()));
                if number >= 3 {
                    sleep(others_pause.saturating_sub(start.elapsed())).await;
                }
            }
            io::Result::Ok(())
        });
    }
    let (mut administrator, mut pauses) = (connect(cluster.sentinels[0]).await?, Vec::new());
    sleep(2 * SECOND).await;
    for _ in 0..FAILOVERS {
        longest.take();
        ask(&mut administrator, "FAILOVER\r\n", "+OK").await?;
        sleep(if connections > 1000 { 2 * SECOND } else { SECOND / 2 }).await;
        pauses.push(longest.get());
    }
    clients.try_join_next().transpose()?.transpose()?;
    let info = Talk::to(leader)?.ask(&[b"INFO", b"clients"])?;
    if !String::from_utf8_lossy(&info).contains(&format!("connected_clients:{}\r", connections + 1)) {
        return Err(io::Error::other("connections have closed"));
    }
    pauses.sort_unstable();
    Ok(pauses)
}

/// Returns a table.
pub(crate) fn measure_all() -> io::Result<String> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let mut table = format!("\n| {NAME} | median | longest |\n|---|---|---|\n");
    for (name, connections, pause) in [
        ("3 connections", 3, SECOND),
        ("5,000 connections, most of them idle", 5000, 3600 * SECOND),
        ("5,000 connections, each with a request a second", 5000, SECOND),
    ] {
        let pauses = LocalSet::new().block_on(&runtime, measure(connections, pause))?;
        let [median, longest] = [pauses[FAILOVERS / 2], pauses[FAILOVERS - 1]].map(|pause| pause.as_millis());
        let _ = writeln!(table, "| {name} | {median} ms | {longest} ms |");
    }
    Ok(table)
}

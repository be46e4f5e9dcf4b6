//! Compares two clusters of three nodes, which sync each change to disk: Redisson's lock cycle and `LOCK` on holdfast,
//! and the lock service of etcd. The clients connect to the leader; on holdfast also to a follower.

use crate::load::{Batch, Crowd, Run, Script, histogram};
use crate::nodes::{Cluster, holdfast_leads, http_get};
use crate::report::{self, Figures, Row};
use crate::wire::{Talk, request};
use crate::workloads::{Loaded, SYNCED, owner};
use bytes::Bytes;
use h2::client::SendRequest;
use hyper::Request;
use std::cell::{Cell, RefCell};
use std::io;
use std::net::SocketAddr;
use std::path::Path;
use std::process::Command;
use std::rc::Rc;
use std::time::{Duration, Instant};
use tokio::task::{JoinSet, LocalSet};

/// The name by which `benches/run` selects this comparison.
pub(crate) const NAME: &str = "cycle on three nodes";
const CONNECTIONS: usize = 50;
/// The operations of a round. The speed of a shared machine changes within seconds, so the rounds are short and many.
const OPERATIONS: f64 = 6_000.0;
const ETCD_OPERATIONS: f64 = 900.0;
const ROUNDS_FACTOR: usize = 5;

fn start_etcd(binary: &Path) -> io::Result<Cluster> {
    Cluster::start(binary, 3, |node, ports, dir| {
        let [port, peer_port, ..] = ports[node];
        let (client, peer) = (format!("http://127.0.0.1:{port}"), format!("http://127.0.0.1:{peer_port}"));
        let nodes = ports.iter().enumerate().map(|(node, [_, port, ..])| format!("{node}=http://127.0.0.1:{port}"));
        let nodes = nodes.collect::<Vec<_>>().join(",");
        format!(
            "--name {node} --data-dir {dir} --listen-client-urls {client} --advertise-client-urls {client} \
             --listen-peer-urls {peer} --initial-advertise-peer-urls {peer} --initial-cluster {nodes}"
        )
    })
}

fn etcd_leads(address: SocketAddr) -> io::Result<bool> {
    Ok(http_get(address, "/metrics")?.contains("\netcd_server_is_leader 1\n"))
}

/// A client of etcd. Its requests are protobuf messages; lengths and ids in them are below 128, one byte.
struct EtcdClient {
    http: SendRequest<Bytes>,
    lease: u8,
}

impl EtcdClient {
    /// Connects, and creates a lease of an hour for the locks of this client.
    async fn connect(address: SocketAddr, lease: u8) -> io::Result<Self> {
        let stream = tokio::net::TcpStream::connect(address).await?;
        stream.set_nodelay(true)?;
        let (http, connection) = h2::client::handshake(stream).await.map_err(io::Error::other)?;
        tokio::task::spawn_local(connection);
        let mut client = Self { http, lease };
        client.call("etcdserverpb.Lease/LeaseGrant", &[8, 0x90, 0x1c, 16, lease]).await?;
        Ok(client)
    }

    async fn call(&mut self, method: &str, message: &[u8]) -> io::Result<()> {
        let request = Request::post(format!("http://etcd/{method}"))
            .header("content-type", "application/grpc")
            .header("te", "trailers")
            .body(())
            .map_err(io::Error::other)?;
        let (response, mut body) = self.http.send_request(request, false).map_err(io::Error::other)?;
        let framed = [&[0, 0, 0, 0, message.len() as u8], message].concat();
        body.send_data(framed.into(), true).map_err(io::Error::other)?;
        let mut reply = response.await.map_err(io::Error::other)?.into_body();
        while let Some(chunk) = reply.data().await {
            let length = chunk.map_err(io::Error::other)?.len();
            reply.flow_control().release_capacity(length).map_err(io::Error::other)?;
        }
        let trailers = reply.trailers().await.map_err(io::Error::other)?.unwrap_or_default();
        if trailers.get("grpc-status").is_none_or(|status| status != "0") {
            return Err(io::Error::other(format!("{method}: {trailers:?}")));
        }
        Ok(())
    }

    /// Takes and releases a lock.
    async fn cycle(&mut self) -> io::Result<()> {
        let name = format!("order:lock:{:06}", self.lease);
        let lock = [&[10, name.len() as u8], name.as_bytes(), &[16, self.lease]].concat();
        self.call("v3lockpb.Lock/Lock", &lock).await?;
        let key = format!("{name}/{:x}", self.lease);
        self.call("v3lockpb.Lock/Unlock", &[&[10, key.len() as u8], key.as_bytes()].concat()).await
    }
}

/// Each client takes and releases its own lock, until all together have done this `operations` times.
async fn run_etcd(clients: &mut Vec<EtcdClient>, operations: u64) -> io::Result<Run> {
    let (begun, waits) = (Rc::new(Cell::new(0)), Rc::new(RefCell::new(histogram())));
    let (start, mut tasks) = (Instant::now(), JoinSet::new());
    for mut client in clients.drain(..) {
        let (begun, waits) = (Rc::clone(&begun), Rc::clone(&waits));
        tasks.spawn_local(async move {
            while begun.replace(begun.get() + 1) < operations {
                let since = Instant::now();
                client.cycle().await?;
                waits.borrow_mut().saturating_record(u64::try_from(since.elapsed().as_nanos()).unwrap_or(u64::MAX));
            }
            io::Result::Ok(client)
        });
    }
    *clients = tasks.join_all().await.into_iter().collect::<io::Result<_>>()?;
    Ok(Run { operations, took: start.elapsed(), waits: waits.replace(histogram()) })
}

fn lock_and_unlock(index: usize) -> Script {
    let (lock, owner) = (format!("order:lock:{index:06}"), owner(index));
    let mut batches = [Vec::new(), Vec::new()];
    request(&mut batches[0], &[b"LOCK", lock.as_bytes(), &owner, b"PX", b"30000"]);
    request(&mut batches[1], &[b"UNLOCK", lock.as_bytes(), &owner]);
    let batches = batches.map(|bytes| Batch { bytes, replies: 1 }).into();
    Script { batches, batches_per_wait: 2, operations_per_wait: 1 }
}

/// The version of etcd.
fn etcd_version(binary: &Path) -> io::Result<String> {
    let output = Command::new(binary).arg("--version").output()?.stdout;
    let version = String::from_utf8_lossy(&output).split_whitespace().nth(2).map(str::to_owned);
    version.ok_or_else(|| io::Error::other("etcd prints no version"))
}

/// Measures both clusters, one after the other in each round. Returns two tables.
pub(crate) fn compare(etcd: &Path, rounds: usize, scale: f64) -> io::Result<String> {
    let [operations, etcd_operations] = [OPERATIONS, ETCD_OPERATIONS].map(|count| (count * scale) as u64);
    let clusters = [Cluster::of_holdfast()?, start_etcd(etcd)?];

    let leader = clusters[0].leader(holdfast_leads)?;
    let follower = *clusters[0].addresses.iter().find(|address| **address != leader).expect("three nodes");
    let loaded = Loaded::load(Talk::to(leader)?)?;
    let mut crowds = Vec::new();
    for node in [leader, follower] {
        crowds.push(Crowd::connect(node, CONNECTIONS, |index| SYNCED[0].script(&loaded, index))?);
        crowds.push(Crowd::connect(node, CONNECTIONS, lock_and_unlock)?);
    }

    let leader = clusters[1].leader(etcd_leads)?;
    let (runtime, tasks) = (tokio::runtime::Builder::new_current_thread().enable_all().build()?, LocalSet::new());
    let mut clients = Vec::new();
    for lease in 1..=CONNECTIONS {
        clients.push(tasks.block_on(&runtime, EtcdClient::connect(leader, lease as u8))?);
    }

    let mut figures: [Figures; 5] = Default::default();
    // The first round is not measured.
    for round in 0..=rounds * ROUNDS_FACTOR {
        for (crowd, figures) in crowds.iter_mut().zip(&mut figures) {
            figures.measure(|| clusters[0].cpu_seconds(), || crowd.run(operations))?;
        }
        let run = || tasks.block_on(&runtime, run_etcd(&mut clients, etcd_operations));
        figures[4].measure(|| clusters[1].cpu_seconds(), run)?;
        if round == 0 {
            figures = Default::default();
        }
    }
    let rate = report::median(&figures[0].rates) / 2.0;
    let half = crowds[0].run_paced(operations, Duration::from_secs_f64(1.0 / rate))?;
    let [median, p99] = [0.5, 0.99].map(|quantile| half.waits.value_at_quantile(quantile) as f64 / 1e6);

    let table = |names: [&str; 2], rows: [[usize; 2]; 2]| {
        let row = |(name, row): (_, [usize; 2])| Row { name, figures: row.map(|at| figures[at].clone()).into() };
        let rows: Vec<_> = [NAME, "`LOCK` and `UNLOCK` on three nodes"].into_iter().zip(rows).map(row).collect();
        report::table(&names, &rows)
    };
    Ok(format!(
        "\n{}\n{}\nAt half of its rate ({rate:.0} ops/s), holdfast's cycle takes {median:.2} ms, p99 {p99:.2} ms.\n",
        table(["holdfast", &format!("etcd {}", etcd_version(etcd)?)], [[0, 4], [1, 4]]),
        table(["follower", "leader"], [[2, 0], [3, 1]]),
    ))
}

//! Servers with files: the three nodes of a cluster, or a single one. Each can be killed, and started again.

use crate::server::{cpu_seconds, holdfast_binary, memory_bytes, on_server_core};
use crate::wire::Talk;
use std::io::{self, Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::path::{Path, PathBuf};
use std::process::{Child, Command};
use std::time::{Duration, Instant};

/// The ports of a node: for clients, for the other nodes, for Sentinel and for HTTP.
pub(crate) type Ports = [u16; 4];

/// Nodes on the core of the servers. Dropping it ends them and deletes their files.
pub(crate) struct Cluster {
    nodes: Vec<(Command, Child)>,
    pub(crate) addresses: Vec<SocketAddr>,
    /// The Sentinel ports and the HTTP ports of holdfast.
    pub(crate) sentinels: Vec<SocketAddr>,
    pub(crate) http_ports: Vec<SocketAddr>,
    dir: PathBuf,
}

impl Cluster {
    /// `arguments` returns those of a node, separated by spaces, from its number, all ports, and its directory.
    pub(crate) fn start(
        binary: &Path,
        count: usize,
        arguments: impl Fn(usize, &[Ports], &str) -> String,
    ) -> io::Result<Self> {
        let sockets = (0..4 * count).map(|_| TcpListener::bind("127.0.0.1:0")).collect::<io::Result<Vec<_>>>()?;
        let ports = sockets.iter().map(|socket| Ok(socket.local_addr()?.port())).collect::<io::Result<Vec<_>>>()?;
        drop(sockets);
        let (ports, _) = ports.as_chunks::<4>();
        let [addresses, sentinels, http_ports] =
            [0, 2, 3].map(|at| ports.iter().map(|node| SocketAddr::from(([127, 0, 0, 1], node[at]))).collect());
        let dir = std::env::temp_dir().join(format!("holdfast-bench-cluster-{}-{}", std::process::id(), ports[0][0]));
        let mut cluster = Self { nodes: Vec::new(), addresses, sentinels, http_ports, dir };
        for node in 0..count {
            let dir = cluster.dir.join(node.to_string());
            std::fs::create_dir_all(&dir)?;
            let mut command = on_server_core(binary);
            let child = command.args(arguments(node, ports, &dir.to_string_lossy()).split(' ')).spawn()?;
            cluster.nodes.push((command, child));
        }
        Ok(cluster)
    }

    /// Three nodes of holdfast.
    pub(crate) fn of_holdfast() -> io::Result<Self> {
        Self::start(&holdfast_binary(), 3, |node, ports, dir| {
            let [port, cluster_port, sentinel, http] = ports[node];
            let nodes: Vec<_> = ports.iter().map(|[port, cluster, ..]| format!("127.0.0.1:{port}@{cluster}")).collect();
            format!(
                "--port {port} --cluster-port {cluster_port} --sentinel-port {sentinel} --http-port {http} --dir {dir} \
                 --cluster-nodes {}",
                nodes.join(",")
            )
        })
    }

    /// One server of any kind that syncs its journal before each reply, and has no save points.
    pub(crate) fn single(binary: &Path) -> io::Result<Self> {
        Self::start(binary, 1, |_, ports, dir| {
            format!("--port {} --save  --appendonly yes --appendfsync always --dir {dir}", ports[0][0])
        })
    }

    pub(crate) fn kill(&mut self, node: usize) -> io::Result<()> {
        let (_, child) = &mut self.nodes[node];
        child.kill().and_then(|()| child.wait()).map(drop)
    }

    /// Starts a node that was killed.
    pub(crate) fn start_again(&mut self, node: usize) -> io::Result<()> {
        let (command, child) = &mut self.nodes[node];
        command.spawn().map(|started| *child = started)
    }

    /// The CPU time of all nodes since they last started.
    pub(crate) fn cpu_seconds(&self) -> f64 {
        self.nodes.iter().map(|(_, child)| cpu_seconds(child)).sum()
    }

    /// The greatest value of any node for this field of [`memory_bytes`].
    pub(crate) fn most_memory_bytes(&self, field: &str) -> u64 {
        self.nodes.iter().map(|(_, child)| memory_bytes(child, field)).max().unwrap_or(0)
    }

    /// Waits for the leader, which is the node for which `leads` returns true.
    pub(crate) fn leader(&self, leads: impl Fn(SocketAddr) -> io::Result<bool>) -> io::Result<SocketAddr> {
        wait_for("a leader", || Ok(self.addresses.iter().copied().find(|address| leads(*address).unwrap_or(false))))
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        // A node may already have ended, so errors are ignored.
        (0..self.nodes.len()).for_each(|node| _ = self.kill(node));
        let _ = std::fs::remove_dir_all(&self.dir);
    }
}

/// Calls `poll` until it returns a value. An error counts as "not yet".
pub(crate) fn wait_for<T>(what: &str, mut poll: impl FnMut() -> io::Result<Option<T>>) -> io::Result<T> {
    let deadline = Instant::now() + Duration::from_secs(300);
    loop {
        match poll() {
            Ok(Some(value)) => return Ok(value),
            last if Instant::now() > deadline => {
                return Err(io::Error::other(format!("waited too long for {what}: {:?}", last.err())));
            }
            _ => std::thread::sleep(Duration::from_millis(10)),
        }
    }
}

pub(crate) fn holdfast_leads(address: SocketAddr) -> io::Result<bool> {
    let role = Talk::to(address)?.ask(&[b"ROLE"])?;
    Ok(role.windows(6).any(|word| word == b"master"))
}

/// The head and the body of the response.
pub(crate) fn http_get(address: SocketAddr, path: &str) -> io::Result<String> {
    let (mut stream, mut response) = (TcpStream::connect(address)?, String::new());
    write!(stream, "GET {path} HTTP/1.0\r\nHost: {address}\r\n\r\n")?;
    stream.read_to_string(&mut response).map(|_| response)
}

//! The network damages bytes between the nodes of a cluster.

use crate::certificates::Certificates;
use crate::cluster::{Cluster, SOON};
use crate::harness::{Connection, free_port, wait_for};
use crate::http::request;
use std::io::{Read, Write};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::spawn;

/// Only a message with [`long_name`] in it has this length.
const LONG_BYTES: usize = 3500;

fn long_name() -> String {
    "n".repeat(LONG_BYTES)
}

/// Three nodes that reach each other through proxies. Node 0 leads.
struct Network {
    cluster: Cluster,
    http_ports: [u16; 3],
    /// A proxy flips a bit in the next long message.
    damages: Arc<AtomicBool>,
}

impl Network {
    fn start(name: &str, options: &[String]) -> Self {
        let (mut cluster, damages) = (Cluster::new(name, Vec::new()), Arc::default());
        let http_ports = [(); 3].map(|()| free_port());
        for (node, http_port) in http_ports.iter().enumerate() {
            let proxy = start_proxy(cluster.ports[node].1, Arc::clone(&damages));
            let own = format!("--http-port {http_port} --cluster-announce-bus-port {proxy}");
            cluster.options = options.iter().cloned().chain(own.split(' ').map(str::to_owned)).collect();
            cluster.start_node(node);
        }
        // Afterwards each node has all entries and all connections.
        [1, 2, 0].into_iter().for_each(|node| cluster.make_leader(node));
        Self { cluster, http_ports, damages }
    }

    fn connect(&self, node: usize) -> Connection {
        Connection::to(self.cluster.ports[node].0)
    }

    /// Damages one message of `run`, and waits until a node has counted that.
    fn damage(&self, run: impl FnOnce()) {
        let count = |port: &u16| {
            let metrics = request(*port, "GET /metrics", "Host: localhost\r\n");
            metrics
                .lines()
                .find_map(|line| line.strip_prefix("holdfast_damaged_connections_total ")?.parse::<u32>().ok())
        };
        let total = || self.http_ports.iter().filter_map(count).sum::<u32>();
        let before = total();
        self.damages.store(true, Ordering::Relaxed);
        run();
        wait_for("one more damaged connection", || total() == before + 1);
    }
}

/// Returns the port of the proxy.
fn start_proxy(to: u16, damages: Arc<AtomicBool>) -> u16 {
    let port = free_port();
    let listener = TcpListener::bind(("127.0.0.1", port)).expect("a free port");
    spawn(move || {
        for near in listener.incoming().flatten().map(Arc::new) {
            let Ok(far) = TcpStream::connect(("127.0.0.1", to)).map(Arc::new) else { continue };
            for (from, to) in [(Arc::clone(&near), Arc::clone(&far)), (far, near)] {
                let damages = Arc::clone(&damages);
                spawn(move || copy(&from, &to, &damages));
            }
        }
    });
    port
}

fn copy(mut from: &TcpStream, mut to: &TcpStream, damages: &AtomicBool) {
    let (mut bytes, _) = (vec![0; 1 << 16], to.set_nodelay(true));
    while let Ok(count @ 1..) = from.read(&mut bytes) {
        if count >= LONG_BYTES && damages.swap(false, Ordering::Relaxed) {
            bytes[count / 2] ^= 1;
        }
        if to.write_all(&bytes[..count]).is_err() {
            break;
        }
    }
    let _ = to.shutdown(Shutdown::Write);
}

fn check_entry(network: &Network) {
    let take = format!("SET {} owner NX", long_name());
    network.damage(|| assert_eq!(network.connect(0).ask(&take), "+OK"));
    for node in [1, 2] {
        network.cluster.make_leader(node);
        assert_eq!(network.connect(node).ask(&take), "nil");
    }
}

#[test]
fn damaged_entry_gives_a_lock_no_second_holder() {
    check_entry(&Network::start("damaged-entry", &[]));
}

#[test]
fn damage_is_also_counted_with_tls() {
    let certificates = Certificates::new();
    let options =
        [certificates.args(0, "no").split_off(2), vec!["--tls-cluster".to_owned(), "yes".to_owned()]].concat();
    check_entry(&Network::start("damaged-tls", &options));
}

#[test]
fn damaged_request_does_not_run_and_damaged_reply_is_not_forwarded() {
    let network = Network::start("damaged-client", &[]);
    let mut holder = network.connect(1);
    assert!(holder.ask("LOCK held owner SESSION").starts_with(':'));
    for request in [format!("SET {} owner", long_name()), format!("EVAL return(string.rep(1,{LONG_BYTES})) 0")] {
        network.damage(|| {
            let mut client = TcpStream::connect(("127.0.0.1", network.cluster.ports[1].0)).expect("it listens");
            client.set_read_timeout(Some(SOON)).expect("a socket");
            client.write_all(format!("{request}\r\n").as_bytes()).expect("open");
            assert_eq!(client.read(&mut [0]).ok(), Some(0), "the connection closes without a reply");
        });
    }
    assert_eq!(network.connect(1).ask("KEYS *"), "[\"held\"]");
}

#[test]
fn damaged_handover_makes_the_leader_choose_another_successor() {
    let network = Network::start("damaged-handover", &[]);
    let (mut client, mut administrator) = (network.connect(0), Connection::to(network.cluster.sentinel_ports[0]));
    assert_eq!(client.ask(&format!("CLIENT SETNAME {}", long_name())), "+OK");
    network.damage(|| assert_eq!(administrator.ask_within("FAILOVER", SOON).as_deref(), Some("+OK")));
    assert_eq!(client.ask("CLIENT GETNAME"), format!("\"{}\"", long_name()));
}

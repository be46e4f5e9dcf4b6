//! [`Watch`]: reads the output of MONITOR. It finds the clients that use Redis without the proxy, and the keys that
//! scripts write.
//!
//! The proxy knows its own connections by their addresses. If Redis sees other addresses, as behind NAT, it knows
//! its requests by their content instead: each one that it has sent explains one line.

use super::deadlines::UnixClock;
use super::error::{Error, NoMonitor, Result, Server, Write};
use super::leases::{DbKey, EXTEND};
use super::proxy::Proxy;
use super::record::random_id;
use super::selection::Selection;
use super::session::command_of;
use super::traffic::{OwnRequests, remember};
use super::wire::Wire;
use crate::database::command::spec::key_positions;
use crate::database::command::{Flags, Group};
use crate::lock::recognition::naming::{Name, name_of};
use crate::protocol::request::Argv;
use crate::tools::cli::audit::line::{Line, SCRIPT};
use crate::tools::cli::audit::reader::CaptureReader;
use crate::tools::cli::entry::shown;
use crate::tools::cli::status::text;
use crate::tools::cli::system;
use ahash::AHashSet;
use redis_protocol::resp2::types::OwnedFrame;
use std::cell::RefCell;
use std::collections::BTreeSet;
use std::rc::Rc;
use std::time::Duration;
use tokio::task::{JoinHandle, spawn_local};
use tokio::time::{sleep, timeout};

/// Requests that the proxy sent before the watch began have run after this time.
const START_DELAY: Duration = Duration::from_millis(200);
/// MONITOR is useless if it does not show the first probe within this time.
const SILENCE_TIMEOUT: Duration = Duration::from_secs(3);
/// After the switch: the time between two attempts to watch Redis, and between two warnings of the same host.
const RETRY_PAUSE: Duration = Duration::from_secs(10);
const WARNING_PAUSE: Duration = Duration::from_secs(60);

/// Who has sent a request. The lines of a script belong to the sender of the last one.
#[derive(Default)]
enum Sender {
    #[default]
    Relay,
    /// The proxy extends a lease.
    Extension,
    Other(Vec<u8>),
}

#[derive(Default)]
struct Findings {
    /// The pattern of the SCAN with which the proxy asks whether it has seen all lines.
    probe: Option<String>,
    /// The address under which Redis sees the attempt. The lines count from the first probe on, which shows it.
    attempt_address: Option<Vec<u8>>,
    sender: Sender,
    other_hosts: BTreeSet<String>,
    /// The moving keys that clients have written. `None` until the attempt needs them.
    written_keys: Option<AHashSet<DbKey>>,
    /// The names of the locks in which a client has stored a deadline.
    deadline_names: BTreeSet<Name>,
    /// Why the switch must not happen.
    objection: Option<Error>,
}

pub(super) struct Watch {
    proxy: Rc<Proxy>,
    findings: Rc<RefCell<Findings>>,
    task: JoinHandle<()>,
}

impl Watch {
    /// `redis` is the connection on which the attempt sends its other requests.
    pub(super) async fn start(
        proxy: &Rc<Proxy>,
        redis: &mut Wire,
        selection: &Selection,
        clock: UnixClock,
    ) -> Result<Self> {
        let monitor = open_monitor(proxy).await?;
        let upstreams = proxy.gate.places().into_iter().map(|place| place.upstream.get());
        proxy.traffic.borrow_mut().own = Some(OwnRequests { unseen: Some(Default::default()), ..Default::default() });
        for ends in upstreams.chain([monitor.ends, redis.ends, proxy.failover_probe.get()]) {
            proxy.traffic.borrow_mut().note_connection(ends);
        }

        let findings = Rc::<RefCell<Findings>>::default();
        let task = spawn_local({
            let (proxy, findings, selection) = (Rc::clone(proxy), Rc::clone(&findings), selection.clone());
            async move {
                let judge = |line: &Line<'_>| findings.borrow_mut().judge(line, &proxy, &selection, clock);
                let failure = read_lines(monitor, judge).await;
                findings.borrow_mut().objection.get_or_insert(Error::MonitorEnded(Box::new(failure)));
            }
        });
        let watch = Self { proxy: Rc::clone(proxy), findings, task };

        sleep(START_DELAY).await;
        watch.send_probe(redis).await?;
        timeout(SILENCE_TIMEOUT, watch.wait_for_probe()).await.unwrap_or(Err(Error::Unwatched(NoMonitor::Silent)))?;
        Ok(watch)
    }

    /// Fails if another client has written a key that is to move.
    pub(super) fn verdict(&self) -> Result<()> {
        self.findings.borrow().objection.clone().map_or(Ok(()), Err)
    }

    /// Like [`Watch::verdict`], but covers all that Redis has run until now.
    pub(super) async fn catch_up(&self, redis: &mut Wire) -> Result<()> {
        self.send_probe(redis).await?;
        self.wait_for_probe().await
    }

    async fn send_probe(&self, redis: &mut Wire) -> Result<()> {
        let probe = random_id();
        self.findings.borrow_mut().probe = Some(probe.clone());
        redis.require(&[b"SCAN", b"0", b"MATCH", probe.as_bytes(), b"COUNT", b"1"]).await.map(drop)
    }

    async fn wait_for_probe(&self) -> Result<()> {
        while self.verdict().map(|()| self.findings.borrow().probe.is_some())? {
            sleep(Duration::from_millis(1)).await;
        }
        Ok(())
    }

    /// The moving keys that clients have written since the last call.
    pub(super) fn take_written_keys(&self) -> Vec<DbKey> {
        self.findings.borrow_mut().written_keys.get_or_insert_default().drain().collect()
    }

    pub(super) fn deadline_names(&self) -> BTreeSet<Name> {
        self.findings.borrow().deadline_names.clone()
    }

    /// The hosts of the other clients, and whether these include the idle and the blocked ones.
    pub(super) async fn other_hosts(&self, redis: &mut Wire) -> Result<(BTreeSet<String>, bool)> {
        let list = text(&redis.call(&[b"CLIENT", b"LIST"]).await?);
        let mut hosts = self.findings.borrow().other_hosts.clone();
        let traffic = self.proxy.traffic.borrow();
        let Some(own) = traffic.own.as_ref().filter(|own| own.unseen.is_none() && !list.is_empty()) else {
            return Ok((hosts, false));
        };

        let addresses = list.split_whitespace().filter_map(|field| field.strip_prefix("addr=")).map(str::as_bytes);
        hosts.extend(addresses.filter(|address| !own.addresses.contains(*address)).map(host_of));
        Ok((hosts, true))
    }
}

impl Drop for Watch {
    fn drop(&mut self) {
        self.task.abort();
        self.proxy.traffic.borrow_mut().own = None;
    }
}

impl Findings {
    fn judge(&mut self, line: &Line<'_>, proxy: &Proxy, selection: &Selection, clock: UnixClock) {
        let mut traffic = proxy.traffic.borrow_mut();
        let Some(own) = &mut traffic.own else { return };
        if line.client != SCRIPT {
            self.sender = self.identify(line, own);
        }

        match (&self.sender, moved_write(&line.words, selection)) {
            (Sender::Other(client), Some(write)) => {
                self.objection.get_or_insert(Error::ForeignWrite { client: shown(client), write });
            }
            // Behind NAT, the requests of the attempt look foreign. So do logins, whose arguments MONITOR hides.
            (Sender::Other(client), None) => {
                let is_login = command_of(&line.words).is_some_and(|row| row.is(Flags::NO_AUTH));
                if own.unseen.is_none() || !is_login && self.attempt_address.as_ref() != Some(client) {
                    remember(&mut self.other_hosts, host_of(client));
                }
            }
            (Sender::Relay, Some(Write { command, keys })) => {
                if clock.is_in_request(command, &line.words) && traffic.is_lock_like(&keys[0]) {
                    remember(&mut self.deadline_names, name_of(&keys[0]));
                }
                if let Some(written) = &mut self.written_keys {
                    written.extend(keys.into_iter().map(|key| (line.db, key)));
                }
            }
            (Sender::Relay, None) if line.client == SCRIPT && command_of(&line.words).is_none() => {
                remember(&mut traffic.missing_commands, line.words[0].to_ascii_uppercase());
            }
            (Sender::Relay, None) | (Sender::Extension, _) => {}
        }
    }

    fn identify(&mut self, line: &Line<'_>, own: &mut OwnRequests) -> Sender {
        let is_probe = self.probe.take_if(|probe| line.words.get(3) == Some(&probe.as_bytes())).is_some();
        if is_probe && self.attempt_address.is_none() {
            self.attempt_address = Some(line.client.to_vec());
            // Another address proves nothing: all clients of a Unix socket have the same one.
            if own.addresses.contains(line.client) {
                own.unseen = None;
            }
        }

        if line.words.get(1) == Some(&EXTEND) {
            Sender::Extension
        } else if own.contains(line.client, &line.words) || self.attempt_address.is_none() {
            Sender::Relay
        } else {
            Sender::Other(line.client.to_vec())
        }
    }
}

/// After the switch: warns of each client that writes a moved key on Redis. Never returns.
pub(super) async fn warn_of_writers(proxy: Rc<Proxy>, selection: Selection) {
    loop {
        // Redis may be gone for good, so a failure is not worth a line.
        if let Ok(monitor) = open_monitor(&proxy).await {
            let (mut client, mut warned, mut since) = (Vec::new(), BTreeSet::new(), system::now());
            let warn = |line: &Line<'_>| {
                if line.client != SCRIPT {
                    line.client.clone_into(&mut client);
                }
                let Some(write) = moved_write(&line.words, &selection) else { return };
                let now = system::now();
                if now - since > WARNING_PAUSE {
                    (warned, since) = (BTreeSet::new(), now);
                }
                if warned.insert(host_of(&client)) {
                    tracing::warn!(
                        "The client {} still writes to Redis ({write}). It shares no locks and no data with the \
                         clients of holdfast: stop it, or change its address",
                        shown(&client)
                    );
                }
            };
            read_lines(monitor, warn).await;
        }
        sleep(RETRY_PAUSE).await;
    }
}

/// A connection on which the lines of MONITOR follow.
async fn open_monitor(proxy: &Proxy) -> Result<Wire> {
    let mut wire = proxy.route.log_in_to_redis().await?;
    match wire.call(&[b"MONITOR"]).await? {
        OwnedFrame::Error(_) => Err(Error::Unwatched(NoMonitor::Refused)),
        _ => Ok(wire),
    }
}

/// Returns why the connection has ended.
async fn read_lines(Wire { connection: mut monitor, .. }: Wire, mut take: impl FnMut(&Line<'_>)) -> Error {
    let mut reader = CaptureReader::default();
    loop {
        reader.read(&monitor.input, |line| line.into_iter().for_each(&mut take));
        monitor.input.clear();
        if let Err(failure) = monitor.fill().await {
            return Error::Connection(Server::Redis, failure);
        }
    }
}

/// `None` unless the request may change a key that moves. A script counts even if it writes nothing, as when a lock is
/// busy.
fn moved_write(argv: Argv<'_>, selection: &Selection) -> Option<Write> {
    let row = command_of(argv)?;
    let is_script = row.spec.group == Group::Scripting && !row.spec.keys.is_empty() && !row.is(Flags::READONLY);
    if !row.is(Flags::WRITE) && !is_script {
        return None;
    }

    let mut positions = Vec::new();
    key_positions(row.spec, argv, &mut positions);
    let keys = positions.into_iter().map(|at| argv[at]).filter(|key| selection.contains(key));
    let keys = Vec::from_iter(keys.map(Vec::from));
    (!keys.is_empty() || row.spec.keys.is_empty()).then_some(Write { command: row.full_name, keys })
}

fn host_of(address: &[u8]) -> String {
    let address = shown(address);
    address.rsplit_once(':').map_or(address.as_str(), |(host, _)| host).to_owned()
}

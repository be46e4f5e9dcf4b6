//! [`Watch`]: finds the clients that use Redis without the proxy, in the output of MONITOR.
//!
//! The proxy knows its own connections by their addresses. If Redis sees other addresses, as behind NAT, it knows
//! its requests by their content instead: each one that it has sent explains one line.

use super::proxy::Proxy;
use super::record::random_id;
use super::selection::Selection;
use super::session::command_of;
use super::traffic::{OwnRequests, remember};
use super::wire::{Fallible, Wire};
use crate::database::command::spec::key_positions;
use crate::database::command::{Flags, Group};
use crate::lock::view::stats::naming::shorten_key;
use crate::protocol::request::Argv;
use crate::tools::cli::audit::line::{Line, SCRIPT};
use crate::tools::cli::audit::reader::CaptureReader;
use crate::tools::cli::entry::shown;
use crate::tools::cli::status::text;
use crate::tools::cli::system;
use redis_protocol::resp2::types::OwnedFrame;
use std::cell::RefCell;
use std::collections::BTreeSet;
use std::rc::Rc;
use std::time::Duration;
use tokio::task::{JoinHandle, spawn_local};
use tokio::time::sleep;

/// Requests that the proxy sent before the watch began have run after this time.
const START_DELAY: Duration = Duration::from_millis(200);
/// After the switch: the time between two attempts to watch Redis, and between two warnings of the same host.
const RETRY_PAUSE: Duration = Duration::from_secs(10);
const WARNING_PAUSE: Duration = Duration::from_secs(60);

#[derive(Default)]
struct Findings {
    /// The pattern of the SCAN with which the proxy asks whether it has seen all lines.
    probe: Option<String>,
    /// The lines count from the first probe on.
    has_begun: bool,
    /// The sender of the last request, unless that is the proxy. The lines of a script belong to it.
    foreign_client: Option<Vec<u8>>,
    other_hosts: BTreeSet<String>,
    /// Why the switch must not happen.
    objection: Option<String>,
}

pub(super) struct Watch {
    proxy: Rc<Proxy>,
    findings: Rc<RefCell<Findings>>,
    task: JoinHandle<()>,
}

impl Watch {
    /// `None` if Redis refuses MONITOR. `redis` is the connection on which the attempt sends its other requests.
    pub(super) async fn start(proxy: &Rc<Proxy>, redis: &mut Wire, selection: &Selection) -> Fallible<Option<Self>> {
        let Some(monitor) = open_monitor(proxy).await? else { return Ok(None) };
        let own_addresses = [monitor.local_address.clone(), redis.local_address.clone()];
        let addresses = proxy.gate.upstream_addresses().into_iter().chain(own_addresses).collect();
        proxy.traffic.borrow_mut().own = Some(OwnRequests { addresses, unseen: Some(Default::default()) });

        let findings = Rc::<RefCell<Findings>>::default();
        let task = spawn_local({
            let (proxy, findings, selection) = (Rc::clone(proxy), Rc::clone(&findings), selection.clone());
            async move {
                let failure = read_lines(monitor, |line| findings.borrow_mut().judge(line, &proxy, &selection)).await;
                findings.borrow_mut().objection.get_or_insert(format!("MONITOR has ended: {failure}"));
            }
        });
        let watch = Self { proxy: Rc::clone(proxy), findings, task };
        sleep(START_DELAY).await;
        watch.catch_up(redis).await?;
        Ok(Some(watch))
    }

    /// Fails if another client has written a key that is to move.
    pub(super) fn verdict(&self) -> Fallible<()> {
        self.findings.borrow().objection.clone().map_or(Ok(()), Err)
    }

    /// Like [`Watch::verdict`], but covers all that Redis has run until now.
    pub(super) async fn catch_up(&self, redis: &mut Wire) -> Fallible<()> {
        let probe = random_id();
        self.findings.borrow_mut().probe = Some(probe.clone());
        redis.require(&[b"SCAN", b"0", b"MATCH", probe.as_bytes(), b"COUNT", b"1"]).await?;
        while self.verdict().map(|()| self.findings.borrow().probe.is_some())? {
            sleep(Duration::from_millis(1)).await;
        }
        Ok(())
    }

    /// The hosts of the other clients. CLIENT LIST also shows the idle and the blocked ones, where it is allowed.
    pub(super) async fn other_hosts(&self, redis: &mut Wire) -> Fallible<BTreeSet<String>> {
        let list = text(&redis.call(&[b"CLIENT", b"LIST"]).await?);
        let mut hosts = self.findings.borrow().other_hosts.clone();
        if let Some(own) = self.proxy.traffic.borrow().own.as_ref().filter(|own| own.unseen.is_none()) {
            let addresses = list.split_whitespace().filter_map(|field| field.strip_prefix("addr=")).map(str::as_bytes);
            hosts.extend(addresses.filter(|address| !own.addresses.contains(*address)).map(host_of));
        }
        Ok(hosts)
    }
}

impl Drop for Watch {
    fn drop(&mut self) {
        self.task.abort();
        self.proxy.traffic.borrow_mut().own = None;
    }
}

impl Findings {
    fn judge(&mut self, line: &Line<'_>, proxy: &Proxy, selection: &Selection) {
        let mut traffic = proxy.traffic.borrow_mut();
        let Some(own) = &mut traffic.own else { return };
        if self.probe.take_if(|probe| line.words.get(3) == Some(&probe.as_bytes())).is_some() {
            // Another address proves nothing: all clients of a Unix socket have the same one.
            if !std::mem::replace(&mut self.has_begun, true) && own.addresses.contains(line.client) {
                own.unseen = None;
            }
        }

        if line.client != SCRIPT {
            let is_own = own.contains(line.client, &line.words);
            self.foreign_client = (self.has_begun && !is_own).then(|| line.client.to_vec());
        }
        let Some(client) = &self.foreign_client else { return };
        let write = moved_write(&line.words, selection);
        // Behind NAT, the logins of the proxy's own clients look foreign, because MONITOR hides their arguments.
        if write.is_some() || own.unseen.is_none() {
            remember(&mut self.other_hosts, host_of(client));
        }
        if let Some(write) = write {
            self.objection.get_or_insert_with(|| {
                format!("the client {} uses Redis without the proxy ({write}). Point it at the proxy", shown(client))
            });
        }
    }
}

/// After the switch: warns of each client that writes a moved key on Redis. Never returns.
pub(super) async fn warn_of_writers(proxy: Rc<Proxy>, selection: Selection) {
    loop {
        // Redis may be gone for good, so a failure is not worth a line.
        if let Ok(Some(monitor)) = open_monitor(&proxy).await {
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

/// A connection on which the lines of MONITOR follow. `None` if Redis refuses.
async fn open_monitor(proxy: &Proxy) -> Fallible<Option<Wire>> {
    let mut wire = proxy.route.log_in_to_redis().await?;
    let is_refused = matches!(wire.call(&[b"MONITOR"]).await?, OwnedFrame::Error(_));
    Ok((!is_refused).then_some(wire))
}

/// Returns why the connection has ended.
async fn read_lines(mut monitor: Wire, mut take: impl FnMut(&Line<'_>)) -> String {
    let mut reader = CaptureReader::default();
    loop {
        reader.read(&monitor.input, |line| line.into_iter().for_each(&mut take));
        monitor.input.clear();
        if let Err(failure) = monitor.fill().await {
            return failure;
        }
    }
}

/// Describes the request if it may change a key that moves. A script counts even if it writes nothing, as when a lock
/// is busy. The key is shortened, because it may contain a secret.
fn moved_write(argv: Argv<'_>, selection: &Selection) -> Option<String> {
    let row = command_of(argv)?;
    let is_script = row.spec.group == Group::Scripting && !row.spec.keys.is_empty() && !row.is(Flags::READONLY);
    if !row.is(Flags::WRITE) && !is_script {
        return None;
    }
    let command = row.full_name.to_uppercase().replace('|', " ");
    if row.spec.keys.is_empty() {
        return Some(command);
    }

    let mut positions = Vec::new();
    key_positions(row.spec, argv, &mut positions);
    let key = positions.into_iter().map(|at| argv[at]).find(|key| selection.contains(key))?;
    Some(format!("{command} {}", shown(&shorten_key(key))))
}

fn host_of(address: &[u8]) -> String {
    let address = shown(address);
    address.rsplit_once(':').map_or(address.as_str(), |(host, _)| host).to_owned()
}

//! [`Watch`]: reads the output of MONITOR on the source. It finds the clients that do not use the proxy, and the keys
//! that scripts write.
//!
//! The proxy knows its own connections by their addresses. If the source sees other addresses, as behind NAT or behind
//! the agent, the proxy knows its requests by their content instead: each one that it has sent explains one line.

use super::deadlines::UnixClock;
use super::error::{Error, NoMonitor, Result};
use super::examples::Examples;
use super::leases::{DbKey, EXTEND};
use super::record::{RECORD_KEY, random_id};
use super::scope::Scope;
use super::session::{command_of, destination_of};
use super::traffic::{OwnRequests, is_conditional_set, remember};
use super::wire::Wire;
use super::writes::{ForeignWrites, Write, host_of, keys_of, open_monitor, read_lines};
use crate::lock::recognition::naming::{Name, name_of};
use crate::lock::recognition::remote::{is_probe, names_owner};
use crate::tools::cli::audit::line::{Line, SCRIPT};
use crate::tools::cli::status::text;
use ahash::AHashSet;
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

/// Who has sent a request. The lines of a script belong to the sender of the last one.
#[derive(Default)]
enum Sender {
    #[default]
    Relay,
    /// The proxy extends a lease, or a library tests the server.
    Ignored,
    Other(Vec<u8>),
}

#[derive(Default)]
struct Findings {
    /// The pattern of the SCAN with which the proxy asks whether it has seen all lines.
    probe: Option<String>,
    /// The address under which the source sees the attempt. The lines count from the first probe on, which shows it.
    attempt_address: Option<Vec<u8>>,
    sender: Sender,
    other_hosts: BTreeSet<String>,
    /// The moving keys that clients have written. `None` until the attempt needs them.
    written_keys: Option<AHashSet<DbKey>>,
    /// The lists to which blocking requests move an element. MONITOR shows such a request when it begins to wait, and
    /// not when it writes.
    destinations: AHashSet<DbKey>,
    /// The names of the locks in which a client has stored a deadline.
    deadline_names: BTreeSet<Name>,
    /// The keys that stay behind, and that clients have written as they would a lock.
    suspects: AHashSet<DbKey>,
    /// Those of them that another client has created only if they were missing.
    foreign_locks: Examples,
    foreign_writes: ForeignWrites,
    /// Why MONITOR has ended.
    failure: Option<Error>,
}

pub(super) struct Watch {
    scope: Rc<Scope>,
    findings: Rc<RefCell<Findings>>,
    task: JoinHandle<()>,
}

impl Watch {
    /// `source` is the connection on which the attempt sends its other requests.
    pub(super) async fn start(scope: &Rc<Scope>, source: &mut Wire, clock: UnixClock) -> Result<Self> {
        let proxy = &scope.proxy;
        let monitor = open_monitor(proxy, source.server).await?;
        let upstreams = proxy.gate.places().into_iter().map(|place| place.upstream.get());
        proxy.traffic.borrow_mut().own = Some(OwnRequests { unseen: Some(Default::default()), ..Default::default() });
        for ends in upstreams.chain([monitor.ends, source.ends, proxy.failover_probe.get()]) {
            proxy.traffic.borrow_mut().note_connection(ends);
        }

        let findings = Rc::<RefCell<Findings>>::default();
        let task = spawn_local({
            let (scope, findings) = (Rc::clone(scope), Rc::clone(&findings));
            async move {
                let failure = read_lines(monitor, |line| match line {
                    Some(line) => findings.borrow_mut().judge(line, &scope, clock),
                    None => outdate_listing(&scope),
                })
                .await;
                findings.borrow_mut().failure = Some(Error::MonitorEnded(Box::new(failure)));
            }
        });
        let watch = Self { scope: Rc::clone(scope), findings, task };

        sleep(START_DELAY).await;
        watch.send_probe(source).await?;
        let silent = Error::Unwatched(NoMonitor::Silent(source.server));
        timeout(SILENCE_TIMEOUT, watch.wait_for_probe()).await.unwrap_or(Err(silent))?;

        // MONITOR has not shown the requests that were waiting already.
        let waiting = proxy.gate.places().into_iter().filter_map(|place| place.session.borrow().blocked_destination());
        watch.findings.borrow_mut().destinations.extend(waiting);
        Ok(watch)
    }

    /// Fails if another client has written a key that is to move.
    pub(super) fn check_writers(&self) -> Result<()> {
        self.check_monitor()?;
        self.objections().into_iter().next().map_or(Ok(()), Err)
    }

    /// One for each such client and name.
    pub(super) fn objections(&self) -> Vec<Error> {
        self.findings.borrow().foreign_writes.errors()
    }

    fn check_monitor(&self) -> Result<()> {
        self.findings.borrow().failure.clone().map_or(Ok(()), Err)
    }

    /// Waits until the findings cover all that the source has run until now.
    pub(super) async fn catch_up(&self, source: &mut Wire) -> Result<()> {
        self.send_probe(source).await?;
        self.wait_for_probe().await
    }

    async fn send_probe(&self, source: &mut Wire) -> Result<()> {
        let probe = random_id();
        self.findings.borrow_mut().probe = Some(probe.clone());
        source.require(&[b"SCAN", b"0", b"MATCH", probe.as_bytes(), b"COUNT", b"1"]).await.map(drop)
    }

    async fn wait_for_probe(&self) -> Result<()> {
        while self.check_monitor().map(|()| self.findings.borrow().probe.is_some())? {
            sleep(Duration::from_millis(1)).await;
        }
        Ok(())
    }

    /// The keys that stay behind, and may have become locks since the last call.
    pub(super) fn take_suspects(&self) -> Vec<DbKey> {
        self.findings.borrow_mut().suspects.drain().collect()
    }

    pub(super) fn foreign_locks(&self) -> Examples {
        self.findings.borrow().foreign_locks.clone()
    }

    /// The moving keys that clients have written since the last call.
    pub(super) fn take_written_keys(&self) -> Vec<DbKey> {
        self.findings.borrow_mut().written_keys.get_or_insert_default().drain().collect()
    }

    /// The moving keys that may have been written without a line of MONITOR.
    pub(super) fn silent_keys(&self) -> Vec<DbKey> {
        self.findings.borrow().destinations.iter().filter(|(_, key)| self.scope.contains(key)).cloned().collect()
    }

    pub(super) fn deadline_names(&self) -> BTreeSet<Name> {
        self.findings.borrow().deadline_names.clone()
    }

    /// The hosts of the other clients, and whether these include the idle and the blocked ones.
    pub(super) async fn other_hosts(&self, source: &mut Wire) -> Result<(BTreeSet<String>, bool)> {
        let list = text(&source.call(&[b"CLIENT", b"LIST"]).await?);
        let (findings, traffic) = (self.findings.borrow(), self.scope.proxy.traffic.borrow());
        let known = traffic.own.as_ref().filter(|own| own.unseen.is_none());
        let is_own = |address: &[u8]| match known {
            Some(own) => own.addresses.contains(address),
            None => findings.attempt_address.as_ref().is_none_or(|own| host_of(own) == host_of(address)),
        };

        // The command for the switch is a client of holdfast, too.
        let clients = list.lines().filter(|client| !client.contains(" lib-name=holdfast "));
        let addresses = clients.flat_map(str::split_whitespace).filter_map(|field| field.strip_prefix("addr="));
        let idle = addresses.map(str::as_bytes).filter(|address| !is_own(address)).map(host_of);
        Ok((findings.other_hosts.iter().cloned().chain(idle).collect(), known.is_some() && !list.is_empty()))
    }
}

impl Drop for Watch {
    fn drop(&mut self) {
        self.task.abort();
        let mut traffic = self.scope.proxy.traffic.borrow_mut();
        (traffic.own, traffic.listing) = (None, None);
    }
}

fn outdate_listing(scope: &Scope) {
    if let Some(listing) = &mut scope.proxy.traffic.borrow_mut().listing {
        listing.is_outdated = true;
    }
}

impl Findings {
    fn judge(&mut self, line: &Line<'_>, scope: &Scope, clock: UnixClock) {
        self.note_sender(line, scope);
        self.note_hidden_writes(line, scope);
        let Some(mut write) = Write::of(&line.words).filter(|_| !matches!(self.sender, Sender::Ignored)) else {
            return;
        };
        let staying = Vec::from_iter(write.keys.extract_if(.., |key| !scope.lists(key)));
        let is_foreign_lock = matches!(self.sender, Sender::Other(_)) && is_conditional_set(write.row, &line.words);
        for key in staying.iter().filter(|key| scope.abandons(key)) {
            if is_foreign_lock {
                self.foreign_locks.add(key);
            }
            if scope.suggests_lock(key) || names_owner(&line.words) {
                self.suspects.insert((line.db, key.clone()));
            }
        }
        if write.keys.is_empty() && !staying.is_empty() {
            return;
        }

        if let Sender::Other(client) = &self.sender {
            return self.foreign_writes.add(scope.proxy.route.source(), client, write, scope);
        }
        if clock.is_in_request(write.row.full_name, &line.words)
            && scope.proxy.traffic.borrow().is_lock_like(&write.keys[0])
        {
            remember(&mut self.deadline_names, name_of(&write.keys[0]));
        }
        if let Some(written) = &mut self.written_keys {
            written.extend(write.keys.into_iter().map(|key| (line.db, key)));
        }
    }

    /// Notes a request that may write other keys than its line shows, or write them later.
    fn note_hidden_writes(&mut self, line: &Line<'_>, scope: &Scope) {
        self.destinations.extend(destination_of(&line.words).map(|key| (line.db, key.to_vec())));

        // These three write to another database. A client without the proxy must write no moving key at all.
        if matches!(self.sender, Sender::Relay)
            && command_of(&line.words).is_none_or(|row| matches!(row.full_name, "move" | "copy" | "swapdb"))
        {
            outdate_listing(scope);
        }
    }

    /// Notes the other clients, and the calls of the scripts that the proxy has relayed.
    fn note_sender(&mut self, line: &Line<'_>, scope: &Scope) {
        let mut traffic = scope.proxy.traffic.borrow_mut();
        if line.client == SCRIPT {
            if matches!(self.sender, Sender::Relay) && self.attempt_address.is_some() {
                traffic.note_call(command_of(&line.words), &line.words);
            }
            return;
        }

        let Some(own) = &mut traffic.own else { return };
        self.sender = self.identify(line, own);
        // Without known addresses, the other requests of the proxy and of the command look foreign too.
        let has_keys = || keys_of(&line.words).iter().any(|key| *key != RECORD_KEY);
        if let Sender::Other(client) = &self.sender
            && (own.unseen.is_none() || self.attempt_address.as_ref() != Some(client) && has_keys())
        {
            remember(&mut self.other_hosts, host_of(client));
        }
    }

    fn identify(&mut self, line: &Line<'_>, own: &mut OwnRequests) -> Sender {
        let is_own_probe = self.probe.take_if(|probe| line.words.get(3) == Some(&probe.as_bytes())).is_some();
        if is_own_probe && self.attempt_address.is_none() {
            self.attempt_address = Some(line.client.to_vec());
            // Another address proves nothing: all clients of a Unix socket have the same one.
            if own.addresses.contains(line.client) {
                own.unseen = None;
            }
        }

        if line.words.get(1) == Some(&EXTEND) || is_probe(&line.words) {
            Sender::Ignored
        } else if own.contains(line.client, &line.words) || self.attempt_address.is_none() {
            Sender::Relay
        } else {
            Sender::Other(line.client.to_vec())
        }
    }
}

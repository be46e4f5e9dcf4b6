//! [`Write`]: a request that MONITOR shows and that may change keys, and the clients that send it without the proxy.

use super::error::{Error, FORGET_NAMES, NoMonitor, Result, Server};
use super::proxy::Proxy;
use super::scope::Scope;
use super::session::command_of;
use super::traffic::{is_conditional_set, is_script};
use super::wire::Wire;
use crate::database::command::Flags;
use crate::database::command::spec::key_positions;
use crate::execution::engine::RegisteredCommand;
use crate::lock::belongs_to_lock;
use crate::lock::recognition::naming::{Name, name_of, shorten_key};
use crate::lock::recognition::remote::{is_probe, locks_of_helper};
use crate::protocol::request::Argv;
use crate::tools::cli::audit::line::{Line, SCRIPT};
use crate::tools::cli::audit::reader::CaptureReader;
use crate::tools::cli::entry::shown;
use crate::tools::cli::system::now;
use redis_protocol::resp2::types::OwnedFrame;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::rc::Rc;
use std::time::Duration;
use tokio::time::sleep;

/// After the switch: the time between two attempts to watch the source, and between two warnings of the same host.
const RETRY_PAUSE: Duration = Duration::from_secs(10);
const WARNING_PAUSE: Duration = Duration::from_secs(60);
const FOREIGN_WRITES_MAX: usize = 20;

/// As text, it shortens the key, which may contain a secret.
pub(super) struct Write {
    pub(super) row: &'static RegisteredCommand,
    /// Empty for a command such as FLUSHALL.
    pub(super) keys: Vec<Vec<u8>>,
    may_be_lock: bool,
}

impl Write {
    /// `None` unless the request may change a key. A script counts even if it writes nothing, as when a lock is busy.
    pub(super) fn of(argv: Argv<'_>) -> Option<Self> {
        let row = command_of(argv)?;
        let is_script = is_script(row) && !row.is(Flags::READONLY);
        if !row.is(Flags::WRITE) && !is_script || is_probe(argv) {
            return None;
        }
        let keys = Vec::from_iter(keys_of(argv).into_iter().map(Vec::from));
        let may_be_lock = is_script || is_conditional_set(row, argv);
        (!keys.is_empty() || row.spec.keys.is_empty()).then_some(Self { row, keys, may_be_lock })
    }

    /// Keeps the keys that `matter`. `None` if it had only others.
    pub(super) fn filter(mut self, matter: impl Fn(&[u8]) -> bool) -> Option<Self> {
        let has_all_keys = self.keys.is_empty();
        self.keys.retain(|key| matter(key));
        (has_all_keys || !self.keys.is_empty()).then_some(self)
    }

    /// The name of its first key, or of the lock to which that belongs.
    fn name(&self) -> Option<Name> {
        let key = self.keys.first()?;
        Some(name_of(locks_of_helper(key).first().copied().unwrap_or(key)))
    }

    fn remedy(&self, scope: &Scope) -> String {
        match self.name().map(|name| shown(&name)) {
            None => String::new(),
            Some(name) if self.may_be_lock && !scope.uses(&self.keys[0]).is_empty() => {
                format!(", whose clients have used '{name}' too. If they no longer do, {FORGET_NAMES}")
            }
            Some(name) if self.may_be_lock => {
                format!(", or use --leave-lock '{name}' if no client of the proxy needs this key")
            }
            Some(name) => format!(", or use --skip '{name}' if the application does not need this key"),
        }
    }
}

impl fmt::Display for Write {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str(&self.row.full_name.to_uppercase().replace('|', " "))?;
        self.keys.first().map_or(Ok(()), |key| write!(out, " {}", shown(&shorten_key(key))))
    }
}

/// The first write of each host and name that prevents the switch.
#[derive(Default)]
pub(super) struct ForeignWrites(BTreeMap<(String, Option<Name>), Error>);

impl ForeignWrites {
    pub(super) fn add(&mut self, server: Server, client: &[u8], mut write: Write, scope: &Scope) {
        if self.0.len() < FOREIGN_WRITES_MAX {
            write.may_be_lock |= write.keys.first().is_some_and(|key| scope.suggests_lock(key) || belongs_to_lock(key));
            let entry = self.0.entry((host_of(client), write.name()));
            entry.or_insert_with(|| Error::ForeignWrite {
                server,
                client: shown(client),
                write: write.to_string(),
                remedy: write.remedy(scope),
            });
        }
    }

    pub(super) fn errors(&self) -> Vec<Error> {
        self.0.values().cloned().collect()
    }
}

/// After the switch: warns of each client that writes a moved key on the source. Never returns.
pub(super) async fn warn_of_writers(scope: Rc<Scope>) {
    let (source, target) = (scope.proxy.route.source(), scope.proxy.route.target());
    loop {
        // The source may be gone for good, so a failure is not worth a line.
        if let Ok(monitor) = open_monitor(&scope.proxy, source).await {
            let (mut warned, mut since) = (BTreeSet::new(), now());
            let warn = |client: &[u8], _, write: Write| {
                let Some(write) = write.filter(|key| scope.contains(key)) else { return };
                if now() - since > WARNING_PAUSE {
                    (warned, since) = (BTreeSet::new(), now());
                }
                if warned.insert(host_of(client)) {
                    tracing::warn!(
                        "The client {} still writes to {source} ({write}). It shares no locks and no data with the \
                         clients of {target}: stop it, or change its address",
                        shown(client)
                    );
                }
            };
            read_writes(monitor, warn).await;
        }
        sleep(RETRY_PAUSE).await;
    }
}

/// A connection on which the lines of MONITOR follow.
pub(super) async fn open_monitor(proxy: &Proxy, server: Server) -> Result<Wire> {
    let mut wire = proxy.route.log_in(server).await?;
    match wire.call(&[b"MONITOR"]).await? {
        OwnedFrame::Error(_) => Err(Error::Unwatched(NoMonitor::Refused(server))),
        _ => Ok(wire),
    }
}

/// Passes `None` for a line that is too long to read. Returns why the connection has ended.
pub(super) async fn read_lines(wire: Wire, mut take: impl FnMut(Option<&Line<'_>>)) -> Error {
    let Wire { connection: mut monitor, server, .. } = wire;
    let mut reader = CaptureReader::default();
    loop {
        reader.read(&monitor.input, &mut take);
        monitor.input.clear();
        if let Err(failure) = monitor.fill().await {
            return Error::Connection(server, failure);
        }
    }
}

/// Like [`read_lines`], but passes only the writes, each with the address of its client and its database.
pub(super) async fn read_writes(monitor: Wire, mut take: impl FnMut(&[u8], u32, Write)) -> Error {
    let mut client = Vec::new();
    read_lines(monitor, |line| {
        let Some(line) = line else { return };
        if line.client != SCRIPT {
            line.client.clone_into(&mut client);
        }
        Write::of(&line.words).into_iter().for_each(|write| take(&client, line.db, write));
    })
    .await
}

pub(super) fn keys_of<'a>(argv: Argv<'a>) -> Vec<&'a [u8]> {
    let mut positions = Vec::new();
    if let Some(row) = command_of(argv) {
        key_positions(row.spec, argv, &mut positions);
    }
    positions.into_iter().map(|at| argv[at]).collect()
}

pub(super) fn host_of(address: &[u8]) -> String {
    let address = shown(address);
    address.rsplit_once(':').map_or(address.as_str(), |(host, _)| host).to_owned()
}

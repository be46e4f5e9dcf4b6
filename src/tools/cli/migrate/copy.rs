//! Copies the keys, scripts and functions from the source to the target.
//!
//! Each batch checks that its attempt is still the current one. On holdfast, it also checks that there was no other
//! write since the batch before it, and on Redis, which has other clients, that none of its keys exists.

use super::error::{Error, Result, Server};
use super::leases::{DbKey, LEASE_MS_MAX, Leases};
use super::record::{Operation, Record};
use super::scan::{BATCH_KEYS, Found, KEY, Scan, try_ask_each};
use super::scope::Scope;
use super::tally::Tally;
use super::wire::Wire;
use crate::base::secrets::hash_secrets;
use crate::data_types::rdb::{self, Format, Payload};
use crate::protocol::request::Argv;
use crate::tools::cli::entry::{printable, shown};
use crate::tools::cli::frames::{self, push_request};
use redis_protocol::resp2::types::OwnedFrame;
use std::time::Duration;

/// A batch for the target ends at this size.
const BATCH_BYTES: usize = 1 << 20;
/// So many batches may be on their way to the target, so that they do not wait for the disk one by one.
const OPEN_BATCHES_MAX: usize = 8;
/// A longer string is no lock.
const LOCK_PAYLOAD_BYTES_MAX: usize = 256;

pub(super) struct DumpedKey {
    pub(super) name: Vec<u8>,
    pub(super) payload: Vec<u8>,
    /// 0 if it never expires, as in RESTORE.
    pub(super) ttl_ms: i64,
}

impl DumpedKey {
    /// Takes the reply to DUMP, which may be from a newer server than holdfast knows.
    pub(super) fn new(name: Vec<u8>, payload: Vec<u8>, ttl_ms: i64) -> Result<Self> {
        let payload = readable(payload, || format!("the key '{}'", shown(&hash_secrets(&name))))?;
        Ok(Self { name, payload, ttl_ms })
    }
}

/// The payload with a version that holdfast accepts. `what` names it in the error.
fn readable(payload: Vec<u8>, what: impl FnOnce() -> String) -> Result<Vec<u8>> {
    Payload::lower_version(payload).map_err(|Format(version)| Error::Refused {
        server: Server::Holdfast,
        command: what(),
        reply: format!("its type is from RDB version {version}. Use a holdfast that reads this version"),
    })
}

/// One pass over the keys that move.
pub(super) struct KeyCopy<'a> {
    pub(super) scope: &'a Scope,
    pub(super) leases: &'a Leases,
    /// The keys that move. Without a list, the copy scans for them.
    pub(super) listed: Option<Vec<DbKey>>,
    /// Each TTL on the target is so much longer than its client has set it.
    pub(super) pause: Duration,
    /// The attempt that each batch must belong to. `None` after its commit, to copy only the keys with a TTL again.
    pub(super) attempt: Option<&'a str>,
}

impl KeyCopy<'_> {
    /// Returns the number of keys. A TTL starts again on the target, so the time of the transfer only lengthens it.
    pub(super) async fn run(mut self, source: &mut Wire, target: &mut Wire, tally: &mut Tally) -> Result<u64> {
        let listed = self.listed.take();
        let direction = self.scope.proxy.route.direction;
        target.select(0).await?;
        let mut open_batches = 0;
        let mut count = 0;
        let store = async |db, mut keys: Vec<DumpedKey>| {
            keys.retain(|key| self.attempt.is_some() || key.ttl_ms != 0);
            count += keys.len() as u64;
            target.send(&self.batch(db, &keys)).await?;
            if open_batches < OPEN_BATCHES_MAX {
                open_batches += 1;
                return Ok(());
            }
            Record::of(&target.read_success("a batch of keys").await?, direction).map(drop)
        };
        read_keys(self.scope, source, listed, tally, store).await?;

        for _ in 0..open_batches {
            Record::of(&target.read_success("a batch of keys").await?, direction)?;
        }
        Ok(count)
    }

    fn batch(&self, db: u32, keys: &[DumpedKey]) -> Vec<u8> {
        let traffic = self.scope.proxy.traffic.borrow();
        let details = Vec::from_iter(keys.iter().map(|key| {
            let ttl_ms = match key.ttl_ms {
                1..LEASE_MS_MAX => key.ttl_ms + self.leases.lacking(db, &key.name, self.pause).as_millis() as i64,
                no_lease => no_lease,
            };
            (ttl_ms.to_string(), lock_owner(key).filter(|_| traffic.may_be_lock(&key.name)))
        }));

        let operation = self.attempt.map_or(Operation::Renew { db }, |attempt| Operation::Store { attempt, db });
        let words = operation.words(self.scope.proxy.route.direction);
        let mut argv = Vec::from_iter(words.iter().map(Vec::as_slice));
        for (key, (ttl_ms, owner)) in keys.iter().zip(&details) {
            // holdfast knows a string as a lock by its SET NX, so its reports and watchdog would miss a restored one.
            let (command, data): (&[u8], _) = owner.as_ref().map_or((b"RESTORE", &key.payload), |it| (b"SET", it));
            argv.extend([command, &key.name, ttl_ms.as_bytes(), data]);
        }
        frames::request(&argv)
    }
}

/// The value of a short string with a TTL.
fn lock_owner(key: &DumpedKey) -> Option<Vec<u8>> {
    const STRING: u8 = 0;
    if key.ttl_ms == 0 || key.payload.len() > LOCK_PAYLOAD_BYTES_MAX {
        return None;
    }
    let data = rdb::unseal(&key.payload)?.strip_prefix(&[STRING])?;
    rdb::Reader::new(data).string().ok().filter(|value| value.len() <= LOCK_PAYLOAD_BYTES_MAX)
}

/// Passes the `listed` keys to `take` in batches, each with its database. Without a list, it scans for those that move.
pub(super) async fn read_keys(
    scope: &Scope,
    source: &mut Wire,
    listed: Option<Vec<DbKey>>,
    tally: &mut Tally,
    mut take: impl AsyncFnMut(u32, Vec<DumpedKey>) -> Result<()>,
) -> Result<()> {
    let (server, mut db, mut batch, mut bytes) = (source.server, 0, Vec::new(), 0);
    let mut add = async |found: Found| {
        if !batch.is_empty() && (found.db != db || bytes >= BATCH_BYTES || batch.len() >= BATCH_KEYS) {
            take(db, std::mem::take(&mut batch)).await?;
            bytes = 0;
        }
        db = found.db;
        if let Some(key) = dumped_key(server, found)? {
            bytes += key.name.len() + key.payload.len();
            batch.push(key);
        }
        Ok(())
    };

    let commands: &[Argv<'_>] = &[&[b"DUMP", KEY], &[b"PTTL", KEY]];
    if let Some(keys) = listed {
        let count_and_add = async |found| {
            tally.selected += 1;
            add(found).await
        };
        try_ask_each(source, keys, commands, count_and_add).await?;
    } else {
        let is_selected = |_, key: &[u8]| scope.contains(key);
        let scan = Scan { pattern: &scope.scan_pattern(), kind: None, is_selected, commands };
        scan.run(&scope.proxy, source, tally, add).await?;
    }
    if batch.is_empty() { Ok(()) } else { take(db, batch).await }
}

/// `None` if the key has expired.
fn dumped_key(server: Server, Found { name, mut replies, .. }: Found) -> Result<Option<DumpedKey>> {
    let (payload, ttl_ms) = match &mut replies[..] {
        [OwnedFrame::Error(reply), _] | [_, OwnedFrame::Error(reply)] => {
            let command = format!("DUMP or PTTL for the key '{}'", shown(&hash_secrets(&name)));
            return Err(Error::Refused { server, command, reply: printable(reply) });
        }
        [OwnedFrame::Null, _] | [_, OwnedFrame::Integer(-2)] => return Ok(None),
        [OwnedFrame::BulkString(payload), OwnedFrame::Integer(-1)] => (payload, 0),
        // In its last millisecond, a key has the TTL 0.
        [OwnedFrame::BulkString(payload), OwnedFrame::Integer(ttl_ms @ 0..)] => (payload, (*ttl_ms).max(1)),
        _ => return Err(Error::InvalidReply(server, "DUMP or PTTL")),
    };
    DumpedKey::new(name, std::mem::take(payload), ttl_ms).map(Some)
}

/// The payload of FUNCTION DUMP. `None` if the source has no functions. Unless a client has called one, also if the
/// source does not tell, or only locks move.
pub(super) async fn read_functions(scope: &Scope, source: &mut Wire) -> Result<Option<Vec<u8>>> {
    let are_called = scope.proxy.traffic.borrow().calls_functions;
    if scope.is_locks_only() && !are_called {
        return Ok(None);
    }
    match source.call(&[b"FUNCTION", b"DUMP"]).await? {
        OwnedFrame::BulkString(payload) => {
            let payload = readable(payload, || "the reply to FUNCTION DUMP".to_owned())?;
            Ok(rdb::unseal(&payload).is_none_or(|it| !it.is_empty()).then_some(payload))
        }
        _ if are_called => Err(Error::FunctionsHidden(source.server)),
        _ => Ok(None),
    }
}

/// Loads the functions, and the scripts that the proxy has seen. They stay after a cancelled switch, and do no harm.
pub(super) async fn copy_code(scope: &Scope, source: &mut Wire, target: &mut Wire) -> Result<()> {
    if let Some(functions) = read_functions(scope, source).await? {
        target.require(&[b"FUNCTION", b"RESTORE", &functions, b"REPLACE"]).await?;
    }

    let mut requests = Vec::new();
    let mut are_valid = Vec::new();
    for script in scope.proxy.traffic.borrow().scripts.values() {
        push_request(&mut requests, &[b"SCRIPT", b"LOAD", &script.code]);
        are_valid.push(script.is_valid);
    }
    target.send(&requests).await?;
    for is_valid in are_valid {
        match target.read_success("SCRIPT LOAD").await {
            Err(Error::Refused { .. }) if !is_valid => {}
            reply => drop(reply?),
        }
    }
    Ok(())
}

//! [`Staying`]: finds the locks among the keys that do not move. Their holders would move without them, so another
//! client could take them on the target.
//!
//! Those keys may be a large cache, so it reads only *suspects*: keys whose name or use suggests a lock, hashes with a
//! field like an owner, and small sorted sets. The checks search all keys once, and MONITOR then shows the new
//! suspects, which the pause reads.

use super::error::{Error, Result, Server};
use super::examples::Examples;
use super::leases::DbKey;
use super::names::Uses;
use super::scan::{Found, KEY, Scan, ask_each};
use super::scope::Scope;
use super::tally::Tally;
use super::wire::Wire;
use crate::data_types::rdb::Payload;
use crate::data_types::value::{EncodingLimits, Value};
use crate::lock::recognition::judge::is_short_string;
use crate::lock::recognition::naming::{Name, name_of};
use crate::lock::recognition::remote::{LIBRARY_FIELD, NATIVE_FIELD, is_lock_value};
use crate::lock::{belongs_to_lock, is_auxiliary_string};
use crate::protocol::request::Argv;
use redis_protocol::resp2::types::OwnedFrame;
use std::collections::BTreeSet;

/// A lock with one owner takes less memory.
const SMALL_LOCK_BYTES: i64 = 2 << 10;
/// So does a hash with thousands of readers.
const LARGE_LOCK_BYTES: i64 = 1 << 20;
const NAMES_MAX: usize = 1000;
const EXAMPLES_MAX: usize = 10_000;

#[derive(Default)]
pub(super) struct Staying {
    /// Locks that are held, as far as anyone can tell from outside.
    pub(super) held: Examples,
    /// Keys that may be locks or semaphores.
    pub(super) doubtful: Examples,
    /// The names that the clients of the proxy use.
    pub(super) used: BTreeSet<Name>,
    /// The other names of which it has read one key.
    pub(super) sampled: BTreeSet<Name>,
    /// The keys that `--locks-only` has added to the selection because of their format.
    pub(super) adopted: Examples,
    may_adopt: bool,
}

impl Staying {
    /// Looks at all keys. With `--locks-only`, those that have the format of a lock move from now on.
    pub(super) async fn search(scope: &Scope, source: &mut Wire) -> Result<Self> {
        let mut staying = Self { may_adopt: true, ..Self::default() };
        staying.search_names(scope, source).await?;

        // Redis 5 cannot scan by type.
        let knows_types = !matches!(source.call(&[b"SCAN", b"0", b"TYPE", b"hash"]).await?, OwnedFrame::Error(_));
        let hashes = find_hashes(scope, source, knows_types.then_some(b"hash")).await?;
        staying.examine(scope, source, hashes, LARGE_LOCK_BYTES).await?;
        if knows_types {
            let sets = Scan::list(&scope.proxy, source, Some(b"zset"), |_, key| scope.abandons(key)).await?;
            staying.examine(scope, source, sets, SMALL_LOCK_BYTES).await?;
        }
        staying.may_adopt = false;
        Ok(staying)
    }

    /// Reads the keys whose name or use suggests a lock, and one of each other name that may be that of a semaphore.
    pub(super) async fn search_names(&mut self, scope: &Scope, source: &mut Wire) -> Result<()> {
        let is_suspect = |_, key: &[u8]| {
            if !scope.abandons(key) || is_auxiliary_string(key) {
                return false;
            }
            let uses = scope.uses(key);
            if !uses.is_empty() && self.used.len() < NAMES_MAX {
                self.used.insert(name_of(key));
            }
            let is_unknown = || scope.is_locks_only() && !scope.selection.borrow().excludes(key);
            let needs_example = self.sampled.len() < EXAMPLES_MAX && (uses.intersects(Uses::LOCK_LIKE) || is_unknown());
            scope.suggests_lock(key) || needs_example && self.sampled.insert(name_of(key))
        };
        let suspects = Scan::list(&scope.proxy, source, None, is_suspect).await?;
        self.examine(scope, source, suspects, SMALL_LOCK_BYTES).await
    }

    /// Reads the suspects that clients have written since the search.
    pub(super) async fn update(&mut self, scope: &Scope, source: &mut Wire, mut keys: Vec<DbKey>) -> Result<()> {
        keys.retain(|(_, key)| scope.abandons(key));
        self.examine(scope, source, keys, LARGE_LOCK_BYTES).await
    }

    /// Fails if a held lock would stay behind.
    pub(super) fn verdict(&self) -> Result<()> {
        if self.held.is_empty() { Ok(()) } else { Err(Error::LeftLocks(self.held.clone())) }
    }

    async fn examine(&mut self, scope: &Scope, source: &mut Wire, keys: Vec<DbKey>, bytes_max: i64) -> Result<()> {
        let mut small = Vec::new();
        ask_each(source, keys, &[&[b"MEMORY", b"USAGE", KEY]], |Found { db, name, replies, .. }| {
            match replies[0] {
                OwnedFrame::Null => {}
                OwnedFrame::Integer(bytes) if bytes > bytes_max => self.judge(scope, &name, None),
                // Without its size, a mere example is not worth the risk of a DUMP that stalls the source.
                OwnedFrame::Error(_) if bytes_max == SMALL_LOCK_BYTES && !scope.suggests_lock(&name) => {}
                _ => small.push((db, name)),
            }
        })
        .await?;

        ask_each(source, small, &[&[b"DUMP", KEY], &[b"PTTL", KEY]], |Found { name, replies, .. }| match &replies[..] {
            [OwnedFrame::Null, _] | [_, OwnedFrame::Integer(-2)] => {}
            [OwnedFrame::BulkString(payload), OwnedFrame::Integer(ttl_ms)] => {
                self.judge(scope, &name, decode(payload).as_ref().map(|value| (value, *ttl_ms >= 0)));
            }
            _ => self.judge(scope, &name, None),
        })
        .await
    }

    /// `content` is the value, and whether the key has a TTL. It is `None` if the key is large or cannot be read.
    fn judge(&mut self, scope: &Scope, key: &[u8], content: Option<(&Value, bool)>) {
        let (uses, has_lock_name) = (scope.uses(key), scope.has_lock_name(key));
        let has_owner = |value: &Value, has_ttl| match value {
            Value::Hash(hash) => hash.len() == 1 && has_ttl && scope.suggests_lock(key),
            _ => is_short_string(value) && (uses.contains(Uses::TAKEN) || has_lock_name && has_ttl),
        };

        match content {
            _ if is_auxiliary_string(key) => {}
            Some((value, has_ttl)) if is_lock_value(value, has_ttl) => self.add_lock(scope, key),
            Some((value, has_ttl)) if has_owner(value, has_ttl) && !belongs_to_lock(key) => self.held.add(key),
            // A semaphore or a latch is a number without a TTL.
            Some((Value::String(number), false)) if number.as_int().is_some() => self.doubtful.add(key),
            _ if has_lock_name || uses.intersects(Uses::LOCK_LIKE) => self.doubtful.add(key),
            _ => {}
        }
    }

    fn add_lock(&mut self, scope: &Scope, key: &[u8]) {
        let mut selection = scope.selection.borrow_mut();
        let may_adopt = self.may_adopt && !selection.excludes(key);
        match &mut selection.locks {
            Some(locks) if may_adopt => {
                locks.keys.insert(key.to_vec());
                self.adopted.add(key);
            }
            _ => self.held.add(key),
        }
    }
}

/// The hashes that stay behind, and have a field as a lock does. The server filters the fields, so replies are short.
async fn find_hashes(scope: &Scope, source: &mut Wire, kind: Option<&[u8]>) -> Result<Vec<DbKey>> {
    let both: [Argv<'_>; 2] =
        [&[b"HSCAN", KEY, b"0", b"MATCH", LIBRARY_FIELD], &[b"HSCAN", KEY, b"0", b"MATCH", NATIVE_FIELD]];
    let commands = if source.server == Server::Holdfast { &both[..] } else { &both[..1] };
    let may_match = |reply: &OwnedFrame| match reply {
        OwnedFrame::Array(parts) => !matches!(&parts[..], [_, OwnedFrame::Array(fields)] if fields.is_empty()),
        OwnedFrame::Error(error) => !error.starts_with("WRONGTYPE"),
        _ => true,
    };

    let mut hashes = Vec::new();
    let scan = Scan { pattern: b"*", kind, is_selected: |_, key: &[u8]| scope.abandons(key), commands };
    scan.run(&scope.proxy, source, &mut Tally::default(), async |key| {
        hashes.extend(key.replies.iter().any(may_match).then_some((key.db, key.name)));
        Ok(())
    })
    .await?;
    Ok(hashes)
}

fn decode(payload: &[u8]) -> Option<Value> {
    let payload = Payload::lower_version(payload.to_vec()).ok()?;
    Payload::open(&payload)?.value(true, &EncodingLimits::default()).ok()
}

//! [`Staying`]: finds the keys that must not stay behind. The holder of a lock would move without it, so another client
//! could take it on the target. And a script would miss the keys that it builds from a [prefix](super::prefixes).
//!
//! The keys that stay may be a large cache, so it reads only some *examples* of each name, and the *suspects*: keys
//! whose name or use suggests a lock, hashes with a field like an owner, and small sorted sets. The checks search all
//! keys once, and MONITOR then shows the new suspects, which the pause reads.

use super::error::{Error, Result, Server};
use super::examples::Examples;
use super::leases::DbKey;
use super::names::Uses;
use super::owners::may_have_owner;
use super::scan::{Found, KEY, Scan, ask_each};
use super::scope::Scope;
use super::tally::Tally;
use super::wire::Wire;
use crate::base::limits::LOCKS_COUNT_MAX;
use crate::data_types::rdb::Payload;
use crate::data_types::value::{EncodingLimits, Value};
use crate::lock::recognition::judge::is_short_string;
use crate::lock::recognition::naming::{Name, name_of};
use crate::lock::recognition::remote::{LIBRARY_FIELD, NATIVE_FIELD, is_lock_value};
use crate::lock::{belongs_to_lock, is_auxiliary_string};
use crate::protocol::request::Argv;
use crate::tools::cli::entry::Entry;
use ahash::AHashMap;
use redis_protocol::resp2::types::OwnedFrame;
use std::collections::BTreeSet;
use xxhash_rust::xxh3::xxh3_64;

/// A lock with one owner takes less memory.
const SMALL_LOCK_BYTES: i64 = 2 << 10;
/// So does a hash with thousands of readers.
const LARGE_LOCK_BYTES: i64 = 1 << 20;
const NAMES_MAX: usize = 1000;
/// A lock may share its name with some data, so one example is not enough.
const EXAMPLES_OF_NAME: u16 = 1000;

#[derive(Default)]
pub(super) struct Staying {
    /// Locks that are held, as far as anyone can tell from outside.
    held: Examples,
    /// Keys whose value alone suggests a held lock. They may as well be a cache, so `--skip` accepts them.
    possibly_held: Examples,
    /// Keys that a script may build from a prefix. `--skip` accepts them too.
    of_scripts: Examples,
    /// Other keys that may be locks or semaphores, which only cause a warning.
    pub(super) doubtful: Examples,
    /// The names that the clients of the proxy use.
    pub(super) used: BTreeSet<Name>,
    /// The names of which it has read an example.
    pub(super) sampled: BTreeSet<Name>,
    /// The keys that `--locks-only` has added to the selection, because they have the format of a lock or holdfast
    /// lists them.
    pub(super) adopted: Examples,
    may_adopt: bool,
}

impl Staying {
    /// Looks at all keys. With `--locks-only`, those that are certainly locks move from now on.
    pub(super) async fn search(scope: &Scope, source: &mut Wire) -> Result<Self> {
        let mut staying = Self { may_adopt: true, ..Self::default() };
        if source.server == Server::Holdfast {
            staying.search_listed(scope, source).await?;
        }

        // Redis 5 cannot scan by type.
        let knows_types = !matches!(source.call(&[b"SCAN", b"0", b"TYPE", b"hash"]).await?, OwnedFrame::Error(_));
        let hashes = find_hashes(scope, source, knows_types.then_some(b"hash")).await?;
        staying.examine(scope, source, hashes, LARGE_LOCK_BYTES).await?;
        if knows_types {
            let sets = Scan::list(&scope.proxy, source, Some(b"zset"), |_, key| scope.abandons(key)).await?;
            staying.examine(scope, source, sets, SMALL_LOCK_BYTES).await?;
        }

        staying.search_names(scope, source, EXAMPLES_OF_NAME).await?;
        staying.may_adopt = false;
        Ok(staying)
    }

    /// Reads all suspects again. It needs no examples, because the proxy has seen how its clients took each new lock.
    pub(super) async fn search_again(&mut self, scope: &Scope, source: &mut Wire) -> Result<()> {
        self.search_names(scope, source, 0).await
    }

    /// Reads the suspects that clients have written since the search. A new prefix needs another search.
    pub(super) async fn update(&mut self, scope: &Scope, source: &mut Wire, mut keys: Vec<DbKey>) -> Result<()> {
        if scope.take_new_prefixes() {
            self.search_again(scope, source).await?;
        }
        keys.retain(|(_, key)| scope.abandons(key));
        self.examine(scope, source, keys, LARGE_LOCK_BYTES).await
    }

    /// Why these keys must not stay behind.
    pub(super) fn problems(&self) -> impl Iterator<Item = Error> {
        let problem = |keys: &Examples, error: fn(Examples) -> Error| (!keys.is_empty()).then(|| error(keys.clone()));
        let problems = [
            problem(&self.held, Error::LeftLocks),
            problem(&self.of_scripts, Error::KeysOfScripts),
            problem(&self.possibly_held, Error::PossibleLocks),
        ];
        problems.into_iter().flatten()
    }

    /// Whether a problem or a warning has a key with this name.
    pub(super) fn reports(&self, name: &Name) -> bool {
        let lists = [&self.held, &self.of_scripts, &self.possibly_held, &self.doubtful, &self.adopted];
        lists.iter().any(|keys| keys.has_name(name))
    }

    /// Asks holdfast for its locks. Unlike the proxy, it knows how each key was created.
    async fn search_listed(&mut self, scope: &Scope, holdfast: &mut Wire) -> Result<()> {
        let (mut cursor, count) = (b"0".to_vec(), LOCKS_COUNT_MAX.to_string());
        loop {
            let request: Argv<'_> = &[b"LOCKS", b"LIST", b"WITHNX", b"CURSOR", &cursor, b"COUNT", count.as_bytes()];
            let OwnedFrame::Array(page) = holdfast.require(request).await? else { break };
            let [OwnedFrame::BulkString(next), OwnedFrame::Array(locks)] = &page[..] else { break };

            // The list also has the missing keys for which clients wait.
            for lock in Entry::all(locks).into_iter().filter(|lock| lock.number("left-ms") != Some(0)) {
                let Some(key) = lock.bytes("key").filter(|key| scope.abandons(key)) else { continue };
                if lock.field("likely").or(lock.field("unconfirmed")).is_none() {
                    self.add_lock(scope, key);
                } else if !scope.skips(key) {
                    self.possibly_held.add(key);
                }
            }
            if next == b"0" {
                return Ok(());
            }
            cursor.clone_from(next);
        }
        Err(Error::InvalidReply(Server::Holdfast, "LOCKS LIST"))
    }

    /// Reads the keys whose name or use suggests a lock, and up to so many `examples` of each other name.
    async fn search_names(&mut self, scope: &Scope, source: &mut Wire, examples: u16) -> Result<()> {
        scope.take_new_prefixes();
        let mut counts = AHashMap::<u64, u16>::new();
        let must_read = |_, key: &[u8]| {
            if !scope.abandons(key) || is_auxiliary_string(key) {
                return false;
            }
            let is_skipped = scope.skips(key);
            if !is_skipped && scope.has_script_prefix(key) {
                self.of_scripts.add(key);
                return false;
            }

            let name = name_of(key);
            let uses = scope.proxy.traffic.borrow().names.uses(&name);
            if !uses.is_empty() && self.used.len() < NAMES_MAX {
                self.used.insert(name.clone());
            }
            if uses.contains(Uses::TAKEN) || scope.has_lock_name(key) {
                return true;
            }
            if examples == 0 || is_skipped && !uses.intersects(Uses::LOCK_LIKE) {
                return false;
            }

            let count = counts.entry(xxh3_64(&name)).or_default();
            *count = count.saturating_add(1);
            if *count == 1 && self.sampled.len() < NAMES_MAX {
                self.sampled.insert(name);
            }
            *count <= examples
        };
        let keys = Scan::list(&scope.proxy, source, None, must_read).await?;
        self.examine(scope, source, keys, SMALL_LOCK_BYTES).await
    }

    /// Judges each key, and reads the value of those that take at most so many bytes.
    async fn examine(&mut self, scope: &Scope, source: &mut Wire, keys: Vec<DbKey>, bytes_max: i64) -> Result<()> {
        let (mut small, mut unmeasured) = (Vec::new(), Vec::new());
        ask_each(source, keys, &[&[b"MEMORY", b"USAGE", KEY]], |Found { db, name, replies, .. }| {
            match replies[0] {
                OwnedFrame::Null => {}
                OwnedFrame::Integer(bytes) if bytes > bytes_max => self.judge(scope, &name, None),
                // Without its size, a mere example is not worth the risk of a DUMP that stalls the source.
                OwnedFrame::Error(_) if bytes_max == SMALL_LOCK_BYTES && !scope.suggests_lock(&name) => {
                    unmeasured.push((db, name));
                }
                _ => small.push((db, name)),
            }
        })
        .await?;
        ask_each(source, unmeasured, &[&[b"STRLEN", KEY]], |Found { db, name, replies, .. }| {
            small.extend(matches!(replies[0], OwnedFrame::Integer(..=SMALL_LOCK_BYTES)).then_some((db, name)));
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
        // The key of each helper has the word `lock`, so only its use counts: a fencing counter must not begin anew.
        let is_named = has_lock_name && !belongs_to_lock(key);
        let is_held = |value: &Value, has_ttl| match value {
            Value::Hash(hash) => hash.len() == 1 && has_ttl && (uses.contains(Uses::TAKEN) || is_named),
            _ => is_short_string(value) && (uses.contains(Uses::TAKEN) || is_named && has_ttl),
        };
        let is_known_data = || scope.skips(key) || !scope.proxy.traffic.borrow().may_be_lock(key);

        match content {
            _ if is_auxiliary_string(key) => {}
            Some((value, has_ttl)) if is_lock_value(value, has_ttl) => self.add_lock(scope, key),
            Some((value, has_ttl)) if is_held(value, has_ttl) => self.held.add(key),
            Some((value, true)) if may_have_owner(value) && !is_known_data() => self.possibly_held.add(key),
            // A semaphore or a latch is a number without a TTL.
            Some((Value::String(number), false)) if number.as_int().is_some() => self.doubtful.add(key),
            _ if has_lock_name || uses.intersects(Uses::LOCK_LIKE) => self.doubtful.add(key),
            _ => {}
        }
    }

    fn add_lock(&mut self, scope: &Scope, key: &[u8]) {
        let may_adopt = self.may_adopt && !scope.excludes(key);
        match &mut scope.selection.borrow_mut().locks {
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

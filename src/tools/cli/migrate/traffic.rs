//! [`Traffic`]: what the switch must know about the requests of all clients. Each table is bounded.

use crate::database::command::spec::key_positions;
use crate::database::command::{Flags, Group};
use crate::execution::engine::RegisteredCommand;
use crate::lock::view::stats::naming::{Name, name_of};
use crate::protocol::request::Argv;
use crate::tools::cli::system::{Uptime, now};
use ahash::{AHashMap, AHashSet};
use indexmap::IndexMap;
use std::collections::{BTreeMap, BTreeSet};
use xxhash_rust::xxh3::{Xxh3, xxh3_64, xxh3_64_with_seed};

const NAMES_MAX: usize = 10_000;
const RECENT_LOCKS_MAX: usize = 1 << 16;
const KEY_BYTES_MAX: usize = 1024;
const SCRIPT_BYTES_MAX: usize = 16 << 20;
const SCRIPTS_MAX: usize = 5000;
/// For users, databases, and commands that holdfast lacks.
const SMALL_TABLE_MAX: usize = 256;

/// How clients use the keys with one name, such as `order:*`.
pub(super) struct NameUse {
    pub(super) example: Vec<u8>,
    /// A request has used one as libraries use a lock.
    pub(super) is_lock_like: bool,
    /// Another request has written one.
    is_written: bool,
}

/// A key in a database.
pub(super) type DbKey = (u32, Vec<u8>);

#[derive(Default)]
pub(super) struct Traffic {
    pub(super) names: AHashMap<Name, NameUse>,
    /// The keys that were used like locks, with the time of the last use, by a hash of the database and the key.
    recent_locks: AHashMap<u64, (DbKey, Uptime)>,
    /// The code of the scripts by their SHA-1, oldest first.
    pub(super) scripts: IndexMap<Vec<u8>, Vec<u8>>,
    /// A faster hash of each.
    script_hashes: AHashSet<u64>,
    script_bytes: usize,
    /// The SHA-1 of scripts that have run, but that reached Redis before the proxy started.
    pub(super) unseen_scripts: BTreeSet<Vec<u8>>,
    /// The newest request AUTH of each user that Redis has accepted. The empty name stands for clients without one.
    pub(super) logins: BTreeMap<Vec<u8>, Vec<u8>>,
    pub(super) databases: BTreeSet<u32>,
    /// The commands that Redis has run, and that holdfast lacks.
    pub(super) missing_commands: BTreeSet<Vec<u8>>,
    pub(super) calls_functions: bool,
    /// Set while MONITOR is watched.
    pub(super) own: Option<OwnRequests>,
    key_positions: Vec<usize>,
}

/// Tells the lines of MONITOR that the proxy has caused from the others.
#[derive(Default)]
pub(super) struct OwnRequests {
    pub(super) addresses: AHashSet<Vec<u8>>,
    /// How often each request was sent and not yet seen, by its hash. `None` once the addresses have proved enough.
    pub(super) unseen: Option<AHashMap<u64, u32>>,
}

impl OwnRequests {
    pub(super) fn contains(&mut self, client: &[u8], argv: Argv<'_>) -> bool {
        if self.addresses.contains(client) {
            return true;
        }
        let Some(unseen) = &mut self.unseen else { return false };
        let hash = hash_of(argv);
        let Some(count) = unseen.remove(&hash) else { return false };
        unseen.extend((count > 1).then_some((hash, count - 1)));
        true
    }
}

fn hash_of(argv: Argv<'_>) -> u64 {
    let mut hasher = Xxh3::new();
    argv.iter().for_each(|word| hasher.update(word));
    hasher.digest()
}

impl Traffic {
    /// A request goes to Redis. `row` is its command, if holdfast has it.
    pub(super) fn note_request(&mut self, db: u32, row: Option<&RegisteredCommand>, argv: Argv<'_>) {
        if let Some(unseen) = self.own.as_mut().and_then(|own| own.unseen.as_mut()) {
            *unseen.entry(hash_of(argv)).or_default() += 1;
        }
        let Some(row) = row.filter(|row| row.spec.arity.unsigned_abs() as usize <= argv.len()) else { return };

        let is_lock_like = match row.spec.name {
            "set" => argv[3..].iter().any(|word| word.eq_ignore_ascii_case(b"NX")),
            "setnx" | "msetnx" | "pexpire" | "expire" => true,
            _ => row.spec.group == Group::Scripting,
        };
        self.calls_functions |= matches!(row.spec.name, "fcall" | "fcall_ro");

        let mut positions = std::mem::take(&mut self.key_positions);
        key_positions(row.spec, argv, &mut positions);
        for key in positions.drain(..).map(|at| argv[at]).filter(|key| key.len() <= KEY_BYTES_MAX) {
            self.note_name(key, is_lock_like, row.is(Flags::WRITE));
            if is_lock_like {
                self.note_lock(db, key);
            }
        }
        self.key_positions = positions;
    }

    fn note_name(&mut self, key: &[u8], is_lock_like: bool, is_write: bool) {
        let name = name_of(key);
        if let Some(known) = self.names.get_mut(&name) {
            known.is_lock_like |= is_lock_like;
            known.is_written |= is_write;
        } else if self.names.len() < if is_lock_like { 2 * NAMES_MAX } else { NAMES_MAX } {
            self.names.insert(name, NameUse { example: key.to_vec(), is_lock_like, is_written: is_write });
        }
    }

    fn note_lock(&mut self, db: u32, key: &[u8]) {
        if self.recent_locks.len() == RECENT_LOCKS_MAX {
            let mut times: Vec<Uptime> = self.recent_locks.values().map(|(_, used_at)| *used_at).collect();
            let (_, &mut median, _) = times.select_nth_unstable(RECENT_LOCKS_MAX / 2);
            self.recent_locks.retain(|_, (_, used_at)| *used_at > median);
        }
        let entry = self.recent_locks.entry(xxh3_64_with_seed(key, db.into()));
        entry.or_insert_with(|| ((db, key.to_vec()), Uptime::ZERO)).1 = now();
    }

    /// The keys that were used like locks since `start`.
    pub(super) fn locks_since(&self, start: Uptime) -> impl Iterator<Item = &DbKey> {
        let keys = self.recent_locks.values().filter(move |(_, used_at)| *used_at >= start).map(|(key, _)| key);
        // A request may have followed a SELECT that then failed.
        keys.filter(|(db, _)| *db == 0 || self.databases.contains(db))
    }

    /// False if clients write the keys with this name only as data.
    pub(super) fn may_be_lock(&self, key: &[u8]) -> bool {
        self.names.get(&name_of(key)).is_none_or(|known| known.is_lock_like || !known.is_written)
    }

    pub(super) fn has_code(&self, code: &[u8]) -> bool {
        self.script_hashes.contains(&xxh3_64(code))
    }

    pub(super) fn has_sha(&self, sha: &[u8]) -> bool {
        self.scripts.contains_key(sha) || self.scripts.contains_key(&sha.to_ascii_lowercase())
    }

    pub(super) fn note_script(&mut self, code: &[u8]) {
        if !self.script_hashes.insert(xxh3_64(code)) {
            return;
        }
        let sha = sha1_smol::Sha1::from(code).digest().to_string().into_bytes();
        self.unseen_scripts.remove(&sha);
        self.scripts.insert(sha, code.to_vec());
        self.script_bytes += code.len();

        // An application that builds a new script for each call sends its code each time.
        if self.scripts.len() > SCRIPTS_MAX || self.script_bytes > SCRIPT_BYTES_MAX {
            for (_, old) in self.scripts.drain(..self.scripts.len().div_ceil(2)) {
                self.script_hashes.remove(&xxh3_64(&old));
                self.script_bytes -= old.len();
            }
        }
    }

    pub(super) fn note_login(&mut self, user: &[u8], request: Vec<u8>) {
        if self.logins.len() < SMALL_TABLE_MAX || self.logins.contains_key(user) {
            self.logins.insert(user.to_vec(), request);
        }
    }
}

/// Adds `value` to a set that stays small.
pub(super) fn remember<T: Ord>(set: &mut BTreeSet<T>, value: T) {
    if set.len() < SMALL_TABLE_MAX {
        set.insert(value);
    }
}

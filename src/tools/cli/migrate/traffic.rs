//! [`Traffic`]: what the switch must know about the requests of all clients. Each table is bounded.

use super::samples::{SampleId, Samples};
use super::wire::Ends;
use crate::database::command::spec::key_positions;
use crate::database::command::{Flags, Group};
use crate::execution::engine::RegisteredCommand;
use crate::lock::recognition::naming::{Name, name_of};
use crate::protocol::request::Argv;
use crate::tools::cli::frames::leading_strings;
use ahash::{AHashMap, AHashSet};
use indexmap::IndexMap;
use std::collections::{BTreeMap, BTreeSet};
use xxhash_rust::xxh3::{Xxh3, xxh3_64, xxh3_64_with_seed};

pub(super) const DEFAULT_USER: &[u8] = b"default";
const NAMES_MAX: usize = 10_000;
const KEY_BYTES_MAX: usize = 1024;
const SCRIPT_BYTES_MAX: usize = 16 << 20;
const SCRIPTS_MAX: usize = 5000;
/// For users, databases, events, and commands that holdfast lacks.
const SMALL_TABLE_MAX: usize = 256;

/// How clients use the keys with one name, such as `order:*`.
pub(super) struct NameUse {
    pub(super) example: Vec<u8>,
    /// A request has used one as libraries use a lock.
    pub(super) is_lock_like: bool,
    /// Another request has written one.
    is_written: bool,
}

pub(super) struct Script {
    pub(super) code: Vec<u8>,
    /// False if Redis has only replied with errors, and so may have refused the code itself.
    pub(super) is_valid: bool,
}

#[derive(Default)]
pub(super) struct Traffic {
    pub(super) names: AHashMap<Name, NameUse>,
    pub(super) samples: Samples,
    /// The scripts by their SHA-1, oldest first.
    pub(super) scripts: IndexMap<Vec<u8>, Script>,
    /// A faster hash of each valid one.
    script_hashes: AHashSet<u64>,
    script_bytes: usize,
    /// The SHA-1 of scripts that have run, but that reached Redis before the proxy started.
    pub(super) unseen_scripts: BTreeSet<Vec<u8>>,
    /// The newest request AUTH of each user that Redis has accepted. The empty name stands for clients without one.
    pub(super) logins: BTreeMap<Vec<u8>, Vec<u8>>,
    pub(super) databases: BTreeSet<u32>,
    /// The commands that Redis has run, and that holdfast lacks.
    pub(super) missing_commands: BTreeSet<Vec<u8>>,
    /// The keyspace events that subscribers have received, such as `expired`.
    pub(super) events: BTreeSet<Vec<u8>>,
    pub(super) calls_functions: bool,
    /// Set while MONITOR is watched.
    pub(super) own: Option<OwnRequests>,
    /// The positions of the keys and channels in the last request.
    targets: Vec<usize>,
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
    /// The proxy has opened a connection to Redis.
    pub(super) fn note_connection(&mut self, ends: Option<Ends>) {
        if let Some((own, ends)) = self.own.as_mut().zip(ends) {
            own.addresses.insert(ends.local.to_string().into_bytes());
        }
    }

    /// The proxy sends this request to Redis.
    pub(super) fn note_own_request(&mut self, argv: Argv<'_>) {
        if let Some(unseen) = self.own.as_mut().and_then(|own| own.unseen.as_mut()) {
            *unseen.entry(hash_of(argv)).or_default() += 1;
        }
    }

    /// A request of a client has gone to Redis. `row` is its command, if holdfast has it. `user` is empty without a
    /// login. Returns an id if the request has become a sample.
    pub(super) fn note_request(
        &mut self,
        user: &[u8],
        row: Option<&'static RegisteredCommand>,
        argv: Argv<'_>,
    ) -> Option<SampleId> {
        // A login needs no permission, and must not become a sample.
        let row = row.filter(|row| row.spec.arity.unsigned_abs() as usize <= argv.len() && !row.is(Flags::NO_AUTH))?;

        let is_lock_like = match row.spec.name {
            "set" => argv[3..].iter().any(|word| word.eq_ignore_ascii_case(b"NX")),
            "setnx" | "msetnx" | "pexpire" | "expire" => true,
            _ => row.spec.group == Group::Scripting,
        };
        self.calls_functions |= matches!(row.spec.name, "fcall" | "fcall_ro");

        let mut targets = std::mem::take(&mut self.targets);
        targets.clear();
        match row.spec.name {
            "publish" | "spublish" => targets.push(1),
            "subscribe" | "psubscribe" | "ssubscribe" => targets.extend(1..argv.len()),
            _ => drop(key_positions(row.spec, argv, &mut targets)),
        }
        let mut names_hash = 0;
        for target in targets.iter().map(|at| argv[*at]).filter(|target| target.len() <= KEY_BYTES_MAX) {
            let name = name_of(target);
            names_hash = xxh3_64_with_seed(&name, names_hash);
            if row.spec.group != Group::PubSub {
                self.note_name(name, target, is_lock_like, row.is(Flags::WRITE));
            }
        }

        let user = if user.is_empty() { DEFAULT_USER } else { user };
        let sample = self.samples.add(user, (row, argv), &targets, names_hash);
        self.targets = targets;
        sample
    }

    fn note_name(&mut self, name: Name, key: &[u8], is_lock_like: bool, is_write: bool) {
        if let Some(known) = self.names.get_mut(&name) {
            known.is_lock_like |= is_lock_like;
            known.is_written |= is_write;
        } else if self.names.len() < if is_lock_like { 2 * NAMES_MAX } else { NAMES_MAX } {
            self.names.insert(name, NameUse { example: key.to_vec(), is_lock_like, is_written: is_write });
        }
    }

    /// Redis has sent a frame that answers no request.
    pub(super) fn note_message(&mut self, frame: &[u8]) {
        let mut words = leading_strings(frame);
        let has_pattern = words.next() == Some(b"pmessage");
        let event = match (words.nth(usize::from(has_pattern)), words.next()) {
            (Some(channel), event) if channel.starts_with(b"__keyspace@") => event,
            (Some(channel), _) if channel.starts_with(b"__keyevent@") => channel.rsplit(|byte| *byte == b':').next(),
            _ => None,
        };
        if let Some(event) = event.filter(|event| event.len() <= KEY_BYTES_MAX && !self.events.contains(*event)) {
            remember(&mut self.events, event.to_vec());
        }
    }

    /// Whether a request has used a key with this name as libraries use a lock.
    pub(super) fn is_lock_like(&self, key: &[u8]) -> bool {
        !self.names.is_empty() && self.names.get(&name_of(key)).is_some_and(|known| known.is_lock_like)
    }

    /// False if clients write the keys with this name only as data.
    pub(super) fn may_be_lock(&self, key: &[u8]) -> bool {
        self.names.get(&name_of(key)).is_none_or(|known| known.is_lock_like || !known.is_written)
    }

    pub(super) fn has_valid_code(&self, code: &[u8]) -> bool {
        self.script_hashes.contains(&xxh3_64(code))
    }

    pub(super) fn has_sha(&self, sha: &[u8]) -> bool {
        self.scripts.contains_key(sha) || self.scripts.contains_key(&sha.to_ascii_lowercase())
    }

    pub(super) fn note_script(&mut self, code: &[u8], is_valid: bool) {
        if self.has_valid_code(code) {
            return;
        }
        self.script_hashes.extend(is_valid.then(|| xxh3_64(code)));
        let sha = sha1_smol::Sha1::from(code).digest().to_string().into_bytes();
        self.unseen_scripts.remove(&sha);
        if self.scripts.insert(sha, Script { code: code.to_vec(), is_valid }).is_none() {
            self.script_bytes += code.len();
        }

        // An application that builds a new script for each call sends its code each time.
        if self.scripts.len() > SCRIPTS_MAX || self.script_bytes > SCRIPT_BYTES_MAX {
            for (_, old) in self.scripts.drain(..self.scripts.len().div_ceil(2)) {
                self.script_hashes.remove(&xxh3_64(&old.code));
                self.script_bytes -= old.code.len();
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

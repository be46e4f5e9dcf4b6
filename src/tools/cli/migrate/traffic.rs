//! [`Traffic`]: what the switch must know about the requests of all clients. Each table is bounded.

use super::listing::Listing;
use super::names::{UsedNames, Uses};
use super::prefixes::{self, prefixes_of};
use super::samples::{SampleId, Samples};
use super::wire::Ends;
use crate::database::command::spec::key_positions;
use crate::database::command::{Flags, Group};
use crate::execution::engine::RegisteredCommand;
use crate::lock::belongs_to_lock;
use crate::lock::recognition::naming::{Name, has_own_word, name_of};
use crate::lock::recognition::remote::is_probe;
use crate::protocol::request::Argv;
use crate::tools::cli::frames::leading_strings;
use ahash::{AHashMap, AHashSet};
use indexmap::IndexMap;
use std::collections::{BTreeMap, BTreeSet};
use xxhash_rust::xxh3::{Xxh3, xxh3_64, xxh3_64_with_seed};

pub(super) const DEFAULT_USER: &[u8] = b"default";
const KEY_BYTES_MAX: usize = 1024;
/// In EVAL and FCALL, the keys follow the script and their number.
const SCRIPT_KEYS_AT: usize = 3;
const SCRIPT_BYTES_MAX: usize = 16 << 20;
const SCRIPTS_MAX: usize = 5000;
/// For users, databases, events, and commands that holdfast lacks.
const SMALL_TABLE_MAX: usize = 256;

/// The options that Redis 7.0 lacks, with their command and the first argument that can be one of them.
const NEWER_OPTIONS: [(&str, usize, &[&str]); 7] = [
    ("set", 3, &["IFEQ", "IFNE", "IFDEQ", "IFDNE"]),
    ("hscan", 3, &["NOVALUES"]),
    ("zrank", 3, &["WITHSCORE"]),
    ("zrevrank", 3, &["WITHSCORE"]),
    ("bitop", 1, &["DIFF", "DIFF1", "ANDOR", "ONE"]),
    ("geosearch", 2, &["BYPOLYGON"]),
    ("geosearchstore", 3, &["BYPOLYGON"]),
];

pub(super) struct Script {
    pub(super) code: Vec<u8>,
    /// False if the source has only replied with errors, and so may have refused the code itself.
    pub(super) is_valid: bool,
}

#[derive(Default)]
pub(super) struct Traffic {
    pub(super) names: UsedNames,
    pub(super) samples: Samples,
    /// The scripts by their SHA-1, oldest first.
    pub(super) scripts: IndexMap<Vec<u8>, Script>,
    /// A faster hash of each valid one.
    script_hashes: AHashSet<u64>,
    script_bytes: usize,
    /// The SHA-1 of scripts that have run, but that reached the source before the proxy started.
    pub(super) unseen_scripts: BTreeSet<Vec<u8>>,
    /// The newest accepted request AUTH of each user. The empty name stands for clients without one.
    pub(super) logins: BTreeMap<Vec<u8>, Vec<u8>>,
    pub(super) databases: BTreeSet<u32>,
    /// The commands that Redis has run, and that holdfast lacks.
    pub(super) missing_commands: BTreeSet<Vec<u8>>,
    /// The commands that scripts have called while MONITOR was watched.
    pub(super) script_commands: BTreeSet<&'static str>,
    /// The commands and options from [`NEWER_OPTIONS`] that clients have sent.
    pub(super) newer_options: BTreeSet<(&'static str, &'static str)>,
    /// The keyspace events that subscribers have received, such as `expired`.
    pub(super) events: BTreeSet<Vec<u8>>,
    pub(super) calls_functions: bool,
    /// Set while MONITOR is watched.
    pub(super) own: Option<OwnRequests>,
    /// Set while an attempt keeps a list of the keys that move.
    pub(super) listing: Option<Listing>,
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
    /// Continues with the names that an earlier process has stored.
    pub(super) fn restore(&mut self, names: UsedNames) {
        self.calls_functions = names.iter().any(|(_, uses)| uses.contains(Uses::OF_FUNCTION));
        self.names = names;
    }

    /// The proxy has opened a connection to the source.
    pub(super) fn note_connection(&mut self, ends: Option<Ends>) {
        if let Some((own, ends)) = self.own.as_mut().zip(ends) {
            own.addresses.insert(ends.local.to_string().into_bytes());
        }
    }

    /// The proxy sends this request to the source.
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
        let row = row.filter(|row| has_arguments(row, argv) && !row.is(Flags::NO_AUTH) && !is_probe(argv))?;

        let mut uses = match row.spec.name {
            "pexpire" | "expire" => Uses::EXPIRED,
            _ if is_conditional_set(row, argv) || row.spec.group == Group::Scripting => Uses::TAKEN,
            _ => Uses::empty(),
        };
        uses.set(Uses::WRITTEN, row.is(Flags::WRITE));
        uses.set(Uses::OF_FUNCTION, matches!(row.spec.name, "fcall" | "fcall_ro"));
        self.calls_functions |= uses.contains(Uses::OF_FUNCTION);
        self.note_options(row, argv);

        let mut targets = std::mem::take(&mut self.targets);
        targets.clear();
        match row.spec.name {
            "publish" | "spublish" => targets.push(1),
            "subscribe" | "psubscribe" | "ssubscribe" => targets.extend(1..argv.len()),
            _ => drop(key_positions(row.spec, argv, &mut targets)),
        }
        let mut names_hash = 0;
        for target in targets.iter().map(|at| argv[*at]) {
            let name = name_of(target);
            names_hash = xxh3_64_with_seed(&name, names_hash);
            if row.spec.group != Group::PubSub {
                self.note_use(&name, target, uses | Uses::NAMED);
            }
        }
        if is_script(row) {
            let (keys, args) = argv[SCRIPT_KEYS_AT..].split_at(targets.len());
            prefixes::received_by(keys, args).for_each(|prefix| self.note_prefix(prefix));
        }

        let user = if user.is_empty() { DEFAULT_USER } else { user };
        let sample = self.samples.add(user, (row, argv), &targets, names_hash);
        self.targets = targets;
        sample
    }

    /// MONITOR shows that the script of a client has made this call, maybe with keys that its request has not named.
    pub(super) fn note_call(&mut self, row: Option<&'static RegisteredCommand>, argv: Argv<'_>) {
        let Some(row) = row.filter(|row| has_arguments(row, argv)) else {
            return remember(&mut self.missing_commands, argv[0].to_ascii_uppercase());
        };
        self.script_commands.insert(row.full_name);
        self.note_options(row, argv);

        let mut keys = Vec::new();
        key_positions(row.spec, argv, &mut keys);
        for key in keys.into_iter().filter(|_| row.spec.group != Group::PubSub).map(|at| argv[at]) {
            let name = name_of(key);
            if self.names.uses(&name).is_empty() && !belongs_to_lock(key) {
                self.note_built_key(key);
            }
            self.note_use(&name, key, Uses::NAMED | Uses::TAKEN);
        }
    }

    /// A script has built this key. If it continues one of the KEYS, as Dramatiq's do, that one is a prefix.
    fn note_built_key(&mut self, key: &[u8]) {
        for prefix in prefixes_of(key) {
            if self.names.uses(&name_of(&prefix[..prefix.len() - 1])).contains(Uses::TAKEN) {
                self.note_prefix(prefix);
            }
        }
    }

    fn note_prefix(&mut self, prefix: &[u8]) {
        // A name such as `*:` would cover the keys of any application.
        let name = name_of(prefix);
        if has_own_word(&name)
            && self.names.note(&name, prefix, Uses::PREFIX)
            && let Some(listing) = &mut self.listing
        {
            listing.is_outdated = true;
        }
    }

    fn note_use(&mut self, name: &Name, key: &[u8], uses: Uses) {
        if self.names.note(name, key, uses)
            && let Some(listing) = &mut self.listing
        {
            listing.note_use(name);
        }
    }

    fn note_options(&mut self, row: &RegisteredCommand, argv: Argv<'_>) {
        let Some((command, first, options)) = NEWER_OPTIONS.into_iter().find(|it| it.0 == row.full_name) else {
            return;
        };
        let is_sent = |option: &&&str| argv.iter().skip(first).any(|word| word.eq_ignore_ascii_case(option.as_bytes()));
        self.newer_options.extend(options.iter().filter(is_sent).map(|option| (command, *option)));
    }

    /// The source has sent a frame that answers no request.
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
        self.names.uses(&name_of(key)).intersects(Uses::LOCK_LIKE)
    }

    /// False if clients write the keys with this name only as data.
    pub(super) fn may_be_lock(&self, key: &[u8]) -> bool {
        let uses = self.names.uses(&name_of(key));
        uses.intersects(Uses::LOCK_LIKE) || !uses.contains(Uses::WRITTEN)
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

fn has_arguments(row: &RegisteredCommand, argv: Argv<'_>) -> bool {
    row.spec.arity.unsigned_abs() as usize <= argv.len()
}

/// Whether the command runs a script or a function.
pub(super) fn is_script(row: &RegisteredCommand) -> bool {
    row.spec.group == Group::Scripting && !row.spec.keys.is_empty()
}

/// Whether the request creates a string only if it is missing.
pub(super) fn is_conditional_set(row: &RegisteredCommand, argv: Argv<'_>) -> bool {
    match row.spec.name {
        "set" => argv.iter().skip(3).any(|word| word.eq_ignore_ascii_case(b"NX")),
        name => matches!(name, "setnx" | "msetnx"),
    }
}

/// Adds `value` to a set that stays small.
pub(super) fn remember<T: Ord>(set: &mut BTreeSet<T>, value: T) {
    if set.len() < SMALL_TABLE_MAX {
        set.insert(value);
    }
}

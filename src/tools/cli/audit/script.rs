//! What a script has done to each key. MONITOR shows no result, but the commands of the script show its branch.

use super::action::{Action, Form, Guard, Owner, OwnerId, Ttl, action_of, owner_id, split_keys};
use super::event::{Client, Event, KeyRole};
use super::line::Line;
use crate::base::limits::{AUDIT_SCRIPT_KEYS_MAX, NAME_BYTES_MAX};
use crate::base::time::Millis;
use crate::lock::format::redisson::{Request, WRITER_SUFFIX, is_redisson_owner, is_token_counter};
use crate::lock::is_auxiliary_string;
use ahash::{AHashMap, RandomState};
use indexmap::IndexMap;
use smallvec::SmallVec;
use xxhash_rust::xxh3::xxh3_64;

/// Some applications generate a script for each call.
const PURPOSES_MAX: usize = 50_000;

/// What a script does when it succeeds. It gives a meaning to a run that writes nothing.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Intent {
    Acquire,
    ReleaseOrRenew,
}

/// The commands of one run on one key.
#[derive(Default)]
struct Steps {
    /// The last write, apart from those of the TTL.
    write: Option<Write>,
    ttl: Option<Ttl>,
    /// The field that HEXISTS has tested.
    field: Option<Owner>,
    is_read: bool,
    reads_value: bool,
    /// A read-write lock has the field `mode`.
    reads_mode: bool,
    tests_existence: bool,
    reads_ttl: bool,
}

#[derive(Clone, Copy)]
enum Write {
    Key(Action<'static>),
    /// MSETNX with several keys, which takes all or none.
    JointAttempt(Owner),
    /// A reentrant lock is a hash that counts the holds of each owner.
    CountUp {
        owner: Owner,
        is_writer: bool,
    },
    CountDown,
    RemoveField,
}

#[derive(Default)]
pub(super) struct Scripts {
    purposes: AHashMap<u64, Intent>,
    /// The id, the client and the time of the script that is running.
    running: Option<(u64, Client, Millis)>,
    /// The hashes of its first keys.
    keys: Vec<u64>,
    arguments: Vec<OwnerId>,
    token: Option<Owner>,
    /// Whether its arguments are those of an attempt, by the same rule as on the server. True for unknown libraries.
    may_acquire: bool,
    /// Whether it has read any key, because a lock may keep its owner in a second one.
    has_read: bool,
    steps: IndexMap<(u32, SmallVec<u8, 64>), Steps, RandomState>,
}

impl Scripts {
    /// Takes the line of EVAL, EVALSHA or FCALL. `has_source` tells the first from the others.
    pub(super) fn begin(&mut self, line: &Line<'_>, has_source: bool) {
        let [_, script, rest @ ..] = &line.words[..] else { return };
        let Some((keys, arguments)) = split_keys(rest) else { return };
        let digest = has_source.then(|| sha1_smol::Sha1::from(script).digest().to_string());
        let id = xxh3_64(digest.as_ref().map_or(script, String::as_bytes));
        self.running = Some((id, Client::new(line.client), line.time));
        self.arguments.extend(arguments.iter().copied().map(owner_id));
        self.keys.extend(keys.iter().copied().take(AUDIT_SCRIPT_KEYS_MAX).map(xxh3_64));
        self.token = only_token(arguments);

        let request = Request::of(keys, arguments);
        let mut owners = arguments.iter().filter(|argument| is_redisson_owner(argument));
        self.may_acquire = owners.all(|owner| request.is_some_and(|request| request.is_attempt_of(owner)));
    }

    /// Takes a command of the running script.
    pub(super) fn add(&mut self, command: &str, is_read: bool, line: &Line<'_>) {
        if self.running.is_none() {
            return;
        }
        self.has_read |= is_read;
        if command == "msetnx" && line.words.len() > 3 {
            return self.add_joint_attempt(line);
        }

        let action = action_of(command, line);
        let keys = action.map_or(line.words.get(1..2).unwrap_or_default(), |(_, keys)| keys);
        for key in keys.iter().filter(|key| may_be_lock(key)) {
            let steps = self.steps.entry((line.db, SmallVec::from(*key))).or_default();
            steps.is_read |= is_read;
            steps.add(command, &line.words[2..], action.map(|(action, _)| action));
            self.steps.truncate(AUDIT_SCRIPT_KEYS_MAX);
        }
    }

    fn add_joint_attempt(&mut self, line: &Line<'_>) {
        let (pairs, _) = line.words[1..].as_chunks();
        for [key, value] in pairs.iter().filter(|[key, _]| may_be_lock(key)).take(AUDIT_SCRIPT_KEYS_MAX) {
            let steps = self.steps.entry((line.db, SmallVec::from(*key))).or_default();
            steps.write = Some(Write::JointAttempt(Owner::new(value)));
        }
        self.steps.truncate(AUDIT_SCRIPT_KEYS_MAX);
    }

    /// Passes on the actions of the running script, if there is one.
    pub(super) fn end(&mut self, mut apply: impl FnMut(&Event<'_>, Action<'_>)) {
        let Some((id, client, time)) = self.running.take() else { return };
        let known = self.purposes.get(&id).copied();
        let mut purpose = known;
        for ((db, key), steps) in &self.steps {
            // One script of Redisson renews many locks, so its arguments also name the owners of other keys.
            let owners = steps.field.as_ref().map_or(&self.arguments[..], |field| std::slice::from_ref(&field.id));
            let guard = if self.has_read { Guard::Passed(owners) } else { Guard::None };
            let Some(action) = steps.action(owners, guard, known, self.may_acquire) else { continue };
            purpose = match action {
                Action::Attempt(..) | Action::Store(..) | Action::Enter { .. } => Some(Intent::Acquire),
                Action::Release(_) | Action::Renew(..) => purpose.or(Some(Intent::ReleaseOrRenew)),
                _ => purpose,
            };

            let hash = xxh3_64(key);
            let role = match self.keys.iter().position(|declared| *declared == hash) {
                Some(0) => KeyRole::Main,
                Some(_) => KeyRole::Further,
                None => KeyRole::Computed,
            };
            apply(&Event { time, db: *db, key, client: &client, is_atomic: true, role, token: self.token }, action);
        }
        if let Some(purpose) = purpose.filter(|_| purpose != known) {
            if self.purposes.len() == PURPOSES_MAX {
                self.purposes.clear();
            }
            self.purposes.insert(id, purpose);
        }
        self.has_read = false;
        self.keys.clear();
        self.arguments.clear();
        self.steps.clear();
    }
}

/// The argument that is neither a word nor a number, such as a lease; `None` unless there is exactly one.
fn only_token(arguments: &[&[u8]]) -> Option<Owner> {
    let texts = arguments.iter().filter(|text| !text.iter().all(|byte| matches!(byte, b'0'..=b'9' | b'.')));
    let mut tokens = texts.map(|text| Owner::new(text)).filter(|it| matches!(it.form, Form::Token | Form::Redisson));
    tokens.next().filter(|_| tokens.next().is_none())
}

/// Redisson's scripts also write keys beside the lock, which would look like unsafe locks themselves.
fn may_be_lock(key: &[u8]) -> bool {
    key.len() <= NAME_BYTES_MAX && !is_auxiliary_string(key) && !is_token_counter(key)
}

impl Steps {
    fn add(&mut self, command: &str, arguments: &[&[u8]], action: Option<Action<'static>>) {
        match (command, arguments, action) {
            (.., Some(Action::Read)) => self.reads_value = true,
            (.., Some(Action::Renew(None, ttl, _) | Action::Extend(ttl))) => self.ttl = Some(ttl),
            (.., Some(action)) => self.write = Some(Write::Key(action)),
            ("exists", ..) => self.tests_existence = true,
            ("pttl" | "ttl", ..) => self.reads_ttl = true,
            ("hexists", [field], _) => self.field = Some(Owner::new(field)),
            ("hget", [b"mode"], _) => self.reads_mode = true,
            ("hset" | "hincrby", [field, b"1"], _) => {
                let is_writer = field.ends_with(WRITER_SUFFIX) || field.starts_with(b"write:");
                self.write = Some(Write::CountUp { owner: Owner::new(field), is_writer });
            }
            ("hincrby", [_, b"-1"], _) => self.write = Some(Write::CountDown),
            ("hdel", ..) => self.write = Some(Write::RemoveField),
            _ => {}
        }
    }

    fn action<'a>(
        &self,
        owners: &'a [OwnerId],
        guard: Guard<'a>,
        purpose: Option<Intent>,
        may_acquire: bool,
    ) -> Option<Action<'a>> {
        let ttl_or = |ttl| self.ttl.unwrap_or(ttl);
        let tests_owner = self.reads_value || self.field.is_some();
        Some(match self.write {
            Some(Write::Key(Action::Attempt(owner, ttl))) => Action::Attempt(owner, ttl_or(ttl)),
            // Another key may have refused it although this one is free, so only the TTL that follows shows a grant.
            Some(Write::JointAttempt(owner)) => Action::Attempt(owner, self.ttl?),
            Some(Write::Key(Action::Overwrite(owner, ttl, _))) if self.is_read => {
                Action::Store(owner, ttl_or(ttl), owners)
            }
            Some(Write::Key(Action::Overwrite(owner, ttl, _))) => Action::Overwrite(owner, ttl_or(ttl), guard),
            Some(Write::Key(Action::Renew(owner, ttl, Guard::None))) => Action::Renew(owner, ttl_or(ttl), guard),
            Some(Write::Key(Action::Release(Guard::None))) => Action::Release(guard),
            Some(Write::Key(action)) => action,
            Some(Write::CountUp { owner, is_writer: false }) if self.reads_mode && owner.form != Form::Word => {
                Action::Enter { owner: owner.id, ttl: ttl_or(Ttl::Kept), is_shared: true }
            }
            // The script has built this field, so it names no owner of the whole key, which may have several.
            Some(Write::CountUp { owner, is_writer: false })
                if owner.form == Form::Token && !owners.contains(&owner.id) =>
            {
                Action::Consume
            }
            Some(Write::CountUp { owner, .. }) if self.is_read => Action::Store(owner, ttl_or(Ttl::Kept), &[]),
            Some(Write::RemoveField) if self.field.is_some() => Action::Leave(self.field?.id),
            Some(_) => Action::Extend(self.ttl?),
            None => match (self.ttl, purpose) {
                (Some(ttl), _) if tests_owner || !self.is_read => Action::Renew(self.field, ttl, guard),
                (Some(ttl), _) => Action::Extend(ttl),
                (None, _) if !self.is_read => return None,
                (None, Some(Intent::Acquire)) => Action::Refusal(owners, self.field),
                (None, _) if self.reads_ttl => Action::Refusal(owners, self.field),
                (None, None) if self.tests_existence && may_acquire => Action::Refusal(owners, self.field),
                (None, None) if self.tests_existence => Action::Probe(owners, self.field),
                (None, None) => Action::Check(owners),
                (None, Some(Intent::ReleaseOrRenew)) => Action::Mismatch(owners),
            },
        })
    }
}

//! The events of requests that get no lock: refusals, and scripts.
//!
//! What a script has meant to do with a lock follows from what it has done in this run and in earlier ones. One that
//! has taken a lock once is an attempt each time, and a refusal if it writes nothing. Any other script that names the
//! owner of a lost hold is the return of that holder.

use super::Events;
use crate::data_types::value::{IntBuffer, Value};
use crate::lock::format::redisson::Request;
use crate::lock::format::redisson::group::Attempt;
use crate::lock::format::registry::registry_attempt;
use crate::lock::format::{Format, Sharing, first_owner, symfony};
use crate::lock::view::activity::LockEvent;
use crate::lock::view::scripts::AcquiringScript;
use crate::lock::{HoldId, NAME_BYTES_MAX};
use crate::protocol::request::Argv;
use xxhash_rust::xxh3::xxh3_64_with_seed;

/// What the commands of the running script have done. Outside of a script, it means nothing.
#[derive(Clone, Copy, Default)]
pub(super) struct ScriptTrace {
    /// The first lock or candidate that it has taken.
    pub(super) taken: Option<HoldId>,
    /// Whether a command such as `SET .. NX` has counted a refusal.
    is_refused: bool,
    /// Whether it has called EXISTS or PTTL, as each attempt of Redisson does that takes no lock.
    has_probed: bool,
}

/// Commands.
impl Events<'_> {
    /// The lock `key` was refused to `owner`.
    pub(crate) fn refused(&mut self, key: &[u8], owner: &[u8]) {
        self.tables.script.is_refused = true;
        self.count_refusal(key, owner);
    }

    fn count_refusal(&mut self, key: &[u8], owner: &[u8]) {
        self.tables.totals.refused += 1;
        self.tables.report(key, owner, LockEvent::Refused { db: self.db });
    }

    /// A client has failed to store `value` under `key`, which exists. That is a refusal if the key is a lock, or if it
    /// was created like one and other clients keep trying.
    pub(crate) fn found_taken(&mut self, key: &[u8], value: &[u8]) {
        if value.is_empty() {
            return self.count_if_lease_was_read(key);
        }
        self.attempted(key, value);
        self.tables.script.is_refused = true;

        let Some(item) = self.keys.stored(self.db, key) else { return };
        let is_refusal = match item.value {
            Value::String(holder) if !self.tables.lists(item) => {
                // The threads of a program share its connections.
                let is_other = || !item.lease.is_client(self.client) || holder.scalar() != *value;
                item.lease.is_candidate()
                    && is_other()
                    && self.tables.refusals.is_repeated(xxh3_64_with_seed(key, self.db as u64), self.now)
            }
            _ => self.tables.lists(item),
        };
        if is_refusal {
            self.refused(key, value);
        }
    }

    /// EXISTS has run.
    #[inline]
    pub(crate) fn existence_read(&mut self) {
        self.tables.script.has_probed = true;
    }

    /// PTTL has run.
    #[inline]
    pub(crate) fn lease_read(&mut self, key: &[u8]) {
        if self.is_scripted {
            self.tables.script.has_probed = true;
            self.count_if_lease_was_read(key);
        }
    }

    /// Redisson's scripts read the lease only if they did not get the lock, except that of a group. Scripts of other
    /// libraries may read the lease of a string for other reasons.
    fn count_if_lease_was_read(&mut self, key: &[u8]) {
        let lock = self.keys.stored(self.db, key).filter(|item| item.lease.is_lock());
        if lock.and_then(|item| Format::if_hash(item.value)).is_some_and(|format| format.sharing != Sharing::Group) {
            self.refused(key, b"");
        }
    }

    /// HEXISTS has not found `field`. Outside of scripts, this is Redisson's `isHeldByCurrentThread`.
    #[inline]
    pub(crate) fn field_missing(&mut self, key: &[u8], field: &[u8]) {
        if !self.is_scripted {
            self.owner_missing(key, field);
        }
    }
}

/// Scripts.
impl Events<'_> {
    #[inline]
    pub(crate) fn script_began(&mut self) {
        self.tables.script = ScriptTrace::default();
    }

    /// The script or function with this name has ended.
    #[inline]
    pub(crate) fn script_ended(&mut self, name: &[u8], keys: Argv<'_>, args: Argv<'_>, has_written: bool) {
        let trace = self.tables.script;
        match trace.taken {
            Some(taken) if self.tables.scripts.get(name).is_none() => self.learn_script(name, keys, args, taken),
            None if !has_written && !trace.is_refused => self.count_refused_script(name, keys, args),
            None => {
                if let Some(attempt) = Attempt::of_script(keys, args) {
                    self.count_entry(keys[0], attempt);
                }
            }
            Some(_) => {}
        }

        if !self.tables.lost_holds.is_empty() {
            self.match_lost_holds(name, keys, args, trace);
        }
    }

    /// Reports a script that names the owner of a lost hold, as its new attempt or as its return.
    #[inline(never)]
    fn match_lost_holds(&mut self, name: &[u8], keys: Argv<'_>, args: Argv<'_>, trace: ScriptTrace) {
        let attempt = Request::of(keys, args).filter(|_| trace.has_probed);
        for (nth, key) in keys.iter().enumerate() {
            if self.tables.lost_holds.concerns(key) {
                let acquires = self.tables.scripts.get(name).is_some_and(|script| nth >= script.key);
                self.tables.lost_holds.attempted(self.db, key, |owner| {
                    acquires && args.contains(&owner) || attempt.is_some_and(|attempt| attempt.is_attempt_of(owner))
                });
                self.note_return(key, args);
            }
        }
    }

    #[cold]
    fn learn_script(&mut self, name: &[u8], keys: Argv<'_>, args: Argv<'_>, taken: HoldId) {
        if let Some(item) = self.keys.by_id(taken).filter(|item| Format::of_value(item.value).is_some())
            && let Some(key) = keys.iter().position(|key| *key == item.key)
        {
            let owner = first_owner(item.value).and_then(|owner| args.iter().position(|arg| **arg == *owner));
            self.tables.scripts.insert(name, AcquiringScript { key, owner });
        }
    }

    /// A script has taken locks of a group whose key existed.
    #[cold]
    fn count_entry(&mut self, key: &[u8], attempt: Attempt<'_>) {
        if self.keys.stored(self.db, key).is_some_and(|group| attempt.has_entered(group.value)) {
            self.joined(key);
            self.tables.report(key, attempt.owner, LockEvent::Joined { db: self.db });
        }
    }

    /// Counts a script that has written nothing, if it has tried to take a lock. Those of a registry, of Symfony and of
    /// a group need not be learned, so their waiters are also seen right after a failover.
    fn count_refused_script(&mut self, name: &[u8], keys: Argv<'_>, args: Argv<'_>) {
        let Self { keys: stored, db, now, .. } = *self;
        let peek = |key: &[u8]| Some(stored.living(db, key, now)?.value);

        if let Some((key, owner)) = registry_attempt(keys, args)
            && matches!(peek(key), Some(Value::String(holder)) if holder.scalar() != *owner)
        {
            // A renewal has the same arguments, so this erases no lost hold.
            self.count_refusal(key, owner);
        } else if let Some((key, owner)) = symfony::attempt(keys, args)
            && let Some(Value::SortedSet(set)) = peek(key)
            && symfony::format_of(set).is_some()
            && !set.contains(owner)
        {
            self.found_taken(key, owner);
        } else if let Some(attempt) = Attempt::of_script(keys, args)
            && peek(keys[0]).is_some_and(|group| attempt.blocked_until(group).is_some())
        {
            self.refused(keys[0], b"");
        } else if let Some(script) = self.tables.scripts.get(name)
            && let Some((key, value)) = keys.iter().skip(script.key).find_map(|key| Some((key, peek(key)?)))
        {
            match (script.owner.and_then(|nth| args.get(nth)), value) {
                // Redisson's refusals are counted by its PTTL, which also says that it waits for a message.
                _ if Format::if_hash(value).is_some() => {}
                (Some(owner), _) => self.found_taken(key, owner),
                // The value of the holder stands for a caller that nothing identifies.
                (None, Value::String(holder)) if holder.len() <= NAME_BYTES_MAX => {
                    self.found_taken(key, holder.bytes(&mut IntBuffer::new()));
                }
                (None, _) => {}
            }
        }
    }
}

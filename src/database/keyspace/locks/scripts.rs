//! Infers what a script has meant to do with a lock, from what it has done in this run and in earlier ones.
//!
//! A script that has taken a lock once is an attempt each time, and a refusal if it writes nothing. Any other script
//! that names the owner of a lost hold is the return of that holder.

use crate::data_types::value::{IntBuffer, Value};
use crate::database::keyspace::DbHandle;
use crate::lock::libraries::redisson::is_acquiring_thread;
use crate::lock::libraries::registry::registry_attempt;
use crate::lock::libraries::symfony;
use crate::lock::view::learned::AcquiringScript;
use crate::lock::view::shown::ShownHolders;
use crate::lock::{NAME_BYTES_MAX, Origin, kind_of};
use crate::protocol::request::Argv;

/// What the commands of the running script have done. Outside of a script, it means nothing.
#[derive(Clone, Copy, Default)]
pub(crate) struct ScriptTrace {
    /// The database and the handle of the first lock or candidate that it has taken.
    pub(super) taken: Option<(usize, u32)>,
    /// Whether a command such as `SET .. NX` has counted a refusal.
    pub(super) is_refused: bool,
    /// Whether it has called EXISTS or PTTL, as each attempt of Redisson does that takes no lock.
    pub(crate) has_probed: bool,
    /// Whether it has changed a lock whose holder the watchdog does not know.
    pub(super) has_claimed: bool,
}

impl DbHandle<'_> {
    /// The script or function with this name has ended.
    #[inline]
    pub(crate) fn note_script(&mut self, name: &[u8], keys: Argv<'_>, args: Argv<'_>, has_written: bool) {
        let trace = self.recorder.lock_records.script;
        if trace.has_claimed {
            self.confirm_claims(keys, args);
        }

        if let Some(taken) = trace.taken {
            if self.recorder.observed().acquiring_script(name).is_none() {
                self.learn_script(name, keys, args, taken);
            }
        } else if !has_written && !trace.is_refused {
            self.count_refused_script(name, keys, args);
        }

        let observation = self.recorder.observed_mut();
        observation.comparing_request_ended(keys, args);
        if observation.has_lost_holds() {
            self.match_lost_holds(name, keys, args, trace);
        }
    }

    /// Reports a script that names the owner of a lost hold, as its new attempt or as its return.
    #[inline(never)]
    fn match_lost_holds(&mut self, name: &[u8], keys: Argv<'_>, args: Argv<'_>, trace: ScriptTrace) {
        for (nth, key) in keys.iter().enumerate() {
            let observation = self.recorder.observed_mut();
            if observation.has_lost_hold_of(key) {
                let acquires = observation.acquiring_script(name).is_some_and(|script| nth >= script.key);
                observation.attempted(self.db, key, |owner| {
                    acquires && args.contains(&owner) || trace.has_probed && is_acquiring_thread(args, owner)
                });
                self.note_return(key, args);
            }
        }
    }

    #[cold]
    fn learn_script(&mut self, name: &[u8], keys: Argv<'_>, args: Argv<'_>, (db, handle): (usize, u32)) {
        if let Some(item) = self.state.dbs[db].items.get(handle)
            && let Some(key) = keys.iter().position(|key| *key == item.key.as_bytes())
            && let Some(found) = ShownHolders::of(&item.value, Origin::Unknown)
        {
            let owner = args.iter().position(|arg| *arg == found.first_owner());
            self.recorder.observed_mut().script_acquired(name, AcquiringScript { key, owner });
        }
    }

    /// Counts a script that has written nothing, if it has tried to take a lock. Those of a registry and of Symfony
    /// need not be learned, so their waiters are also seen right after a failover.
    fn count_refused_script(&mut self, name: &[u8], keys: Argv<'_>, args: Argv<'_>) {
        if let Some((key, owner)) = registry_attempt(keys, args)
            && matches!(self.peek(key), Some(Value::String(holder)) if holder.scalar() != *owner)
        {
            // A renewal has the same arguments, so this erases no lost hold.
            self.recorder.locks.count_refused(self.db, key, owner);
        } else if let Some((key, owner)) = symfony::attempt(keys, args)
            && matches!(self.peek(key), Some(Value::SortedSet(set)) if symfony::has_format(set) && !set.contains(owner))
        {
            self.count_refused_lock(key, owner);
        } else if let Some(script) = self.recorder.observed().acquiring_script(name)
            && let Some((key, value)) = keys.iter().skip(script.key).find_map(|key| Some((key, self.peek(key)?)))
        {
            match (script.owner.and_then(|nth| args.get(nth)), value) {
                // Redisson's refusals are counted by its PTTL, which also says that it waits for a message.
                (_, Value::Hash(hash)) if kind_of(hash).is_some() => {}
                (Some(owner), _) => self.count_refused_lock(key, owner),
                // The value of the holder stands for a caller that nothing identifies.
                (None, Value::String(holder)) if holder.len() <= NAME_BYTES_MAX => {
                    let holder = Vec::from(holder.bytes(&mut IntBuffer::new()));
                    self.count_refused_lock(key, &holder);
                }
                (None, _) => {}
            }
        }
    }
}

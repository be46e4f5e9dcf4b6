//! [`FieldChange`]: gives one deadline to fields of a hash, or takes theirs away, and records the result.

use super::event;
use super::write::fields_deleted;
use crate::base::time::Deadline;
use crate::data_types::value::{FieldDeadline, Hash, IntBuffer};
use crate::database::command::DataContext;
use crate::database::keyspace::DbHandle;

/// What a snapshot needs for the deadline of a field, besides its name: two lengths and a number.
pub(in crate::database::command) const DEADLINE_BYTES: usize = 24;

/// What happens to each field.
#[derive(Clone, Copy)]
enum Action {
    Persist,
    Expire(Deadline, FieldDeadline),
    /// The deadline has already passed.
    Delete,
}

/// The fields that a command has changed so far.
pub(super) struct FieldChange<'a> {
    action: Action,
    fields: Vec<&'a [u8]>,
    /// The growth of a snapshot.
    added_bytes: usize,
}

impl<'a> FieldChange<'a> {
    /// Begins to set `deadline`, or with `None` to make fields persistent.
    pub(super) fn new(deadline: Option<Deadline>, keys: &DbHandle<'_>) -> Self {
        let action = match deadline {
            None => Action::Persist,
            Some(it) if !keys.recorder.is_applying() && it.is_too_late(keys.now) => Action::Delete,
            Some(it) => Action::Expire(it, keys.state.field_deadline(it)),
        };
        Self { action, fields: Vec::new(), added_bytes: 0 }
    }

    pub(super) fn deletes(&self) -> bool {
        matches!(self.action, Action::Delete)
    }

    /// Changes a field; returns false if it is missing, or persistent as requested.
    pub(super) fn apply(&mut self, hash: &mut Hash, field: &'a [u8]) -> bool {
        let is_changed = match self.action {
            Action::Persist => hash.remove_deadline(field),
            Action::Delete => hash.remove(field),
            Action::Expire(_, deadline) => {
                let is_first = hash.deadline(field).is_none();
                let exists = hash.set_deadline(field, deadline);
                self.added_bytes += if is_first && exists { field.len() + DEADLINE_BYTES } else { 0 };
                exists
            }
        };
        if is_changed {
            self.fields.push(field);
        }
        is_changed
    }

    /// Records the changes of the hash that the request names, and logs them instead of the request.
    pub(super) fn log_and_record(self, cx: &mut DataContext<'_>) {
        let key = cx.args[1];
        match self.action {
            _ if self.fields.is_empty() => return,
            Action::Persist => log_fields(&mut cx.keys, &[b"HPERSIST", key], None, &self.fields, 1),
            Action::Expire(deadline, _) => {
                log_fields(&mut cx.keys, &[b"HPEXPIREAT", key], Some(deadline), &self.fields, 1);
            }
            Action::Delete => {}
        }
        self.record(cx);
    }

    /// Like [`FieldChange::log_and_record`], but logs only a deletion.
    pub(super) fn record(self, cx: &mut DataContext<'_>) {
        let (key, count) = (cx.args[1], self.fields.len());
        match self.action {
            Action::Persist => cx.keys.changed_by(key, Some(event("hpersist")), count as u64),
            Action::Expire(..) => {
                cx.keys.recorder.count_unlogged(self.added_bytes);
                cx.keys.field_deadlines_set(key);
                cx.keys.changed_by(key, Some(event("hexpire")), count as u64);
            }
            Action::Delete => log_deletion(cx, &self.fields),
        }
    }
}

/// Records that fields of the hash in the request were deleted, and logs HDEL instead of the request.
pub(super) fn log_deletion(cx: &mut DataContext<'_>, fields: &[&[u8]]) {
    fields_deleted(cx, fields, fields.len());
    cx.keys.log(&[&[&b"HDEL"[..], cx.args[1]], fields].concat());
}

/// Logs `command [time [WALL]] FIELDS count words ..`, where each field has `width` words.
pub(super) fn log_fields(
    keys: &mut DbHandle<'_>,
    command: &[&[u8]],
    deadline: Option<Deadline>,
    words: &[&[u8]],
    width: usize,
) {
    let (mut at, mut count) = (IntBuffer::new(), IntBuffer::new());
    let mut effect = command.to_vec();
    if let Some(deadline) = deadline {
        effect.push(at.format(deadline.at.0));
        effect.extend(deadline.wall.then_some(&b"WALL"[..]));
    }
    effect.extend([&b"FIELDS"[..], count.format((words.len() / width) as i64)]);
    effect.extend(words);
    keys.log(&effect);
}

/// Whether LOCK holds the key. Its fields are owners then, and a deadline would end their hold before its lease.
pub(super) fn is_held_by_lock(keys: &DbHandle<'_>, key: &[u8]) -> bool {
    !keys.recorder.is_applying()
        && (keys.state.token(keys.db, key).is_some() || keys.state.shared_holds(keys.db, key).next().is_some())
}

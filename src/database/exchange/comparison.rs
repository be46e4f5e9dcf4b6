//! Compares an image with the data of an append-only file. Neither says which one is newer, but a Redis that writes
//! both leaves the same data in them when it shuts down.

use super::{Import, ImportError, open};
use crate::base::time::{Deadline, Millis};
use crate::data_types::rdb::{Item, read_any_image};
use crate::data_types::value::Value;
use crate::data_types::value::stream::ConsumerGroup;
use crate::database::keyspace::Recorder;
use std::path::Path;

/// Before version 7, Redis reads its clock again when it logs a deadline.
const DEADLINE_TOLERANCE_MS: i64 = 100;

impl Import<'_> {
    /// Whether the image `file` has the keys and libraries of State, apart from expired keys. Changes no data, and
    /// keeps one value of the image in memory at a time.
    pub(crate) fn equals_rdb(mut self, file: &Path) -> Result<bool, ImportError> {
        let (mut are_equal, mut live_keys, mut libraries) = (true, 0, 0);
        read_any_image(open(file)?, self.limits, |item| {
            match item {
                Ok(Item::Key { db, name, value, expires_ms, .. }) => {
                    let deadline = expires_ms.map(|at| self.state.wall_deadline(at));
                    match self.deadline_of_equal_key(db, &name, &value, deadline) {
                        Some(own) => live_keys += usize::from(self.is_live(own)),
                        None => are_equal &= !self.is_live(deadline),
                    }
                }
                Ok(Item::Function(code)) => {
                    are_equal &= self.state.libraries().values().any(|own| **own == *code);
                    libraries += 1;
                }
                // State lacks the keys of unsupported types, too.
                Ok(Item::Note { .. }) | Err(_) => {}
            }
            Ok(())
        })
        .map_err(|error| ImportError::Image { file: file.to_owned(), error })?;

        let own_live_keys = self.state.all().filter(|(.., deadline)| self.is_live(*deadline)).count();
        Ok(are_equal && live_keys == own_live_keys && libraries == self.state.libraries().len())
    }

    fn is_live(&self, deadline: Option<Deadline>) -> bool {
        deadline.is_none_or(|deadline| !deadline.passed(self.now))
    }

    /// The deadline of the key in State; `None` unless it has this value, and about this deadline.
    fn deadline_of_equal_key(
        &mut self,
        db: usize,
        name: &[u8],
        value: &Value,
        deadline: Option<Deadline>,
    ) -> Option<Option<Deadline>> {
        self.check_database(db).ok()?;
        self.state.value(db, name).filter(|own| has_same_data(own, value))?;

        // With this time, the handle also finds keys whose deadline has passed.
        let own = self.state.db_handle(&mut Recorder::applying(), db, Millis(i64::MIN)).deadline(name)?;
        let [own_ms, other_ms] = [own, deadline].map(|deadline| deadline.map_or(i64::MAX, |deadline| deadline.at.0));
        (own_ms.abs_diff(other_ms) <= DEADLINE_TOLERANCE_MS.unsigned_abs()).then_some(own)
    }
}

/// Leaves out the statistics of consumer groups, which Redis does not log exactly.
fn has_same_data(one: &Value, other: &Value) -> bool {
    let (Value::Stream(one), Value::Stream(other)) = (one, other) else { return one == other };
    let progress = |(name, group): (&[u8], &ConsumerGroup)| {
        let pending: Vec<_> = group.pending().iter().map(|(id, pending)| (id, pending.consumer.clone())).collect();
        (name.to_vec(), group.last_delivered, pending)
    };
    one.entries().iter().eq(other.entries().iter()) && one.groups().map(progress).eq(other.groups().map(progress))
}

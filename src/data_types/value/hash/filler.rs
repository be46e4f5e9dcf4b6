//! [`HashFiller`]: sets many fields of a hash in O(1) for each new one, also while the hash is packed.

use super::{Encoding, FieldDeadline, FieldRow, Hash};
use crate::data_types::value::EncodingLimits;
use crate::data_types::value::packed::Names;
use crate::data_types::value::scalar::Scalar;

pub(crate) struct HashFiller<'a> {
    hash: &'a mut Hash,
    limits: &'a EncodingLimits,
    names: Names,
}

impl Hash {
    /// Begins to set many fields.
    pub(crate) fn filler<'a>(&'a mut self, limits: &'a EncodingLimits) -> HashFiller<'a> {
        HashFiller { hash: self, limits, names: Names::default() }
    }
}

impl HashFiller<'_> {
    /// Has the effect and the result of [`Hash::insert`], and then gives the field `deadline`.
    #[inline]
    pub(crate) fn insert(&mut self, field: &[u8], value: &[u8], deadline: Option<FieldDeadline>) -> bool {
        if let Encoding::Packed(packed) = &mut self.hash.0
            && self.names.is_new(field, || packed.rows().map(|row| row.field))
            && packed.len() < self.limits.hash_max_listpack_entries
            && field.len().max(value.len()) <= self.limits.hash_max_listpack_value
        {
            packed.push_row(FieldRow { field, value: Scalar::of(value), deadline });
            return true;
        }

        let is_new = self.hash.insert(field, value, self.limits);
        if let Some(deadline) = deadline {
            self.hash.set_deadline(field, deadline);
        }
        is_new
    }
}

//! The words with which a snapshot stores the deadlines of many fields in one effect. With one HPEXPIREAT for each
//! deadline, it would repeat the key for each field.

use crate::base::number::parse_int;
use crate::data_types::value::{FieldDeadline, Hash, IntBuffer};
use crate::database::command::snapshot::Word;
use crate::database::keyspace::DbHandle;
use smallvec::SmallVec;

/// Precedes a Unix time. Other times are server time.
const UNIX: &[u8] = b"@";

/// Each field that has a deadline, with its time.
pub(in crate::database::command) fn words(hash: &Hash) -> impl Iterator<Item = [Word<'_>; 2]> {
    hash.deadlines().map(|(field, deadline)| {
        let mut time = SmallVec::from(if deadline.is_unix() { UNIX } else { b"" });
        time.extend_from_slice_copy(IntBuffer::new().format(deadline.at_ms()));
        [Word::Stored(field), Word::Number(time)]
    })
}

/// Applies the effect with these words after the key; `None` if they are invalid.
pub(crate) fn apply(mut keys: DbHandle<'_>, key: &[u8], words: &[&[u8]]) -> Option<()> {
    let (hash, (pairs, [])) = (keys.write_as::<Hash>(key).ok()??, words.as_chunks()) else { return None };
    let deadlines = pairs.iter().map(|[field, time]| {
        let unix = time.strip_prefix(UNIX);
        Some((field, FieldDeadline::new(parse_int(unix.unwrap_or(time))?, unix.is_some())))
    });
    let has_all = hash.set_deadlines(&deadlines.collect::<Option<Vec<_>>>()?);
    keys.field_deadlines_set(key);
    has_all.then_some(())
}

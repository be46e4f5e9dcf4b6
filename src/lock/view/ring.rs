//! [`Ring`]: the newest holds that have ended, in bounded memory. Each release of a lock adds one, so that needs
//! neither an allocation nor a lookup.

use super::history::EndedHold;
use crate::base::limits::{HISTORY_HOLDS_MAX, HISTORY_NAME_BYTES_MAX, NAME_BYTES_MAX};
use crate::base::time::Millis;

/// At least the newest half of [`HISTORY_HOLDS_MAX`] holds, unless their names are long. Each has further data `T`.
pub(super) struct Ring<T> {
    newer: Generation<T>,
    older: Generation<T>,
    /// The end of the last hold that it has forgotten.
    pub(super) forgotten_until: Millis,
}

struct Generation<T> {
    holds: Vec<Record<T>>,
    /// The key and the owner of each hold, one after the other.
    names: Vec<u8>,
}

struct Record<T> {
    hold: EndedHold,
    data: T,
    names_start: u32,
    key_len: u16,
    owner_len: u16,
}

/// One hold in a [`Ring`].
pub(crate) struct Remembered<'a, T> {
    pub(crate) key: &'a [u8],
    pub(crate) owner: &'a [u8],
    pub(crate) hold: &'a EndedHold,
    pub(crate) data: &'a T,
}

const _: () = assert!(NAME_BYTES_MAX <= u16::MAX as usize, "a record stores the lengths in 16 bits");

impl<T> Default for Ring<T> {
    fn default() -> Self {
        let empty = || Generation { holds: Vec::new(), names: Vec::new() };
        Self { newer: empty(), older: empty(), forgotten_until: Millis::default() }
    }
}

impl<T> Ring<T> {
    /// Adds a hold, unless its key and owner together are longer than [`NAME_BYTES_MAX`].
    #[inline(always)]
    pub(super) fn add(&mut self, key: &[u8], owner: &[u8], hold: EndedHold, data: T) {
        let bytes = key.len() + owner.len();
        if bytes > NAME_BYTES_MAX {
            return;
        }
        if self.newer.holds.len() == HISTORY_HOLDS_MAX / 2
            || self.newer.names.len() + bytes > HISTORY_NAME_BYTES_MAX / 2
        {
            self.forget_older();
        }
        let Generation { holds, names } = &mut self.newer;
        let (names_start, key_len, owner_len) = (names.len() as u32, key.len() as u16, owner.len() as u16);
        holds.push(Record { hold, data, names_start, key_len, owner_len });
        names.extend_from_slice(key);
        names.extend_from_slice(owner);
    }

    /// The next holds use the memory of the forgotten ones.
    #[cold]
    fn forget_older(&mut self) {
        if let Some(last) = self.older.holds.last() {
            self.forgotten_until = self.forgotten_until.max(last.hold.ended);
        }
        std::mem::swap(&mut self.newer, &mut self.older);
        self.newer.holds.clear();
        self.newer.names.clear();
    }

    /// All holds, newest first.
    pub(super) fn iter(&self) -> impl Iterator<Item = Remembered<'_, T>> {
        [&self.newer, &self.older].into_iter().flat_map(|it| it.holds.iter().rev().map(|record| it.read(record)))
    }

    /// The data of the newest hold that `is_wanted`. O(number of newer holds).
    pub(super) fn find_mut(&mut self, is_wanted: impl Fn(Remembered<'_, T>) -> bool) -> Option<&mut T> {
        self.locate(is_wanted).map(|(holds, at)| &mut holds[at].data)
    }

    /// Removes the newest hold that `is_wanted`. O(number of newer holds).
    pub(super) fn remove(&mut self, is_wanted: impl Fn(Remembered<'_, T>) -> bool) -> Option<(EndedHold, T)> {
        let Record { hold, data, .. } = self.locate(is_wanted).map(|(holds, at)| holds.remove(at))?;
        Some((hold, data))
    }

    fn locate(&mut self, is_wanted: impl Fn(Remembered<'_, T>) -> bool) -> Option<(&mut Vec<Record<T>>, usize)> {
        [&mut self.newer, &mut self.older].into_iter().find_map(|generation| {
            let at = generation.holds.iter().rposition(|record| is_wanted(generation.read(record)))?;
            Some((&mut generation.holds, at))
        })
    }
}

impl<T> Generation<T> {
    fn read<'a>(&'a self, record: &'a Record<T>) -> Remembered<'a, T> {
        let (key, rest) = self.names[record.names_start as usize..].split_at(record.key_len.into());
        Remembered { key, owner: &rest[..record.owner_len.into()], hold: &record.hold, data: &record.data }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_newest_holds_are_kept_within_both_limits() {
        let hold = EndedHold { order: 0, db: 0, ended: Millis(0), held_ms: 0, client: 0, ended_by: 0 };
        for owner in [vec![b'o'; 3], vec![b'o'; 4000]] {
            let (mut ring, count) = (Ring::default(), 3 * HISTORY_HOLDS_MAX + 7);
            (0..count).for_each(|nth| ring.add(nth.to_string().as_bytes(), &owner, hold, nth));
            ring.add(&[b'k'; NAME_BYTES_MAX], &owner, hold, 0);
            for (found, nth) in ring.iter().zip((0..count).rev()) {
                assert_eq!((found.key, found.owner, *found.data), (nth.to_string().as_bytes(), &owner[..], nth));
            }
            let most = HISTORY_HOLDS_MAX.min(HISTORY_NAME_BYTES_MAX / (owner.len() + 5));
            assert!((most / 2..=most).contains(&ring.iter().count()), "{} of {most}", ring.iter().count());
        }
    }
}

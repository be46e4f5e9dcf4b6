//! The near timers: a ring with one slot for each of the next 4096 milliseconds.

use super::level::NIL;

/// The number of slots in the ring, one for each millisecond; a power of two.
pub(super) const RING_MS: usize = 4096;

const WORDS: usize = RING_MS / 64;

/// The heads of 4096 lists, and one bit for each list that is not empty. Allocates nothing until used.
#[derive(Debug)]
pub(super) struct Ring {
    occupied: [u64; WORDS],
    heads: Vec<u32>,
}

/// The slot of a time; unique among times less than [`RING_MS`] apart.
pub(super) fn slot_of(deadline_ms: u64) -> usize {
    deadline_ms as usize % RING_MS
}

impl Ring {
    pub(super) const fn new() -> Ring {
        Ring { occupied: [0; WORDS], heads: Vec::new() }
    }

    /// The first timer of a slot, or [`NIL`].
    pub(super) fn head(&self, slot: usize) -> u32 {
        self.heads.get(slot).copied().unwrap_or(NIL)
    }

    /// Makes `head` the first timer of a slot; [`NIL`] empties it.
    pub(super) fn set_head(&mut self, slot: usize, head: u32) {
        if self.heads.is_empty() {
            self.heads = vec![NIL; RING_MS];
        }
        self.heads[slot] = head;
        let bit = 1 << (slot % 64);
        let word = &mut self.occupied[slot / 64];
        *word = if head == NIL { *word & !bit } else { *word | bit };
    }

    /// The earliest time after `now` whose slot is not empty. No timer may be [`RING_MS`] or more ahead.
    pub(super) fn first_after(&self, now: u64) -> Option<u64> {
        let start = now + 1;
        let slot = slot_of(start);
        // The word with the start is read twice: first its upper bits, and at the end its lower bits, which are the
        // latest times.
        let upper = self.occupied[slot / 64] & (u64::MAX << (slot % 64));
        let ahead = |word: usize, bits: u64| {
            let found = word * 64 + bits.trailing_zeros() as usize;
            start + ((found + RING_MS - slot) % RING_MS) as u64
        };
        if upper != 0 {
            return Some(ahead(slot / 64, upper));
        }
        (1..=WORDS).map(|n| (slot / 64 + n) % WORDS).find_map(|word| {
            let bits = self.occupied[word];
            (bits != 0).then(|| ahead(word, bits))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn earliest_slot_is_found_at_any_position() {
        for now in [0, 5, 63, 64, 1000, 4095, 4096, 123_456] {
            for ahead in [1, 2, 60, 64, 65, 500, 1000, 4094, 4095] {
                let mut ring = Ring::new();
                assert_eq!(ring.first_after(now), None);
                ring.set_head(slot_of(now + ahead), 7);
                assert_eq!(ring.first_after(now), Some(now + ahead), "{now} + {ahead}");
                ring.set_head(slot_of(now + 4095), 8);
                assert_eq!(ring.first_after(now), Some(now + ahead));
                ring.set_head(slot_of(now + ahead), NIL);
                ring.set_head(slot_of(now + 4095), NIL);
                assert_eq!(ring.first_after(now), None);
            }
        }
    }
}

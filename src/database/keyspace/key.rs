//! The key of an item: up to 17 bytes are stored inline, longer keys on the heap. It takes 22 bytes and has alignment
//! 1.
//!
//! Four bytes store the time of the last access, for OBJECT IDLETIME and eviction, and the flag of a cache entry. With
//! three more inline bytes, an item would take 64 bytes instead of 56; the usual key of a lock (`lock:order:123456`)
//! fits.

use crate::base::time::Millis;

const INLINE: usize = 17;

/// The resolution of the last access. A busy cache turns over in a few seconds.
const TICKS_PER_SECOND: u32 = 16;
/// The bits of an [`AccessTime`]. It wraps after four years.
const TICKS: u32 = u32::MAX >> 1;
/// The other bit.
const CACHE_FLAG: u32 = !TICKS;
/// A longer idle time means that the clock was set back.
const IDLE_TICKS_MAX: u32 = TICKS - 24 * 3600 * TICKS_PER_SECOND;

/// The time of an access to a key.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct AccessTime(u32);

impl AccessTime {
    #[inline]
    pub(super) fn at(now: Millis) -> Self {
        Self((now.0 as u64 * u64::from(TICKS_PER_SECOND) / 1000) as u32 & TICKS)
    }

    /// The time from `earlier` to this one, in a unit that only serves to compare such times.
    #[inline]
    pub(super) fn ticks_since(self, earlier: Self) -> u32 {
        let ticks = self.0.wrapping_sub(earlier.0) & TICKS;
        if ticks > IDLE_TICKS_MAX { 0 } else { ticks }
    }

    /// As in Redis, this counts how often a new second has begun.
    pub(super) fn seconds_since(self, earlier: Self) -> u32 {
        match self.ticks_since(earlier) {
            0 => 0,
            ticks => (ticks + earlier.0 % TICKS_PER_SECOND) / TICKS_PER_SECOND,
        }
    }

    pub(super) fn earlier_by(self, seconds: u64) -> Self {
        let seconds = seconds.min((IDLE_TICKS_MAX / TICKS_PER_SECOND / 2).into()) as u32;
        Self(self.0.wrapping_sub(seconds * TICKS_PER_SECOND) & TICKS)
    }
}

/// A `Box` with alignment 1: an aligned one would cost the item eight bytes of padding.
#[repr(Rust, packed)]
struct UnalignedBox(Box<[u8]>);

impl UnalignedBox {
    fn as_bytes(&self) -> &[u8] {
        #[expect(clippy::explicit_auto_deref, reason = "auto-deref would borrow the box, which may be unaligned")]
        &*self.0
    }
}

/// The length of an inline key. It is an enum, so that the compiler uses the other values to mark heap keys and needs
/// no extra byte.
#[derive(Clone, Copy)]
#[rustfmt::skip]
enum Len { L0, L1, L2, L3, L4, L5, L6, L7, L8, L9, L10, L11, L12, L13, L14, L15, L16, L17 }

#[rustfmt::skip]
const LENS: [Len; INLINE + 1] = [
    Len::L0, Len::L1, Len::L2, Len::L3, Len::L4, Len::L5, Len::L6, Len::L7, Len::L8,
    Len::L9, Len::L10, Len::L11, Len::L12, Len::L13, Len::L14, Len::L15, Len::L16, Len::L17,
];

enum Repr {
    Inline { len: Len, bytes: [u8; INLINE], accessed: [u8; 4] },
    Heap { bytes: UnalignedBox, accessed: [u8; 4] },
}

/// The bytes of a key, the time of its last access, and whether it is a cache entry.
pub(super) struct Key(Repr);

const _: () = assert!(size_of::<Key>() == 22 && align_of::<Key>() == 1);

impl Key {
    pub(super) fn new(key: &[u8], accessed: AccessTime) -> Self {
        let accessed = accessed.0.to_ne_bytes();
        Self(match LENS.get(key.len()) {
            Some(&len) => {
                let mut bytes = [0; INLINE];
                bytes[..key.len()].copy_from_slice(key);
                Repr::Inline { len, bytes, accessed }
            }
            None => Repr::Heap { bytes: UnalignedBox(key.into()), accessed },
        })
    }

    #[inline]
    pub(super) fn as_bytes(&self) -> &[u8] {
        match &self.0 {
            Repr::Inline { len, bytes, .. } => &bytes[..*len as usize],
            Repr::Heap { bytes, .. } => bytes.as_bytes(),
        }
    }

    #[inline]
    pub(super) fn accessed(&self) -> AccessTime {
        AccessTime(self.stamp() & TICKS)
    }

    /// Whether only plain writes have stored the value, so that it cannot be a lock.
    #[inline]
    pub(super) fn is_cache_entry(&self) -> bool {
        self.stamp() & CACHE_FLAG != 0
    }

    /// Notes an access that changes nothing.
    #[inline]
    pub(super) fn set_accessed(&mut self, at: AccessTime) {
        self.set_written(at, self.is_cache_entry());
    }

    /// Notes an access that can change the value.
    #[inline]
    pub(super) fn set_written(&mut self, at: AccessTime, is_cache_entry: bool) {
        let stamp = at.0 | if is_cache_entry { CACHE_FLAG } else { 0 };
        match &mut self.0 {
            Repr::Inline { accessed, .. } | Repr::Heap { accessed, .. } => *accessed = stamp.to_ne_bytes(),
        }
    }

    #[inline]
    pub(super) fn set_cache_entry(&mut self) {
        self.set_written(self.accessed(), true);
    }

    #[inline]
    fn stamp(&self) -> u32 {
        match &self.0 {
            Repr::Inline { accessed, .. } | Repr::Heap { accessed, .. } => u32::from_ne_bytes(*accessed),
        }
    }

    /// Moves a long key to a new allocation.
    pub(super) fn reallocate(&mut self) {
        if let Repr::Heap { bytes, .. } = &mut self.0 {
            *bytes = UnalignedBox(bytes.as_bytes().into());
        }
    }

    pub(super) fn heap_bytes(&self) -> usize {
        match &self.0 {
            Repr::Inline { .. } => 0,
            Repr::Heap { bytes, .. } => bytes.as_bytes().len(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_of_any_length_are_stored() {
        for len in [0, 1, 16, 17, 18, 300] {
            let bytes = vec![7; len];
            let mut key = Key::new(&bytes, AccessTime(5));
            assert_eq!((key.as_bytes(), key.accessed(), key.is_cache_entry()), (&bytes[..], AccessTime(5), false));
            key.set_cache_entry();
            key.set_accessed(AccessTime(TICKS));
            assert_eq!((key.as_bytes(), key.accessed(), key.is_cache_entry()), (&bytes[..], AccessTime(TICKS), true));
        }
    }

    #[test]
    fn idle_time_counts_whole_seconds_across_the_wrap() {
        let wrap_ms = (i64::from(TICKS) + 1) / i64::from(TICKS_PER_SECOND) * 1000;
        for start_ms in [1_700_000_000_000, 13 * wrap_ms - 1000] {
            for (access_ms, now_ms, idle_s) in [(0, 999, 0), (999, 1000, 1), (500, 5400, 5), (3000, 0, 0)] {
                let [access, now] = [access_ms, now_ms].map(|ms| AccessTime::at(Millis(start_ms + ms)));
                assert_eq!(now.seconds_since(access), idle_s);
                assert_eq!(now.seconds_since(now.earlier_by(1000)), 1000);
            }
        }
    }
}

//! The data of a timer within the caller's item: two links and a deadline, 16 bytes.

use super::MAX_DEADLINE;
use super::level::{BUCKETS, LEVELS, NIL};
use super::ring::RING_MS;

/// The id of a list of timers: `level * 64 + bucket`, [`RING`] plus a slot of the ring, [`CASCADING`] or [`DUE`].
pub(super) type ListId = u32;

/// The id of the first slot of the ring.
pub(super) const RING: ListId = (LEVELS * BUCKETS) as ListId;

/// The timers of a bucket that cascades: they move to the ring or to lower levels.
pub(super) const CASCADING: ListId = RING + RING_MS as ListId;

/// The timers whose deadline has been reached.
pub(super) const DUE: ListId = CASCADING + 1;

/// A value of `prev`: no deadline.
const NO_DEADLINE: u32 = u32::MAX;

/// A value of `prev`: unlinked, but the deadline is still readable.
const POPPED: u32 = u32::MAX - 1;

/// `FIRST_IN_LIST + id` in `prev` marks the first timer of list `id`.
const FIRST_IN_LIST: u32 = POPPED - 1 - DUE;

/// All handles must be smaller, to differ from the special values of `prev`.
pub(super) const MAX_HANDLES: u32 = FIRST_IN_LIST;

/// The top bit of `deadline_ms`, which belongs to the caller.
const WALL_BIT: u64 = 1 << 63;

/// A deadline and its links in a [`Wheel`](super::Wheel). It is part of the caller's item; only the wheel changes it.
///
/// Only the first timer of a list stores the id of the list, instead of its backward link. This is enough to unlink any
/// timer, lets a whole bucket move in one step, and leaves 63 bits for the deadline.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Timer {
    prev: u32,
    next: u32,
    deadline_ms: u64,
}

/// The previous element of a timer's list.
pub(super) enum Previous {
    /// The timer is not in a list.
    Unlinked,
    /// The timer is the first of this list.
    ListHead(ListId),
    /// Another timer.
    Timer(u32),
}

impl Timer {
    /// A timer without a deadline, with the wall bit cleared.
    pub(crate) const fn new() -> Timer {
        Timer { prev: NO_DEADLINE, next: NIL, deadline_ms: 0 }
    }

    /// The deadline in milliseconds, or `None` if there is none.
    ///
    /// After [`pop_due`](super::Wheel::pop_due) has returned the handle, this is still the deadline that was reached.
    pub(crate) fn deadline(&self) -> Option<u64> {
        (self.prev != NO_DEADLINE).then_some(self.deadline_ms & !WALL_BIT)
    }

    /// Whether the timer is linked in a wheel.
    pub(crate) fn is_linked(&self) -> bool {
        self.prev < POPPED
    }

    /// The caller's bit; the wheel neither reads nor changes it.
    pub(crate) fn wall(&self) -> bool {
        self.deadline_ms & WALL_BIT != 0
    }

    /// Sets the caller's bit.
    pub(crate) fn set_wall(&mut self, wall: bool) {
        self.deadline_ms = self.deadline_ms & !WALL_BIT | if wall { WALL_BIT } else { 0 };
    }

    pub(super) fn deadline_ms(&self) -> u64 {
        self.deadline_ms & !WALL_BIT
    }

    pub(super) fn set_deadline_ms(&mut self, deadline_ms: u64) {
        debug_assert!(deadline_ms <= MAX_DEADLINE);
        self.deadline_ms = self.deadline_ms & WALL_BIT | deadline_ms;
    }

    pub(super) fn next(&self) -> u32 {
        self.next
    }

    pub(super) fn set_next(&mut self, next: u32) {
        self.next = next;
    }

    pub(super) fn previous(&self) -> Previous {
        match self.prev {
            NO_DEADLINE | POPPED => Previous::Unlinked,
            mark if mark >= FIRST_IN_LIST => Previous::ListHead(mark - FIRST_IN_LIST),
            handle => Previous::Timer(handle),
        }
    }

    pub(super) fn set_previous(&mut self, previous: Previous) {
        self.prev = match previous {
            Previous::Unlinked => POPPED,
            Previous::ListHead(list) => FIRST_IN_LIST + list,
            Previous::Timer(handle) => handle,
        };
    }

    /// Clears the deadline of a timer that is not linked.
    pub(super) fn clear(&mut self) {
        debug_assert!(!self.is_linked());
        self.prev = NO_DEADLINE;
        self.set_deadline_ms(0);
    }
}

impl Default for Timer {
    fn default() -> Timer {
        Timer::new()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn timer_takes_16_bytes() {
        assert_eq!(size_of::<Timer>(), 16);
    }

    #[test]
    fn wall_bit_and_deadline_are_independent() {
        let mut timer = Timer::new();
        timer.set_wall(true);
        timer.set_deadline_ms(MAX_DEADLINE);
        timer.set_previous(Previous::ListHead(DUE));
        assert!(timer.wall());
        timer.set_wall(false);
        assert_eq!((timer.deadline(), timer.wall()), (Some(MAX_DEADLINE), false));
    }

    #[test]
    fn list_ids_and_handles_are_distinguished() {
        let mut timer = Timer::new();
        timer.set_previous(Previous::ListHead(0));
        assert!(matches!(timer.previous(), Previous::ListHead(0)));
        timer.set_previous(Previous::ListHead(DUE));
        assert!(matches!(timer.previous(), Previous::ListHead(DUE)));
        timer.set_previous(Previous::Timer(MAX_HANDLES - 1));
        assert!(matches!(timer.previous(), Previous::Timer(handle) if handle == MAX_HANDLES - 1));
    }
}

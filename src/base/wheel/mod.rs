//! A hierarchical timer wheel. The caller passes the time and gets the handles of due timers. The wheel reads no clock
//! and owns no items: its links are in the caller's items.
//!
//! A time has 63 bits, which are read as eleven digits of six bits. The level of a timer is the highest digit in which
//! its deadline differs from the current time of the wheel; its bucket is the value of that digit. When the wheel
//! reaches the first millisecond of a bucket, the bucket *cascades*: its timers move to lower levels. So a timer moves
//! at most ten times, usually two or three times, and the wheel can store every deadline that Redis can express.
//!
//! A bucket may contain a million timers, and moving them takes longer than a timer may be late. So the wheel cascades
//! buckets two seconds early, into a ring with one slot for each of the next 4096 milliseconds. It moves a thousand
//! timers at a time, and only while no timer is due. Due timers come only from the ring.
//!
//! Extending a deadline is lazy: [`Wheel::reschedule`] to a later time only stores the deadline, and the timer moves
//! when its old bucket cascades. So renewing a lock costs one store. Removing a timer and shortening a deadline unlink
//! the timer immediately; otherwise each released lock would leave a timer in the wheel.
//!
//! Invariant: the list of a timer fires no later than its deadline; buckets on lower levels fire before those on higher
//! levels; all times in the ring are less than its length after the current time.

mod level;
mod ring;
mod timer;

use level::{BUCKETS, LEVELS, Level, NIL, bucket_of, level_of, start_of};
use ring::{RING_MS, Ring, slot_of};
use timer::{CASCADING, DUE, ListId, MAX_HANDLES, Previous, RING};

pub(crate) use timer::Timer;

/// The greatest deadline in milliseconds, which is the greatest that a Redis client can send.
pub(crate) const MAX_DEADLINE: u64 = i64::MAX as u64;

/// The number of timers that one call of [`Wheel::pop_due`] cascades before it returns, so that the caller can do other
/// work.
const MOVES_PER_CALL: usize = 1024;

/// How long before its time a bucket cascades. A million timers take a tenth of this, but as many others may be due
/// meanwhile.
const LOOKAHEAD_MS: u64 = 2048;
const _: () = assert!(LOOKAHEAD_MS < RING_MS as u64);

/// The caller's items, each with a timer. The handle of an item must not change while its timer is linked.
pub(crate) trait Timers {
    /// The timer of the item `handle`.
    fn timer(&self, handle: u32) -> &Timer;
    /// The timer of the item `handle`, to modify it.
    fn timer_mut(&mut self, handle: u32) -> &mut Timer;
}

/// A hierarchical timer wheel with a resolution of 1 ms. An empty wheel allocates nothing.
#[derive(Debug)]
pub(crate) struct Wheel {
    /// The sum of all steps of [`Wheel::rewind`]. Times in the other fields are later than the caller's by this much,
    /// so they never decrease. Timers store the caller's time.
    rewound_ms: u64,
    now: u64,
    /// The time up to which buckets have cascaded. Timers up to this time are in the ring or in the list of cascading
    /// timers.
    cascaded_until: u64,
    len: usize,
    due: u32,
    cascading: u32,
    ring: Ring,
    /// The levels from the lowest up to the highest that was needed so far.
    levels: Vec<Level>,
}

impl Wheel {
    /// An empty wheel whose current time is `now_ms`.
    pub(crate) fn new(now_ms: u64) -> Wheel {
        Wheel {
            rewound_ms: 0,
            now: now_ms,
            cascaded_until: now_ms,
            len: 0,
            due: NIL,
            cascading: NIL,
            ring: Ring::new(),
            levels: Vec::new(),
        }
    }

    /// The current time of the wheel: the last `now_ms` of [`pop_due`](Wheel::pop_due) if that call finished its work,
    /// else an earlier time.
    pub(crate) fn now(&self) -> u64 {
        self.caller_time(self.now)
    }

    /// Sets the current time back by `step_ms`. O(1): for the wheel, all deadlines are extended by that much.
    pub(crate) fn rewind(&mut self, step_ms: u64) {
        self.rewound_ms = self.rewound_ms.saturating_add(step_ms);
    }

    fn own_time(&self, caller_ms: u64) -> u64 {
        caller_ms.saturating_add(self.rewound_ms).min(MAX_DEADLINE)
    }

    fn caller_time(&self, own_ms: u64) -> u64 {
        own_ms.saturating_sub(self.rewound_ms)
    }

    /// The number of linked timers.
    pub(crate) fn len(&self) -> usize {
        self.len
    }

    /// Whether no timer is linked.
    pub(crate) fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// Links `handle`, whose timer must not be linked, with this deadline. If the deadline is not after `now`, the
    /// timer is due immediately. O(1).
    ///
    /// # Panics
    /// If the deadline exceeds [`MAX_DEADLINE`] or the handle is one of the few greatest values of a u32.
    pub(crate) fn insert(&mut self, timers: &mut impl Timers, handle: u32, deadline_ms: u64) {
        assert!(deadline_ms <= MAX_DEADLINE, "deadline out of range");
        assert!(handle < MAX_HANDLES, "handle out of range");
        let timer = timers.timer_mut(handle);
        debug_assert!(!timer.is_linked(), "insert of a linked timer");
        timer.set_deadline_ms(deadline_ms);
        self.link(timers, handle, self.own_time(deadline_ms));
    }

    /// Unlinks `handle` and clears its deadline; does nothing if it has none. O(1).
    pub(crate) fn remove(&mut self, timers: &mut impl Timers, handle: u32) {
        self.unlink(timers, handle);
        timers.timer_mut(handle).clear();
    }

    /// Changes the deadline of `handle`, or inserts it if it is not linked. O(1).
    ///
    /// # Panics
    /// As [`insert`](Wheel::insert).
    pub(crate) fn reschedule(&mut self, timers: &mut impl Timers, handle: u32, deadline_ms: u64) {
        assert!(deadline_ms <= MAX_DEADLINE, "deadline out of range");
        let timer = timers.timer_mut(handle);
        if timer.is_linked() && timer.deadline_ms() <= deadline_ms {
            timer.set_deadline_ms(deadline_ms);
            return;
        }
        self.unlink(timers, handle);
        self.insert(timers, handle, deadline_ms);
    }

    /// The next time at which [`pop_due`](Wheel::pop_due) has work to do; `None` if the wheel is empty.
    ///
    /// This is never later than the earliest deadline. It may be earlier, when only buckets must cascade; it is exact
    /// if the timer is less than two seconds ahead and was not extended. A time not after [`now`](Wheel::now) means
    /// that `pop_due` has not finished its work.
    pub(crate) fn next_deadline(&self) -> Option<u64> {
        if self.is_empty() {
            return None;
        }
        if self.due != NIL || self.cascading != NIL {
            return Some(self.now());
        }
        let far = self.next_bucket().map(|(level, bucket)| {
            let start = start_of(level, bucket, self.cascaded_until);
            start.saturating_sub(LOOKAHEAD_MS).max(self.now)
        });
        [self.ring.first_after(self.now), far].into_iter().flatten().min().map(|at| self.caller_time(at))
    }

    /// The time at which [`pop_due`](Wheel::pop_due) must be called for a timer with this deadline: the deadline itself
    /// if it is near, else the time at which its bucket cascades. A caller that sleeps until
    /// [`next_deadline`](Wheel::next_deadline) and then inserts a timer must wake up at the earlier of the two.
    pub(crate) fn wake_for(&self, deadline_ms: u64) -> u64 {
        let at = self.own_time(deadline_ms);
        if at <= self.cascaded_until {
            return deadline_ms;
        }
        let level = level_of(self.cascaded_until, at);
        let start = start_of(level, bucket_of(level, at), self.cascaded_until);
        self.caller_time(start.saturating_sub(LOOKAHEAD_MS).max(self.now))
    }

    /// The linked timers whose deadline is at most `limit_ms`, in no order. Visits no bucket that begins later.
    pub(crate) fn ending_by(&self, timers: &impl Timers, limit_ms: u64) -> impl Iterator<Item = u32> {
        let buckets = (0..self.levels.len()).flat_map(|level| (0..BUCKETS).map(move |bucket| (level, bucket)));
        let far = buckets
            .filter(move |(level, bucket)| start_of(*level, *bucket, self.cascaded_until) <= self.own_time(limit_ms))
            .map(|(level, bucket)| self.levels[level].head(bucket));
        let heads = [self.due, self.cascading].into_iter().chain((0..RING_MS).map(|slot| self.ring.head(slot)));

        let linked = |handle: u32| (handle != NIL).then_some(handle);
        let list = move |head| std::iter::successors(linked(head), move |handle| linked(timers.timer(*handle).next()));
        heads.chain(far).flat_map(list).filter(move |handle| timers.timer(*handle).deadline_ms() <= limit_ms)
    }

    /// Advances the wheel towards `now_ms` and unlinks one timer whose deadline is not after it. Amortised O(1), also
    /// after a long pause. Returns `None` for a time before [`now`](Wheel::now).
    ///
    /// Returns the handles in the order of their deadlines, even if the call is late; those with the same deadline in
    /// no defined order. Only a timer that was already due when it was inserted comes before the others.
    ///
    /// `None` means that no timer is due, or that the call has cascaded a thousand timers and must be repeated; then
    /// [`next_deadline`](Wheel::next_deadline) is not after `now_ms`. A caller that pops until `None` and then sleeps
    /// until `next_deadline` handles both cases.
    pub(crate) fn pop_due(&mut self, timers: &mut impl Timers, now_ms: u64) -> Option<u32> {
        let now_ms = self.own_time(now_ms);
        if now_ms < self.now {
            return None;
        }
        if self.is_empty() {
            // A server can have a hundred thousand databases, most of which are empty.
            (self.now, self.cascaded_until) = (now_ms, now_ms + LOOKAHEAD_MS);
            return None;
        }
        let mut moves = 0;
        loop {
            while self.due != NIL {
                let handle = self.due;
                let deadline_ms = self.own_time(timers.timer(handle).deadline_ms());
                if deadline_ms > self.now && moves == MOVES_PER_CALL {
                    return None;
                }
                self.unlink(timers, handle);
                if deadline_ms <= self.now {
                    return Some(handle);
                }
                self.link(timers, handle, deadline_ms);
                moves += 1;
            }
            if self.advance_to_next_slot(timers, now_ms) {
                continue;
            }
            if self.cascading == NIL && !self.cascade_next_bucket(timers) {
                if self.now == now_ms {
                    return None;
                }
                self.skip_to_next_bucket(now_ms);
            }
            while self.cascading != NIL {
                if moves == MOVES_PER_CALL {
                    return None;
                }
                let handle = self.cascading;
                let deadline_ms = self.own_time(timers.timer(handle).deadline_ms());
                self.unlink(timers, handle);
                self.link(timers, handle, deadline_ms);
                moves += 1;
            }
        }
    }

    /// Advances the current time to the next used slot of the ring, at most to `now_ms`, and makes its timers due.
    /// Returns false if there is no such slot; then the time has advanced as far as the ring is complete.
    fn advance_to_next_slot(&mut self, timers: &mut impl Timers, now_ms: u64) -> bool {
        // A cascading timer may have exactly this deadline.
        let complete = if self.cascading == NIL { self.cascaded_until } else { self.cascaded_until - 1 };
        let reach = now_ms.min(complete);
        match self.ring.first_after(self.now).filter(|at| *at <= reach) {
            Some(at) => {
                debug_assert!(self.due == NIL && at > self.now);
                self.now = at;
                self.due = self.ring.head(slot_of(at));
                timers.timer_mut(self.due).set_previous(Previous::ListHead(DUE));
                self.ring.set_head(slot_of(at), NIL);
                true
            }
            None => {
                self.now = self.now.max(reach);
                false
            }
        }
    }

    /// Starts to cascade the next bucket within the lookahead. Returns false if there is none; then no more buckets
    /// must cascade now.
    fn cascade_next_bucket(&mut self, timers: &mut impl Timers) -> bool {
        let target = self.now + LOOKAHEAD_MS;
        let next =
            self.next_bucket().map(|(level, bucket)| (level, bucket, start_of(level, bucket, self.cascaded_until)));
        let Some((level, bucket, start)) = next.filter(|(.., start)| *start <= target) else {
            self.cascaded_until = self.cascaded_until.max(target);
            return false;
        };
        debug_assert!(start > self.cascaded_until);
        self.cascaded_until = start;
        self.cascading = self.levels[level].head(bucket);
        timers.timer_mut(self.cascading).set_previous(Previous::ListHead(CASCADING));
        self.levels[level].set_head(bucket, NIL);
        true
    }

    /// No timer is due, cascading or in the ring: advances the time to when the next bucket must cascade, or to
    /// `now_ms`.
    fn skip_to_next_bucket(&mut self, now_ms: u64) {
        if self.ring.first_after(self.now).is_some() {
            return;
        }
        let next = self.next_bucket().map(|(level, bucket)| start_of(level, bucket, self.cascaded_until));
        let jump = next.map_or(now_ms, |start| now_ms.min(start.saturating_sub(1)));
        self.now = self.now.max(jump);
        self.cascaded_until = self.cascaded_until.max(self.now);
    }

    /// Level and index of the bucket that cascades next.
    fn next_bucket(&self) -> Option<(usize, usize)> {
        let mut buckets = self.levels.iter().enumerate().filter_map(|(level, it)| Some((level, it.first()?)));
        let next = buckets.next();
        debug_assert!(
            next.is_none_or(|(level, bucket)| {
                let start = start_of(level, bucket, self.cascaded_until);
                start > self.cascaded_until
                    && buckets.all(|(level, bucket)| start_of(level, bucket, self.cascaded_until) > start)
            }),
            "a higher level fires before a lower one"
        );
        debug_assert_eq!(
            next.is_none() && self.due == NIL && self.cascading == NIL && self.ring.first_after(self.now).is_none(),
            self.len == 0,
            "wrong count of linked timers"
        );
        next
    }

    /// Counts an unlinked timer, and adds it to the head of the list for its deadline in the wheel's own time.
    fn link(&mut self, timers: &mut impl Timers, handle: u32, deadline_ms: u64) {
        let list = if deadline_ms <= self.now {
            DUE
        } else if deadline_ms <= self.cascaded_until {
            debug_assert!(deadline_ms - self.now < RING_MS as u64, "the ring is not that long");
            RING + slot_of(deadline_ms) as ListId
        } else {
            let level = level_of(self.cascaded_until, deadline_ms);
            debug_assert!(level < LEVELS);
            if level >= self.levels.len() {
                self.levels.resize_with(level + 1, Level::new);
            }
            (level * BUCKETS + bucket_of(level, deadline_ms)) as ListId
        };
        let next = self.head(list);
        if next != NIL {
            timers.timer_mut(next).set_previous(Previous::Timer(handle));
        }
        let timer = timers.timer_mut(handle);
        timer.set_next(next);
        timer.set_previous(Previous::ListHead(list));
        self.set_head(list, handle);
        self.len += 1;
    }

    /// Removes a timer from its list, if it is in one, and from the count. Its deadline stays readable.
    fn unlink(&mut self, timers: &mut impl Timers, handle: u32) {
        let timer = timers.timer_mut(handle);
        let (previous, next) = (timer.previous(), timer.next());
        timer.set_previous(Previous::Unlinked);
        match previous {
            Previous::Unlinked => return,
            Previous::ListHead(list) => {
                debug_assert_eq!(self.head(list), handle, "a list whose first timer is not its head");
                self.set_head(list, next);
            }
            Previous::Timer(prev) => timers.timer_mut(prev).set_next(next),
        }
        if next != NIL {
            timers.timer_mut(next).set_previous(previous);
        }
        debug_assert!(self.len > 0);
        self.len -= 1;
    }

    fn head(&self, list: ListId) -> u32 {
        match list {
            DUE => self.due,
            CASCADING => self.cascading,
            RING.. => self.ring.head((list - RING) as usize),
            _ => self.levels[list as usize / BUCKETS].head(list as usize % BUCKETS),
        }
    }

    fn set_head(&mut self, list: ListId, head: u32) {
        match list {
            DUE => self.due = head,
            CASCADING => self.cascading = head,
            RING.. => self.ring.set_head((list - RING) as usize, head),
            _ => self.levels[list as usize / BUCKETS].set_head(list as usize % BUCKETS, head),
        }
    }
}

#[cfg(test)]
mod tests;

//! [`StallWatch`]: the only part that measures whether the server keeps running.
//!
//! A *stall* is a time of more than two seconds in which the server confirms no write. No holder can renew its lock
//! then, so a stall is an [outage](super::outage). Its first second counts as ordinary time, because a dead holder's
//! lock must still end on a disk on which each sync takes three seconds.
//!
//! | cause | how it is found | when it ends |
//! |---|---|---|
//! | the process stands still, or a command is slow | Two readings of the clock are far apart. | at once |
//! | the disk hangs | Ten checks a second see that entries wait, and that none is committed. | with the next commit |
//!
//! Server time does not pass a stall by itself. It stands still until the engine has given the locks their time back,
//! so nothing expires before that, and no entry has a later time that would hide the stall from a restart. Requests for
//! keys wait meanwhile, because they would see expired data at the old time, and overdue locks at the new one.

use super::outage::Outage;
use crate::base::mistake::{Mistake, is_made};
use crate::base::time::Millis;

const STALL_MS: i64 = 2000;
/// The part of a stall that counts for each lease.
const ORDINARY_MS: i64 = 1000;
/// The time between two checks, and so the most by which the beginning of a stall is wrong.
const CHECK_MS: i64 = 100;
/// If a check is later than this, the server has not read the requests of its clients either.
const LATE_CHECK_MS: i64 = 200;
/// After a late check, the server counts as [behind](StallWatch::is_behind) for this time.
const BACKLOG_MS: i64 = 250;

/// Why the server has confirmed no write.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum StallCause {
    Disk,
    Command,
    Process,
}

impl StallCause {
    /// The values of the metric's label, in the order of the variants.
    pub(crate) const LABELS: [&str; 3] = ["disk", "command", "process"];

    /// The end of a sentence for the log.
    pub(crate) fn text(self) -> &'static str {
        match self {
            Self::Disk => "it was waiting for a disk",
            Self::Command => "a command or script was slow",
            Self::Process => "its process did not run",
        }
    }
}

/// A stall that has ended.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Stall {
    began: Millis,
    ended: Millis,
    pub(crate) cause: StallCause,
}

impl Stall {
    pub(crate) fn ms(self) -> i64 {
        self.ended.since(self.began)
    }

    pub(crate) fn outage(self) -> Outage {
        let ordinary_ms = if is_made(Mistake::GiveBackWholeStall) { 0 } else { ORDINARY_MS };
        Outage::measured(Millis(self.began.0 + ordinary_ms), self.ended)
    }
}

/// The readings of the clock around a time that may be a stall.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Gap {
    /// Server time, which has stood still since then.
    pub(crate) from: Millis,
    /// When the last command has ended.
    pub(crate) command_end: Millis,
    pub(crate) to: Millis,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
enum Phase {
    /// This server runs no requests, or is about to begin.
    #[default]
    Off,
    Running,
    DiskHangs,
}

/// `P` is a position in the journal. Some methods ask for `stuck_at`: the commit position if entries wait behind it.
#[derive(Default)]
pub(crate) struct StallWatch<P> {
    phase: Phase,
    next_check: Millis,
    /// The commit position behind which entries wait, and the first check that has seen this.
    stuck: Option<(P, Millis)>,
    behind_until: Millis,
}

/// Events.
impl<P: PartialEq + Copy> StallWatch<P> {
    /// This server begins to run requests.
    pub(crate) fn start(&mut self, now: Millis) {
        *self = Self { phase: Phase::Running, next_check: Millis(now.0 + CHECK_MS), stuck: None, behind_until: now };
    }

    /// Until the next start, the rules for restarts and failovers account for the time.
    pub(crate) fn stop(&mut self) {
        self.phase = Phase::Off;
    }

    /// The timers run. Returns whether a hang of the disk has just become a stall.
    pub(crate) fn check(&mut self, now: Millis, stuck_at: impl FnOnce() -> Option<P>) -> bool {
        if self.next_check().is_none_or(|at| now < at) {
            return false;
        }
        if now.since(self.next_check) > LATE_CHECK_MS {
            self.behind_until = Millis(now.0 + BACKLOG_MS);
        }
        self.next_check = Millis(now.0 + CHECK_MS);
        if self.is_stalled() {
            return false;
        }

        let earlier = self.stuck;
        self.stuck = stuck_at().map(|at| earlier.filter(|(before, _)| *before == at).unwrap_or((at, now)));
        Mistake::IgnoreHangingDisk.replace(&mut self.stuck, None);
        if self.stuck.is_some_and(|(_, since)| now.since(since) > STALL_MS) {
            self.phase = Phase::DiskHangs;
        }
        self.is_stalled()
    }

    /// The stall that keeps server time from passing a gap; `None` if there is none.
    pub(crate) fn stall_in(&self, Gap { from, command_end, to }: Gap) -> Option<Stall> {
        let (began, cause) = match self.stuck {
            Some((_, since)) if self.is_stalled() => (since, StallCause::Disk),
            _ if self.lets_pass(from, to) => return None,
            _ if command_end.since(from) > to.since(command_end) => (from, StallCause::Command),
            _ => (from, StallCause::Process),
        };
        Some(Stall { began, ended: to, cause })
    }

    /// The locks have got their time back.
    pub(crate) fn end_stall(&mut self, now: Millis) {
        self.start(now);
        self.behind_until = Millis(now.0 + BACKLOG_MS);
    }
}

/// Queries.
impl<P: PartialEq + Copy> StallWatch<P> {
    /// Whether server time may advance so far in one step.
    #[inline(always)]
    pub(crate) fn lets_pass(&self, from: Millis, to: Millis) -> bool {
        match self.phase {
            Phase::Running if is_made(Mistake::IgnoreGap) => true,
            Phase::Running => to.0 - from.0 <= STALL_MS,
            Phase::DiskHangs => false,
            Phase::Off => true,
        }
    }

    /// Whether a stall is known and has not ended.
    #[inline]
    pub(crate) fn is_stalled(&self) -> bool {
        self.phase == Phase::DiskHangs
    }

    /// Whether the disk that has caused the stall has committed nothing since.
    pub(crate) fn still_hangs(&self, stuck_at: Option<P>) -> bool {
        self.is_stalled() && self.stuck.map(|(at, _)| at) == stuck_at
    }

    /// Whether requests may wait unread in the sockets, so that a silent client need not be idle or gone. A delay that
    /// is much shorter than a stall is enough for that.
    pub(crate) fn is_behind(&self, now: Millis) -> bool {
        now < self.behind_until || self.next_check().is_some_and(|at| now.since(at) > LATE_CHECK_MS)
    }

    pub(crate) fn next_check(&self) -> Option<Millis> {
        (self.phase != Phase::Off).then_some(self.next_check)
    }
}

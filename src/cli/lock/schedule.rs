//! When the group of the command gets SIGTERM and SIGKILL. It reads no clock and sends no signal.

use crate::cli::system::Uptime;
use nix::sys::signal::Signal;
use std::time::Duration;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Phase {
    Running,
    /// The group must get SIGTERM now.
    Ending,
    /// The group got SIGTERM at this moment.
    Terminated(Uptime),
    Killed(Uptime),
}

pub(super) struct Schedule {
    deadline: Uptime,
    kill_after: Duration,
    phase: Phase,
    is_lost: bool,
}

impl Schedule {
    pub(super) fn new(deadline: Uptime, kill_after: Duration) -> Self {
        Self { deadline, kill_after, phase: Phase::Running, is_lost: false }
    }

    /// The lease was renewed. This does not save a command that is being stopped.
    pub(super) fn extend(&mut self, deadline: Uptime) {
        if !self.is_lost {
            self.deadline = deadline;
        }
    }

    /// The command has exited, so the rest of its group must end.
    pub(super) fn end(&mut self) {
        if self.phase == Phase::Running {
            self.phase = Phase::Ending;
        }
    }

    pub(super) fn lose(&mut self) {
        self.is_lost = true;
        self.end();
    }

    pub(super) fn is_lost(&self) -> bool {
        self.is_lost
    }

    pub(super) fn killed_at(&self) -> Option<Uptime> {
        if let Phase::Killed(at) = self.phase { Some(at) } else { None }
    }

    /// When the next signal is due.
    pub(super) fn due_at(&self) -> Uptime {
        match self.phase {
            Phase::Running => self.deadline.saturating_sub(self.kill_after),
            Phase::Ending => Uptime::ZERO,
            Phase::Terminated(at) => self.deadline.min(at + self.kill_after),
            Phase::Killed(_) => Uptime::MAX,
        }
    }

    /// The signal that the group must get now.
    pub(super) fn advance(&mut self, now: Uptime) -> Option<Signal> {
        if now < self.due_at() {
            return None;
        }
        let is_too_late = now >= self.deadline;
        self.is_lost |= is_too_late || self.phase == Phase::Running;
        if is_too_late || matches!(self.phase, Phase::Terminated(_)) {
            self.phase = Phase::Killed(now);
            Some(Signal::SIGKILL)
        } else {
            self.phase = Phase::Terminated(now);
            Some(Signal::SIGTERM)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use Signal::{SIGKILL, SIGTERM};

    /// The signals of a schedule with the deadline 27 and 5 seconds to end, each with its second, and whether the lock
    /// counts as lost. `event` happens in the second `at`.
    fn play(at: u64, event: fn(&mut Schedule)) -> (Vec<(u64, Signal)>, bool) {
        let mut schedule = Schedule::new(Uptime::from_secs(27), Duration::from_secs(5));
        let signals = (0..100).filter_map(|second| {
            if second == at {
                event(&mut schedule);
            }
            Some((second, schedule.advance(Uptime::from_secs(second))?))
        });
        (signals.collect(), schedule.is_lost())
    }

    #[test]
    fn without_a_renewal_the_command_is_killed_at_the_deadline() {
        let renew = |schedule: &mut Schedule| schedule.extend(Uptime::from_secs(37));
        assert_eq!(play(0, |_| ()), (vec![(22, SIGTERM), (27, SIGKILL)], true));
        assert_eq!(play(10, renew), (vec![(32, SIGTERM), (37, SIGKILL)], true));
        assert_eq!(play(23, renew), (vec![(22, SIGTERM), (27, SIGKILL)], true));
    }

    #[test]
    fn a_loss_or_an_exit_ends_the_group_at_once() {
        assert_eq!(play(10, Schedule::lose), (vec![(10, SIGTERM), (15, SIGKILL)], true));
        assert_eq!(play(24, Schedule::lose), (vec![(22, SIGTERM), (27, SIGKILL)], true));
        assert_eq!(play(10, Schedule::end), (vec![(10, SIGTERM), (15, SIGKILL)], false));
    }

    #[test]
    fn after_a_suspension_the_deadline_counts_and_not_the_time_to_end() {
        let new = || Schedule::new(Uptime::from_secs(27), Duration::from_secs(5));
        let (mut late, mut too_late) = (new(), new());
        assert_eq!((late.advance(Uptime::from_secs(26)), late.due_at().as_secs()), (Some(SIGTERM), 27));
        too_late.end();
        assert_eq!((too_late.advance(Uptime::from_secs(27)), too_late.is_lost()), (Some(SIGKILL), true));
    }
}

//! When the processes of the command get SIGTERM and SIGKILL. It reads no clock and sends no signal.

use crate::base::limits::CLI_HELPER_TIME;
use crate::tools::cli::system::Uptime;
use nix::sys::signal::Signal;
use std::time::Duration;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Phase {
    Running,
    /// The processes must get SIGTERM at this moment.
    Ending(Uptime),
    /// They got SIGTERM at this moment.
    Terminated(Uptime),
    Killed(Uptime),
}

pub(super) struct Schedule {
    deadline: Uptime,
    kill_after: Duration,
    phase: Phase,
    is_lost: bool,
    is_interrupted: bool,
}

impl Schedule {
    pub(super) fn new(deadline: Uptime, kill_after: Duration) -> Self {
        Self { deadline, kill_after, phase: Phase::Running, is_lost: false, is_interrupted: false }
    }

    /// The lease was renewed. This does not save a command that is being stopped.
    pub(super) fn extend(&mut self, deadline: Uptime) {
        if !self.is_lost {
            self.deadline = deadline;
        }
    }

    /// The command has exited, so its other processes must end.
    pub(super) fn end(&mut self, now: Uptime) {
        if self.phase == Phase::Running {
            self.phase = Phase::Ending(now + CLI_HELPER_TIME);
        }
    }

    /// A signal has ended the command, or has asked it to end. The command decides when it does.
    pub(super) fn interrupt(&mut self) {
        self.is_interrupted = true;
    }

    pub(super) fn lose(&mut self) {
        self.is_lost = true;
        self.end(Uptime::ZERO);
    }

    /// The wrapper has ended, so SIGKILL is due.
    pub(super) fn abandon(&mut self) {
        self.deadline = Uptime::ZERO;
        self.lose();
    }

    /// Whether nothing has disturbed the command. Only then do its helpers get time, and its daemons stay.
    pub(super) fn is_normal(&self) -> bool {
        !self.is_lost && !self.is_interrupted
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
            Phase::Ending(at) if self.is_normal() => at.min(self.deadline.saturating_sub(self.kill_after)),
            Phase::Ending(_) => Uptime::ZERO,
            Phase::Terminated(at) => self.deadline.min(at + self.kill_after),
            Phase::Killed(_) => Uptime::MAX,
        }
    }

    /// The signal that the processes must get now.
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
    fn a_loss_ends_the_processes_at_once() {
        assert_eq!(play(10, Schedule::lose), (vec![(10, SIGTERM), (15, SIGKILL)], true));
        assert_eq!(play(24, Schedule::lose), (vec![(22, SIGTERM), (27, SIGKILL)], true));
        assert_eq!(play(10, Schedule::abandon), (vec![(10, SIGKILL)], true));
    }

    #[test]
    fn helpers_get_time_only_after_a_normal_end_and_within_the_lease() {
        assert_eq!(play(10, |it| it.end(Uptime::from_secs(10))), (vec![(12, SIGTERM), (17, SIGKILL)], false));
        assert_eq!(play(21, |it| it.end(Uptime::from_secs(21))), (vec![(22, SIGTERM), (27, SIGKILL)], true));
        let interrupted = |schedule: &mut Schedule| {
            schedule.interrupt();
            schedule.end(Uptime::from_secs(10));
        };
        assert_eq!(play(10, interrupted), (vec![(10, SIGTERM), (15, SIGKILL)], false));
    }

    #[test]
    fn after_a_suspension_the_deadline_counts_and_not_the_time_to_end() {
        let new = || Schedule::new(Uptime::from_secs(27), Duration::from_secs(5));
        let (mut late, mut too_late) = (new(), new());
        assert_eq!((late.advance(Uptime::from_secs(26)), late.due_at().as_secs()), (Some(SIGTERM), 27));
        too_late.end(Uptime::from_secs(27));
        assert_eq!((too_late.advance(Uptime::from_secs(27)), too_late.is_lost()), (Some(SIGKILL), true));
    }
}

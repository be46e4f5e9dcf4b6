//! The guard: starts the command in a new process group, and ends that group before the lease can end. It needs nothing
//! from the wrapper for that, and waits for no server and no output.

use super::link::{self, Order, Receiver, Report, Sender};
use super::schedule::Schedule;
use super::signals;
use crate::cli::arguments::Job;
use crate::cli::outcome::{Exit, Outcome};
use crate::cli::system::{now, sleep_until};
use crate::platform::process::adopt_orphans;
use nix::errno::Errno;
use nix::sys::signal::{Signal, kill, killpg};
use nix::sys::wait::{WaitPidFlag, WaitStatus, waitpid};
use nix::unistd::Pid;
use std::io;
use std::os::unix::process::CommandExt;
use std::time::Duration;
use tokio::signal::unix::{self, SignalKind};

/// How often the guard looks for the rest of the group. No signal reports the end of a process that is not its child.
const POLL_INTERVAL: Duration = Duration::from_millis(10);
/// How long the guard waits for the rest of the group after SIGKILL. A process may belong to another user, or hang in
/// the kernel.
const KILL_TIMEOUT: Duration = Duration::from_secs(1);

pub(in crate::cli) async fn run(job: Job) -> Result<Outcome, Outcome> {
    // A service manager sends its SIGTERM to all processes of the service.
    signals::block();
    // Without it, the guard only waits longer.
    adopt_orphans();
    let unlinked = |_| Exit::Usage.because("only `holdfast lock` can start the guard");
    let (reports, mut orders, stdin) = link::accept().map_err(unlinked)?;
    let Some(Order::Start { deadline, kill_after }) = orders.next().await else { return Ok(Outcome::default()) };
    let schedule = Schedule::new(deadline.into(), kill_after.into());
    if now() >= schedule.due_at() {
        reports.send(&Report::Lost);
        return Ok(Outcome::default());
    }
    let cannot_start = |error: io::Error| {
        reports.send(&Report::Exited(Exit::CannotStart as u8));
        Exit::CannotStart.because(format_args!("cannot start the command: {error}"))
    };
    let children = unix::signal(SignalKind::child()).map_err(cannot_start)?;
    let command = job.process("lock-exec").stdin(stdin).process_group(0).spawn().map_err(cannot_start)?;
    let group = Pid::from_raw(command.id().cast_signed());
    reports.send(&Report::Started { group: group.as_raw() });
    Guard { group, schedule, reports, code: None, has_suspended: false }.watch(orders, children).await;
    Ok(Outcome::default())
}

struct Guard {
    /// The process id of the command, which is also the id of its group.
    group: Pid,
    schedule: Schedule,
    reports: Sender<Report>,
    /// The exit code of the command, once it has ended.
    code: Option<u8>,
    /// The wrapper has ordered SIGTSTP, and no SIGCONT since.
    has_suspended: bool,
}

impl Guard {
    /// Returns when the group has ended.
    async fn watch(mut self, mut orders: Receiver<Order>, mut children: unix::Signal) {
        let mut has_wrapper = true;
        loop {
            self.reap();
            if let Some(signal) = self.schedule.advance(now()) {
                self.signal(signal);
                // A suspended process handles SIGTERM only when it continues.
                self.signal(Signal::SIGCONT);
            }
            if let Some(code) = self.code.filter(|_| self.has_group_ended()) {
                return self.reports.send(&if self.schedule.is_lost() { Report::Lost } else { Report::Exited(code) });
            }
            let due_at = self.schedule.due_at();
            tokio::select! {
                biased;
                order = orders.next(), if has_wrapper => match order {
                    Some(order) => self.obey(&order),
                    None => {
                        has_wrapper = false;
                        self.signal(Signal::SIGKILL);
                    }
                },
                _ = children.recv() => {}
                () = sleep_until(if self.code.is_some() { due_at.min(now() + POLL_INTERVAL) } else { due_at }) => {}
            }
        }
    }

    fn obey(&mut self, order: &Order) {
        match *order {
            Order::Start { deadline, .. } | Order::Extend { deadline } => self.schedule.extend(deadline.into()),
            Order::Stop => self.schedule.lose(),
            Order::Signal(number) => {
                let Ok(signal) = Signal::try_from(number) else { return };
                if matches!(signal, Signal::SIGTSTP | Signal::SIGCONT) {
                    self.has_suspended = signal == Signal::SIGTSTP;
                }
                self.signal(signal);
            }
        }
    }

    fn signal(&self, signal: Signal) {
        // Fails if the group has ended.
        let _ = killpg(self.group, signal);
    }

    /// Collects the status of each child that has changed: the command, and orphans that the guard has adopted.
    fn reap(&mut self) {
        loop {
            let code = match waitpid(None, Some(WaitPidFlag::WNOHANG | WaitPidFlag::WUNTRACED)) {
                Ok(WaitStatus::Exited(pid, code)) if pid == self.group => code as u8,
                Ok(WaitStatus::Signaled(pid, signal, _)) if pid == self.group => Outcome::code_of_signal(signal),
                Ok(WaitStatus::Stopped(pid, signal)) if pid == self.group && !self.has_suspended => {
                    self.reports.send(&Report::Suspended(signal as i32));
                    continue;
                }
                // A real-time signal has ended a child. nix tells neither the child nor the signal then.
                Err(Errno::EINVAL) if kill(self.group, None).is_err() => u8::MAX,
                Err(Errno::EINVAL) => continue,
                Ok(WaitStatus::StillAlive) | Err(_) => return,
                Ok(_) => continue,
            };
            self.code.get_or_insert(code);
            self.schedule.end();
        }
    }

    fn has_group_ended(&self) -> bool {
        killpg(self.group, None) == Err(Errno::ESRCH)
            || self.schedule.killed_at().is_some_and(|at| now() >= at + KILL_TIMEOUT)
    }
}

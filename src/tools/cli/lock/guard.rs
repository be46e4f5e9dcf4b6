//! The guard: starts the command in a new process group, and ends its processes before the lease can end. It needs
//! nothing from the wrapper for that, and waits for no server and no output.

use super::descendants::{Descendants, POLL_INTERVAL, Processes};
use super::link::{self, Order, Receiver, Report, Sender};
use super::schedule::Schedule;
use super::witness;
use crate::base::limits::CLI_KILL_TIMEOUT;
use crate::tools::cli::arguments::Job;
use crate::tools::cli::outcome::{Exit, Outcome};
use crate::tools::cli::signals::{self, INTERRUPTS};
use crate::tools::cli::system::{now, sleep_until};
use nix::errno::Errno;
use nix::sys::signal::{SigSet, Signal, kill, killpg};
use nix::sys::wait::{WaitPidFlag, WaitStatus, waitpid};
use nix::unistd::Pid;
use std::io;
use std::os::unix::process::CommandExt;
use tokio::signal::unix::{self, SignalKind};

pub(in crate::tools::cli) async fn run(job: Job) -> Result<Outcome, Outcome> {
    // A service manager sends its SIGTERM to all processes of the service.
    signals::block(&[Signal::SIGTTIN, Signal::SIGTTOU, witness::DISMISSAL]);
    let mut descendants = Descendants::adopt();
    let unlinked = |_| Exit::Usage.because("only `holdfast lock` can start the guard");
    let (reports, mut orders, stdin) = link::accept().map_err(unlinked)?;
    let Some(Order::Start { deadline, kill_after }) = orders.next().await else { return Ok(Outcome::default()) };
    let schedule = Schedule::new(deadline.into(), kill_after.into());
    if now() >= schedule.due_at() {
        reports.send(&Report::Ended { code: None, has_survivors: false });
        return Ok(Outcome::default());
    }
    let cannot_start = |error: io::Error| {
        reports.send(&Report::Ended { code: Some(Exit::CannotStart as u8), has_survivors: false });
        Exit::CannotStart.because(format_args!("cannot start the command: {error}"))
    };
    let children = unix::signal(SignalKind::child()).map_err(cannot_start)?;
    let command = job.process("lock-exec").stdin(stdin).process_group(0).spawn().map_err(cannot_start)?;
    let group = Pid::from_raw(command.id().cast_signed());
    let witness = witness::start(group);
    reports.send(&Report::Started { group: group.as_raw() });
    descendants.group = Some(group);
    let guard = Guard {
        group,
        witness,
        descendants,
        schedule,
        reports,
        code: None,
        has_suspended: false,
        passed_on: SigSet::empty(),
        terminated: Processes::default(),
        outcome: Outcome::default(),
    };
    Ok(guard.watch(orders, children).await)
}

struct Guard {
    /// The process id of the command, which is also the id of its group.
    group: Pid,
    /// `None` once it has ended.
    witness: Option<Pid>,
    descendants: Descendants,
    schedule: Schedule,
    reports: Sender<Report>,
    /// The exit code of the command, once it has ended.
    code: Option<u8>,
    /// The wrapper has ordered SIGTSTP, and no SIGCONT since.
    has_suspended: bool,
    /// The signals that the wrapper has ordered.
    passed_on: SigSet,
    /// The processes that got SIGTERM on its order.
    terminated: Processes,
    /// The messages for the user. They wait for the end, because a write may block.
    outcome: Outcome,
}

impl Guard {
    /// Returns when the processes that must end have ended, or have survived SIGKILL.
    async fn watch(mut self, mut orders: Receiver<Order>, mut children: unix::Signal) -> Outcome {
        let mut has_wrapper = true;
        loop {
            self.reap();
            if self.schedule.advance(now()) == Some(Signal::SIGTERM) {
                self.terminate();
            }
            let (mut wake_at, killed_at) = (self.schedule.due_at(), self.schedule.killed_at());
            if self.code.is_some() || killed_at.is_some() {
                // One search can miss a process whose parent ends meanwhile.
                let Some(rest) = self.remaining().or_else(|| self.remaining()) else { return self.finish(None) };
                if let Some(killed_at) = killed_at {
                    // In each round, because a process may have started another one since the search.
                    rest.signal(Some(self.group), Signal::SIGKILL);
                    if now() >= killed_at + CLI_KILL_TIMEOUT {
                        return self.finish(Some(&rest));
                    }
                }
                wake_at = wake_at.min(now() + POLL_INTERVAL);
            }
            tokio::select! {
                biased;
                order = orders.next(), if has_wrapper => match order {
                    Some(order) => self.obey(&order),
                    None => {
                        has_wrapper = false;
                        self.schedule.abandon();
                    }
                },
                _ = children.recv() => {}
                () = sleep_until(wake_at) => {}
            }
        }
    }

    fn finish(mut self, survivors: Option<&Processes>) -> Outcome {
        let daemons = (survivors.is_none() && self.reap()).then(|| self.descendants.find());
        if let Some(daemons) = daemons.filter(|daemons| !daemons.is_empty()) {
            self.outcome = self.outcome.with_message(format_args!("left running without the lock: {daemons}"));
        }
        let code = self.code.filter(|_| !self.schedule.is_lost());
        self.reports.send(&Report::Ended { code, has_survivors: survivors.is_some() });
        survivors.map(Processes::describe_survivors).into_iter().fold(self.outcome, Outcome::with_message)
    }

    fn obey(&mut self, order: &Order) {
        match *order {
            Order::Start { deadline, .. } | Order::Extend { deadline } => self.schedule.extend(deadline.into()),
            Order::Stop => self.schedule.lose(),
            Order::Signal(number) => Signal::try_from(number).into_iter().for_each(|signal| self.pass_on(signal)),
        }
    }

    fn pass_on(&mut self, signal: Signal) {
        if matches!(signal, Signal::SIGTSTP | Signal::SIGCONT) {
            self.has_suspended = signal == Signal::SIGTSTP;
        }
        if INTERRUPTS.contains(&signal) {
            self.schedule.interrupt();
            // Before the signal makes orphans.
            let found = self.descendants.find();
            if signal == Signal::SIGTERM {
                self.terminated = found.in_group(self.group);
            }
        }
        self.passed_on.add(signal);
        // Fails if the group has ended.
        let _ = killpg(self.group, signal);
    }

    /// Sends SIGTERM to the processes that must end.
    fn terminate(&mut self) {
        let Some(rest) = self.remaining() else { return };
        if self.schedule.is_lost() || self.terminated.is_empty() {
            rest.signal(Some(self.group), Signal::SIGTERM);
        } else {
            // Many programs skip their cleanup after a second signal.
            rest.clone().without(&self.terminated).signal(None, Signal::SIGTERM);
        }
        // A suspended process handles SIGTERM only when it continues.
        rest.signal(Some(self.group), Signal::SIGCONT);
        if self.schedule.is_normal() {
            self.outcome =
                Outcome::default().with_message(format_args!("killed what the command left running: {rest}"));
        }
    }

    /// The processes that must still end; `None` if all have. It is empty if the system does not list them.
    fn remaining(&mut self) -> Option<Processes> {
        let has_children = self.reap();
        if !has_children && self.descendants.adopts_orphans {
            return None;
        }
        let all = self.descendants.find();
        let has_unlisted = has_children && all.is_empty();
        let rest = if self.schedule.is_normal() { all.without_daemons() } else { all };
        (!rest.is_empty() || has_unlisted || self.witness.is_some()).then_some(rest)
    }

    /// Collects the status of each child that has changed: the command, the witness, and adopted orphans. Returns
    /// whether a child is left.
    fn reap(&mut self) -> bool {
        loop {
            match waitpid(None, Some(WaitPidFlag::WNOHANG | WaitPidFlag::WUNTRACED)) {
                Ok(WaitStatus::Exited(pid, code)) if pid == self.group => self.note_exit(code as u8),
                Ok(WaitStatus::Signaled(pid, signal, _)) if pid == self.group => {
                    self.schedule.interrupt();
                    self.note_exit(Outcome::code_of_signal(signal));
                }
                Ok(WaitStatus::Stopped(pid, signal)) if pid == self.group && !self.has_suspended => {
                    self.reports.send(&Report::Suspended(signal as i32));
                }
                Ok(WaitStatus::Exited(pid, number)) if Some(pid) == self.witness => {
                    self.witness = None;
                    if Signal::try_from(number).is_ok_and(|signal| !self.passed_on.contains(signal)) {
                        self.schedule.interrupt();
                        self.reports.send(&Report::Interrupted(number));
                    }
                }
                Ok(WaitStatus::Signaled(pid, ..)) if Some(pid) == self.witness => self.witness = None,
                // A real-time signal has ended a child. nix tells neither the child nor the signal then.
                Err(Errno::EINVAL) if kill(self.group, None) == Err(Errno::ESRCH) => {
                    self.schedule.interrupt();
                    self.note_exit(u8::MAX);
                }
                Ok(WaitStatus::StillAlive) => return true,
                Ok(_) | Err(Errno::EINVAL) => {}
                Err(_) => return false,
            }
        }
    }

    fn note_exit(&mut self, code: u8) {
        self.code.get_or_insert(code);
        self.schedule.end(now());
        self.witness.into_iter().for_each(witness::dismiss);
    }
}

//! The wrapper while the command runs: it passes deadlines and signals to the guard, and lends the terminal.
//!
//! To a shell, the wrapper and the command look like one job. If one of them is suspended, so is the other. No renewal
//! is sent then, so the guard ends a job that stays suspended.

use super::descendants::Descendants;
use super::hold::{Grant, Hold, REMOVED};
use super::link::{self, Order, Receiver, Report, Sender};
use super::nesting;
use super::terminal::{self, Terminal};
use crate::tools::cli::arguments::Job;
use crate::tools::cli::outcome::{Exit, Outcome};
use crate::tools::cli::signals::{self, Signals};
use nix::sys::signal::{Signal, killpg};
use nix::unistd::{Pid, getpgrp};
use std::ffi::OsString;
use std::io;
use std::os::unix::process::CommandExt;
use std::process::Child;

/// How the command has ended.
pub(super) enum Ending {
    /// In time, with this exit code.
    Exited(u8),
    /// After the lock was lost, for this reason.
    Lost(String),
    GuardEnded,
}

/// A signal that concerns the caller of the wrapper, too.
#[derive(Clone, Copy)]
pub(super) enum Interrupt {
    /// The terminal has sent it to the group of the command, instead of that of the caller.
    Diverted(Signal),
    /// The wrapper has got SIGINT while its group had the terminal.
    Typed,
    /// The wrapper has got SIGINT from a process.
    Sent,
}

pub(super) struct Ended {
    pub(super) ending: Ending,
    /// A process that had to end still runs. The guard has named it.
    pub(super) has_survivors: bool,
    pub(super) interrupt: Option<Interrupt>,
    /// Finds the processes that the guard has left.
    pub(super) descendants: Descendants,
}

pub(super) struct Supervisor {
    descendants: Descendants,
    guard: Child,
    orders: Sender<Order>,
    reports: Receiver<Report>,
    control: JobControl,
}

impl Supervisor {
    /// Starts the guard, which starts the command.
    pub(super) fn start(command: Vec<OsString>, hold: &Hold, grant: &Grant) -> Result<Self, Outcome> {
        let cannot_start = |error: io::Error| Exit::CannotStart.because(format_args!("cannot start: {error}"));
        let control =
            JobControl { terminal: Terminal::open(), group: None, wants_terminal: terminal::is_interactive() };
        let foreground = control.wants_terminal && control.terminal.as_ref().is_some_and(Terminal::is_ours);
        let (orders, reports, socket) = link::create().map_err(cannot_start)?;
        orders.send(&Order::Start { deadline: hold.deadline().into(), kill_after: hold.kill_after.into() });
        let mut guard = Job { foreground, command }.process("lock-guard");
        nesting::set_variables(&mut guard, &hold.claim.owner, &hold.claim.keys, &grant.tokens);
        let descendants = Descendants::adopt();
        let guard = guard.stdin(socket).process_group(0).spawn().map_err(cannot_start)?;
        Ok(Self { descendants, guard, orders, reports, control })
    }

    /// Keeps the lock until the command and its other processes have ended.
    pub(super) async fn supervise(self, hold: &mut Hold, grant: &Grant, signals: &mut Signals) -> Ended {
        let Self { mut descendants, mut guard, orders, mut reports, mut control } = self;
        let (mut is_removed, mut interrupt) = (false, None);
        let last_report = {
            let renewals = hold.keep(grant, |deadline| orders.send(&Order::Extend { deadline: deadline.into() }));
            let mut renewals = std::pin::pin!(renewals);
            loop {
                tokio::select! {
                    biased;
                    report = reports.next() => match report {
                        Some(Report::Started { group }) => control.group = Some(Pid::from_raw(group)),
                        Some(Report::Suspended(signal)) => control.follow_suspension(signal, &orders),
                        Some(Report::Interrupted(signal)) => {
                            interrupt = Signal::try_from(signal).ok().map(Interrupt::Diverted);
                        }
                        last => break last,
                    },
                    signal = signals.next() => {
                        if signal == Signal::SIGINT {
                            let is_typed = control.terminal.as_ref().is_some_and(|it| it.may_signal_us(control.group));
                            interrupt.get_or_insert(if is_typed { Interrupt::Typed } else { Interrupt::Sent });
                        }
                        control.pass_on(signal, &orders);
                    }
                    () = &mut renewals, if !is_removed => {
                        is_removed = true;
                        orders.send(&Order::Stop);
                    }
                }
            }
        };
        let ending = match last_report {
            Some(Report::Ended { code: Some(code), .. }) => Ending::Exited(code),
            Some(_) if is_removed => Ending::Lost(REMOVED.to_owned()),
            Some(_) => Ending::Lost(hold.why_overdue()),
            None => Ending::GuardEnded,
        };
        descendants.group = control.group;
        control.take_terminal_back();
        // Fails if this process ignores SIGCHLD. The system has removed the guard then.
        let _ = guard.wait();
        let has_survivors = matches!(last_report, Some(Report::Ended { has_survivors: true, .. }));
        Ended { ending, has_survivors, interrupt, descendants }
    }
}

struct JobControl {
    terminal: Option<Terminal>,
    /// The process group of the command, once it has started.
    group: Option<Pid>,
    /// The command gets the terminal whenever the job is in the foreground.
    wants_terminal: bool,
}

impl JobControl {
    fn pass_on(&self, signal: Signal, orders: &Sender<Order>) {
        if signal == Signal::SIGCONT {
            return self.resume(orders);
        }
        orders.send(&Order::Signal(signal as i32));
        if signal == Signal::SIGTSTP {
            self.take_terminal_back();
            signals::suspend();
            // No SIGCONT comes if the system has refused to suspend this process.
            if self.terminal.as_ref().is_some_and(Terminal::is_ours) {
                self.resume(orders);
            }
        }
    }

    fn resume(&self, orders: &Sender<Order>) {
        if let (Some(terminal), Some(group)) = (&self.terminal, self.group)
            && self.wants_terminal
            && terminal.is_ours()
        {
            terminal.give_to(group);
        }
        orders.send(&Order::Signal(Signal::SIGCONT as i32));
    }

    /// The command was suspended by `signal`: it needs the terminal, or the user has pressed Ctrl-Z.
    fn follow_suspension(&mut self, signal: i32, orders: &Sender<Order>) {
        let (Some(terminal), Some(group)) = (&self.terminal, self.group) else { return };
        let needs_terminal = matches!(Signal::try_from(signal), Ok(Signal::SIGTTIN | Signal::SIGTTOU));
        self.wants_terminal |= needs_terminal;
        let has_terminal = terminal.belongs_to(group);
        if needs_terminal && (has_terminal || terminal.is_ours()) {
            self.resume(orders);
        } else if needs_terminal || has_terminal {
            self.take_terminal_back();
            // The terminal would have suspended the whole job. This process gets the signal too, in `pass_on`.
            killpg(getpgrp(), Signal::SIGTSTP).expect("a process may signal itself");
        }
    }

    fn take_terminal_back(&self) {
        if let (Some(terminal), Some(group)) = (&self.terminal, self.group)
            && terminal.belongs_to(group)
        {
            terminal.give_to(getpgrp());
        }
    }
}

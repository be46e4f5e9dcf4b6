//! `holdfast lock`: runs a command while it holds a lock. **Invariant:** the command has ended before the lease can.
//!
//! Three processes take part, each in its own process group:
//!
//! 1. The *wrapper* is the process that the user has started. It takes, renews and releases the lock (`hold`), passes
//!    on `signals`, and lends the `terminal` (`supervisor`).
//! 2. The `guard` is its child. It gets deadlines over a `link`, and ends the command and its `descendants` when a
//!    deadline passes or the link closes (`schedule`). So the invariant also holds if the wrapper is killed or stopped.
//! 3. The *command* is the child of the guard. It begins as this program, too (`exec`). In a terminal, a `witness`
//!    joins its group.
//!
//! The lock has a lease and no session, because the connection of a killed wrapper closes before the command has ended.

mod descendants;
pub(super) mod exec;
pub(super) mod guard;
mod hold;
mod link;
mod nesting;
mod notice;
mod schedule;
mod supervisor;
mod terminal;
pub(super) mod witness;

use super::arguments::LockArguments;
use super::console;
use super::outcome::{Exit, Outcome};
use super::signals::{self, Signals};
use super::system::{Uptime, now};
use crate::base::limits::CLI_SERVER_TIMEOUT;
use hold::{Grant, Hold, Release};
use nix::sys::signal::{Signal, killpg};
use nix::unistd::getpgrp;
use std::time::Duration;
use supervisor::{Ended, Ending, Interrupt, Supervisor};

/// The time for a release that only spares others a wait: the lock is lost, or was not taken.
const BRIEFLY: Duration = Duration::from_secs(1);

pub(super) async fn run(arguments: LockArguments) -> Result<Outcome, Outcome> {
    let mut signals = Signals::listen();
    let mut hold = Hold::new(&arguments)?;
    let wait = if arguments.nonblock { Some(Duration::ZERO) } else { arguments.wait };
    let mut interrupt = None;
    let taken = tokio::select! {
        biased;
        signal = signals.next_ending() => {
            interrupt = (signal == Signal::SIGINT).then_some(Interrupt::Sent);
            Err(Outcome::silent(Outcome::code_of_signal(signal)))
        }
        taken = hold.take(wait) => taken?.ok_or(Outcome::silent(arguments.conflict_exit_code)),
    };
    let started = taken.and_then(|grant| Ok((Supervisor::start(arguments.command, &hold, &grant)?, grant)));
    let (supervisor, grant) = match started {
        Ok(started) => started,
        Err(outcome) => {
            hold.release(None, BRIEFLY).await;
            return Ok(stop_caller(interrupt, outcome));
        }
    };
    let keep_until = arguments.hold_at_least.map(|time| now() + time);
    let mut ended = supervisor.supervise(&mut hold, &grant, &mut signals).await;
    let outcome = finish(&mut ended, &mut hold, &grant, keep_until).await;
    // Ctrl-C may also come during the release.
    let interrupt = ended.interrupt.or(signals.has_received(Signal::SIGINT).then_some(Interrupt::Typed));
    Ok(stop_caller(interrupt, outcome))
}

/// A shell stops its script or loop only if it gets SIGINT itself, and its child dies of that signal. So after Ctrl-C
/// this function does not return, and the shell reports 130.
fn stop_caller(interrupt: Option<Interrupt>, mut outcome: Outcome) -> Outcome {
    let Some(interrupt) = interrupt else { return outcome };
    console::write(&std::mem::take(&mut outcome.errors));
    let dies = match interrupt {
        Interrupt::Diverted(signal) => killpg(getpgrp(), signal).is_ok() && signal == Signal::SIGINT,
        Interrupt::Typed => true,
        Interrupt::Sent => outcome.code == Outcome::code_of_signal(Signal::SIGINT),
    };
    if dies {
        signals::take_default_action(Signal::SIGINT);
    }
    outcome
}

async fn finish(ended: &mut Ended, hold: &mut Hold, grant: &Grant, keep_until: Option<Uptime>) -> Outcome {
    let lost = |why: &str| Exit::Lost.because(format_args!("the lock was lost (token {}): {why}", grant.tokens[0]));
    let outcome = match ended.ending {
        Ending::Exited(code) if ended.has_survivors => {
            if keep_until.is_some_and(|end| end > now() + hold.ttl) {
                hold.release(keep_until, CLI_SERVER_TIMEOUT).await;
            }
            return Outcome::silent(code);
        }
        Ending::Exited(code) => match hold.release(keep_until, CLI_SERVER_TIMEOUT).await {
            Release::Done => return Outcome::silent(code),
            Release::WasLost => lost(hold::REMOVED),
            Release::Failed(why) => {
                let warning = format!("warning: the lock stays until its lease ends: {why}");
                return Outcome::silent(code).with_message(warning);
            }
        },
        Ending::Lost(ref why) => {
            if !ended.has_survivors {
                hold.release(None, BRIEFLY).await;
            }
            return lost(why);
        }
        // No process has seen the command end, so the lease must run out.
        Ending::GuardEnded => Exit::Lost.because("the guard process has ended, so the command was killed"),
    };
    // The guard has not learned of this loss.
    let survivors = ended.descendants.kill().await;
    if survivors.is_empty() { outcome } else { outcome.with_message(survivors.describe_survivors()) }
}

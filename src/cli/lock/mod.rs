//! `holdfast lock`: runs a command while it holds a lock. **Invariant:** the command has ended before the lease can.
//!
//! Three processes take part, each in its own process group:
//!
//! 1. The *wrapper* is the process that the user has started. It takes, renews and releases the lock (`hold`), passes
//!    on `signals`, and lends the `terminal` (`supervisor`).
//! 2. The `guard` is its child. It gets deadlines over a `link`, and ends the group of the command when a deadline
//!    passes or the link closes (`schedule`). So the invariant also holds if the wrapper is killed or stopped.
//! 3. The *command* is the child of the guard. It begins as this program, too (`exec`).
//!
//! The lock has a lease and no session, because the connection of a killed wrapper closes before the command has ended.

pub(super) mod exec;
pub(super) mod guard;
mod hold;
mod link;
mod schedule;
mod signals;
mod supervisor;
mod terminal;

use super::arguments::LockArguments;
use super::outcome::{Exit, Outcome};
use super::system::{Uptime, now};
use crate::limits::CLI_SERVER_TIMEOUT;
use hold::{Grant, Hold, Release};
use nix::sys::signal::Signal;
use signals::Signals;
use std::time::Duration;
use supervisor::{Ending, Supervisor};

/// The time for a release that only spares others a wait: the lock is lost, or was not taken.
const BRIEFLY: Duration = Duration::from_secs(1);

pub(super) async fn run(arguments: LockArguments) -> Result<Outcome, Outcome> {
    let mut signals = Signals::listen();
    let mut hold = Hold::new(&arguments)?;
    let wait = if arguments.nonblock { Some(Duration::ZERO) } else { arguments.wait };
    let taken = tokio::select! {
        biased;
        signal = ending_signal(&mut signals) => Err(Outcome::silent(Outcome::code_of_signal(signal))),
        taken = hold.take(wait) => taken?.ok_or(Outcome::silent(arguments.conflict_exit_code)),
    };
    let started = taken.and_then(|grant| Ok((Supervisor::start(arguments.command, &hold, &grant)?, grant)));
    let (supervisor, grant) = match started {
        Ok(started) => started,
        Err(outcome) => {
            hold.release(None, BRIEFLY).await;
            return Ok(outcome);
        }
    };
    let keep_until = arguments.hold_at_least.map(|time| now() + time);
    let ending = supervisor.supervise(&mut hold, &grant, &mut signals).await;
    Ok(finish(ending, &mut hold, &grant, keep_until).await)
}

/// Waits for a signal that would end a process without handlers.
async fn ending_signal(signals: &mut Signals) -> Signal {
    loop {
        match signals.next().await {
            Signal::SIGTSTP => signals::suspend(),
            Signal::SIGCONT => {}
            signal => return signal,
        }
    }
}

async fn finish(ending: Ending, hold: &mut Hold, grant: &Grant, keep_until: Option<Uptime>) -> Outcome {
    let lost = |why: &str| Exit::Lost.because(format_args!("the lock was lost (token {}): {why}", grant.tokens[0]));
    match ending {
        Ending::Exited(code) => match hold.release(keep_until, CLI_SERVER_TIMEOUT).await {
            Release::Done => Outcome::silent(code),
            Release::WasLost => lost(hold::REMOVED),
            Release::Failed(why) => {
                Outcome::silent(code).with_message(format_args!("warning: the lock stays until its lease ends: {why}"))
            }
        },
        Ending::Lost(why) => {
            hold.release(None, BRIEFLY).await;
            lost(&why)
        }
        // No process has seen the command end, so the lease must run out.
        Ending::GuardEnded => Exit::Lost.because("the guard process has ended, so the command was killed"),
    }
}

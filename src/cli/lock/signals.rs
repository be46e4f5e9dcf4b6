//! The signals of the wrapper. It blocks them and waits for them, instead of handling them: safe Rust cannot remove a
//! handler, but the wrapper must be able to let SIGTSTP suspend it, and the command must inherit what is ignored.

use crate::platform::process::receives_ignored;
use nix::sys::signal::Signal::{self, SIGCONT, SIGHUP, SIGINT, SIGQUIT, SIGTERM, SIGTSTP, SIGUSR1, SIGUSR2};
use nix::sys::signal::{SigSet, raise};
use tokio::sync::mpsc::{UnboundedReceiver, unbounded_channel};

/// The signals that the command gets if the wrapper gets them.
const PASSED_ON: [Signal; 8] = [SIGTERM, SIGINT, SIGHUP, SIGQUIT, SIGUSR1, SIGUSR2, SIGTSTP, SIGCONT];

const VALID: &str = "the signals are valid";

/// Blocks the signals that are passed on, in this thread and in those that it starts.
pub(super) fn block() {
    SigSet::from_iter(PASSED_ON).thread_block().expect(VALID);
}

pub(super) fn unblock() {
    SigSet::all().thread_unblock().expect(VALID);
}

/// Suspends this process as SIGTSTP does. Returns when it continues, or at once if no shell could continue it.
pub(super) fn suspend() {
    let stop = SigSet::from(SIGTSTP);
    raise(SIGTSTP).and_then(|()| stop.thread_unblock()).and_then(|()| stop.thread_block()).expect(VALID);
}

pub(super) struct Signals(UnboundedReceiver<Signal>);

impl Signals {
    /// Receives the signals that are passed on, unless the process ignores them. No other thread may exist yet.
    pub(super) fn listen() -> Self {
        block();
        let awaited: SigSet = PASSED_ON.into_iter().filter(|signal| !receives_ignored(*signal)).collect();
        let (sender, receiver) = unbounded_channel();
        std::thread::spawn(move || while awaited.wait().is_ok_and(|signal| sender.send(signal).is_ok()) {});
        Self(receiver)
    }

    /// The future may be dropped.
    pub(super) async fn next(&mut self) -> Signal {
        self.0.recv().await.expect("the thread runs as long as the receiver exists")
    }
}

//! The controlling terminal. Only its foreground process group can read it, and gets the signals of its keys.

use nix::sys::signal::{SigSet, SigmaskHow, Signal};
use nix::sys::stat::{SFlag, fstat};
use nix::unistd::{Pid, getpgrp, tcgetpgrp, tcsetpgrp};
use std::fs::File;
use std::io::{IsTerminal, stderr, stdin, stdout};
use std::os::fd::{AsFd, BorrowedFd};

pub(super) struct Terminal(File);

impl Terminal {
    /// `None` if this process has no terminal, as under cron.
    pub(super) fn open() -> Option<Self> {
        File::open("/dev/tty").ok().map(Self)
    }

    pub(super) fn belongs_to(&self, group: Pid) -> bool {
        tcgetpgrp(&self.0) == Ok(group)
    }

    pub(super) fn is_ours(&self) -> bool {
        self.belongs_to(getpgrp())
    }

    /// Whether a signal may come from a key. A `command` that gets the terminal only when it reads may have got it
    /// just after the key.
    pub(super) fn may_signal_us(&self, command: Option<Pid>) -> bool {
        self.is_ours() || !is_interactive() && command.is_some_and(|group| self.belongs_to(group))
    }

    pub(super) fn give_to(&self, group: Pid) {
        // Unless SIGTTOU is blocked, the call suspends a process in the background.
        let Ok(mask) = SigSet::from(Signal::SIGTTOU).thread_swap_mask(SigmaskHow::SIG_BLOCK) else { return };
        // Fails if the terminal has hung up, or the group has ended.
        let _ = tcsetpgrp(&self.0, group);
        let _ = mask.thread_set_mask();
    }
}

/// Whether the command should have the terminal from its start. Otherwise it gets the terminal when it needs it,
/// because another process of our group may be using it: a pager in the same pipeline, or a script that has started the
/// wrapper in the background.
pub(super) fn is_interactive() -> bool {
    let is_pipe = |stream: BorrowedFd<'_>| {
        fstat(stream).is_ok_and(|file| SFlag::from_bits_truncate(file.st_mode) & SFlag::S_IFMT == SFlag::S_IFIFO)
    };
    stdin().is_terminal() && !is_pipe(stdout().as_fd()) && !is_pipe(stderr().as_fd())
}

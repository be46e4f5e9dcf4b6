//! Finds and signals the processes of the command, whatever their process group or session.
//!
//! On Linux this process adopts orphans, so each of them stays its descendant. On macOS an orphan is found only if it
//! is in the group of the command, or if an earlier search has found it.

use crate::base::limits::CLI_KILL_TIMEOUT;
use crate::base::platform::Process;
use crate::base::platform::process::{adopt_orphans, list_processes};
use crate::tools::cli::entry::printable;
use crate::tools::cli::system::now;
use nix::errno::Errno;
use nix::sys::signal::{Signal, kill, killpg};
use nix::sys::wait::{WaitPidFlag, WaitStatus, waitpid};
use nix::unistd::{Pid, getpid, getsid};
use std::collections::HashSet;
use std::fmt;
use std::time::Duration;

/// The pause between two searches. No signal reports the end of a process that is not a child.
pub(super) const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// Some processes. It prints as their names and ids.
#[derive(Default, Clone)]
pub(super) struct Processes(Vec<Process>);

impl Processes {
    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    fn contains(&self, process: &Process) -> bool {
        self.0.iter().any(|known| known.id == process.id && known.start == process.start)
    }

    fn filter(mut self, keeps: impl Fn(&Process) -> bool) -> Self {
        self.0.retain(keeps);
        self
    }

    pub(super) fn without(self, others: &Self) -> Self {
        self.filter(|process| !others.contains(process))
    }

    /// A daemon has left the session of this process.
    pub(super) fn without_daemons(self) -> Self {
        let own = getsid(None);
        self.filter(|process| getsid(Some(process.id)).ok().is_none_or(|session| Ok(session) == own))
    }

    pub(super) fn in_group(self, group: Pid) -> Self {
        self.filter(|process| process.group == group)
    }

    /// Sends the signal once to each process, and to each member of `group`, including those that are just starting.
    pub(super) fn signal(&self, group: Option<Pid>, signal: Signal) {
        // The calls fail for a process that has ended, or that belongs to another user. The next search tells which.
        let _ = group.map(|group| killpg(group, signal));
        for process in self.0.iter().filter(|process| Some(process.group) != group) {
            let _ = kill(process.id, signal);
        }
    }

    /// The message for processes that SIGKILL has not ended.
    pub(super) fn describe_survivors(&self) -> String {
        format!("cannot stop {self}, so the lock is not released. Another owner can get it when its lease ends")
    }
}

impl fmt::Display for Processes {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        const NAMES_MAX: usize = 10;
        let names = self.0.iter().take(NAMES_MAX).map(|it| format!("{} ({})", printable(&it.name), it.id));
        let names = names.collect::<Vec<_>>().join(", ");
        match self.0.len() {
            0 => out.write_str("a process that the system does not list"),
            1..=NAMES_MAX => out.write_str(&names),
            count => write!(out, "{names} and {} more", count - NAMES_MAX),
        }
    }
}

#[derive(Default)]
pub(super) struct Descendants {
    /// The process group of the command, once it has started.
    pub(super) group: Option<Pid>,
    /// If so, this process has no descendant once it has no child.
    pub(super) adopts_orphans: bool,
    /// The result of the last search.
    known: Processes,
    /// Those that are older than the command, such as the `tee` of `holdfast lock .. > >(tee log)`.
    foreign: Processes,
}

impl Descendants {
    /// Call it before the command starts.
    pub(super) fn adopt() -> Self {
        let foreign = if reap_children() { Self::default().find() } else { Processes::default() };
        Self { adopts_orphans: adopt_orphans(), foreign, ..Self::default() }
    }

    /// Those that run. It reads the list of all processes.
    pub(super) fn find(&mut self) -> Processes {
        let mut others = Processes(list_processes()).without(&self.foreign).0;
        let (mut found, mut parents) = (Vec::new(), HashSet::from([getpid()]));
        while !parents.is_empty() {
            let belongs = |it: &mut Process| {
                parents.contains(&it.parent) || Some(it.group) == self.group || self.known.contains(it)
            };
            let generation: Vec<_> = others.extract_if(.., belongs).collect();
            parents = generation.iter().map(|process| process.id).collect();
            found.extend(generation);
        }
        self.known = Processes(found).filter(|process| !process.is_zombie);
        self.known.clone()
    }

    /// Kills all, and returns those that survive. For the wrapper, after the guard has ended.
    pub(super) async fn kill(&mut self) -> Processes {
        let give_up_at = now() + CLI_KILL_TIMEOUT;
        loop {
            let found = self.find();
            found.signal(self.group, Signal::SIGKILL);
            if found.is_empty() || now() >= give_up_at {
                reap_children();
                return found;
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }
}

/// Removes the children that have ended. Returns whether one still runs.
fn reap_children() -> bool {
    loop {
        match waitpid(None, Some(WaitPidFlag::WNOHANG)) {
            Ok(WaitStatus::StillAlive) => return true,
            Err(Errno::ECHILD) => return false,
            _ => {}
        }
    }
}

//! The request that a user wants to run: its command, and its keys and channels, which are found on demand.

use crate::database::command::{Access, Flags, Group, Spec, keys_with_access};
use crate::protocol::request::Argv;
use std::cell::OnceCell;
use std::ops::Range;

/// A request to check. It can have too few arguments, because `redis.acl_check_cmd` accepts any number.
pub(crate) struct AclRequest<'a> {
    /// The number of the command in the catalog.
    pub(super) command: usize,
    spec: &'a Spec,
    pub(super) argv: Argv<'a>,
    /// The keys, found once for all selectors.
    keys: OnceCell<Vec<(usize, Access)>>,
}

impl<'a> AclRequest<'a> {
    /// `argv` is a request for the command with `spec`, which has the number `command` in the catalog.
    pub(crate) fn new(command: usize, spec: &'a Spec, argv: Argv<'a>) -> Self {
        Self { command, spec, argv, keys: OnceCell::new() }
    }

    /// Whether the command is allowed without any right: AUTH, HELLO, QUIT, RESET.
    pub(super) fn needs_no_right(&self) -> bool {
        self.spec.flags.contains(Flags::NO_AUTH)
    }

    /// The positions of keys and how the command uses them; empty if they cannot be determined.
    pub(super) fn keys(&self) -> &[(usize, Access)] {
        self.keys.get_or_init(|| keys_with_access(self.spec, self.argv))
    }

    /// The positions of channels or, for PSUBSCRIBE, of patterns. Unsubscribing requires no right.
    pub(super) fn channels(&self) -> Range<usize> {
        match (self.spec.group, self.spec.name) {
            (Group::PubSub, "publish" | "spublish") => 1..self.argv.len().min(2),
            (Group::PubSub, "subscribe" | "psubscribe" | "ssubscribe") => 1..self.argv.len(),
            (Group::Generic, "lock" | "mlock") => self.queue_channel().map_or(0..0, |at| at..at + 1),
            _ => 0..0,
        }
    }

    /// The position of the channel in `key owner .. QUEUE ms channel`. Only options and numbers lie between the owner
    /// and QUEUE.
    fn queue_channel(&self) -> Option<usize> {
        let first_option = self.keys().last()?.0 + 2;
        (first_option + 2..self.argv.len()).find(|at| self.argv[at - 2].eq_ignore_ascii_case(b"queue"))
    }

    pub(super) fn names_patterns(&self) -> bool {
        self.spec.name == "psubscribe"
    }
}

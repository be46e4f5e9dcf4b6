//! [`OpenRequest`]: what a session keeps of a request until its reply has shown whether it has succeeded.

use super::blocked::Blocked;
use super::command_of;
use super::state::State;
use super::subscriptions::Confirmations;
use crate::protocol::request::{Argv, Owned};
use crate::tools::cli::migrate::samples::SampleId;
use crate::tools::cli::migrate::traffic::Traffic;

pub(super) struct OpenRequest {
    pub(super) kind: Kind,
    /// The whole request if it follows MULTI, because the target must queue it again.
    pub(super) queued: Option<Vec<u8>>,
    /// Set if the [`Traffic`] has kept the request as a sample, which it must drop if the source refuses it.
    pub(super) sample: Option<SampleId>,
    /// The whole request if it follows a login without a reply. The [`Traffic`] notes each request with its user, so it
    /// learns of this one only when all earlier replies have arrived.
    pub(super) awaiting_user: Option<Owned>,
}

impl OpenRequest {
    /// For a request that the proxy has made itself.
    pub(super) fn own(kind: Kind) -> Self {
        Self { kind, queued: None, sample: None, awaiting_user: None }
    }
}

/// Decides what the session does with the reply.
pub(super) enum Kind {
    /// The client gets the reply, and nothing else happens.
    Ordinary,
    /// A PING of the proxy, whose reply the client must not get.
    OwnPing,
    /// A command such as SELECT or AUTH, with its name. If it succeeds, it has changed the [`State`].
    StateChange(&'static str, Owned),
    /// SUBSCRIBE or one of its relatives.
    Subscription(Confirmations),
    /// A command such as BLPOP, whose reply may take for ever.
    Blocking(Box<Blocked>),
    /// INFO or ROLE, whose reply may have the addresses of other servers.
    Topology,
    /// EVAL or SCRIPT LOAD with this code, which the proxy has yet to keep for the target.
    NewScript(Vec<u8>),
    /// EVALSHA with this SHA-1, whose code the proxy has not seen.
    UnseenScript(Vec<u8>),
    /// A command that holdfast lacks, in upper case. If the source has it, it prevents the switch.
    MissingCommand(Vec<u8>),
}

impl Kind {
    /// `command` is the name of the command, or empty if holdfast lacks it.
    pub(super) fn of(command: &'static str, argv: Argv<'_>, is_after_multi: bool, traffic: &Traffic) -> Self {
        match (command, argv) {
            ("", _) => {
                // The second word is a subcommand only if the first one is known. Otherwise it may be a secret.
                let is_container = command_of(&argv[..1]).is_some();
                Self::MissingCommand(argv[..1 + usize::from(is_container)].join(&b' ').to_ascii_uppercase())
            }
            ("eval" | "eval_ro", [_, code, ..]) | ("script|load", [_, _, code]) if !traffic.has_valid_code(code) => {
                Self::NewScript(code.to_vec())
            }
            ("evalsha" | "evalsha_ro", [_, sha, ..]) if !traffic.has_sha(sha) => Self::UnseenScript(sha.to_vec()),
            _ if State::is_changed_by(command) => Self::StateChange(command, Owned::new(argv)),
            _ if let Some(confirmations) = Confirmations::of(command, argv) => Self::Subscription(confirmations),

            // In a transaction, no command blocks, and its reply is only QUEUED.
            _ if is_after_multi => Self::Ordinary,
            ("info" | "role", _) => Self::Topology,
            _ => Blocked::of(command, argv).map_or(Self::Ordinary, |blocked| Self::Blocking(Box::new(blocked))),
        }
    }
}

//! The errors of ACL rules, with the texts of Redis 7.0.15.

use thiserror::Error;

/// Why a rule is invalid.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Error)]
pub(super) enum RuleError {
    /// A name that is neither a command nor a category.
    #[error("Unknown command or category name in ACL")]
    Unknown,
    /// A word that is not a rule.
    #[error("Syntax error")]
    Syntax,
    /// A key pattern although all keys are allowed.
    #[error(
        "Adding a pattern after the * pattern (or the 'allkeys' flag) is not valid and does not have any effect. Try \
         'resetkeys' to start with an empty list of patterns"
    )]
    AllKeys,
    /// A channel pattern although all channels are allowed.
    #[error(
        "Adding a pattern after the * pattern (or the 'allchannels' flag) is not valid and does not have any effect. Try \
         'resetchannels' to start with an empty list of channels"
    )]
    AllChannels,
    /// Removal of a password that the user does not have.
    #[error("The password you are trying to remove from the user does not exist")]
    NoSuchPassword,
    /// An invalid hash.
    #[error("The password hash must be exactly 64 characters and contain only lowercase hexadecimal characters")]
    BadHash,
    /// `+config|get|x`.
    #[error("Allowing first-arg of a subcommand is not supported")]
    FirstArgOfSubcommand,
    /// Valkey's `db=` or `resetdbs`.
    #[error(
        "holdfast cannot restrict a user to some databases. Replace 'db=' and 'resetdbs' with key patterns, or with \
         '-select' and other rules on commands"
    )]
    Databases,
    /// A second definition in a config file.
    #[error("Duplicate user found. A user can only be defined once in config files")]
    Duplicate,
}

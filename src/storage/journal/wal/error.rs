//! The errors of opening and reading a log.

/// Why a log cannot be used.
#[derive(Debug, thiserror::Error)]
pub(crate) enum WalError {
    /// The disk reports an error.
    #[error("{file}: {error}")]
    Io {
        /// Name of the file.
        file: String,
        /// The error of the operating system.
        error: std::io::Error,
    },
    /// The directory cannot be made or opened.
    #[error("{0}")]
    Directory(std::io::Error),
    /// Durable data are damaged.
    #[error("{file} is damaged at byte {offset}: {text}. `--repair` removes everything after that")]
    Corrupt {
        /// Name of the file.
        file: String,
        /// Offset of the damage.
        offset: u64,
        /// Kind of the damage.
        text: String,
    },
    /// A file that the log needs is missing, or is an older copy.
    #[error("{file} {text}. Restore it, or start with `--repair` to continue without the lost records")]
    Missing {
        /// Name of the file.
        file: String,
        /// What is known about it.
        text: String,
    },
    /// An undamaged record that this server cannot apply.
    #[error("{file}: {text}. The file is not damaged. Start holdfast with the version and the options that wrote it")]
    Refused {
        /// Name of the file.
        file: String,
        /// Why.
        text: String,
    },
    /// A later version of the server has written the log.
    #[error("{file} was written by a later version of holdfast. Start that version")]
    LaterVersion {
        /// Name of the file.
        file: String,
    },
    /// This server must not use the log.
    #[error("The journal {0}")]
    Membership(&'static str),
}

impl WalError {
    /// The text for a node of a cluster. It cannot repair its log, because other nodes count on the lost records.
    pub(crate) fn describe_for_node(&self) -> String {
        let damage = match self {
            Self::Corrupt { file, offset, text } => format!("{file} is damaged at byte {offset}: {text}"),
            Self::Missing { file, text } => format!("{file} {text}"),
            other => return other.to_string(),
        };
        format!(
            "{damage}. If the other nodes have a leader, replace this node: empty its `dir`, start it, and run the \
             command `holdfast members add` that it logs"
        )
    }

    /// A function that adds the name `file` to an error.
    pub(super) fn io(file: &str) -> impl FnOnce(std::io::Error) -> Self + use<> {
        let file = file.to_owned();
        move |error| Self::Io { file, error }
    }
}

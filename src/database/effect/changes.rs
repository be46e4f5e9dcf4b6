//! The changes of State that are not about keys, as effects carry them.

/// A change of the libraries.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum LibraryChange<'a> {
    /// Adds a library, or replaces the one with the same name.
    Load {
        /// Its name.
        name: &'a [u8],
        /// Its code, with the shebang that declares the name.
        code: &'a [u8],
    },
    /// Deletes a library.
    Delete(&'a [u8]),
    /// Deletes all libraries.
    Flush,
}

/// The command that made a script known.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ScriptSource {
    /// SCRIPT LOAD.
    Load,
    /// EVAL.
    Eval,
}

/// A change of the stored scripts. Scripts are named by their SHA-1 in hexadecimal digits.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ScriptChange<'a> {
    /// Adds a script. One of SCRIPT LOAD replaces the same one of EVAL.
    Add {
        /// Its name.
        sha: &'a [u8],
        /// Its text.
        text: &'a [u8],
        /// The command that made it known.
        source: ScriptSource,
    },
    /// Removes a script.
    Remove(&'a [u8]),
    /// Removes all scripts.
    Flush,
}

/// A change of what all nodes share.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum SettingChange<'a> {
    /// Changes a setting.
    Set {
        /// Its name.
        name: &'a [u8],
        /// Its value, in the format of CONFIG GET.
        value: &'a [u8],
    },
    /// Adds a user to the complete set, or replaces the one with the same name.
    SetUser {
        /// Its name.
        name: &'a [u8],
        /// The rules that create it. Passwords are hashes.
        rules: &'a [u8],
    },
    /// Deletes a user from the complete set.
    DeleteUser(&'a [u8]),
    /// Overrides one user of each node's own files.
    OverrideUser {
        /// Its name.
        name: &'a [u8],
        /// As in [`SettingChange::SetUser`]; `None` deletes the user.
        rules: Option<&'a [u8]>,
    },
}

/// The server that this one follows.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Source {
    pub(crate) host: String,
    pub(crate) port: u16,
    pub(crate) progress: SourceProgress,
}

/// How much of the data of the source State contains.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum SourceProgress {
    /// Any part, because a full sync has not begun or is not complete.
    Loading,
    /// All data as of this position.
    At(StreamPosition),
    /// All data as of a position from which the source cannot continue. The image of the full sync has not begun.
    Outdated,
    /// The data are incomplete, because the source has sent something that this server cannot apply.
    Stopped { why: String },
}

/// A place in the replication stream of the source, outside of any transaction.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct StreamPosition {
    /// The replication id, which names the stream.
    pub(crate) id: String,
    /// The number of bytes before this place.
    pub(crate) offset: u64,
    /// The database of the last SELECT. The source does not repeat it when the stream resumes.
    pub(crate) db: Option<usize>,
}

impl Source {
    /// The position up to which the data are complete.
    pub(crate) fn position(&self) -> Option<&StreamPosition> {
        match &self.progress {
            SourceProgress::At(position) => Some(position),
            SourceProgress::Loading | SourceProgress::Outdated | SourceProgress::Stopped { .. } => None,
        }
    }
}

impl std::fmt::Display for Source {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{} {}", self.host, self.port)
    }
}

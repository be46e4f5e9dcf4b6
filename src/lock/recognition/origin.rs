//! [`StringOrigin`]: how a string was written. This tells a lock from a cache entry or a bitmap with the same bytes.

/// The command that created a string.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum StringOrigin {
    /// Any other command, or a file of Redis.
    #[default]
    Unknown,
    /// `SET .. NX`, SETNX or their forms for several keys. Such a string can be a lock without a deadline.
    Nx,
    /// SET without a condition, outside of scripts. Only keys with the letters `lock` have this mark.
    Plain,
    /// A script. The view takes it for `Unknown`.
    Script,
    /// Like `Plain`, and no other command has written the key, so eviction may take it.
    Cache,
    /// A long string that a command such as SETBIT or APPEND has changed in place, so eviction must not take it.
    Edited,
}

impl StringOrigin {
    /// The word in images; `None` if they do not store this origin.
    pub(crate) fn word(self) -> Option<&'static [u8]> {
        match self {
            Self::Unknown | Self::Script => None,
            Self::Nx => Some(b"NX"),
            Self::Plain => Some(b"PLAIN"),
            Self::Cache => Some(b"CACHE"),
            Self::Edited => Some(b"EDITED"),
        }
    }

    /// The opposite of [`StringOrigin::word`].
    pub(crate) fn of_word(word: &[u8]) -> Self {
        let stored = [Self::Nx, Self::Plain, Self::Cache, Self::Edited];
        stored.into_iter().find(|origin| origin.word() == Some(word)).unwrap_or_default()
    }

    /// The name of the effect that stores a string with this origin, and the word after its value. The mark of a
    /// script has an effect of its own.
    #[inline]
    pub(crate) fn effect(self) -> (&'static [u8], Option<&'static [u8]>) {
        match self {
            Self::Cache => (b"PUT", None),
            Self::Nx | Self::Plain => (b"SET", self.word()),
            Self::Unknown | Self::Script | Self::Edited => (b"SET", None),
        }
    }
}

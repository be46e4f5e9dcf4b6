//! [`StringOrigin`]: how a string was written. This tells a lock from a cache entry or a bitmap with the same bytes.

use super::spelling::mentions_lock;

/// The command that created a string.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum StringOrigin {
    /// Any other command, or a file of Redis.
    #[default]
    Unknown,
    /// `SET .. NX`, SETNX or their forms for several keys. Such a string can be a lock without a deadline.
    Nx,
    /// SET without a condition, outside of scripts. Only keys that mention `lock` have this origin.
    Plain,
    /// A script. The view takes it for `Unknown`.
    Script,
    /// Like `Plain`, and no other command has written the key, so eviction may take it.
    Cache,
    /// A long string that a command such as SETBIT or APPEND has changed in place, so eviction must not take it.
    Edited,
}

impl StringOrigin {
    /// Whether the string was created in the way in which libraries take a lock.
    pub(crate) fn is_acquisition(self) -> bool {
        matches!(self, Self::Nx | Self::Script)
    }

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

    /// The origin of the string `key` after a command of the kind `by` has stored a value, which `is_same` as before.
    #[inline]
    pub(crate) fn after_write(self, key: &[u8], by: Self, is_same: bool) -> Self {
        match by {
            Self::Nx => Self::Nx,
            // Some libraries renew a lock in this way.
            Self::Plain | Self::Cache if self == Self::Nx && is_same => self,
            Self::Plain | Self::Cache if mentions_lock(key) => Self::Plain,
            Self::Plain | Self::Cache => Self::Unknown,
            Self::Unknown | Self::Script | Self::Edited => self,
        }
    }
}

/// A command stores a value under a key that exists.
#[derive(Clone, Copy, Default)]
pub(crate) struct Replacement {
    /// The origin so far, unless a script has created the string.
    pub(crate) old: StringOrigin,
    pub(crate) is_scripted: bool,
    /// Whether the key may be a lock, so that its value is an owner.
    pub(crate) has_owner: bool,
    /// The kind of the command.
    pub(crate) by: StringOrigin,
    pub(crate) is_string: bool,
    /// Whether the new value equals the old one.
    pub(crate) is_same: bool,
    pub(crate) loses_deadline: bool,
}

/// What a [`Replacement`] means for the key.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Outcome {
    pub(crate) origin: StringOrigin,
    /// Whether it was created like a lock and is data now, so that the watchdog must not keep it.
    pub(crate) ends_watch: bool,
    pub(crate) ends_hold: bool,
}

impl Replacement {
    #[inline]
    pub(crate) fn outcome(self, key: &[u8]) -> Outcome {
        let Self { old, is_scripted, has_owner, by, is_string, is_same, loses_deadline } = self;

        // As for `SET .. NX`, a plain SET of the same value renews the string of a script.
        let by = if is_scripted && is_same { StringOrigin::Unknown } else { by };
        let origin = if is_string { old.after_write(key, by, is_same) } else { StringOrigin::Unknown };

        let is_overwritten = by == StringOrigin::Plain || !is_string;
        let is_no_longer_scripted = is_scripted && is_overwritten;
        let is_no_longer_nx = old == StringOrigin::Nx && origin != old;

        let has_other_owner = has_owner && !is_same;
        // Only a string of `SET .. NX` has a hold without a deadline.
        let loses_lease = loses_deadline && origin != StringOrigin::Nx;
        Outcome {
            origin,
            ends_watch: is_no_longer_scripted || is_no_longer_nx,
            ends_hold: origin != old || has_other_owner || loses_lease,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::StringOrigin::{Nx, Plain, Unknown};
    use super::*;

    #[test]
    fn only_a_renewal_keeps_the_origin_and_the_hold() {
        let data = Replacement { is_string: true, by: Plain, ..Replacement::default() };
        let lock = Replacement { old: Nx, has_owner: true, ..data };
        let scripted = Replacement { is_scripted: true, ..data };
        for (case, key, replacement, (origin, ends_watch, ends_hold)) in [
            ("data get another value", "a", data, (Unknown, false, false)),
            ("data lose their TTL", "a", Replacement { loses_deadline: true, ..data }, (Unknown, false, true)),
            ("data have the name of a lock", "lock", data, (Plain, false, true)),
            ("SET renews a lock", "a", Replacement { is_same: true, ..lock }, (Nx, false, false)),
            (
                "SET removes its TTL",
                "a",
                Replacement { is_same: true, loses_deadline: true, ..lock },
                (Nx, false, false),
            ),
            ("SET overwrites a lock", "a", lock, (Unknown, true, true)),
            ("SET .. XX changes its owner", "a", Replacement { by: Unknown, ..lock }, (Nx, false, true)),
            ("a list replaces it", "a", Replacement { by: Unknown, is_string: false, ..lock }, (Unknown, true, true)),
            ("SET renews a script's string", "a", Replacement { is_same: true, ..scripted }, (Unknown, false, false)),
            ("SET overwrites it", "a", scripted, (Unknown, true, false)),
        ] {
            assert_eq!(replacement.outcome(key.as_bytes()), Outcome { origin, ends_watch, ends_hold }, "{case}");
        }
    }
}

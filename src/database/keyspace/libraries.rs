//! The source code of function libraries, by name. Only the Lua VM interprets it.

use super::recorder::Recorder;
use super::state::State;
use std::collections::BTreeMap;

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

const LIBRARY: &[u8] = b"LIBRARY";

impl<'a> LibraryChange<'a> {
    /// The journal effect for this change. No command has this name.
    pub(crate) fn to_effect(self) -> Vec<&'a [u8]> {
        match self {
            Self::Load { name, code } => vec![LIBRARY, &b"LOAD"[..], name, code],
            Self::Delete(name) => vec![LIBRARY, &b"DELETE"[..], name],
            Self::Flush => vec![LIBRARY, &b"FLUSH"[..]],
        }
    }

    /// The change that an effect describes; `None` if it is not about libraries.
    pub(crate) fn from_effect(argv: &[&'a [u8]]) -> Option<Self> {
        match *argv {
            [LIBRARY, b"LOAD", name, code] => Some(Self::Load { name, code }),
            [LIBRARY, b"DELETE", name] => Some(Self::Delete(name)),
            [LIBRARY, b"FLUSH"] => Some(Self::Flush),
            _ => None,
        }
    }
}

/// The code of all libraries by name.
pub(crate) type Libraries = BTreeMap<Box<[u8]>, Box<[u8]>>;

impl State {
    /// All libraries, by name.
    pub(crate) fn libraries(&self) -> &Libraries {
        &self.libraries
    }

    /// The size of the code of all libraries.
    pub(crate) fn library_bytes(&self) -> usize {
        self.library_bytes
    }

    /// Changes the libraries and logs the change. Replies of functions and of commands that list libraries must wait
    /// for it ([`Recorder::touch_libraries`]).
    pub(crate) fn change_libraries(&mut self, recorder: &mut Recorder, change: LibraryChange<'_>) {
        match change {
            LibraryChange::Load { name, code } => {
                self.library_bytes += code.len();
                self.library_bytes -= self.libraries.insert(name.into(), code.into()).map_or(0, |old| old.len());
            }
            LibraryChange::Delete(name) => {
                self.library_bytes -= self.libraries.remove(name).map_or(0, |old| old.len());
            }
            LibraryChange::Flush => (self.libraries, self.library_bytes) = (Libraries::new(), 0),
        }
        recorder.log(0, &change.to_effect());
        recorder.write_libraries();
    }
}

//! The source code of function libraries, by name. Only the Lua VM interprets it.

use super::recorder::Recorder;
use super::state::State;
use crate::database::effect::{Effect, LibraryChange};
use std::collections::BTreeMap;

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
        recorder.log_effect(0, &Effect::Library(change));
        recorder.write_libraries();
    }
}

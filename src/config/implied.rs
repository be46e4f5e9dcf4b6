//! The settings that the server chooses itself unless they are given: `appendonly`, `save` and `maxmemory`.
//!
//! | given | `appendonly` | `save` |
//! |---|---|---|
//! | neither | `yes` | none |
//! | only `save` | `no`, as in Redis | as given |
//! | only `appendonly` | as given | none with a journal, and otherwise those of Redis |
//!
//! `memory_limit` has the rule for `maxmemory`.

use super::{Config, table};

/// The default of `save` in Redis 7.0.
const REDIS_SAVE_POINTS: &[u8] = b"3600 1 300 100 60 10000";

bitflags::bitflags! {
    /// The settings whose default value means something else if it is given.
    #[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
    pub(super) struct Given: u8 {
        const APPENDONLY = 1;
        const SAVE = 1 << 1;
        const MAXMEMORY = 1 << 2;
        const TLS_CLUSTER = 1 << 3;
    }
}

impl Given {
    /// The flag of this setting; empty for all others.
    pub(super) fn of(name: &str) -> Self {
        Self::from_name(&name.to_ascii_uppercase().replace('-', "_")).unwrap_or_default()
    }
}

impl Config {
    /// `appendonly` as a config file or the command line has given it. It then says which file of Redis has the data. A
    /// variable does not, because the image sets one.
    pub(crate) fn stated_appendonly(&self) -> Option<bool> {
        self.stated_appendonly
    }

    /// Must be called before and after the sources that follow the files, because a variable overrides those.
    pub(super) fn note_stated_appendonly(&mut self) {
        if self.given.contains(Given::APPENDONLY) && !self.external.contains(&table::index_of("appendonly")) {
            self.stated_appendonly = Some(self.appendonly);
        }
    }

    /// At the end of a load: `save` without `appendonly` means what it means in Redis. CONFIG SET must not call this,
    /// because a change of `save` never stops a journal.
    pub(super) fn imply_journal(&mut self) {
        if self.given.contains(Given::SAVE) && !self.given.contains(Given::APPENDONLY) {
            self.replace("appendonly", b"no");
        }
    }

    /// After a change of the settings: a server without a journal saves its data, unless `save` says otherwise.
    pub(super) fn imply_save_points(&mut self) {
        if !self.given.contains(Given::SAVE) {
            // New points add to the present ones.
            self.replace("save", b"");
            if !self.appendonly {
                self.replace("save", REDIS_SAVE_POINTS);
            }
        }
    }

    /// Whether a config file needs a line for this setting, so that the next start has the same value; `None` if that
    /// depends only on the default.
    pub(super) fn needs_line(&self, name: &str) -> Option<bool> {
        let flag = Given::of(name);
        let keeps_journal = flag == Given::APPENDONLY && self.appendonly && self.given.contains(Given::SAVE);
        (!flag.is_empty()).then(|| self.given.contains(flag) || keeps_journal)
    }
}

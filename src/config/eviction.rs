//! An eviction policy in the settings at the start.
//!
//! Many config files name a policy but no `maxmemory`, so Redis never evicts with them. Such a policy is ignored: the
//! setting stays `noeviction`, also if CONFIG SET adds a limit later. With a limit, the administrator relies on
//! eviction, and the server must not start.

use super::Config;
use super::error::SourceLine;
use super::inert::NO_EVICTION;
use super::source::Loader;
use super::table::Row;
use super::value::Reason;

pub(super) const POLICY: &str = "maxmemory-policy";

impl Loader<'_> {
    /// Checks the name of a policy. Only [`Loader::check_eviction`] can judge it, because `maxmemory` may follow.
    pub(super) fn note_eviction(
        &mut self,
        index: usize,
        row: &Row,
        words: &[&[u8]],
        line: &SourceLine,
    ) -> Result<(), Reason> {
        let no_eviction = &self.config.values[index];
        self.eviction_line = (row.kind.parse(words, no_eviction)? != *no_eviction).then(|| line.clone());
        Ok(())
    }

    /// Refuses or ignores the policy, after all settings were read.
    pub(super) fn check_eviction(&mut self) {
        match self.eviction_line.take() {
            Some(line) if self.config.maxmemory_bytes > 0 => self.refuse(line.refused(NO_EVICTION)),
            line => self.config.ignored_eviction = line,
        }
    }
}

impl Config {
    /// A warning if the settings name a policy that evicts.
    pub(crate) fn eviction_warning(&self) -> Option<String> {
        let why = format!("ignored. {NO_EVICTION}. With `maxmemory`, this line would be an error");
        Some(self.ignored_eviction.as_ref()?.refused(&why).to_string())
    }
}

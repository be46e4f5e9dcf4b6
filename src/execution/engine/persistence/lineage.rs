//! [`Lineage`]: proves that a dump or an append-only file has nothing that a journal lacks, or the reverse.
//!
//! File times prove nothing, because a copy changes them. So a journal has a random id, and knows the files that were
//! beside it when it began. It stores both in the file [`LINEAGE_FILE`]. Each dump and backup of a single server has
//! them in a note.
//!
//! A journal without that file accepts the files that it finds. It is from an earlier release, or such a release has
//! run since: these delete the file, because its name marks it as unfinished, and their dumps have no note.

use crate::config::Config;
use crate::storage::journal::LINEAGE_FILE;
use std::fmt;
use std::fs::{self, File};
use std::hash::{BuildHasher, RandomState};
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;

/// Where the data of a single server come from.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Lineage {
    pub(super) id: u64,
    /// Set while the server runs without its journal: the index of the last record there. As long as the journal still
    /// ends with this record, the dump of such a server is newer.
    pub(super) journal_end: Option<u64>,
    /// The fingerprints of the files that these data have replaced.
    pub(super) known_files: Vec<u64>,
}

impl Lineage {
    pub(super) fn new() -> Self {
        Self { id: RandomState::new().hash_one(0), journal_end: None, known_files: Vec::new() }
    }

    /// The opposite of `to_string`; `None` for any other text, also for a part of that.
    pub(super) fn parse(text: &[u8]) -> Option<Self> {
        let mut words = str::from_utf8(text).ok()?.strip_suffix('\n')?.split(' ');
        let number = |word| u64::from_str_radix(word, 16).ok();
        let id = number(words.next()?)?;
        let journal_end = match words.next()? {
            "-" => None,
            word => Some(number(word)?),
        };
        Some(Self { id, journal_end, known_files: words.map(number).collect::<Option<_>>()? })
    }

    /// What the journal of these settings has stored.
    pub(super) fn of_journal(config: &Config) -> Option<Self> {
        Self::parse(&fs::read(config.journal_dir().join(LINEAGE_FILE)).ok()?)
    }

    /// Stores this beside the journal, which must be open. After an error the journal may have no lineage, which stops
    /// no start.
    pub(super) fn store(&self, config: &Config) {
        let path = config.journal_dir().join(LINEAGE_FILE);
        let Err(error) = self.write(&path) else { return };
        tracing::warn!("Cannot write {}: {error}. The next start may ignore a newer dump", path.display());

        // With another id, the next start would refuse this server's own dump.
        if Self::of_journal(config).is_some_and(|stored| stored.id != self.id) {
            let _ = fs::remove_file(&path);
        }
    }

    /// The journal syncs the directory with its first snapshot, and removes the draft that a crash has left.
    fn write(&self, path: &Path) -> io::Result<()> {
        let draft = path.with_extension("new.part");
        let mut file = File::options().write(true).create(true).truncate(true).mode(0o600).open(&draft)?;
        file.write_all(self.to_string().as_bytes())?;
        file.sync_all()?;
        fs::rename(draft, path)
    }
}

impl fmt::Display for Lineage {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let journal_end = self.journal_end.map_or("-".to_owned(), |index| format!("{index:x}"));
        write!(out, "{:x} {journal_end}", self.id)?;
        self.known_files.iter().try_for_each(|file| write!(out, " {file:x}"))?;
        writeln!(out)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_is_read_only_if_it_is_complete() {
        for lineage in [Lineage::new(), Lineage { id: 1, journal_end: Some(0), known_files: vec![u64::MAX, 7] }] {
            let text = lineage.to_string().into_bytes();
            assert_eq!(Lineage::parse(&text), Some(lineage));
            assert!((0..text.len()).all(|len| Lineage::parse(&text[..len]).is_none()));
        }
    }
}

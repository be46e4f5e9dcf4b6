//! [`FileHead`]: what a dump or a part of an append-only file says about itself, without loading it.

use super::{CLOCK_NOTE, LINEAGE_NOTE};
use crate::data_types::rdb::{Item, is_image, read_any_image};
use crate::data_types::value::EncodingLimits;
use std::fs::File;
use std::io::{self, Read, Seek, SeekFrom};
use std::path::Path;

/// How much is read at each end of a file.
const END_BYTES: u64 = 4096;
/// The fields that name the server come first in an image.
const VERSION_FIELDS_BYTES: usize = 64;

/// Who has written a file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Writer {
    /// Redis, Valkey or any other program.
    Redis,
    /// holdfast, for SAVE, BGSAVE or a shutdown.
    Save,
    /// holdfast, for SYNC or an export.
    Backup,
}

#[derive(Debug)]
pub(crate) struct FileHead {
    /// A hash of the length and both ends, which a copy keeps. It changes with the data, because an image ends with its
    /// checksum, and an append-only file grows.
    pub(crate) fingerprint: u64,
    pub(crate) writer: Writer,
    /// The text of [`ImageFile::lineage`](super::ImageFile::lineage).
    pub(crate) lineage: Option<Vec<u8>>,
}

impl FileHead {
    /// # Errors
    /// Those of the operating system.
    pub(crate) fn read(path: &Path) -> io::Result<Self> {
        let (mut file, mut head, mut tail) = (File::open(path)?, Vec::new(), Vec::new());
        let len = file.metadata()?.len();
        (&file).take(END_BYTES).read_to_end(&mut head)?;
        file.seek(SeekFrom::Start(len.saturating_sub(END_BYTES)))?;
        file.take(END_BYTES).read_to_end(&mut tail)?;
        let fingerprint = xxhash_rust::xxh3::xxh3_64_with_seed(&[&head[..], &tail].concat(), len);

        let mut notes = Vec::new();
        // The error is expected, because this is only the beginning of the file.
        let _ = read_any_image(&head[..], &EncodingLimits::default(), |item| {
            if let Ok(Item::Note { name, value }) = item {
                notes.push((name, value));
            }
            Ok(())
        });
        let note = |wanted: &[u8]| notes.iter().find(|(name, _)| name == wanted).map(|(_, value)| value.clone());

        // A backup may have no note. But Redis and Valkey always follow their version with `redis-bits`.
        let version_fields = &head[..head.len().min(VERSION_FIELDS_BYTES)];
        let has_field = |name: &[u8]| memchr::memmem::find(version_fields, name).is_some();
        let writer = match note(CLOCK_NOTE) {
            Some(_) => Writer::Save,
            None if is_image(&head) && has_field(b"redis-ver") && !has_field(b"redis-bits") => Writer::Backup,
            None => Writer::Redis,
        };
        Ok(Self { fingerprint, writer, lineage: note(LINEAGE_NOTE) })
    }
}

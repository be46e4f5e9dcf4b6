//! Stores the image for SYNC until its clients have read it: in a file if the disk has space to spare, otherwise in
//! memory.
//!
//! The length of an image precedes it, so it cannot be sent while it is being written. And a snapshot that waited for a
//! slow client would keep copies of all values that change, and prevent compactions.
//!
//! The file has no name, so nothing remains of it after a failure or a crash.

use crate::config::ConfigError;
use crate::execution::engine::{Engine, Environment};
use std::fs::{self, File};
use std::io::{self, Write};
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// An image is stored in pieces of this length. One that is not longer needs no file.
const PIECE_BYTES: usize = 1 << 20;
/// The free space that the file leaves in any case. It is enough for the next segments of the journal.
const FREE_BYTES_MIN: u64 = 128 << 20;
/// More than the margin by which only renewals and releases may exceed the journal's limit for data.
const MARGIN_BYTES: usize = 8 << 20;

/// A complete image.
#[derive(Clone)]
pub(super) enum Image {
    File(Arc<SpoolFile>),
    Memory(Vec<Vec<u8>>),
}

impl Image {
    /// The memory that the image takes for each client.
    pub(super) fn memory_bytes(&self) -> usize {
        match self {
            Self::File(_) => 0,
            Self::Memory(pieces) => pieces.iter().map(Vec::len).sum(),
        }
    }
}

/// A file without a name. Any thread may drop it.
pub(super) struct SpoolFile {
    /// `None` only while it is dropped.
    file: Option<File>,
    pub(super) len: usize,
    env: Arc<dyn Environment>,
}

impl SpoolFile {
    fn create(path: &Path, env: &Arc<dyn Environment>) -> io::Result<Self> {
        // The image may contain the hashes of passwords.
        let file = File::options().read(true).write(true).create_new(true).mode(0o600).open(path)?;
        fs::remove_file(path)?;
        Ok(Self { file: Some(file), len: 0, env: Arc::clone(env) })
    }

    pub(super) fn file(&self) -> &File {
        self.file.as_ref().expect("the file is open until it is dropped")
    }

    fn read_pieces(&self) -> io::Result<Vec<Vec<u8>>> {
        let read = |offset: usize| {
            let mut piece = vec![0; PIECE_BYTES.min(self.len - offset)];
            self.file().read_exact_at(&mut piece, offset as u64).map(|()| piece)
        };
        (0..self.len).step_by(PIECE_BYTES).map(read).collect()
    }
}

impl Drop for SpoolFile {
    /// Closing the file frees its blocks, which waits for the disk.
    fn drop(&mut self) {
        let file = self.file.take();
        // Without a thread, this one closes the file.
        let _ = self.env.run_in_background(Box::new(move || drop(file)));
    }
}

/// An image that is being written. Writes wait for the disk.
pub(super) struct Spool {
    dir: PathBuf,
    /// The name that the file has for a moment.
    name: String,
    /// The greatest length of the file with which the journal still takes new locks.
    file_bytes_max: usize,
    /// Whether the file must leave space for `dump.rdb`, because a save that fails stops all writes.
    has_save_points: bool,
    env: Arc<dyn Environment>,
    /// The complete pieces, unless the disk has refused one.
    file: Option<SpoolFile>,
    /// The complete pieces after that.
    pieces: Vec<Vec<u8>>,
    /// The last piece.
    piece: Vec<u8>,
}

impl Spool {
    /// Does not use the disk yet.
    pub(super) fn new(engine: &Engine) -> Self {
        let config = engine.config();
        Self {
            dir: config.dir.clone(),
            name: format!("temp-{}-{}.spool", std::process::id(), engine.clock().wall_us()),
            // The journal keeps space for two snapshots, so each byte of the file lowers its limit by at most half a
            // byte. A file of this length therefore leaves half of the space by which the data may still grow.
            file_bytes_max: engine.growth_bytes_max().saturating_sub(MARGIN_BYTES),
            has_save_points: !config.save.is_empty(),
            env: Arc::clone(engine.environment()),
            file: None,
            pieces: Vec::new(),
            piece: Vec::new(),
        }
    }

    /// # Errors
    /// The image must move into memory, and its file cannot be read.
    pub(super) fn finish(mut self) -> io::Result<Image> {
        if self.file.is_some() {
            self.store_piece()?;
        } else {
            self.pieces.push(self.piece);
        }
        Ok(self.file.map_or(Image::Memory(self.pieces), |file| Image::File(Arc::new(file))))
    }

    /// Stores the last piece. If the disk does not take it, the whole image moves into memory, so that a
    /// disk which is short of space gets back what the file has taken.
    fn store_piece(&mut self) -> io::Result<()> {
        if self.pieces.is_empty() {
            let Err(error) = self.append_to_file() else { return Ok(()) };
            let (dir, reason) = (self.dir.display(), ConfigError::reason(&error));
            tracing::warn!("The image for a backup or a replica is kept in memory instead of in {dir}: {reason}");
            if let Some(file) = self.file.take() {
                self.pieces = file.read_pieces()?;
            }
        }

        self.pieces.push(self.piece.clone());
        self.piece.clear();
        Ok(())
    }

    /// Moves the last piece into the file, which it creates if necessary.
    fn append_to_file(&mut self) -> io::Result<()> {
        let spooled = match &mut self.file {
            Some(spooled) => spooled,
            none => none.insert(SpoolFile::create(&self.dir.join(&self.name), &self.env)?),
        };

        let (mut file, len) = (spooled.file(), spooled.len + self.piece.len());
        let dump_bytes = if self.has_save_points { len as u64 } else { 0 };
        let needed_bytes = self.piece.len() as u64 + FREE_BYTES_MIN + dump_bytes;
        if len > self.file_bytes_max || free_bytes(file)? < needed_bytes {
            return Err(io::Error::other("too little disk space would be left"));
        }

        file.write_all(&self.piece)?;
        // Otherwise the kernel would write much of the file at once, and the fsyncs of the journal would wait for that.
        file.sync_data()?;
        spooled.len = len;
        self.piece.clear();
        Ok(())
    }
}

impl Write for Spool {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if self.piece.len() == PIECE_BYTES {
            self.store_piece()?;
        }
        let count = bytes.len().min(PIECE_BYTES - self.piece.len());
        self.piece.extend_from_slice(&bytes[..count]);
        Ok(count)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// The free space on the file system of `file`, without the blocks that are reserved for root.
fn free_bytes(file: &File) -> io::Result<u64> {
    let system = rustix::fs::fstatvfs(file)?;
    // A full XFS can report a negative number.
    Ok(if system.f_bavail.cast_signed() < 0 { 0 } else { system.f_bavail.saturating_mul(system.f_frsize) })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::transcript::{Scratch, Stage};

    fn spool_in(dir: &Scratch) -> Spool {
        Spool::new(&Stage::with_options(&["--dir", dir.text()]).engine)
    }

    /// Writes `len` bytes, checks that the image has them, and returns whether it is in a file.
    fn is_spooled(mut spool: Spool, len: usize) -> bool {
        let mut bytes = b"eleven byte".repeat(len / 11 + 1);
        bytes.truncate(len);
        bytes.chunks(300_000).for_each(|part| spool.write_all(part).expect("written"));

        let image = spool.finish().expect("an image");
        let pieces = match &image {
            Image::File(file) => file.read_pieces().expect("read"),
            Image::Memory(pieces) => pieces.clone(),
        };
        assert!(pieces.concat() == bytes && pieces.iter().all(|piece| !piece.is_empty()));
        image.memory_bytes() == 0
    }

    #[test]
    fn only_a_long_image_gets_a_file() {
        let dir = Scratch::new();
        let lengths = [9, PIECE_BYTES, PIECE_BYTES + 1, 2 * PIECE_BYTES];
        assert_eq!(lengths.map(|len| is_spooled(spool_in(&dir), len)), [false, false, true, true]);
    }

    #[test]
    fn file_has_no_name() {
        let dir = Scratch::new();
        let mut spool = spool_in(&dir);
        spool.write_all(&vec![0; PIECE_BYTES + 1]).expect("written");
        assert!(spool.file.is_some());
        assert_eq!(dir.path().read_dir().expect("a directory").count(), 0);
    }

    #[test]
    fn image_moves_into_memory_when_the_journal_needs_the_space() {
        let dir = Scratch::new();
        for file_bytes_max in [0, PIECE_BYTES, 2 * PIECE_BYTES] {
            assert!(!is_spooled(Spool { file_bytes_max, ..spool_in(&dir) }, 2 * PIECE_BYTES + 1));
        }
    }

    #[test]
    fn image_stays_in_memory_without_a_directory() {
        let spool = spool_in(&Scratch::new());
        assert!(!is_spooled(spool, 2 * PIECE_BYTES + 1));
    }
}

//! Exports files that redis-server reads: an RDB image of all data, and the append-only directory of Redis 7.0 with a
//! manifest and a base. The deadlines of hash fields follow that base as commands.

use super::field_deadlines::{LEASES_NOTE, leases_note, write_commands};
use super::{
    CLOCK_NOTE, DATE_NOTE, LINEAGE_NOTE, LOCK_TOKEN_NOTE, ORIGIN_NOTE, SESSION_LOCK_NOTE, SettingNotes, TOKEN_NOTE,
    clock_note,
};
use crate::base::time::{ClockAnchor, Deadline};
use crate::data_types::rdb::{Format, ImageOptions, ImageWriter};
use crate::data_types::value::Value;
use crate::database::keyspace::{CapturedItem, State, StringOrigin, Token};
use std::fs::{self, File};
use std::io::{self, BufWriter, Read, Write};
use std::os::unix::fs::{MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};

/// The number of bytes after which a file is synced. If a whole large file were synced at once, other writers to the
/// same disk would wait long (`rdb-save-incremental-fsync` of Redis).
const SYNC_INTERVAL_BYTES: usize = 4 << 20;

/// The suffix of unfinished files, which an interrupted export leaves.
const UNFINISHED_SUFFIX: &str = ".part";

/// A file that is written under a temporary name and renamed when it is synced. If it is dropped before, it is deleted.
/// Only its owner can read it.
pub(crate) struct TemporaryFile {
    out: Option<BufWriter<File>>,
    unsynced: usize,
    temporary: PathBuf,
    path: PathBuf,
}

impl TemporaryFile {
    fn create(path: &Path, temporary: PathBuf) -> io::Result<Self> {
        let file = File::options().write(true).create(true).truncate(true).mode(0o600).open(&temporary)?;
        let out = BufWriter::with_capacity(1 << 18, file);
        Ok(Self { out: Some(out), unsynced: 0, temporary, path: path.to_owned() })
    }

    fn sync_and_rename(mut self) -> io::Result<()> {
        if let Some(out) = self.out.take() {
            out.into_inner().map_err(io::IntoInnerError::into_error)?.sync_all()?;
        }
        fs::rename(&self.temporary, &self.path)?;
        let dir = self.path.parent().filter(|dir| !dir.as_os_str().is_empty());
        File::open(dir.unwrap_or(Path::new(".")))?.sync_all()
    }
}

impl Write for TemporaryFile {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let Some(out) = &mut self.out else { return Ok(0) };
        let written = out.write(bytes)?;
        self.unsynced += written;
        if self.unsynced >= SYNC_INTERVAL_BYTES {
            self.unsynced = 0;
            out.flush()?;
            out.get_ref().sync_data()?;
        }
        Ok(written)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.out.as_mut().map_or(Ok(()), Write::flush)
    }
}

impl Drop for TemporaryFile {
    fn drop(&mut self) {
        // If the file was renamed, there is nothing to remove.
        let _ = fs::remove_file(&self.temporary);
    }
}

/// Keeps the image at `path` under a second name, unless holdfast has written it or it is missing. The name ends with
/// the Unix time of the image, so no copy replaces an earlier one.
///
/// # Errors
/// Those of the operating system. The caller must not replace the image then.
pub(crate) fn keep_foreign_image(path: &Path) -> io::Result<()> {
    /// The note about the clock follows a few short fields.
    const HEAD_BYTES: u64 = 256;
    let image = match File::open(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        opened => opened?,
    };
    let (metadata, mut head) = (image.metadata()?, Vec::new());
    (&image).take(HEAD_BYTES).read_to_end(&mut head)?;
    let mut name = path.as_os_str().to_owned();
    name.push(format!(".redis-{}", metadata.mtime()));
    let copy = PathBuf::from(&name);
    if memchr::memmem::find(&head, CLOCK_NOTE).is_some() || copy.is_file() {
        return Ok(());
    }
    // Linux refuses a link to the file of another user.
    if fs::hard_link(path, &copy).is_err() {
        name.push(UNFINISHED_SUFFIX);
        let mut file = TemporaryFile::create(&copy, name.into())?;
        fs::set_permissions(&file.temporary, metadata.permissions())?;
        io::copy(&mut head.as_slice().chain(image), &mut file)?;
        file.sync_and_rename()?;
    }
    tracing::info!("The dump that Redis wrote is kept as {}", copy.display());
    Ok(())
}

/// The oldest format of an image that can contain all data of `state`.
pub(crate) fn image_format(state: &State) -> Format {
    if state.has_field_deadlines() { Format::REDIS_7_4 } else { Format::REDIS_7_0 }
}

/// A file `dump.rdb` with the notes of holdfast. It is being written under a temporary name, or in memory.
pub(crate) struct ImageFile<W = TemporaryFile> {
    image: ImageWriter<W>,
    wall_offset_ms: i64,
}

impl ImageFile {
    /// Begins to write `path` under the temporary name `temporary` in the same directory. `wall_offset_ms` converts
    /// deadlines to Unix time.
    ///
    /// # Errors
    /// Those of the operating system.
    pub(crate) fn create(path: &Path, temporary: PathBuf, form: ImageOptions, wall_offset_ms: i64) -> io::Result<Self> {
        Self::create_as(Format::REDIS_7_0, path, temporary, form, wall_offset_ms)
    }

    pub(crate) fn create_as(
        format: Format,
        path: &Path,
        temporary: PathBuf,
        form: ImageOptions,
        wall_offset_ms: i64,
    ) -> io::Result<Self> {
        let image =
            ImageWriter::with_format(format, TemporaryFile::create(path, temporary)?, crate::REDIS_VERSION, form)?;
        Ok(Self { image, wall_offset_ms })
    }

    /// Completes the file, syncs it and renames it.
    ///
    /// # Errors
    /// Those of the operating system; the old file is then unchanged.
    pub(crate) fn finish(self) -> io::Result<()> {
        self.image.finish()?.sync_and_rename()
    }
}

impl<W: Write> ImageFile<W> {
    /// Like [`ImageFile::create`], for an image that goes to `out`.
    pub(crate) fn with_writer(format: Format, out: W, wall_offset_ms: i64) -> io::Result<Self> {
        let image = ImageWriter::with_format(format, out, crate::REDIS_VERSION, ImageOptions::default())?;
        Ok(Self { image, wall_offset_ms })
    }

    /// Completes the image.
    pub(crate) fn into_writer(self) -> io::Result<W> {
        self.image.finish()
    }

    /// Notes how server time runs. So a lease continues after a restart as if the server had never stopped, even if the
    /// wall clock was stepped meanwhile.
    ///
    /// # Errors
    /// Those of the operating system.
    pub(crate) fn clock(&mut self, anchor: ClockAnchor) -> io::Result<()> {
        let anchor = ClockAnchor { ahead_us: anchor.ahead_us + self.wall_offset_ms * 1000, ..anchor };
        self.image.note(CLOCK_NOTE, clock_note(anchor).as_bytes())
    }

    /// Notes which journal the data come from. Must be among the first notes, because a start reads only those.
    pub(crate) fn lineage(&mut self, lineage: Option<&impl ToString>) -> io::Result<()> {
        lineage.map_or(Ok(()), |lineage| self.image.note(LINEAGE_NOTE, lineage.to_string().as_bytes()))
    }

    /// Notes the largest fencing token, so that tokens grow even if the wall clock was set back.
    ///
    /// # Errors
    /// Those of the operating system.
    pub(crate) fn last_token(&mut self, number: u64) -> io::Result<()> {
        self.image.note(TOKEN_NOTE, number.to_string().as_bytes())
    }

    /// Notes the settings and users of a cluster.
    pub(crate) fn settings(&mut self, notes: &SettingNotes) -> io::Result<()> {
        notes.0.iter().try_for_each(|(name, value)| self.image.note(name, value))
    }

    /// Adds a library of functions. Libraries must come before the keys.
    ///
    /// # Errors
    /// Those of the operating system.
    pub(crate) fn library(&mut self, code: &[u8]) -> io::Result<()> {
        self.image.library(code)
    }

    /// Adds a key. Notes whether it is a session lock, but not the number of its token.
    ///
    /// # Errors
    /// Those of the operating system.
    pub(crate) fn key(
        &mut self,
        db: usize,
        name: &[u8],
        value: &Value,
        deadline: Option<Deadline>,
        token: Option<Token>,
    ) -> io::Result<()> {
        if token.is_some_and(|token| token.session) {
            self.image.note(SESSION_LOCK_NOTE, b"")?;
        }
        if deadline.is_some_and(|deadline| deadline.wall) {
            self.image.note(DATE_NOTE, b"")?;
        }
        if let Some(note) = leases_note(value) {
            self.image.note(LEASES_NOTE, &note)?;
        }
        let expires_ms = deadline.map(|deadline| deadline.at.0.saturating_add(self.wall_offset_ms));
        self.image.key_at_offset((db, name), value, expires_ms, self.wall_offset_ms)
    }

    /// Notes the number of the next key's token. An import uses it only if it knows that no later owner has existed.
    pub(crate) fn token(&mut self, token: Option<Token>) -> io::Result<()> {
        token.map_or(Ok(()), |token| self.image.note(LOCK_TOKEN_NOTE, token.number.to_string().as_bytes()))
    }

    /// Notes the origin of the next key.
    pub(crate) fn origin(&mut self, origin: StringOrigin) -> io::Result<()> {
        origin.word().map_or(Ok(()), |word| self.image.note(ORIGIN_NOTE, word))
    }

    /// Adds a key of a snapshot.
    pub(crate) fn captured_key(&mut self, key: &CapturedItem) -> io::Result<()> {
        self.origin(key.origin)?;
        self.key(key.db, &key.key, &key.value, key.deadline, key.token)
    }

    /// Adds all data of `state`, except the deadlines of hash fields.
    ///
    /// # Errors
    /// Those of the operating system.
    pub(crate) fn state(&mut self, state: &State) -> io::Result<()> {
        self.last_token(state.last_token())?;
        self.settings(&SettingNotes::of(&state.cluster_settings))?;
        state.libraries().values().try_for_each(|code| self.library(code))?;
        for ((db, key, origin), value, deadline, token) in state.all_with_origin_and_token() {
            self.origin(origin)?;
            let pairs = match value {
                Value::Hash(hash) if hash.has_deadlines() => Some(Value::Hash(hash.without_deadlines())),
                _ => None,
            };
            self.key(db, key, pairs.as_ref().unwrap_or(value), deadline, token)?;
        }
        Ok(())
    }
}

/// Writes `state` into the directory `dir`, which is created if necessary, for a server whose setting `appendfilename`
/// is `name`. The manifest is written last: without it redis-server loads nothing.
///
/// # Errors
/// Those of the operating system, and [`io::ErrorKind::AlreadyExists`] if the directory already contains a file with
/// that name.
pub(crate) fn export_aof(state: &State, dir: &Path, name: &str) -> io::Result<()> {
    fs::create_dir_all(dir)?;
    for entry in fs::read_dir(dir)? {
        let file = entry?.file_name().to_string_lossy().into_owned();
        if file.starts_with(&format!("{name}.")) && !file.ends_with(UNFINISHED_SUFFIX) {
            let text = format!("it holds {file}, and an export replaces no append-only file");
            return Err(io::Error::new(io::ErrorKind::AlreadyExists, text));
        }
    }
    let base = format!("{name}.1.base.rdb");
    let temporary = dir.join(format!("{base}{UNFINISHED_SUFFIX}"));
    let mut image = ImageFile::create(&dir.join(&base), temporary, ImageOptions::default(), state.wall_offset_ms())?;
    image.state(state)?;
    image.finish()?;
    let create = |file: &str| TemporaryFile::create(&dir.join(file), dir.join(format!("{file}{UNFINISHED_SUFFIX}")));
    let mut parts = vec![(base, 'b')];
    if state.has_field_deadlines() {
        let increment = format!("{name}.1.incr.aof");
        let mut out = create(&increment)?;
        write_commands(state, &mut out)?;
        out.sync_and_rename()?;
        parts.push((increment, 'i'));
    }
    let mut manifest = create(&format!("{name}.manifest"))?;
    for (file, kind) in parts {
        let mut quoted = String::new();
        crate::protocol::resp::quote(file.as_bytes(), &mut quoted);
        writeln!(manifest, "file {quoted} seq 1 type {kind}")?;
    }
    manifest.sync_and_rename()
}

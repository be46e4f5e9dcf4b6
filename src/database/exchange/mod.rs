//! Imports the files of Redis and Valkey into a [`State`] and exports them, for migrations in both directions.
//!
//! It reads `dump.rdb` and the append-only directory: manifest, base (RDB or commands) and increments. It
//! never changes these files. Keys with a deadline keep it.

mod aof;
mod commands;
mod comparison;
mod export;
mod field_deadlines;
mod file_head;
mod libraries;
mod progress;
mod settings;
mod source_batch;
mod source_image;
mod source_stream;
mod translate;
mod unsupported;

pub(crate) use aof::Loaded;
pub(crate) use export::{ImageFile, export_aof};
pub(crate) use export::{image_format, keep_foreign_image};
pub(crate) use file_head::{FileHead, Writer};
pub(crate) use settings::{OMITTED_USERS_NOTE, SettingNotes};
pub(crate) use source_batch::{SourceBatch, SourceChanges, SourceMessage};
pub(crate) use source_image::{SourceImageError, read_source_image};
pub(crate) use source_stream::StreamDecoder;
pub(crate) use unsupported::Unsupported;

use crate::base::limits::RESTORED_TOKEN_MAX;
use crate::base::secrets::hash_secrets;
use crate::base::time::{ClockAnchor, Deadline, Millis};
use crate::data_types::rdb::{ImageError, Item, read_any_image};
use crate::data_types::value::{EncodingLimits, Value};
use crate::database::keyspace::{LibraryChange, NewDeadline, Recorder, State, StringOrigin, Token};
use progress::Progress;
use std::io::{self, BufReader, Read};
use std::path::{Path, PathBuf};

/// Why a file could not be imported. The State must then be discarded.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ImportError {
    /// The file could not be read.
    #[error("{}: {error}", file.display())]
    Io {
        /// The file.
        file: PathBuf,
        /// The error of the operating system.
        error: io::Error,
    },
    /// The file is not a valid RDB image, or contains data that holdfast does not support.
    #[error("{}: {error}", file.display())]
    Image {
        /// The file.
        file: PathBuf,
        /// The error.
        error: ImageError,
    },
    /// The file has another error, or contains a command that cannot be applied.
    #[error("{}: {text}", file.display())]
    Content {
        /// The file.
        file: PathBuf,
        /// The error.
        text: String,
    },
}

/// The name of the note in an image that says how server time runs: the boot, and the image's Unix time minus the
/// monotonic clock in microseconds.
const CLOCK_NOTE: &[u8] = b"holdfast-clock";
/// The name of the note in an image that says which journal its data come from.
const LINEAGE_NOTE: &[u8] = b"holdfast-lineage";
/// The name of the note in an image that contains the largest fencing token.
const TOKEN_NOTE: &[u8] = b"holdfast-token";
/// The name of the note before a key that LOCK took. It contains the fencing token.
const LOCK_TOKEN_NOTE: &[u8] = b"holdfast-lock-token";
/// The name of the note before a key whose deadline was given as a date. It follows the wall clock.
const DATE_NOTE: &[u8] = b"holdfast-date";
/// The name of the note before a key that LOCK .. SESSION took.
const SESSION_LOCK_NOTE: &[u8] = b"holdfast-session-lock";
/// The name of the note before a string that contains its [`StringOrigin`].
const ORIGIN_NOTE: &[u8] = b"holdfast-origin";

fn clock_note(anchor: ClockAnchor) -> String {
    format!("{} {}", anchor.boot.unwrap_or_default(), anchor.ahead_us)
}

/// The opposite of [`clock_note`]; `None` if the boot is unknown.
fn parse_clock_note(note: &[u8]) -> Option<ClockAnchor> {
    let (boot, ahead_us) = std::str::from_utf8(note).ok()?.split_once(' ')?;
    let boot = boot.parse().ok().filter(|boot| *boot != 0)?;
    Some(ClockAnchor { boot: Some(boot), ahead_us: ahead_us.parse().ok()? })
}

/// An import in progress.
pub(crate) struct Import<'a> {
    state: &'a mut State,
    now: Millis,
    limits: &'a EncodingLimits,
    /// Whether expired keys are skipped.
    expires: bool,
    /// Whether existing keys are replaced.
    replaces: bool,
    unsupported: Unsupported,
    count: KeyCount,
    /// How the time of this server runs.
    clock: Option<ClockAnchor>,
    /// Server time minus the Unix time in the image, if the machine has not been rebooted since it was written.
    lead_ms: Option<i64>,
    /// The deadline of the next key was given as a date.
    is_date: bool,
    /// The next key is a session lock.
    is_session_lock: bool,
    /// Whether locks keep the tokens that the image has.
    keeps_tokens: bool,
    /// The token that the next key keeps.
    token: Option<u64>,
    /// Which deadlines in the next hash are in server time.
    field_leases: Option<Vec<u8>>,
    /// The origin of the next key.
    origin: StringOrigin,
}

/// The number of keys in an image.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) struct KeyCount {
    /// Imported keys.
    pub(crate) loaded: usize,
    /// Keys skipped because they had expired.
    pub(crate) expired: usize,
}

fn open(file: &Path) -> Result<BufReader<Progress>, ImportError> {
    /// Large enough to read at the speed of the disk.
    const BUFFER: usize = 1 << 20;
    let opened = Progress::open(file).map_err(|error| ImportError::Io { file: file.to_owned(), error })?;
    Ok(BufReader::with_capacity(BUFFER, opened))
}

impl<'a> Import<'a> {
    pub(crate) fn new(state: &'a mut State, now: Millis, limits: &'a EncodingLimits, unsupported: Unsupported) -> Self {
        let (expires, replaces, count) = (false, false, KeyCount::default());
        Self {
            state,
            now,
            limits,
            expires,
            replaces,
            unsupported,
            count,
            clock: None,
            lead_ms: None,
            is_date: false,
            is_session_lock: false,
            keeps_tokens: false,
            token: None,
            field_leases: None,
            origin: StringOrigin::Unknown,
        }
    }

    /// Lets the locks keep their tokens. The caller must know that no server has run since it wrote the image.
    pub(crate) fn keeping_tokens(self, keeps_tokens: bool) -> Self {
        Self { keeps_tokens, ..self }
    }

    /// Adds the content of the RDB image `file`, except expired keys (Redis 7.0). An existing key is an error unless
    /// `replaces` is set. `clock` says how the time of this server runs.
    pub(crate) fn rdb(mut self, file: &Path, replaces: bool, clock: ClockAnchor) -> Result<KeyCount, ImportError> {
        (self.expires, self.replaces, self.clock) = (true, replaces, Some(clock));
        self.image(file, &mut open(file)?)?;
        Ok(self.count)
    }

    /// Reads an image and stops after its last byte.
    fn image(&mut self, file: &Path, source: &mut impl Read) -> Result<(), ImportError> {
        // Damage may look like any other error, and only the checksum at the end tells them apart.
        let mut import_error = None;
        read_any_image(source, self.limits, |item| {
            if import_error.is_none() {
                import_error = match item {
                    Ok(item) => self.take(item).err(),
                    Err(data) => self.unsupported.skip(data).err(),
                };
            }
            Ok(())
        })
        .map_err(|error| ImportError::Image { file: file.to_owned(), error })?;
        match import_error {
            None => Ok(()),
            Some(text) => Err(ImportError::Content { file: file.to_owned(), text }),
        }
    }

    fn take(&mut self, item: Item) -> Result<(), String> {
        let (db, name, mut value, expires_ms, idle_s) = match item {
            Item::Key { db, name, value, expires_ms, idle_s } => (db, name, value, expires_ms, idle_s),
            Item::Function(code) => {
                let name = libraries::name_of(&code)?;
                if !self.replaces && self.state.libraries().contains_key(&*name) {
                    return Err(format!("duplicate library '{}'", name.escape_ascii()));
                }
                let change = LibraryChange::Load { name: &name, code: &code };
                self.state.change_libraries(&mut Recorder::applying(), change);
                return Ok(());
            }
            Item::Note { name, value } => {
                self.take_note(&name, &value);
                return Ok(());
            }
        };
        self.check_database(db)?;
        if let (Some(note), Some(lead_ms), Value::Hash(hash)) = (self.field_leases.take(), self.lead_ms, &mut value) {
            field_deadlines::restore_leases(hash, &note, lead_ms);
        }
        let is_date = std::mem::take(&mut self.is_date);
        let deadline = |at: i64| match self.lead_ms.filter(|_| !is_date) {
            Some(lead_ms) => Deadline { at: Millis(at.saturating_add(lead_ms)), wall: false },
            None => self.state.wall_deadline(at),
        };
        let keep = expires_ms.map_or(NewDeadline::None, |at| NewDeadline::At(deadline(at)));
        let is_session_lock = std::mem::take(&mut self.is_session_lock);
        let (origin, token) = (std::mem::take(&mut self.origin), self.token.take());
        // A session lock gets a new lease after the start.
        let expires = self.expires && !is_session_lock;
        if expires && matches!(keep, NewDeadline::At(deadline) if deadline.passed(self.now)) {
            self.count.expired += 1;
            self.state.locks.freed_locks_mut().add(db, &name, &value, self.now);
            return Ok(());
        }
        self.count.loaded += 1;
        let mut recorder = Recorder::applying();
        let mut keys = self.state.db_handle(&mut recorder, db, self.now);
        if !self.replaces && keys.exists(&name) {
            return Err(format!("duplicate key '{}'", hash_secrets(&name).escape_ascii()));
        }
        keys.put(&name, value, keep);
        keys.restore_origin(&name, origin);
        if let Some(number) = token.or_else(|| is_session_lock.then(|| keys.state.next_token(self.now))) {
            keys.set_token(&name, Token { number, session: is_session_lock });
        }
        if let Some(idle_s) = idle_s {
            keys.set_idle(&name, idle_s);
        }
        Ok(())
    }

    fn take_note(&mut self, name: &[u8], value: &[u8]) {
        if name == CLOCK_NOTE {
            let same_boot = parse_clock_note(value).zip(self.clock).filter(|(then, now)| then.boot == now.boot);
            // Rounded up, because no restart may shorten a lease.
            self.lead_ms = same_boot.map(|(then, now)| (now.ahead_us - then.ahead_us + 999).div_euclid(1000));
        }
        let token = || str::from_utf8(value).ok()?.parse::<u64>().ok().filter(|number| *number < RESTORED_TOKEN_MAX);
        if name == TOKEN_NOTE {
            self.state.raise_last_token(token().unwrap_or(0));
        }
        if name == LOCK_TOKEN_NOTE && self.keeps_tokens {
            self.token = token();
        }
        if let Some(change) = settings::parse_note(name, value) {
            self.state.cluster_settings.change(&mut Recorder::applying(), change);
        }
        if name == OMITTED_USERS_NOTE {
            tracing::warn!("This backup lacks the users that its cluster had stored. Create them with ACL SETUSER");
        }
        if name == field_deadlines::LEASES_NOTE {
            self.field_leases = Some(value.to_vec());
        }
        if name == ORIGIN_NOTE {
            self.origin = StringOrigin::of_word(value);
        }
        self.is_session_lock |= name == SESSION_LOCK_NOTE;
        self.is_date |= name == DATE_NOTE;
    }

    fn check_database(&self, db: usize) -> Result<(), String> {
        let databases = self.state.databases();
        if db < databases {
            return Ok(());
        }
        Err(format!("there are keys in database {db}, and only {databases} databases here: raise `databases`"))
    }
}

//! The append-only directory of Redis: a manifest that lists the other files, a base and increments.

use super::commands::{Next, next_command};
use super::translate::{UnixClock, push_command};
use super::{Import, ImportError, open};
use crate::base::number::parse_int;
use crate::data_types::rdb::is_image;
use crate::database::effect::apply::apply;
use crate::protocol::resp::split_quoted;
use crate::storage::journal::{Effects, Entry};
use std::fs;
use std::io::{self, BufRead};
use std::path::{Path, PathBuf};

/// The result of reading an append-only directory.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Loaded {
    /// The number of files.
    pub(crate) files: usize,
    /// The number of commands, without images.
    pub(crate) commands: u64,
    /// The last file ended within a command or transaction, which was skipped.
    pub(crate) torn: bool,
}

/// A line of the manifest.
struct Part {
    file: PathBuf,
    number: u64,
    base: bool,
}

/// The files to read, in order, without old files that redis-server has not deleted yet.
fn parse_manifest(dir: &Path, text: &[u8]) -> Result<Vec<Part>, String> {
    let mut parts: Vec<Part> = Vec::new();
    for (at, line) in text.split(|byte| *byte == b'\n').enumerate() {
        if line.is_empty() || line[0] == b'#' {
            continue;
        }
        let wrong = |what: &str| format!("line {}: {what}", at + 1);
        let (file, number, kind) = parse_line(line).ok_or_else(|| wrong("not `file NAME seq NUMBER type b|h|i`"))?;
        // Like redis-server, accepts only files in the same directory.
        if file.is_empty() || file.contains('/') {
            return Err(wrong("a file name with a path"));
        }
        match kind {
            b'h' => continue,
            b'b' if parts.iter().any(|part| part.base) => return Err(wrong("a second base")),
            b'b' => parts.insert(0, Part { file: dir.join(file), number, base: true }),
            b'i' if parts.last().is_some_and(|last| !last.base && last.number >= number) => {
                return Err(wrong("increments in the wrong order"));
            }
            b'i' => parts.push(Part { file: dir.join(file), number, base: false }),
            _ => return Err(wrong("unknown type of file")),
        }
    }
    if parts.is_empty() { Err("names no file".to_owned()) } else { Ok(parts) }
}

/// Parses name, number and type. Like Redis, accepts the pairs in any order, and unknown pairs.
fn parse_line(line: &[u8]) -> Option<(String, u64, u8)> {
    let (mut bytes, mut places) = (Vec::new(), Vec::new());
    if !split_quoted(line, &mut bytes, &mut places) || places.len() % 2 != 0 {
        return None;
    }
    let (mut file, mut number, mut kind) = (None, None, None);
    for pair in places.chunks(2) {
        let value = &bytes[pair[1].clone()];
        match bytes[pair[0].clone()].to_ascii_lowercase().as_slice() {
            b"file" => file = String::from_utf8(value.to_vec()).ok(),
            b"seq" => number = parse_int(value).and_then(|number| u64::try_from(number).ok()),
            b"type" => kind = value.first().copied(),
            _ => {}
        }
    }
    Some((file?, number.filter(|number| *number > 0)?, kind?))
}

impl Import<'_> {
    /// Adds the data of the append-only directory `dir`; `name` is the setting `appendfilename`. Without a manifest,
    /// reads the single file of Redis 6 next to `dir`; `None` if that is missing, too.
    ///
    /// With `may_be_torn` (`aof-load-truncated`) the last file may end within a command.
    pub(crate) fn aof(mut self, dir: &Path, name: &str, may_be_torn: bool) -> Result<Option<Loaded>, ImportError> {
        let manifest = dir.join(format!("{name}.manifest"));
        let single_file = dir.with_file_name(name);
        let parts = match fs::read(&manifest) {
            Ok(text) => parse_manifest(dir, &text).map_err(|text| ImportError::Content { file: manifest, text })?,
            Err(error) if error.kind() != io::ErrorKind::NotFound => {
                return Err(ImportError::Io { file: manifest, error });
            }
            Err(_) if single_file.is_file() => vec![Part { file: single_file, number: 1, base: true }],
            Err(_) => return Ok(None),
        };
        // Redis 7.0 expires no keys while it loads the log, because a later command may need them.
        let mut loaded = Loaded { files: parts.len(), commands: 0, torn: false };
        for (at, part) in parts.iter().enumerate() {
            loaded.torn = self.commands(&part.file, &mut loaded.commands)?;
            if loaded.torn && !(may_be_torn && at + 1 == parts.len()) {
                let text = if may_be_torn {
                    "ends within a command, and is not the last file"
                } else {
                    "ends within a command; `aof-load-truncated yes` lets it be loaded"
                };
                return Err(ImportError::Content { file: part.file.clone(), text: text.to_owned() });
            }
        }
        Ok(Some(loaded))
    }

    /// Reads a file of commands, which may begin with an image. Returns true if it ends within a command or
    /// transaction.
    fn commands(&mut self, file: &Path, count: &mut u64) -> Result<bool, ImportError> {
        let content = |text: String| ImportError::Content { file: file.to_owned(), text };
        let io = |error| ImportError::Io { file: file.to_owned(), error };
        let mut source = open(file)?;
        if is_image(source.fill_buf().map_err(io)?) {
            self.image(file, &mut source)?;
        }
        let (mut db, mut pending, mut queued) = (0, Vec::new(), false);
        loop {
            let argv = match next_command(&mut source).map_err(io)? {
                Next::Command(argv) => argv,
                Next::End => return Ok(queued),
                Next::Truncated => return Ok(true),
                Next::Invalid => return Err(content(format!("invalid data after {count} commands"))),
            };
            *count += 1;
            match argv[0].to_ascii_uppercase().as_slice() {
                b"SELECT" => {
                    let index = argv.get(1).and_then(|index| usize::try_from(parse_int(index)?).ok());
                    db = index.ok_or_else(|| content("SELECT of no database".to_owned()))?;
                    self.check_database(db).map_err(content)?;
                }
                b"MULTI" => queued = true,
                b"EXEC" => queued = false,
                _ => pending.push((*count, db, argv)),
            }
            if !queued {
                for (number, db, argv) in pending.drain(..) {
                    self.command(db, argv).map_err(|error| content(format!("command {number}: {error}")))?;
                }
            }
        }
    }

    fn command(&mut self, db: usize, mut argv: Vec<Vec<u8>>) -> Result<(), String> {
        self.unsupported.adapt(self.state, db, &mut argv);
        let mut entry = Entry { at: self.now, effects: Effects::default() };
        let clock = UnixClock::own(self.state.wall_offset_ms());
        push_command(&mut entry.effects, db, argv, clock, &mut self.unsupported)?;
        apply(self.state, &entry, self.limits).map_err(|error| {
            // Later words may be values, which do not belong in a log.
            let words = entry.effects.iter().take(1).flat_map(|effect| effect.argv).take(2).collect::<Vec<_>>();
            format!(
                "holdfast cannot apply `{} ..`: {error}. After BGREWRITEAOF on the server that wrote this file, it \
                 contains only the results of commands",
                words.join(&b' ').escape_ascii()
            )
        })
    }
}

#[cfg(test)]
mod damage_tests;
#[cfg(test)]
mod tests;

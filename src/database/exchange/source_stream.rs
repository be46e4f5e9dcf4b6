//! Converts the replication stream of Redis to batches. The stream has the commands of an append-only file, and its
//! offset counts bytes. Input may end after any byte; a batch ends only where no transaction is open.

use super::Unsupported;
use super::source_batch::{SourceBatch, SourceChanges, SourceMessage};
use super::translate::{UnixClock, push_command};
use crate::base::limits::ENTRY_BYTES_MAX;
use crate::base::number::parse_int;
use crate::base::secrets::hash_secrets;
use crate::database::command::{Flags, clip_word, find};
use crate::database::effect::{Effect, Hint};
use crate::database::keyspace::{SourceProgress, StreamPosition};
use crate::protocol::resp::{Limits, Parsed, Parser};
use crate::storage::journal::Effects;

/// The decoder frees a larger buffer after the command that needed it.
const KEPT_INPUT_BYTES_MAX: usize = 1 << 20;
/// The entry of a batch also has the commands beside a transaction.
const TRANSACTION_BYTES_MAX: usize = ENTRY_BYTES_MAX / 2;

/// Reads one connection to the source, from a known position on.
pub(crate) struct StreamDecoder {
    /// The bytes of an incomplete command.
    input: Vec<u8>,
    parser: Parser,
    unsupported: Unsupported,
    /// The position after the last command.
    position: StreamPosition,
    /// The changes since MULTI.
    transaction: Option<SourceChanges>,
    /// The changes since the last batch, without those of `transaction`.
    changes: SourceChanges,
    /// The offset and the database after `changes`; `None` if the last batch has ended there.
    end: Option<(u64, Option<usize>)>,
}

impl StreamDecoder {
    pub(crate) fn new(position: StreamPosition, unsupported: Unsupported) -> Self {
        let changes = SourceChanges::default();
        Self { input: Vec::new(), parser: Parser::new(), unsupported, position, transaction: None, changes, end: None }
    }

    /// Reads the next bytes of the stream. `clock_offset_ms` is the Unix time of the source minus server time.
    ///
    /// # Errors
    /// What this server cannot apply. The last batch then ends before that command and before its transaction, and the
    /// caller must pass no more bytes.
    pub(crate) fn decode(&mut self, bytes: &[u8], clock_offset_ms: i64) -> Result<(), String> {
        self.input.extend_from_slice(bytes);
        let mut start = 0;
        loop {
            let rest = &self.input[start..];
            let parsed = self.parser.parse(rest, &Limits::default());
            let consumed = match parsed.map_err(|_| format!("invalid data at offset {}", self.position.offset))? {
                Parsed::Incomplete => break,
                Parsed::Empty { consumed } => consumed,
                Parsed::Request { consumed } => {
                    let words = self.parser.source(rest);
                    let argv = self.parser.args().iter().map(|word| words[word.clone()].to_vec()).collect();
                    self.take_command(argv, clock_offset_ms)?;
                    consumed
                }
            };
            start += consumed;
            self.position.offset += consumed as u64;
            if self.transaction.is_none() {
                self.end = Some((self.position.offset, self.position.db));
            }
        }
        if start > 0 {
            self.input.drain(..start);
            self.input.shrink_to(KEPT_INPUT_BYTES_MAX);
        }
        Ok(())
    }

    /// All complete commands and transactions since the last call; `None` if there are none.
    pub(crate) fn take_batch(&mut self) -> Option<SourceBatch> {
        let (offset, db) = self.end.take()?;
        let progress = SourceProgress::At(StreamPosition { id: self.position.id.clone(), offset, db });
        self.changes.skips_keys = self.unsupported.skips_keys;
        Some(SourceBatch { changes: std::mem::take(&mut self.changes), progress })
    }

    fn take_command(&mut self, mut argv: Vec<Vec<u8>>, clock_offset_ms: i64) -> Result<(), String> {
        argv[0].make_ascii_uppercase();
        let changes = self.transaction.as_mut().unwrap_or(&mut self.changes);
        match (argv[0].as_slice(), &argv[1..]) {
            // REPLCONF GETACK needs no answer of its own: the caller acknowledges each offset that is committed.
            (b"REPLCONF", _) => {}
            (b"SELECT", [index]) => {
                let index = parse_int(index).and_then(|index| u32::try_from(index).ok());
                self.position.db = Some(index.ok_or("SELECT of no database")? as usize);
            }
            (b"MULTI", []) => _ = self.transaction.get_or_insert_default(),
            (b"EXEC", []) => self.changes.append(self.transaction.take().unwrap_or_default()),
            (name @ (b"PUBLISH" | b"SPUBLISH"), [channel, text]) => {
                let (is_sharded, channel, text) = (name == b"SPUBLISH", channel.clone(), text.clone());
                changes.messages.push(SourceMessage { is_sharded, channel, text });
            }
            (name, _) => {
                let (is_function, mut effects) = (name == b"FUNCTION", Effects::default());
                let clock = UnixClock { offset_ms: clock_offset_ms, is_own: false };
                push_command(&mut effects, 0, argv, clock, &mut self.unsupported)?;
                for (_, argv) in effects.borrowed() {
                    match is_function {
                        true => changes.effects.push(0, &argv),
                        false => push_write(changes, self.position.db, &argv)?,
                    }
                }
            }
        }
        if self.transaction.as_ref().is_some_and(|open| open.effects.as_bytes().len() > TRANSACTION_BYTES_MAX) {
            return Err("a transaction is too large for the journal".to_owned());
        }
        Ok(())
    }
}

/// Adds the effect of a data command. No other effect may come from the source: some change users and settings.
fn push_write(changes: &mut SourceChanges, db: Option<usize>, argv: &[&[u8]]) -> Result<(), String> {
    let adds_data = match Effect::parse(0, argv) {
        Ok(Effect::Command(_)) => (find(argv[0]).map(|it| &it.spec).filter(|spec| spec.accepts(argv.len())))
            .map(|spec| spec.flags.contains(Flags::DENYOOM) || !spec.flags.contains(Flags::WRITE)),
        Ok(Effect::String { .. }) => Some(true),
        Ok(Effect::LaterCommand(..) | Effect::Hint(Hint::Extended { .. } | Hint::Shortened { .. })) => Some(false),
        _ => None,
    };
    let Some(adds_data) = adds_data else {
        let key =
            argv.get(1).map(|key| format!(" '{}'", clip_word(&hash_secrets(key)).escape_ascii())).unwrap_or_default();
        return Err(format!("the command {}{key} is not supported", clip_word(argv[0]).escape_ascii()));
    };
    // A master sends SELECT before its first write. A replica only passes on the stream of its master.
    let db = db.ok_or("the source is a replica, which is not supported. Follow its master")?;
    changes.adds_data |= adds_data;
    changes.effects.push(db, argv);
    Ok(())
}

#[cfg(test)]
mod tests;

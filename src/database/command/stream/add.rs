//! XADD and XTRIM, which share the options for trimming.

use super::ids::{self, NewId};
use super::later_versions::{self, References};
use super::{DELETE, UPDATE, event, is_applying, is_logging, key, spec, unix_ms};
use crate::base::limits::STREAM_ENTRY_BYTES_MAX;
use crate::data_types::value::stream::{BlockLimits, StreamId, Threshold};
use crate::data_types::value::{IntBuffer, Scalar, Stream};
use crate::database::command::args::{self, is};
use crate::database::command::{Command, CommandError, CommandResult, DataCommand, DataContext, Flags, Spec};
use crate::protocol::reply::Sink;
use crate::protocol::request::Argv;
use smallvec::SmallVec;

pub(super) const XADD: DataCommand = Command::new(
    Spec {
        keys: &key(1, UPDATE),
        summary: "Appends an entry to a stream and returns its id. Can also remove the oldest entries.",
        syntax: "key [NOMKSTREAM] trim=[strategy=<MAXLEN | MINID> operator=[= | ~] threshold [LIMIT count]] \
                 id_or_auto=<* | id> field value [field value ...]",
        history: &[("6.2.0", "Accepts `NOMKSTREAM`, `MINID` and `LIMIT`."), ("7.0.0", "Accepts the id ms-*.")],
        tips: &["nondeterministic_output"],
        ..spec("xadd", -5, Flags::WRITE.union(Flags::DENYOOM).union(Flags::FAST))
    },
    xadd,
);

fn xadd(cx: &mut DataContext<'_>, out: &mut dyn Sink) -> CommandResult {
    let key = cx.args[1];
    let options = Options::parse(cx.args, true, is_applying(&cx.keys))?;
    let (new_id, words) = options.entry()?;
    // Redis 8.6 also propagates an idempotent XADD that has added nothing, and then leaves the `*` in it.
    let is_duplicate = options.is_idempotent && new_id == NewId::Automatic;
    if is_duplicate || (options.needs_stream && cx.keys.write_as::<Stream>(key)?.is_none()) {
        out.nil();
        return Ok(());
    }
    let (now_unix_ms, limits) = (unix_ms(&cx.keys), cx.keys.recorder.settings.stream_blocks);
    let stream = cx.keys.write_or_create::<Stream>(key)?;
    // This cannot fail for a new stream, so an error leaves no key.
    let id = new_id.after(stream.entries().counters.last_id, now_unix_ms)?;
    let scalars: SmallVec<_, 16> = words.iter().map(|word| Scalar::of(word)).collect();
    stream.entries_mut().push(id, &scalars, limits);
    let (is_trimmed, len) = (options.trim(stream, limits) > 0, stream.entries().len());
    cx.keys.changed(key, event("xadd"));
    if is_trimmed {
        cx.keys.notify(key, event("xtrim"));
    }
    let id = id.text();
    if is_logging(&cx.keys) {
        let mut buffer = IntBuffer::new();
        let mut effect: SmallVec<&[u8], 24> = SmallVec::from(&[&b"XADD"[..], key]);
        if is_trimmed {
            effect.extend([&b"MAXLEN"[..], b"=", buffer.format(len as i64)]);
        }
        effect.push(&id);
        effect.extend_from_slice_copy(words);
        cx.keys.log(&effect);
    }
    out.bulk(&id);
    Ok(())
}

pub(super) const XTRIM: DataCommand = Command::new(
    Spec {
        keys: &key(1, DELETE),
        summary: "Removes the oldest entries of a stream, and returns their number.",
        syntax: "key trim=<strategy=<MAXLEN | MINID> operator=[= | ~] threshold [LIMIT count]>",
        history: &[("6.2.0", "Accepts `MINID` and `LIMIT`.")],
        tips: &["nondeterministic_output"],
        ..spec("xtrim", -4, Flags::WRITE)
    },
    xtrim,
);

fn xtrim(cx: &mut DataContext<'_>, out: &mut dyn Sink) -> CommandResult {
    let (key, limits) = (cx.args[1], cx.keys.recorder.settings.stream_blocks);
    let options = Options::parse(cx.args, false, is_applying(&cx.keys))?;
    let stream = cx.keys.write_as::<Stream>(key)?;
    let (removed, len) = stream.map_or((0, 0), |stream| (options.trim(stream, limits), stream.entries().len()));
    if removed > 0 {
        cx.keys.changed_by(key, Some(event("xtrim")), removed as u64);
        cx.keys.log(&[b"XTRIM", key, b"MAXLEN", b"=", IntBuffer::new().format(len as i64)]);
    }
    out.int(removed as i64);
    Ok(())
}

#[derive(Default)]
struct Options<'a> {
    threshold: Option<Threshold>,
    /// `~`: only whole blocks are removed.
    is_approximate: bool,
    limit: Option<usize>,
    references: References,
    /// NOMKSTREAM.
    needs_stream: bool,
    is_idempotent: bool,
    /// The id of XADD, and the words after it.
    entry: Option<(NewId, Argv<'a>)>,
}

impl<'a> Options<'a> {
    /// Only an effect can have the options of later versions of Redis.
    fn parse(argv: Argv<'a>, is_xadd: bool, is_effect: bool) -> Result<Self, CommandError> {
        let (mut options, mut rest) = (Self::default(), &argv[2..]);
        while let [word, more @ ..] = rest {
            rest = match more {
                [_, ..] if is(word, "MAXLEN") || is(word, "MINID") => options.parse_threshold(word, more)?,
                [limit, more @ ..] if is(word, "LIMIT") => {
                    options.limit = Some(not_negative(limit, "ERR The LIMIT argument must be >= 0.")?);
                    more
                }
                _ if is_xadd && is(word, "NOMKSTREAM") => {
                    options.needs_stream = true;
                    more
                }
                [_, more @ ..] if is_effect && is(word, "IDMPAUTO") => options.idempotent(more),
                [_, _, more @ ..] if is_effect && is(word, "IDMP") => options.idempotent(more),
                _ if is_effect && options.references.parse(word) => more,
                _ if is_xadd => {
                    options.entry = Some((NewId::parse(word)?, more));
                    &[]
                }
                _ => return Err(CommandError::Syntax),
            };
        }
        if is_effect {
            // Redis replaces `~` with `=`, and leaves LIMIT in the effect.
            (options.is_approximate, options.limit) = (false, None);
        }
        Err(CommandError::Text(match (options.threshold, options.limit) {
            (None, Some(1..)) => "ERR syntax error, LIMIT cannot be used without specifying a trimming strategy",
            (None, _) if !is_xadd => "ERR syntax error, XTRIM must be called with a trimming strategy",
            (_, Some(_)) if !options.is_approximate => {
                "ERR syntax error, LIMIT cannot be used without the special ~ option"
            }
            _ => return Ok(options),
        }))
    }

    fn idempotent(&mut self, rest: Argv<'a>) -> Argv<'a> {
        self.is_idempotent = true;
        rest
    }

    /// Parses the words after MAXLEN or MINID, and returns the remaining ones.
    fn parse_threshold(&mut self, strategy: &[u8], mut words: Argv<'a>) -> Result<Argv<'a>, CommandError> {
        const TWICE: &str = "ERR syntax error, MAXLEN and MINID options at the same time are not compatible";
        if self.threshold.is_some() {
            return Err(CommandError::Text(TWICE));
        }
        if let [operator @ (b"~" | b"="), _, ..] = words {
            self.is_approximate = *operator == b"~";
            words = &words[1..];
        }
        self.threshold = Some(if is(strategy, "MAXLEN") {
            Threshold::MaxLen(not_negative(words[0], "ERR The MAXLEN argument must be >= 0.")?)
        } else {
            Threshold::MinId(ids::id(words[0])?)
        });
        Ok(&words[1..])
    }

    /// The id of XADD, and its names and values.
    fn entry(&self) -> Result<(NewId, Argv<'a>), CommandError> {
        /// What a word needs in `dump.rdb` besides its bytes.
        const WORD_BYTES_MAX: usize = 10;
        let has_pairs = |(_, words): &(NewId, Argv<'_>)| !words.is_empty() && words.len() % 2 == 0;
        let (id, words) = self.entry.filter(has_pairs).ok_or(CommandError::Arity("xadd"))?;
        if id == NewId::Exact(StreamId::MIN) {
            return Err(CommandError::Text("ERR The ID specified in XADD must be greater than 0-0"));
        }
        if words.iter().map(|word| word.len() + WORD_BYTES_MAX).sum::<usize>() > STREAM_ENTRY_BYTES_MAX {
            return Err(CommandError::Text("ERR Elements are too large to be stored"));
        }
        Ok((id, words))
    }

    /// Returns the number of removed entries.
    fn trim(&self, stream: &mut Stream, blocks: BlockLimits) -> usize {
        let Some(threshold) = self.threshold else { return 0 };
        if self.references != References::Keep {
            return later_versions::trim(stream, threshold, self.references);
        }
        if !self.is_approximate {
            return stream.entries_mut().trim(threshold);
        }
        // The default of Redis 7.0 is a hundred full blocks.
        let limit = match (self.limit, blocks.entries) {
            (Some(0), _) => usize::MAX,
            (Some(limit), _) => limit,
            (None, 0) => 10_000,
            (None, entries) => entries.min(10_000) * 100,
        };
        stream.entries_mut().trim_blocks(threshold, limit)
    }
}

fn not_negative(arg: &[u8], error: &'static str) -> Result<usize, CommandError> {
    usize::try_from(args::int(arg)?).map_err(|_| CommandError::Text(error))
}

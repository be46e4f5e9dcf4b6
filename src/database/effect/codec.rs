//! Converts an [`Effect`] to its words and back. No form may ever change, because files of all releases have them.

use super::{
    Effect, Hint, LaterCommand, LibraryChange, ScriptChange, ScriptSource, SettingChange, Source, SourceProgress,
    StreamPart, StreamPosition,
};
use crate::agent_protocol::replies::RepliesRef;
use crate::base::number::parse_int;
use crate::base::time::{Deadline, Millis, NewDeadline};
use crate::lock::StringOrigin;
use crate::lock::Verdict;
use crate::lock::native::claim::{Claim, number};
use crate::lock::native::tokens::Token;
use crate::lock::recognition::usage::NameFacts;
use crate::protocol::request::Argv;
use crate::storage::journal::Effects;
use crate::storage::replication::FeatureLevel;
use smallvec::SmallVec;

/// Receives the words of one effect.
type Out<'a> = &'a mut dyn FnMut(&[&[u8]]);

/// Reading.
impl<'a> Effect<'a> {
    /// The effect with these words in the database `db`. Words that have no name of ours are a data command.
    ///
    /// # Errors
    /// Names the effect whose words are invalid.
    #[inline(always)]
    pub(crate) fn parse(db: usize, words: Argv<'a>) -> Result<Self, String> {
        let [name, rest @ ..] = words else { return Err("an effect without a name".to_owned()) };
        let stream = |part| rest.split_first().map(|(key, records)| Self::Stream { key, part, records });
        let effect = match *name {
            // A client's SET with other options is logged as it was sent.
            b"SET" => parse_string(rest, StringOrigin::Unknown).or(Some(Self::Command(words))),
            b"PUT" => parse_string(rest, StringOrigin::Cache),
            b"MPUT" => Some(rest.as_chunks()).filter(|(_, odd)| odd.is_empty()).map(|it| Self::CacheEntries(it.0)),
            b"SCRIPTED" => only(rest).map(Self::Scripted),
            b"CACHED" => only(rest).map(Self::Cached),
            b"FIELD-DEADLINES" => rest.split_first().map(|(key, pairs)| Self::FieldDeadlines { key, pairs }),
            b"XLOAD" => stream(StreamPart::Counters),
            b"XLOADNODES" => stream(StreamPart::Nodes),
            b"XLOADGROUPS" => stream(StreamPart::Groups),
            b"XLOADCONSUMERS" => stream(StreamPart::Consumers),
            b"XLOADPENDING" => stream(StreamPart::Pending),
            b"PACKED-KEYS" => only(rest).map(Self::PackedKeys),
            b"RESERVE-KEYS" => only(rest).and_then(number).map(Self::ReserveKeys),
            b"TOKEN" => parse_token(rest),
            b"PLACE" => parse_place(db, rest),
            b"CLOCK" => only(rest).and_then(parse_int).map(|wall_offset_ms| Self::Clock { wall_offset_ms }),
            b"REQUIRE-FEATURE-LEVEL" => only(rest).and_then(number).map(FeatureLevel).map(Self::Level),
            b"LIBRARY" => parse_library(rest).map(Self::Library),
            b"SCRIPT" => parse_script(rest).map(Self::Script),
            b"CONFIG" | b"ACL" | b"OVERRIDE-USER" => parse_setting(words).map(Self::Setting),
            b"SOURCE" if rest.is_empty() => Some(Self::Source(None)),
            b"SOURCE" => parse_source(rest).map(|source| Self::Source(Some(Box::new(source)))),
            b"RECEIPT" => parse_receipt(rest),
            b"FORGET-RECEIPTS" => only(rest)
                .and_then(|head| borsh::from_slice(head).ok())
                .map(|(history, count, horizon)| Self::ForgetReceipts { history, count, horizon }),
            b"EXISTS" => parse_hint(rest).map(Self::Hint),
            b"PEXPIREAT" => Some(parse_moved_deadline(rest).map_or(Self::Command(words), Self::Hint)),
            _ => Some(later_command(name).map_or(Self::Command(words), |it| Self::LaterCommand(it, words))),
        };
        effect.ok_or_else(|| invalid_form(name))
    }
}

#[cold]
fn invalid_form(name: &[u8]) -> String {
    format!("effect '{}' has an invalid form", name.escape_ascii())
}

fn only<'a>(words: Argv<'a>) -> Option<&'a [u8]> {
    if let [word] = words { Some(word) } else { None }
}

fn parse_deadline(time: &[u8], wall: bool) -> Option<Deadline> {
    Some(Deadline { at: Millis(parse_int(time)?), wall })
}

#[inline]
fn parse_string(words: Argv<'_>, origin: StringOrigin) -> Option<Effect<'_>> {
    let (key, value, origin, options) = match words {
        [key, value, b"NX", options @ ..] => (key, value, StringOrigin::Nx, options),
        [key, value, b"PLAIN", options @ ..] => (key, value, StringOrigin::Plain, options),
        [key, value, options @ ..] => (key, value, origin, options),
        _ => return None,
    };
    let deadline = match options {
        [] => NewDeadline::None,
        [b"KEEPTTL"] => NewDeadline::Unchanged,
        [b"PXAT", time] => NewDeadline::At(parse_deadline(time, false)?),
        [b"PXAT", time, b"WALL"] => NewDeadline::At(parse_deadline(time, true)?),
        _ => return None,
    };
    Some(Effect::String { key, value, origin, deadline })
}

fn parse_token(words: Argv<'_>) -> Option<Effect<'_>> {
    let (key, word, session) = match words {
        [last] => return number(last).map(Effect::LastToken),
        [key, word] => (key, word, false),
        [key, word, b"SESSION"] => (key, word, true),
        _ => return None,
    };
    Some(Effect::Token { key, token: Token { number: number(word)?, session } })
}

fn parse_place(db: usize, words: Argv<'_>) -> Option<Effect<'_>> {
    match words {
        [order] => Some(Effect::Place(number(order)?, None)),
        _ => Claim::from_words(db, words).map(|(order, claim)| Effect::Place(order, Some(Box::new(claim)))),
    }
}

fn parse_library(words: Argv<'_>) -> Option<LibraryChange<'_>> {
    match *words {
        [b"LOAD", name, code] => Some(LibraryChange::Load { name, code }),
        [b"DELETE", name] => Some(LibraryChange::Delete(name)),
        [b"FLUSH"] => Some(LibraryChange::Flush),
        _ => None,
    }
}

fn parse_script(words: Argv<'_>) -> Option<ScriptChange<'_>> {
    match *words {
        [b"LOAD", sha, text] => Some(ScriptChange::Add { sha, text, source: ScriptSource::Load }),
        [b"EVAL", sha, text] => Some(ScriptChange::Add { sha, text, source: ScriptSource::Eval }),
        [b"REMOVE", sha] => Some(ScriptChange::Remove(sha)),
        [b"FLUSH"] => Some(ScriptChange::Flush),
        _ => None,
    }
}

fn parse_setting(words: Argv<'_>) -> Option<SettingChange<'_>> {
    match *words {
        [b"CONFIG", b"SET", name, value] => Some(SettingChange::Set { name, value }),
        [b"ACL", b"SETUSER", name, rules] => Some(SettingChange::SetUser { name, rules }),
        [b"ACL", b"DELUSER", name] => Some(SettingChange::DeleteUser(name)),
        [b"OVERRIDE-USER", name] => Some(SettingChange::OverrideUser { name, rules: None }),
        [b"OVERRIDE-USER", name, rules] => Some(SettingChange::OverrideUser { name, rules: Some(rules) }),
        _ => None,
    }
}

fn parse_source(words: Argv<'_>) -> Option<Source> {
    let words: Vec<&str> = words.iter().map(|word| str::from_utf8(word).ok()).collect::<Option<_>>()?;
    let [host, port, progress @ ..] = &words[..] else { return None };
    let progress = match *progress {
        ["LOADING"] => SourceProgress::Loading,
        ["OUTDATED"] => SourceProgress::Outdated,
        ["AT", id, offset, ref db @ ..] => {
            let db = db.first().map(|db| db.parse()).transpose().ok()?;
            SourceProgress::At(StreamPosition { id: id.to_owned(), offset: offset.parse().ok()?, db })
        }
        ["STOPPED", why] => SourceProgress::Stopped { why: why.to_owned() },
        _ => return None,
    };
    Some(Source { host: (*host).to_owned(), port: port.parse().ok()?, progress })
}

fn parse_receipt(words: Argv<'_>) -> Option<Effect<'_>> {
    let [head, frames] = words else { return None };
    let (id, confirmed, last, stamp) = borsh::from_slice(head).ok()?;
    Some(Effect::Receipt { id, confirmed, replies: RepliesRef::parse(last, frames)?, stamp })
}

fn parse_hint(words: Argv<'_>) -> Option<Hint<'_>> {
    Some(match *words {
        [] => return None,
        [b"BREAK"] => Hint::Break,
        [b"BREAK", key] => Hint::BreakOfHold(key),
        [b"STOP"] => Hint::CleanStop,
        [b"REFUSED", key] => Hint::Refused(key),
        [b"RENEWED", key] => Hint::Renewed(key),
        [b"NAME", hash, ref facts @ ..] => Hint::Name { hash: number(hash)?, facts: parse_facts(facts) },
        _ => Hint::Unknown(words),
    })
}

fn parse_facts(words: Argv<'_>) -> NameFacts {
    let verdict = match words {
        [b"PROVEN", ..] => Verdict::Proven,
        [b"LIKELY", ..] => Verdict::Likely,
        _ => Verdict::Data,
    };
    NameFacts { verdict, is_renewed: words.contains(&&b"RENEWED"[..]) }
}

/// The PEXPIREAT of a client is logged without its condition, so only the server logs one.
#[inline]
fn parse_moved_deadline(words: Argv<'_>) -> Option<Hint<'_>> {
    Some(match *words {
        [key, time, b"GT"] => Hint::Extended { key, deadline: parse_deadline(time, false)? },
        [key, time, b"WALL", b"GT"] => Hint::Extended { key, deadline: parse_deadline(time, true)? },
        [key, time, b"LT"] => Hint::Shortened { key, deadline: parse_deadline(time, false)? },
        [key, time, b"LT", b"WALL"] => Hint::Shortened { key, deadline: parse_deadline(time, true)? },
        _ => return None,
    })
}

#[inline]
fn later_command(name: &[u8]) -> Option<LaterCommand> {
    let is = |other: &[u8]| name.eq_ignore_ascii_case(other);
    match name.first()? {
        b'X' | b'x' if is(b"XDELEX") => Some(LaterCommand::DeleteEntries),
        b'X' | b'x' if is(b"XACKDEL") => Some(LaterCommand::AcknowledgeAndDelete),
        b'X' | b'x' if is(b"XNACK") => Some(LaterCommand::ReleaseEntries),
        b'F' | b'f' if is(b"FLUSHSLOT") => Some(LaterCommand::FlushSlot),
        _ => None,
    }
}

/// Writing.
impl Effect<'_> {
    /// Adds this effect to `effects`, for the database `db`.
    #[inline]
    pub(crate) fn push_to(&self, db: usize, effects: &mut Effects) {
        self.write(&mut |words| effects.push(db, words));
    }

    /// Calls `out` once, with the words of this effect.
    pub(crate) fn write(&self, out: Out<'_>) {
        let mut digits = itoa::Buffer::new();
        match *self {
            Self::Command(words) | Self::LaterCommand(_, words) => out(words),
            Self::String { key, value, origin, deadline } => write_string(key, value, origin, deadline, out),
            Self::CacheEntries(pairs) => write_parts(&[b"MPUT"], pairs.as_flattened(), out),
            Self::Scripted(key) => out(&[b"SCRIPTED", key]),
            Self::Cached(key) => out(&[b"CACHED", key]),
            Self::FieldDeadlines { key, pairs } => write_parts(&[b"FIELD-DEADLINES", key], pairs, out),
            Self::Stream { key, part, records } => write_parts(&[stream_name(part), key], records, out),
            Self::PackedKeys(records) => out(&[b"PACKED-KEYS", records]),
            Self::ReserveKeys(count) => out(&[b"RESERVE-KEYS", digits.format(count).as_bytes()]),
            Self::LastToken(number) => out(&[b"TOKEN", digits.format(number).as_bytes()]),
            Self::Token { key, token } => {
                let words: [&[u8]; 4] = [b"TOKEN", key, digits.format(token.number).as_bytes(), b"SESSION"];
                out(&words[..3 + usize::from(token.session)]);
            }
            Self::Place(order, None) => out(&[b"PLACE", digits.format(order).as_bytes()]),
            Self::Place(order, Some(ref claim)) => {
                claim.with_words(order, |words| write_parts(&[b"PLACE"], words, out))
            }
            Self::Clock { wall_offset_ms } => out(&[b"CLOCK", digits.format(wall_offset_ms).as_bytes()]),
            Self::Level(level) => out(&[b"REQUIRE-FEATURE-LEVEL", digits.format(level.0).as_bytes()]),
            Self::Library(LibraryChange::Load { name, code }) => out(&[b"LIBRARY", b"LOAD", name, code]),
            Self::Library(LibraryChange::Delete(name)) => out(&[b"LIBRARY", b"DELETE", name]),
            Self::Library(LibraryChange::Flush) => out(&[b"LIBRARY", b"FLUSH"]),
            Self::Script(change) => write_script(change, out),
            Self::Setting(change) => write_setting(change, out),
            Self::Source(None) => out(&[b"SOURCE"]),
            Self::Source(Some(ref source)) => write_source(source, out),
            Self::Receipt { id, confirmed, replies, stamp } => {
                let mut head = [0; 40];
                head[..16].copy_from_slice(&id.to_le_bytes());
                head[16..].copy_from_slice([confirmed, replies.last, stamp].map(u64::to_le_bytes).as_flattened());
                out(&[b"RECEIPT", &head, replies.frames]);
            }
            Self::ForgetReceipts { history, count, horizon } => {
                out(&[b"FORGET-RECEIPTS", [history, count, horizon].map(u64::to_le_bytes).as_flattened()]);
            }
            Self::Hint(hint) => write_hint(hint, out),
        }
    }
}

fn write_parts(head: &[&[u8]], rest: &[&[u8]], out: Out<'_>) {
    out(&head.iter().chain(rest).copied().collect::<Vec<&[u8]>>());
}

#[inline]
fn write_string(key: &[u8], value: &[u8], origin: StringOrigin, deadline: NewDeadline, out: Out<'_>) {
    let mut digits = itoa::Buffer::new();
    let name: &[u8] = if origin == StringOrigin::Cache { b"PUT" } else { b"SET" };
    let mut words: SmallVec<&[u8], 7> = SmallVec::from([name, key, value]);
    match origin {
        StringOrigin::Nx => words.push(b"NX"),
        StringOrigin::Plain => words.push(b"PLAIN"),
        // The last two have effects of their own.
        StringOrigin::Unknown | StringOrigin::Cache | StringOrigin::Script | StringOrigin::Edited => {}
    }

    match deadline {
        NewDeadline::None => {}
        NewDeadline::Unchanged => words.push(b"KEEPTTL"),
        NewDeadline::At(Deadline { at, wall }) => {
            words.push(b"PXAT");
            words.push(digits.format(at.0).as_bytes());
            if wall {
                words.push(b"WALL");
            }
        }
    }
    out(&words);
}

fn stream_name(part: StreamPart) -> &'static [u8] {
    match part {
        StreamPart::Counters => b"XLOAD",
        StreamPart::Nodes => b"XLOADNODES",
        StreamPart::Groups => b"XLOADGROUPS",
        StreamPart::Consumers => b"XLOADCONSUMERS",
        StreamPart::Pending => b"XLOADPENDING",
    }
}

fn write_script(change: ScriptChange<'_>, out: Out<'_>) {
    match change {
        ScriptChange::Add { sha, text, source: ScriptSource::Load } => out(&[b"SCRIPT", b"LOAD", sha, text]),
        ScriptChange::Add { sha, text, source: ScriptSource::Eval } => out(&[b"SCRIPT", b"EVAL", sha, text]),
        ScriptChange::Remove(sha) => out(&[b"SCRIPT", b"REMOVE", sha]),
        ScriptChange::Flush => out(&[b"SCRIPT", b"FLUSH"]),
    }
}

fn write_setting(change: SettingChange<'_>, out: Out<'_>) {
    match change {
        SettingChange::Set { name, value } => out(&[b"CONFIG", b"SET", name, value]),
        SettingChange::SetUser { name, rules } => out(&[b"ACL", b"SETUSER", name, rules]),
        SettingChange::DeleteUser(name) => out(&[b"ACL", b"DELUSER", name]),
        SettingChange::OverrideUser { name, rules } => write_parts(&[b"OVERRIDE-USER", name], rules.as_slice(), out),
    }
}

fn write_source(Source { host, port, progress }: &Source, out: Out<'_>) {
    let mut words = vec![host.clone(), port.to_string()];
    match progress {
        SourceProgress::Loading => words.push("LOADING".to_owned()),
        SourceProgress::Outdated => words.push("OUTDATED".to_owned()),
        SourceProgress::At(StreamPosition { id, offset, db }) => {
            words.extend(["AT".to_owned(), id.clone(), offset.to_string()]);
            words.extend(db.map(|db| db.to_string()));
        }
        SourceProgress::Stopped { why } => words.extend(["STOPPED".to_owned(), why.clone()]),
    }
    write_parts(&[b"SOURCE"], &words.iter().map(String::as_bytes).collect::<Vec<_>>(), out);
}

fn write_hint(hint: Hint<'_>, out: Out<'_>) {
    let mut write_deadline = |key: &[u8], deadline: Deadline, options: &[&[u8]]| {
        let options: Vec<_> = options.iter().copied().filter(|word| deadline.wall || *word != b"WALL").collect();
        write_parts(&[b"PEXPIREAT", key, deadline.at.0.to_string().as_bytes()], &options, out);
    };
    match hint {
        Hint::Extended { key, deadline } => write_deadline(key, deadline, &[b"WALL", b"GT"]),
        Hint::Shortened { key, deadline } => write_deadline(key, deadline, &[b"LT", b"WALL"]),
        Hint::Break => out(&[b"EXISTS", b"BREAK"]),
        Hint::BreakOfHold(key) => out(&[b"EXISTS", b"BREAK", key]),
        Hint::CleanStop => out(&[b"EXISTS", b"STOP"]),
        Hint::Refused(key) => out(&[b"EXISTS", b"REFUSED", key]),
        Hint::Renewed(key) => out(&[b"EXISTS", b"RENEWED", key]),
        Hint::Name { hash, facts } => {
            let verdict: &[u8] = if facts.verdict.is_certain() { b"PROVEN" } else { b"LIKELY" };
            let words = [facts.verdict.is_listed().then_some(verdict), facts.is_renewed.then_some(&b"RENEWED"[..])];
            let words: Vec<_> = words.into_iter().flatten().collect();
            write_parts(&[b"EXISTS", b"NAME", hash.to_string().as_bytes()], &words, out);
        }
        Hint::Unknown(words) => write_parts(&[b"EXISTS"], words, out),
    }
}

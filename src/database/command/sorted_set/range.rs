//! Ranges, returned or stored: ZRANGE with all its options, and the older commands that each set some of them.

use super::span::{By, Span};
use super::{READ, event, key, write_entries};
use crate::data_types::value::{EncodingLimits, SortedSet, Value};
use crate::database::command::set::store;
use crate::database::command::{
    Access, Command, CommandError, CommandResult, DataCommand, DataContext, Flags, Group, KeySpec, Spec, args,
};
use crate::protocol::reply::Sink;
use crate::protocol::request::Argv;
use std::ops::Range;

/// The options that a command sets. Its arguments determine the others.
#[derive(Clone, Copy)]
struct Fixed {
    by: Option<By>,
    reverse: Option<bool>,
    stores: bool,
}

/// A range with its options.
struct Query<'a> {
    span: Span<'a>,
    reverse: bool,
    /// Negative: the range is empty.
    offset: i64,
    /// Negative: no limit.
    limit: i64,
    with_scores: bool,
}

impl<'a> Query<'a> {
    /// Parses the two ends and the options after them.
    fn parse(words: Argv<'a>, fixed: Fixed) -> Result<Self, CommandError> {
        let [first, second, options @ ..] = words else {
            return Err(CommandError::Syntax);
        };
        let mut options = options;
        let (mut by, mut reverse) = (fixed.by, fixed.reverse);
        let (mut offset, mut limit, mut with_scores) = (0, -1, false);
        while let [word, rest @ ..] = options {
            options = rest;
            match (*word, rest) {
                (word, _) if !fixed.stores && args::is(word, "WITHSCORES") => with_scores = true,
                (word, [skip, most, rest @ ..]) if args::is(word, "LIMIT") => {
                    (offset, limit) = (args::int(skip)?, args::int(most)?);
                    options = rest;
                }
                (word, _) if reverse.is_none() && args::is(word, "REV") => reverse = Some(true),
                (word, _) if by.is_none() && args::is(word, "BYLEX") => by = Some(By::Lex),
                (word, _) if by.is_none() && args::is(word, "BYSCORE") => by = Some(By::Score),
                _ => return Err(CommandError::Syntax),
            }
        }
        let (by, reverse) = (by.unwrap_or(By::Rank), reverse.unwrap_or(false));
        if limit != -1 && by == By::Rank {
            return Err(CommandError::Text(
                "ERR syntax error, LIMIT is only supported in combination with either BYSCORE or BYLEX",
            ));
        }
        if with_scores && by == By::Lex {
            return Err(CommandError::Text("ERR syntax error, WITHSCORES not supported in combination with BYLEX"));
        }
        let (min, max) = if reverse && by != By::Rank { (second, first) } else { (first, second) };
        let (offset, limit) = if by == By::Rank { (0, -1) } else { (offset, limit) };
        Ok(Self { span: Span::parse(by, min, max)?, reverse, offset, limit, with_scores })
    }

    /// The ranks within the range and the limit.
    fn select(&self, set: &SortedSet) -> Range<usize> {
        let Range { start, end } = self.span.within(set, self.reverse);
        let len = end - start;
        let skipped = usize::try_from(self.offset).map_or(len, |offset| offset.min(len));
        let taken = usize::try_from(self.limit).map_or(len - skipped, |limit| limit.min(len - skipped));
        if self.reverse { end - skipped - taken..end - skipped } else { start + skipped..start + skipped + taken }
    }
}

fn range(cx: &mut DataContext<'_>, fixed: Fixed, out: &mut dyn Sink) -> CommandResult {
    let query = Query::parse(&cx.args[2..], fixed)?;
    let Some(set) = cx.keys.read_as::<SortedSet>(cx.args[1])? else {
        out.array(0);
        return Ok(());
    };
    let entries = set.range(query.select(set));
    if query.reverse {
        write_entries(entries.rev(), query.with_scores, out);
    } else {
        write_entries(entries, query.with_scores, out);
    }
    Ok(())
}

pub(super) const ZRANGE: DataCommand = Command::new(
    Spec {
        keys: &key(READ),
        since: "1.2.0",
        summary: "Returns the members in a range of ranks, scores or strings, in either order.",
        syntax: "key start=string stop=string sortby=[BYSCORE | BYLEX] [REV] [LIMIT offset count] [WITHSCORES]",
        history: &[("6.2.0", "Accepts `sortby`, `REV` and `LIMIT`.")],
        ..Spec::new("zrange", -4, Group::SortedSet, Flags::READONLY)
    },
    |cx, out| range(cx, Fixed { by: None, reverse: None, stores: false }, out),
);

pub(super) const ZREVRANGE: DataCommand = Command::new(
    Spec {
        keys: &key(READ),
        since: "1.2.0",
        summary: "Returns the members in a range of ranks, which are counted from the highest score.",
        syntax: "key start stop [WITHSCORES]",
        replaced_by: Some(("6.2.0", "`ZRANGE key start stop REV`")),
        ..Spec::new("zrevrange", -4, Group::SortedSet, Flags::READONLY)
    },
    |cx, out| range(cx, Fixed { by: Some(By::Rank), reverse: Some(true), stores: false }, out),
);

pub(super) const ZRANGEBYSCORE: DataCommand = Command::new(
    Spec {
        keys: &key(READ),
        since: "1.0.5",
        summary: "Returns the members in a range of scores.",
        syntax: "key min=double max=double [WITHSCORES] [LIMIT offset count]",
        history: &[("2.0.0", "Accepts `WITHSCORES`.")],
        replaced_by: Some(("6.2.0", "`ZRANGE key min max BYSCORE`")),
        ..Spec::new("zrangebyscore", -4, Group::SortedSet, Flags::READONLY)
    },
    |cx, out| range(cx, Fixed { by: Some(By::Score), reverse: Some(false), stores: false }, out),
);

pub(super) const ZREVRANGEBYSCORE: DataCommand = Command::new(
    Spec {
        keys: &key(READ),
        since: "2.2.0",
        summary: "Returns the members in a range of scores, the highest score first.",
        syntax: "key max=double min=double [WITHSCORES] [LIMIT offset count]",
        history: &[("2.1.6", "Accepts bounds outside the scores.")],
        replaced_by: Some(("6.2.0", "`ZRANGE key max min BYSCORE REV`")),
        ..Spec::new("zrevrangebyscore", -4, Group::SortedSet, Flags::READONLY)
    },
    |cx, out| range(cx, Fixed { by: Some(By::Score), reverse: Some(true), stores: false }, out),
);

pub(super) const ZRANGEBYLEX: DataCommand = Command::new(
    Spec {
        keys: &key(READ),
        since: "2.8.9",
        summary: "Returns the members in a lexicographic range. All scores must be equal.",
        syntax: "key min max [LIMIT offset count]",
        replaced_by: Some(("6.2.0", "`ZRANGE key min max BYLEX`")),
        ..Spec::new("zrangebylex", -4, Group::SortedSet, Flags::READONLY)
    },
    |cx, out| range(cx, Fixed { by: Some(By::Lex), reverse: Some(false), stores: false }, out),
);

pub(super) const ZREVRANGEBYLEX: DataCommand = Command::new(
    Spec {
        keys: &key(READ),
        since: "2.8.9",
        summary: "Returns the members in a lexicographic range, in reverse order. All scores must be equal.",
        syntax: "key max min [LIMIT offset count]",
        replaced_by: Some(("6.2.0", "`ZRANGE key max min BYLEX REV`")),
        ..Spec::new("zrevrangebylex", -4, Group::SortedSet, Flags::READONLY)
    },
    |cx, out| range(cx, Fixed { by: Some(By::Lex), reverse: Some(true), stores: false }, out),
);

pub(super) const ZRANGESTORE: DataCommand = Command::new(
    Spec {
        keys: &[KeySpec::one(1, Access::OW.union(Access::UPDATE)), KeySpec::one(2, READ)],
        since: "6.2.0",
        summary: "Stores the members in a range with their scores, and returns how many there are.",
        syntax: "dst src min max sortby=[BYSCORE | BYLEX] [REV] [LIMIT offset count]",
        ..Spec::new("zrangestore", -5, Group::SortedSet, Flags::WRITE.union(Flags::DENYOOM))
    },
    zrangestore,
);

fn zrangestore(cx: &mut DataContext<'_>, out: &mut dyn Sink) -> CommandResult {
    let query = Query::parse(&cx.args[3..], Fixed { by: None, reverse: None, stores: true })?;
    let mut result = SortedSet::new();
    if let Some(set) = cx.keys.read_as::<SortedSet>(cx.args[2])? {
        let ranks = query.select(set);
        // For a range of ranks, Redis knows the length in advance. A long result has encoding `skiplist` from the
        // start, which keeps the sign of zero; a range of scores or strings is converted later.
        let starts_full = matches!(query.span, Span::Ranks(..)) && ranks.len() > cx.limits.zset_max_listpack_entries;
        let full = starts_full.then(|| EncodingLimits { zset_max_listpack_entries: 0, ..cx.limits.clone() });
        let limits = full.as_ref().unwrap_or(cx.limits);
        result.fill(limits, |result| {
            for (member, score) in set.range(ranks) {
                result.insert(member, score);
            }
        });
    }
    store(&mut cx.keys, cx.args[1], Value::SortedSet(result), event("zrangestore"), out)
}

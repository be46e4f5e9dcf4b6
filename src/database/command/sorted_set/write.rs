//! Commands that add and remove members: ZADD, ZINCRBY, ZREM, ZREMRANGEBY*.

use super::span::{By, Span};
use super::{event, key};
use crate::data_types::value::{EncodingLimits, Inserted, SortedSet, SortedSetFiller};
use crate::database::command::cost::{Added, Cost, CostContext};
use crate::database::command::{
    Access, Command, CommandError, CommandResult, DataCommand, DataContext, Flags, Group, Spec, args, growth,
};
use crate::database::keyspace::DbHandle;
use crate::protocol::reply::Sink;
use crate::protocol::request::Argv;
use smallvec::SmallVec;

pub(super) const ZADD: DataCommand = Command::new(
    Spec {
        keys: &key(Access::RW.union(Access::UPDATE)),
        since: "1.2.0",
        summary: "Adds members with their scores to a sorted set, or changes their scores.",
        syntax: "key condition=[NX | XX] comparison=[GT | LT] change=[CH] increment=[INCR] \
                 score member [score member ...]",
        history: &[
            ("2.4.0", "Accepts several members."),
            ("3.0.2", "Accepts a `condition`, `CH` and `INCR`."),
            ("6.2.0", "Accepts a `comparison`."),
        ],
        cost: Some(add_cost),
        ..Spec::new("zadd", -4, Group::SortedSet, Flags::WRITE.union(Flags::DENYOOM).union(Flags::FAST))
    },
    |cx, out| add(&mut cx.keys, cx.args, cx.limits, false, out),
);

pub(super) const ZINCRBY: DataCommand = Command::new(
    Spec {
        keys: &key(Access::RW.union(Access::ACCESS).union(Access::UPDATE)),
        since: "1.2.0",
        summary: "Adds to the score of a member and returns the sum. A missing member has the score 0.",
        syntax: "key increment member",
        cost: Some(add_cost),
        ..Spec::new("zincrby", 4, Group::SortedSet, Flags::WRITE.union(Flags::DENYOOM).union(Flags::FAST))
    },
    // ZINCRBY parses its increment like an option of ZADD; then a pair is incomplete, as in Redis.
    |cx, out| add(&mut cx.keys, cx.args, cx.limits, true, out),
);

/// The options of ZADD.
#[derive(Debug, Clone, Copy, Default)]
struct Rules {
    only_new: bool,
    only_present: bool,
    only_greater: bool,
    only_less: bool,
    count_updates: bool,
    increment: bool,
}

impl Rules {
    /// Parses options up to the first other word; returns the pairs after them.
    fn parse<'a, 'b>(increment: bool, mut words: &'a [&'b [u8]]) -> (Self, &'a [&'b [u8]]) {
        let mut rules = Self { increment, ..Self::default() };
        while let [word, rest @ ..] = words {
            match word {
                word if args::is(word, "NX") => rules.only_new = true,
                word if args::is(word, "XX") => rules.only_present = true,
                word if args::is(word, "GT") => rules.only_greater = true,
                word if args::is(word, "LT") => rules.only_less = true,
                word if args::is(word, "CH") => rules.count_updates = true,
                word if args::is(word, "INCR") => rules.increment = true,
                _ => break,
            }
            words = rest;
        }
        (rules, words)
    }

    fn check(&self, pairs: &[&[u8]]) -> Result<(), CommandError> {
        if pairs.is_empty() || !pairs.len().is_multiple_of(2) {
            return Err(CommandError::Syntax);
        }
        if self.only_new && self.only_present {
            return Err(CommandError::Text("ERR XX and NX options at the same time are not compatible"));
        }
        if u8::from(self.only_new) + u8::from(self.only_greater) + u8::from(self.only_less) > 1 {
            return Err(CommandError::Text("ERR GT, LT, and/or NX options at the same time are not compatible"));
        }
        if self.increment && pairs.len() > 2 {
            return Err(CommandError::Text("ERR INCR option supports a single increment-element pair"));
        }
        Ok(())
    }

    /// Sets the score of `member` if the options allow it. Returns the kind of change and the score before it was
    /// stored; `None` if the options forbid it.
    fn apply(
        &self,
        set: &mut SortedSetFiller<'_>,
        member: &[u8],
        score: f64,
    ) -> Result<Option<(Inserted, f64)>, CommandError> {
        let needs_old = self.only_new || self.only_present || self.only_greater || self.only_less || self.increment;
        let Some(old) = needs_old.then(|| set.score(member)).flatten() else {
            return Ok((!self.only_present).then(|| (set.insert(member, score), score)));
        };
        if self.only_new {
            return Ok(None);
        }
        let score = if self.increment { old + score } else { score };
        if score.is_nan() {
            return Err(CommandError::Text("ERR resulting score is not a number (NaN)"));
        }
        if (self.only_less && score >= old) || (self.only_greater && score <= old) {
            return Ok(None);
        }
        let inserted = if score == old { Inserted::Unchanged } else { set.insert(member, score) };
        Ok(Some((inserted, score)))
    }
}

/// Runs the request `argv` for ZADD, or for ZINCRBY if `increment` is true.
pub(in crate::database::command) fn add(
    keys: &mut DbHandle<'_>,
    argv: Argv<'_>,
    limits: &EncodingLimits,
    increment: bool,
    out: &mut dyn Sink,
) -> CommandResult {
    let key = argv[1];
    let (rules, pairs) = Rules::parse(increment, &argv[2..]);
    rules.check(pairs)?;
    let scores: SmallVec<f64, 4> = pairs.iter().step_by(2).map(|score| args::float(score)).collect::<Result<_, _>>()?;
    let set = if rules.only_present {
        keys.write_as::<SortedSet>(key)?
    } else {
        Some(keys.write_or_create::<SortedSet>(key)?)
    };
    let (mut added, mut updated, mut last) = (0, 0, None);
    if let Some(set) = set {
        set.fill(limits, |set| -> CommandResult {
            for (&[_, member], score) in pairs.as_chunks().0.iter().zip(scores) {
                last = rules.apply(set, member, score)?;
                match last {
                    Some((Inserted::Added, _)) => added += 1,
                    Some((Inserted::Updated, _)) => updated += 1,
                    Some((Inserted::Unchanged, _)) | None => {}
                }
            }
            Ok(())
        })?;
    }
    if added + updated > 0 {
        keys.recorder.count_unlogged(added as usize * growth::SCORE_BYTES_MAX);
        keys.changed_by(key, Some(event(if rules.increment { "zincr" } else { "zadd" })), added + updated);
    }
    match last {
        Some((_, score)) if rules.increment => out.double(score),
        None if rules.increment => out.nil(),
        _ => out.int((if rules.count_updates { added + updated } else { added }) as i64),
    }
    Ok(())
}

/// Some libraries store the end of a lease as a score. A script that renews several locks may have lost one of them.
fn add_cost(cx: &mut CostContext<'_>) -> Cost {
    let (rules, pairs) = Rules::parse(false, &cx.args[2..]);
    let set = cx.keys.peek_as::<SortedSet>(cx.args[1]).ok().flatten();
    let has_all = set.is_some_and(|set| pairs.iter().skip(1).step_by(2).all(|member| set.score(member).is_some()));
    if rules.only_present || has_all && pairs.len() == 2 {
        return Cost::UPDATE;
    }
    Cost::GROWTH.adding_if(!has_all, Added::Arguments)
}

pub(super) const ZREM: DataCommand = Command::new(
    Spec {
        keys: &key(Access::RW.union(Access::DELETE)),
        since: "1.2.0",
        summary: "Removes members from a sorted set and returns how many existed.",
        syntax: "key member [member ...]",
        history: &[("2.4.0", "Accepts several members.")],
        ..Spec::new("zrem", -3, Group::SortedSet, Flags::WRITE.union(Flags::FAST))
    },
    |cx, out| {
        let members = &cx.args[2..];
        remove(cx, "zrem", out, |set| members.iter().filter(|member| set.remove(member)).count())
    },
);

pub(super) const ZREMRANGEBYRANK: DataCommand = Command::new(
    Spec {
        keys: &key(Access::RW.union(Access::DELETE)),
        since: "2.0.0",
        summary: "Removes the members in a range of ranks and returns how many there were.",
        syntax: "key start stop",
        ..Spec::new("zremrangebyrank", 4, Group::SortedSet, Flags::WRITE)
    },
    |cx, out| remove_range(cx, By::Rank, "zremrangebyrank", out),
);

pub(super) const ZREMRANGEBYSCORE: DataCommand = Command::new(
    Spec {
        keys: &key(Access::RW.union(Access::DELETE)),
        since: "1.2.0",
        summary: "Removes the members in a range of scores and returns how many there were.",
        syntax: "key min=double max=double",
        ..Spec::new("zremrangebyscore", 4, Group::SortedSet, Flags::WRITE)
    },
    |cx, out| remove_range(cx, By::Score, "zremrangebyscore", out),
);

pub(super) const ZREMRANGEBYLEX: DataCommand = Command::new(
    Spec {
        keys: &key(Access::RW.union(Access::DELETE)),
        since: "2.8.9",
        summary: "Removes the members in a lexicographic range and returns how many there were.",
        syntax: "key min max",
        ..Spec::new("zremrangebylex", 4, Group::SortedSet, Flags::WRITE)
    },
    |cx, out| remove_range(cx, By::Lex, "zremrangebylex", out),
);

fn remove_range(cx: &mut DataContext<'_>, by: By, event_name: &'static str, out: &mut dyn Sink) -> CommandResult {
    let span = Span::parse(by, cx.args[2], cx.args[3])?;
    remove(cx, event_name, out, |set| set.remove_range(span.within(set, false)))
}

fn remove(
    cx: &mut DataContext<'_>,
    event_name: &'static str,
    out: &mut dyn Sink,
    remove: impl FnOnce(&mut SortedSet) -> usize,
) -> CommandResult {
    let key = cx.args[1];
    let removed = cx.keys.write_as::<SortedSet>(key)?.map_or(0, remove);
    if removed > 0 {
        cx.keys.changed_by(key, Some(event(event_name)), removed as u64);
        cx.keys.remove_if_empty(key);
    }
    out.int(removed as i64);
    Ok(())
}

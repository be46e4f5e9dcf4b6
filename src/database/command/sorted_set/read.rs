//! Commands that read scores, ranks and counts: ZCARD, ZSCORE, ZMSCORE, ZRANK, ZREVRANK, ZCOUNT, ZLEXCOUNT.

use super::span::{By, Span};
use super::{FAST_READ, READ, key};
use crate::data_types::value::SortedSet;
use crate::database::command::{
    Access, Command, CommandError, CommandResult, DataCommand, DataContext, Group, Spec, args,
};
use crate::protocol::reply::Sink;

pub(super) const ZCARD: DataCommand = Command::new(
    Spec {
        keys: &key(Access::RO),
        since: "1.2.0",
        summary: "Returns the number of members of a sorted set.",
        syntax: "key",
        ..Spec::new("zcard", 2, Group::SortedSet, FAST_READ)
    },
    |cx, out| {
        out.int(cx.keys.read_as::<SortedSet>(cx.args[1])?.map_or(0, |set| set.len() as i64));
        Ok(())
    },
);

pub(super) const ZSCORE: DataCommand = Command::new(
    Spec {
        keys: &key(READ),
        since: "1.2.0",
        summary: "Returns the score of a member.",
        syntax: "key member",
        ..Spec::new("zscore", 3, Group::SortedSet, FAST_READ)
    },
    |cx, out| {
        let member = cx.args[2];
        write_score(cx.keys.read_as::<SortedSet>(cx.args[1])?.and_then(|set| set.score(member)), out);
        Ok(())
    },
);

pub(super) const ZMSCORE: DataCommand = Command::new(
    Spec {
        keys: &key(READ),
        since: "6.2.0",
        summary: "Returns the scores of several members.",
        syntax: "key member [member ...]",
        ..Spec::new("zmscore", -3, Group::SortedSet, FAST_READ)
    },
    |cx, out| {
        let members = &cx.args[2..];
        let set = cx.keys.read_as::<SortedSet>(cx.args[1])?;
        out.array(members.len());
        members.iter().for_each(|member| write_score(set.and_then(|set| set.score(member)), out));
        Ok(())
    },
);

fn write_score(score: Option<f64>, out: &mut dyn Sink) {
    match score {
        Some(score) => out.double(score),
        None => out.nil(),
    }
}

pub(super) const ZRANK: DataCommand = Command::new(
    Spec {
        keys: &key(READ),
        since: "2.0.0",
        summary: "Returns the rank of a member, counted from the lowest score.",
        syntax: "key member [WITHSCORE]",
        history: &[("7.2.0", "Accepts `WITHSCORE`.")],
        ..Spec::new("zrank", -3, Group::SortedSet, FAST_READ)
    },
    |cx, out| rank(cx, &ZRANK.spec, SortedSet::rank, out),
);

pub(super) const ZREVRANK: DataCommand = Command::new(
    Spec {
        keys: &key(READ),
        since: "2.0.0",
        summary: "Returns the rank of a member, counted from the highest score.",
        syntax: "key member [WITHSCORE]",
        history: &[("7.2.0", "Accepts `WITHSCORE`.")],
        ..Spec::new("zrevrank", -3, Group::SortedSet, FAST_READ)
    },
    |cx, out| rank(cx, &ZREVRANK.spec, SortedSet::reverse_rank, out),
);

/// WITHSCORE was added in Redis 7.2; 7.0 accepts exactly two arguments.
fn rank(
    cx: &mut DataContext<'_>,
    spec: &Spec,
    rank: fn(&SortedSet, &[u8]) -> Option<usize>,
    out: &mut dyn Sink,
) -> CommandResult {
    let member = cx.args[2];
    let with_score = match cx.args[3..] {
        [] => false,
        [word] if args::is(word, "WITHSCORE") => true,
        [_] => return Err(CommandError::Syntax),
        _ => return Err(args::arity(spec)),
    };
    let set = cx.keys.read_as::<SortedSet>(cx.args[1])?;
    let found = set.and_then(|set| Some((rank(set, member)?, set.score(member)?)));
    match found {
        Some((rank, _)) if !with_score => out.int(rank as i64),
        Some((rank, score)) => {
            out.array(2);
            out.int(rank as i64);
            out.double(score);
        }
        None if with_score => out.nil_array(),
        None => out.nil(),
    }
    Ok(())
}

pub(super) const ZCOUNT: DataCommand = Command::new(
    Spec {
        keys: &key(READ),
        since: "2.0.0",
        summary: "Returns the number of members in a range of scores.",
        syntax: "key min=double max=double",
        ..Spec::new("zcount", 4, Group::SortedSet, FAST_READ)
    },
    |cx, out| count(cx, By::Score, out),
);

pub(super) const ZLEXCOUNT: DataCommand = Command::new(
    Spec {
        keys: &key(READ),
        since: "2.8.9",
        summary: "Returns the number of members in a lexicographic range. All scores must be equal.",
        syntax: "key min max",
        ..Spec::new("zlexcount", 4, Group::SortedSet, FAST_READ)
    },
    |cx, out| count(cx, By::Lex, out),
);

fn count(cx: &mut DataContext<'_>, by: By, out: &mut dyn Sink) -> CommandResult {
    let span = Span::parse(by, cx.args[2], cx.args[3])?;
    let set = cx.keys.read_as::<SortedSet>(cx.args[1])?;
    out.int(set.map_or(0, |set| span.within(set, false).len() as i64));
    Ok(())
}

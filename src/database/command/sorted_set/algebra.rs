//! Unions, intersections and differences of sorted sets, returned, counted or stored. Sets are accepted too: their
//! members have score 1.

use super::{READ, event, write_entries};
use crate::data_types::value::{IntBuffer, Scalar, Set, SortedSet, Value};
use crate::database::command::set::store;
use crate::database::command::{
    Access, Command, CommandError, CommandResult, DataCommand, DataContext, Flags, Group, KeySpec, Spec, args,
};
use crate::database::keyspace::DbHandle;
use crate::protocol::reply::Sink;
use ahash::{AHashMap, AHashSet};
use std::borrow::Cow;
use std::cmp::Ordering;
use std::collections::hash_map::Entry;
use std::ptr;

const READ_FLAGS: Flags = Flags::READONLY.union(Flags::MOVABLEKEYS);
const STORE_FLAGS: Flags = Flags::WRITE.union(Flags::DENYOOM).union(Flags::MOVABLEKEYS);
const INPUTS: &[KeySpec] = &[KeySpec::counted(1, READ)];
const DESTINATION_AND_INPUTS: &[KeySpec] =
    &[KeySpec::one(1, Access::OW.union(Access::UPDATE)), KeySpec::counted(2, READ)];

/// The set operation.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Operation {
    Union,
    Intersection,
    Difference,
}

/// How the weighted scores of a member are combined.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Aggregate {
    Sum,
    Min,
    Max,
    /// The sum of the weights (Redis 8.8). Only an effect can have it.
    Count,
}

impl Aggregate {
    fn weigh(self, score: f64, weight: f64) -> f64 {
        if self == Self::Count { weight } else { score * weight }
    }

    /// The sum of opposite infinities is 0, as is a sum with a NaN that a weight caused.
    fn combine(self, a: f64, b: f64) -> f64 {
        match self {
            Self::Sum | Self::Count => number_or_zero(a + b),
            Self::Min => {
                if b < a {
                    b
                } else {
                    a
                }
            }
            Self::Max => {
                if b > a {
                    b
                } else {
                    a
                }
            }
        }
    }
}

/// A weight can turn an infinity into NaN; Redis counts it as 0.
fn number_or_zero(score: f64) -> f64 {
    if score.is_nan() { 0.0 } else { score }
}

/// One of the sets.
#[derive(Clone, Copy)]
enum Input<'a> {
    Missing,
    Set(&'a Set),
    Sorted(&'a SortedSet),
}

impl<'a> Input<'a> {
    fn of(value: Option<&'a Value>) -> Result<Self, CommandError> {
        match value {
            None => Ok(Self::Missing),
            Some(Value::Set(set)) => Ok(Self::Set(set)),
            Some(Value::SortedSet(set)) => Ok(Self::Sorted(set)),
            Some(_) => Err(CommandError::WrongType),
        }
    }

    fn len(self) -> usize {
        match self {
            Self::Missing => 0,
            Self::Set(set) => set.len(),
            Self::Sorted(set) => set.len(),
        }
    }

    fn score(self, member: &[u8]) -> Option<f64> {
        match self {
            Self::Missing => None,
            Self::Set(set) => set.contains(member).then_some(1.0),
            Self::Sorted(set) => set.score(member),
        }
    }

    fn contains(self, member: &[u8]) -> bool {
        self.score(member).is_some()
    }

    /// Where the value is in memory. A request can name a large set a million times, but each member should be searched
    /// only once.
    fn address(self) -> *const () {
        match self {
            Self::Missing => ptr::null(),
            Self::Set(set) => ptr::from_ref(set).cast(),
            Self::Sorted(set) => ptr::from_ref(set).cast(),
        }
    }

    fn entries(self) -> Box<dyn Iterator<Item = Member<'a>> + 'a> {
        match self {
            Self::Missing => Box::new(std::iter::empty()),
            Self::Set(set) => Box::new(set.iter().map(|member| match member {
                Scalar::Int(int) => (Cow::Owned(IntBuffer::new().format(int).to_vec()), 1.0),
                Scalar::Bytes(bytes) => (Cow::Borrowed(bytes), 1.0),
            })),
            Self::Sorted(set) => Box::new(set.iter().map(|(member, score)| (Cow::Borrowed(member), score))),
        }
    }
}

type Member<'a> = (Cow<'a, [u8]>, f64);

/// The options after the keys.
struct Options {
    /// One for each input.
    weights: Vec<f64>,
    aggregate: Aggregate,
    with_scores: bool,
    /// 0: none.
    limit: usize,
}

/// The options that a command accepts.
#[derive(Clone, Copy)]
struct AcceptedOptions {
    weights: bool,
    scores: bool,
    limit: bool,
}

impl Options {
    fn parse(
        inputs: usize,
        mut words: &[&[u8]],
        accepted: AcceptedOptions,
        is_effect: bool,
    ) -> Result<Self, CommandError> {
        let mut options = Self { weights: vec![1.0; inputs], aggregate: Aggregate::Sum, with_scores: false, limit: 0 };
        while let [word, rest @ ..] = words {
            words = match rest {
                rest if accepted.weights && rest.len() >= inputs && args::is(word, "WEIGHTS") => {
                    let (weights, rest) = rest.split_at(inputs);
                    for (weight, given) in options.weights.iter_mut().zip(weights) {
                        *weight =
                            args::float(given).map_err(|_| CommandError::Text("ERR weight value is not a float"))?;
                    }
                    rest
                }
                [how, rest @ ..] if accepted.weights && args::is(word, "AGGREGATE") => {
                    options.aggregate = match how {
                        how if args::is(how, "SUM") => Aggregate::Sum,
                        how if args::is(how, "MIN") => Aggregate::Min,
                        how if args::is(how, "MAX") => Aggregate::Max,
                        how if is_effect && args::is(how, "COUNT") => Aggregate::Count,
                        _ => return Err(CommandError::Syntax),
                    };
                    rest
                }
                rest if accepted.scores && args::is(word, "WITHSCORES") => {
                    options.with_scores = true;
                    rest
                }
                [limit, rest @ ..] if accepted.limit && args::is(word, "LIMIT") => {
                    options.limit =
                        args::count(limit).map_err(|_| CommandError::Text("ERR LIMIT can't be negative"))?;
                    rest
                }
                _ => return Err(CommandError::Syntax),
            };
        }
        Ok(options)
    }
}

/// A parsed request with its input sets.
struct Request<'a> {
    inputs: Vec<Input<'a>>,
    options: Options,
}

impl<'a> Request<'a> {
    /// Parses `words` from the number of keys on. As in Redis, the sets are read, and wrong types refused, before the
    /// options are parsed.
    fn read(
        database: &'a mut DbHandle<'_>,
        name: &str,
        words: &[&[u8]],
        accepted: AcceptedOptions,
    ) -> Result<Self, CommandError> {
        let count = args::int(words[0])?;
        if count < 1 {
            return Err(CommandError::Owned(format!("ERR at least 1 input key is needed for '{name}' command")));
        }
        let count = usize::try_from(count).unwrap_or(usize::MAX);
        let (keys, rest) = words[1..].split_at_checked(count).ok_or(CommandError::Syntax)?;
        for key in keys {
            Input::of(database.read(key))?;
        }
        let options = Options::parse(count, rest, accepted, database.recorder.is_applying())?;
        let database: &DbHandle<'_> = database;
        let inputs = keys.iter().map(|key| Input::of(database.peek(key))).collect::<Result<_, _>>()?;
        Ok(Self { inputs, options })
    }

    /// The result, in no defined order.
    fn run(&self, operation: Operation) -> Vec<Member<'a>> {
        match operation {
            Operation::Union => self.union(),
            Operation::Intersection => self.intersection(),
            Operation::Difference => self.difference(),
        }
    }

    /// The sets with their weights, the smallest first. Scores are combined in this order, because rounding can depend
    /// on it.
    fn by_size(&self) -> Vec<(Input<'a>, f64)> {
        let mut inputs: Vec<_> = self.inputs.iter().copied().zip(self.options.weights.iter().copied()).collect();
        inputs.sort_by_key(|(input, _)| input.len());
        inputs
    }

    fn union(&self) -> Vec<Member<'a>> {
        let mut joined: AHashMap<Cow<'a, [u8]>, f64> = AHashMap::new();
        let aggregate = self.options.aggregate;
        for same in self.by_size().chunk_by(|(one, _), (other, _)| one.address() == other.address()) {
            for (member, score) in same[0].0.entries() {
                let mut scores = same.iter().map(|(_, weight)| number_or_zero(aggregate.weigh(score, *weight)));
                let first = scores.next().expect("a chunk is not empty");
                let sum = match joined.entry(member) {
                    Entry::Occupied(sum) => {
                        let sum = sum.into_mut();
                        *sum = aggregate.combine(*sum, first);
                        sum
                    }
                    Entry::Vacant(place) => place.insert(first),
                };
                scores.for_each(|score| *sum = aggregate.combine(*sum, score));
            }
        }
        joined.into_iter().collect()
    }

    fn intersection(&self) -> Vec<Member<'a>> {
        let inputs = self.by_size();
        let Some((&(smallest, weight), others)) = inputs.split_first() else {
            return Vec::new();
        };
        let limit = if self.options.limit == 0 { usize::MAX } else { self.options.limit };
        let aggregate = self.options.aggregate;
        let everywhere = |(member, score): Member<'a>| {
            let mut sum = number_or_zero(aggregate.weigh(score, weight));
            let (mut last, mut found) = (smallest.address(), score);
            for (input, weight) in others {
                if input.address() != last {
                    (last, found) = (input.address(), input.score(&member)?);
                }
                sum = aggregate.combine(sum, aggregate.weigh(found, *weight));
            }
            Some((member, sum))
        };
        smallest.entries().filter_map(everywhere).take(limit).collect()
    }

    fn difference(&self) -> Vec<Member<'a>> {
        let Some((first, others)) = self.inputs.split_first() else {
            return Vec::new();
        };
        if others.iter().any(|input| input.address() == first.address()) {
            return Vec::new();
        }
        let mut others = others.to_vec();
        others.sort_unstable_by_key(|input| input.address());
        others.dedup_by_key(|input| input.address());
        let gathering: usize = others.iter().map(|input| input.len()).sum();
        if gathering >= others.len() * first.len() {
            return first.entries().filter(|(member, _)| others.iter().all(|other| !other.contains(member))).collect();
        }
        let gone: AHashSet<_> = others.iter().flat_map(|input| input.entries()).map(|(member, _)| member).collect();
        first.entries().filter(|(member, _)| !gone.contains(member)).collect()
    }
}

fn write_result(cx: &mut DataContext<'_>, spec: &Spec, operation: Operation, out: &mut dyn Sink) -> CommandResult {
    let accepted = AcceptedOptions { weights: operation != Operation::Difference, scores: true, limit: false };
    let request = Request::read(&mut cx.keys, spec.name, &cx.args[1..], accepted)?;
    let mut result = request.run(operation);
    // 0 and -0 are equal here; there is no NaN.
    result.sort_unstable_by(|a, b| a.1.partial_cmp(&b.1).unwrap_or(Ordering::Equal).then_with(|| a.0.cmp(&b.0)));
    let entries = result.iter().map(|(member, score)| (&**member, *score));
    write_entries(entries, request.options.with_scores, out);
    Ok(())
}

fn store_result(
    cx: &mut DataContext<'_>,
    spec: &Spec,
    operation: Operation,
    event_name: &'static str,
    out: &mut dyn Sink,
) -> CommandResult {
    let accepted = AcceptedOptions { weights: operation != Operation::Difference, scores: false, limit: false };
    let result = Request::read(&mut cx.keys, spec.name, &cx.args[2..], accepted)?.run(operation);
    let stored = SortedSet::of(result.iter().map(|(member, score)| (&**member, *score)).collect(), cx.limits);
    store(&mut cx.keys, cx.args[1], Value::SortedSet(stored), event(event_name), out)
}

pub(super) const ZUNION: DataCommand = Command::new(
    Spec {
        keys: INPUTS,
        since: "6.2.0",
        summary: "Returns the union of sorted sets with combined scores.",
        syntax: "numkeys key [key ...] [WEIGHTS weight [weight ...]] aggregate=[AGGREGATE SUM | MIN | MAX] \
                 [WITHSCORES]",
        ..Spec::new("zunion", -3, Group::SortedSet, READ_FLAGS)
    },
    |cx, out| write_result(cx, &ZUNION.spec, Operation::Union, out),
);

pub(super) const ZINTER: DataCommand = Command::new(
    Spec {
        keys: INPUTS,
        since: "6.2.0",
        summary: "Returns the intersection of sorted sets with combined scores.",
        syntax: "numkeys key [key ...] [WEIGHTS weight [weight ...]] aggregate=[AGGREGATE SUM | MIN | MAX] \
                 [WITHSCORES]",
        ..Spec::new("zinter", -3, Group::SortedSet, READ_FLAGS)
    },
    |cx, out| write_result(cx, &ZINTER.spec, Operation::Intersection, out),
);

pub(super) const ZDIFF: DataCommand = Command::new(
    Spec {
        keys: INPUTS,
        since: "6.2.0",
        summary: "Returns the difference between the first sorted set and the others.",
        syntax: "numkeys key [key ...] [WITHSCORES]",
        ..Spec::new("zdiff", -3, Group::SortedSet, READ_FLAGS)
    },
    |cx, out| write_result(cx, &ZDIFF.spec, Operation::Difference, out),
);

pub(super) const ZUNIONSTORE: DataCommand = Command::new(
    Spec {
        keys: DESTINATION_AND_INPUTS,
        since: "2.0.0",
        summary: "Stores the union of sorted sets with combined scores, and returns its size.",
        syntax: "destination numkeys key [key ...] [WEIGHTS weight [weight ...]] aggregate=[AGGREGATE SUM | MIN | MAX]",
        ..Spec::new("zunionstore", -4, Group::SortedSet, STORE_FLAGS)
    },
    |cx, out| store_result(cx, &ZUNIONSTORE.spec, Operation::Union, "zunionstore", out),
);

pub(super) const ZINTERSTORE: DataCommand = Command::new(
    Spec {
        keys: DESTINATION_AND_INPUTS,
        since: "2.0.0",
        summary: "Stores the intersection of sorted sets with combined scores, and returns its size.",
        syntax: "destination numkeys key [key ...] [WEIGHTS weight [weight ...]] aggregate=[AGGREGATE SUM | MIN | MAX]",
        ..Spec::new("zinterstore", -4, Group::SortedSet, STORE_FLAGS)
    },
    |cx, out| store_result(cx, &ZINTERSTORE.spec, Operation::Intersection, "zinterstore", out),
);

pub(super) const ZDIFFSTORE: DataCommand = Command::new(
    Spec {
        keys: DESTINATION_AND_INPUTS,
        since: "6.2.0",
        summary: "Stores the difference between the first sorted set and the others, and returns its size.",
        syntax: "destination numkeys key [key ...]",
        ..Spec::new("zdiffstore", -4, Group::SortedSet, STORE_FLAGS)
    },
    |cx, out| store_result(cx, &ZDIFFSTORE.spec, Operation::Difference, "zdiffstore", out),
);

pub(super) const ZINTERCARD: DataCommand = Command::new(
    Spec {
        keys: INPUTS,
        since: "7.0.0",
        summary: "Returns the size of the intersection of sorted sets, counted up to a limit.",
        syntax: "numkeys key [key ...] [LIMIT limit]",
        ..Spec::new("zintercard", -3, Group::SortedSet, READ_FLAGS)
    },
    |cx, out| {
        let accepted = AcceptedOptions { weights: false, scores: false, limit: true };
        let request = Request::read(&mut cx.keys, ZINTERCARD.spec.name, &cx.args[1..], accepted)?;
        out.int(request.intersection().len() as i64);
        Ok(())
    },
);

#[cfg(test)]
mod tests {
    #[test]
    fn repeated_keys_count_each_time() {
        crate::testing::transcript::check(
            r#"
            A: ZADD z 1 a 2 b
            A= :2
            A: ZADD y 10 a 3 c
            A= :2
            A: SADD s a b
            A= :2
            A: ZUNION 6 z z y y s z WEIGHTS 1 2 3 4 5 6 WITHSCORES
            A= ["c", "21", "b", "23", "a", "84"]
            A: ZINTER 6 z z y y s z WEIGHTS 1 2 3 4 5 6 WITHSCORES
            A= ["a", "84"]
            A: ZINTER 3 y z y AGGREGATE MAX WITHSCORES
            A= ["a", "10"]
            A: ZUNION 3 y y z AGGREGATE MIN WITHSCORES
            A= ["a", "1", "b", "2", "c", "3"]
            A: ZDIFF 4 z y y y
            A= ["b"]
            A: ZINTERCARD 4 z z y z
            A= :1
            "#,
        );
    }
}

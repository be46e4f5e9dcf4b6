//! SORT and SORT_RO: return the elements of a list, set or sorted set, ordered by their own value or by other keys.

use crate::base::event::EventClasses;
use crate::base::limits::SORT_STORE_BYTES_MAX;
use crate::base::number;
use crate::data_types::value::{List, Scalar, Value};
use crate::database::command::args::{self, is};
use crate::database::command::spec::{Begin, Find};
use crate::database::command::{
    Access, Categories, Command, CommandError, CommandResult, DataCommand, DataContext, Flags, Group, KeySpec, Spec,
    growth,
};
use crate::database::keyspace::{DbHandle, Event, NewDeadline};
use crate::protocol::reply::Sink;
use std::borrow::Cow;
use std::cmp::Ordering;
use std::ops::Range;
use std::ptr;

const SOURCE: KeySpec = KeySpec::one(1, Access::RO.union(Access::ACCESS));
/// The keys that BY and GET read.
const OTHERS: KeySpec = KeySpec { access: Access::RO.union(Access::ACCESS), begin: Begin::Data, find: Find::Unknown };
/// The last STORE counts. No key specification can express this, so [`crate::database::command::spec::key_positions`]
/// handles it.
const DESTINATION: KeySpec =
    KeySpec { access: Access::OW.union(Access::UPDATE), begin: Begin::Unknown, find: Find::Unknown };

const BASE: Spec = Spec {
    keys: &[SOURCE, OTHERS],
    categories: Categories::SET.union(Categories::SORTED_SET).union(Categories::LIST).union(Categories::DANGEROUS),
    ..Spec::new("", -2, Group::Generic, Flags::MOVABLEKEYS)
};

pub(super) const SORT: DataCommand = Command::new(
    Spec {
        name: "sort",
        flags: Flags::WRITE.union(Flags::DENYOOM).union(Flags::MOVABLEKEYS),
        keys: &[SOURCE, OTHERS, DESTINATION],
        logs_data: true,
        summary: "Sorts a list, set or sorted set, and returns or stores the result.",
        syntax: "key [BY pattern] [LIMIT offset count] [GET pattern [GET pattern ...]] \
                 order=[ASC | DESC] sorting=[ALPHA] [STORE destination]",
        ..BASE
    },
    |cx, out| sort(cx, out, true),
);

pub(super) const SORT_RO: DataCommand = Command::new(
    Spec {
        name: "sort_ro",
        flags: Flags::READONLY.union(Flags::MOVABLEKEYS),
        since: "7.0.0",
        summary: "Sorts a list, set or sorted set, and returns the result.",
        syntax: "key [BY pattern] [LIMIT offset count] [GET pattern [GET pattern ...]] \
                 order=[ASC | DESC] sorting=[ALPHA]",
        ..BASE
    },
    |cx, out| sort(cx, out, false),
);

const BY_DENIED: CommandError = CommandError::Text("ERR BY option of SORT denied due to insufficient ACL permissions.");
const GET_DENIED: CommandError =
    CommandError::Text("ERR GET option of SORT denied due to insufficient ACL permissions.");
const TOO_LARGE: CommandError = CommandError::Text("ERR The result of SORT is too large to be stored");

struct Options<'a> {
    by: Option<&'a [u8]>,
    gets: Vec<&'a [u8]>,
    store: Option<&'a [u8]>,
    offset: i64,
    count: i64,
    descending: bool,
    alpha: bool,
}

impl<'a> Options<'a> {
    fn parse(words: &[&'a [u8]], may_store: bool, reads_all: bool) -> Result<Self, CommandError> {
        let mut options =
            Self { by: None, gets: Vec::new(), store: None, offset: 0, count: -1, descending: false, alpha: false };
        let mut rest = words;
        while let [word, more @ ..] = rest {
            rest = more;
            match more {
                _ if is(word, "asc") => options.descending = false,
                _ if is(word, "desc") => options.descending = true,
                _ if is(word, "alpha") => options.alpha = true,
                [offset, count, more @ ..] if is(word, "limit") => {
                    (options.offset, options.count) = (args::int(offset)?, args::int(count)?);
                    rest = more;
                }
                [key, more @ ..] if is(word, "store") && may_store => {
                    options.store = Some(key);
                    rest = more;
                }
                [pattern, ..] if is(word, "by") && !reads_all && pattern.contains(&b'*') => return Err(BY_DENIED),
                [_, ..] if is(word, "get") && !reads_all => return Err(GET_DENIED),
                [pattern, more @ ..] if is(word, "by") => {
                    options.by = Some(pattern);
                    rest = more;
                }
                [pattern, more @ ..] if is(word, "get") => {
                    options.gets.push(pattern);
                    rest = more;
                }
                _ => return Err(CommandError::Syntax),
            }
        }
        Ok(options)
    }

    /// The indexes that LIMIT selects from `len` elements.
    fn range(&self, len: usize) -> Range<usize> {
        let start = self.offset.clamp(0, len as i64) as usize;
        let end = usize::try_from(self.count).map_or(len, |count| start.saturating_add(count).min(len));
        start..end
    }
}

/// The value by which an element is ordered.
enum Weight<'a> {
    Number(f64),
    /// With ALPHA: `None` for the element itself, or the value that BY found. Not a copy: it can be large, and the same
    /// for all elements.
    Text(Option<Cow<'a, [u8]>>),
}

fn sort(cx: &mut DataContext<'_>, out: &mut dyn Sink, may_store: bool) -> CommandResult {
    let mut options = Options::parse(&cx.args[2..], may_store, cx.reads_all)?;
    let elements = elements(cx, &mut options)?;
    if options.gets.is_empty() {
        options.gets.push(b"#");
    }
    let len = elements.len() * options.gets.len();
    let mut results = elements.iter().flat_map(|element| options.gets.iter().map(move |pattern| (*pattern, element)));
    if let Some(key) = options.store {
        // Earlier versions have logged commands with any result.
        let mut bytes_left = if !cx.keys.recorder.is_applying() { SORT_STORE_BYTES_MAX } else { usize::MAX };
        let mut list = List::new();
        for (pattern, element) in results {
            let found = substitute(cx, pattern, element).unwrap_or_default();
            bytes_left = bytes_left.checked_sub(found.len() + List::ELEMENT_BYTES).ok_or(TOO_LARGE)?;
            list.push_back(&found);
        }
        let list = Value::List(list);
        growth::admit_value(cx.keys.recorder, &list)?;
        out.int(len as i64);
        store(cx, key, list);
        return Ok(());
    }
    out.array(len);
    while let Some((pattern, element)) = results.next()
        && !out.overflows()
    {
        match substitute(cx, pattern, element) {
            Some(found) => out.bulk(&found),
            None => out.nil(),
        }
    }
    Ok(())
}

/// The elements that LIMIT selects, in the requested order. Without sorting, only these are read.
fn elements(cx: &mut DataContext<'_>, options: &mut Options<'_>) -> Result<Vec<Vec<u8>>, CommandError> {
    let is_scripted = cx.keys.recorder.caller().is_scripted;
    let value = cx.keys.read(cx.args[1]);
    let is_set = matches!(value, Some(Value::Set(_)));
    let len = value.map_or(0, Value::len);
    let kept = options.range(len);
    // Redis 7.0: BY with a pattern without `*` keeps the order. But a set has no defined order, so its elements are
    // sorted if they are stored or returned to a script.
    let unsorted = options.by.is_some_and(|by| !by.contains(&b'*'));
    if unsorted && !(is_set && (options.store.is_some() || is_scripted)) {
        return load(value, kept, options.descending && !is_set);
    }
    if unsorted {
        (options.alpha, options.by) = (true, None);
    }
    let mut elements = load(value, 0..len, false)?;
    order(cx, &mut elements, options, is_set)?;
    elements.truncate(kept.end);
    elements.drain(..kept.start);
    Ok(elements)
}

/// The elements at `places`, in the order of the value or reversed.
fn load(value: Option<&Value>, places: Range<usize>, reversed: bool) -> Result<Vec<Vec<u8>>, CommandError> {
    let len = value.map_or(0, Value::len);
    let range = if reversed { len - places.end..len - places.start } else { places };
    let mut elements: Vec<Vec<u8>> = match value {
        None => Vec::new(),
        Some(Value::List(list)) => list.range(range).map(Scalar::to_vec).collect(),
        Some(Value::Set(set)) => range.map(set.by_index()).map(Scalar::to_vec).collect(),
        Some(Value::SortedSet(set)) => set.range(range).map(|(member, _)| member.to_vec()).collect(),
        Some(Value::String(_) | Value::Hash(_) | Value::Stream(_)) => return Err(CommandError::WrongType),
    };
    if reversed {
        elements.reverse();
    }
    Ok(elements)
}

/// Sorts the elements. Equal elements keep their order, except those of a set, whose order may differ when the journal
/// is applied.
fn order(cx: &mut DataContext<'_>, elements: &mut Vec<Vec<u8>>, options: &Options<'_>, is_set: bool) -> CommandResult {
    let reference = |element: &[u8]| options.by.and_then(|pattern| Reference::new(pattern, element));
    for reference in elements.iter().filter_map(|element| reference(element)) {
        cx.keys.read(&reference.key);
    }
    let database: &DbHandle<'_> = &cx.keys;
    let mut weighed = Vec::with_capacity(elements.len());
    for element in elements.drain(..) {
        let by = reference(&element).and_then(|reference| reference.find_in(database.peek(&reference.key)));
        let weight = match (options.alpha, options.by, by) {
            (true, _, text) => Weight::Text(text),
            (false, None, _) => Weight::Number(score(&element)?),
            (false, Some(_), text) => Weight::Number(text.map_or(Ok(0.0), |text| score(&text))?),
        };
        weighed.push((weight, element));
    }
    weighed.sort_by(|(a, x), (b, y)| {
        let ordering = match (a, b) {
            (Weight::Number(a), Weight::Number(b)) => {
                a.partial_cmp(b).filter(|ordering| ordering.is_ne()).unwrap_or_else(|| x.cmp(y))
            }
            (Weight::Text(a), Weight::Text(b)) if options.by.is_some() => match compare(a.as_deref(), b.as_deref()) {
                Ordering::Equal if is_set => x.cmp(y),
                ordering => ordering,
            },
            _ => x.cmp(y),
        };
        if options.descending { ordering.reverse() } else { ordering }
    });
    elements.extend(weighed.into_iter().map(|(_, element)| element));
    Ok(())
}

/// Does not read texts that are the same in memory.
fn compare(a: Option<&[u8]>, b: Option<&[u8]>) -> Ordering {
    match (a, b) {
        (Some(a), Some(b)) if ptr::eq(a, b) => Ordering::Equal,
        _ => a.cmp(&b),
    }
}

/// Parses a number like C's `strtod`: leading space is skipped, a NUL byte ends the text, and the empty text is 0.
fn score(text: &[u8]) -> Result<f64, CommandError> {
    let text = memchr::memchr(0, text).map_or(text, |end| &text[..end]);
    if text.is_empty() {
        return Ok(0.0);
    }
    let blank = text.iter().take_while(|byte| byte.is_ascii_whitespace() || **byte == 0x0b).count();
    const NO_NUMBER: CommandError = CommandError::Text("ERR One or more scores can't be converted into double");
    number::parse_double(&text[blank..]).ok_or(NO_NUMBER)
}

/// The value that a pattern of GET refers to: `#` is the element. `None` if there is no such value.
fn substitute<'a>(cx: &'a mut DataContext<'_>, pattern: &[u8], element: &'a [u8]) -> Option<Cow<'a, [u8]>> {
    if pattern == b"#" {
        return Some(Cow::Borrowed(element));
    }
    let reference = Reference::new(pattern, element)?;
    reference.find_in(cx.keys.read(&reference.key))
}

/// What a pattern of BY or GET refers to: `key_*` is a string, `key_*->field` a field of a hash.
struct Reference<'a> {
    key: Vec<u8>,
    field: Option<&'a [u8]>,
}

impl<'a> Reference<'a> {
    /// The element replaces the first `*`. `None` if there is no `*`.
    fn new(pattern: &'a [u8], element: &[u8]) -> Option<Self> {
        let star = memchr::memchr(b'*', pattern)?;
        let (prefix, rest) = (&pattern[..star], &pattern[star + 1..]);
        let arrow = memchr::memmem::find(rest, b"->").filter(|at| at + 2 < rest.len());
        let (suffix, field) = arrow.map_or((rest, None), |at| (&rest[..at], Some(&rest[at + 2..])));
        Some(Self { key: [prefix, element, suffix].concat(), field })
    }

    /// The text in the value of the key; `None` if the value has another type.
    fn find_in<'v>(&self, value: Option<&'v Value>) -> Option<Cow<'v, [u8]>> {
        let found = match (value?, self.field) {
            (Value::Hash(hash), Some(field)) => hash.get(field)?,
            (Value::String(string), None) => string.scalar(),
            _ => return None,
        };
        Some(match found {
            Scalar::Int(_) => Cow::Owned(found.to_vec()),
            Scalar::Bytes(bytes) => Cow::Borrowed(bytes),
        })
    }
}

/// Stores the result. An empty string replaces each value that GET did not find. An empty result deletes the key.
fn store(cx: &mut DataContext<'_>, key: &[u8], result: Value) {
    if result.is_empty() {
        cx.keys.delete(key);
        return;
    }
    let len = result.len() as u64;
    cx.keys.put(key, result, NewDeadline::None);
    cx.keys.changed_by(key, Some(Event::new(EventClasses::LIST, "sortstore")), len);
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::data_types::value::StringValue;

    #[test]
    fn huge_result_is_not_stored() {
        crate::testing::transcript::check(
            r#"
            A: SETRANGE value1 599999 x
            A= :600000
            A: RPUSH list 1 1
            A= :2
            A: SORT list GET value* STORE list
            A= -ERR The result of SORT is too large to be stored
            A: LINDEX list 0
            A= "1"
            "#,
        );
    }

    #[test]
    fn keymiss_events_of_one_command_are_limited() {
        let mut stage = crate::testing::transcript::Stage::with_options(&["--notify-keyspace-events", "Em"]);
        stage.play("S: SUBSCRIBE __keyevent@0__:keymiss\nS~ .*\nA: RPUSH list 1 2 3 4\nA= :4");
        for _ in 0..2 {
            stage.play(&format!("A: SORT list BY *{} LIMIT 0 1\nA= [\"1\"]", "x".repeat(600_000)));
            assert_eq!(std::iter::from_fn(|| stage.next_reply("S")).count(), 2);
        }
    }

    /// With a copy for each element, a short request could use all memory.
    #[test]
    fn values_for_the_order_are_not_copied() {
        let value = Value::String(StringValue::new(&[b'x'; 100]));
        let reference = Reference::new(b"weight_*", b"a").expect("has a star");
        assert_eq!(reference.key, b"weight_a");
        assert!(matches!(reference.find_in(Some(&value)), Some(Cow::Borrowed(text)) if text.len() == 100));
    }
}

//! The kinds of values, and how each is parsed, checked and formatted, as in Redis 7.0. It does not know the names of
//! settings.

use std::borrow::Cow;
use std::ffi::OsStr;
use std::os::unix::ffi::{OsStrExt, OsStringExt};
use std::path::{Path, PathBuf};

use super::cluster::NodeAddress;
use super::error::reason;
use super::settings::{OutputLimit, OutputLimits};
use super::text::split_list;
use crate::base::event::EventClasses;
use crate::base::limits::BIND_ADDRESSES_MAX;
use crate::base::logins::hide_logins;

/// Why a value is invalid.
pub(super) type Reason = Cow<'static, str>;

/// A checked value.
#[derive(Debug, Clone, PartialEq)]
pub(super) enum Value {
    Bool(bool),
    Int(i64),
    Size(u64),
    Percent(u64),
    Choice(&'static str),
    Choices(Vec<&'static str>),
    Text(Vec<u8>),
    Words(Vec<Vec<u8>>),
    Ints(Vec<i64>),
    Limits(OutputLimits),
    Events(EventClasses),
    Percentiles(Vec<f64>),
}

/// The kind of values that a setting has.
#[derive(Debug, Clone, Copy)]
pub(super) enum Kind {
    YesNo,
    Int {
        min: i64,
        max: i64,
    },
    /// A positive number of seconds, with or without `s` after it.
    Seconds,
    /// An integer. Values outside of 1..=500 become the nearest limit.
    Hz,
    Octal {
        max: i64,
    },
    Memory {
        min: u64,
        max: u64,
    },
    MemoryOrPercent,
    OneOf(&'static [&'static str]),
    ShutdownOptions,
    Text(fn(&[u8]) -> Result<(), &'static str>),
    /// Key patterns. The value is one text, with a space between them.
    Patterns,
    /// Other names, in the same form.
    Names,
    Dir,
    Bind,
    /// Addresses of nodes, separated by commas or spaces. A repeated address counts once.
    Nodes,
    ReplicaOf,
    /// Pairs of seconds and changes. `parse` appends them to the current value; a caller that replaces it passes an
    /// empty one.
    Save,
    OutputLimits,
    OomScores,
    Events,
    Percentiles,
    /// Key patterns, each with a time and optionally `connection`.
    Watchdog,
    /// Key patterns, each with a time.
    MaxHold,
}

const SHUTDOWN_OPTIONS: [&str; 5] = ["default", "save", "nosave", "now", "force"];

impl Kind {
    /// Whether a value may be several words.
    pub(super) fn is_multi(&self) -> bool {
        use Kind::*;
        self.takes_any_words()
            || matches!(
                self,
                ShutdownOptions | Bind | Nodes | ReplicaOf | Save | OutputLimits | OomScores | Percentiles
            )
    }

    /// Whether a value may be several words that have no fixed form.
    pub(super) fn takes_any_words(&self) -> bool {
        matches!(self, Kind::Patterns | Kind::Names | Kind::Watchdog | Kind::MaxHold)
    }

    /// The words of a value in a line, where one quoted word can contain all of them.
    pub(super) fn words_of_line<'a>(&self, args: &'a [Vec<u8>]) -> Vec<&'a [u8]> {
        match args {
            [alone] => self.words(alone),
            _ => args.iter().map(Vec::as_slice).collect(),
        }
    }

    /// The words of a value that was given as one: multi-word kinds split at each single space, as CONFIG SET does.
    pub(super) fn words<'a>(&self, text: &'a [u8]) -> Vec<&'a [u8]> {
        if !self.is_multi() {
            vec![text]
        } else if text.is_empty() {
            Vec::new()
        } else {
            text.split(|&b| b == b' ').collect()
        }
    }

    /// Reads words into a value. `current` is what the setting holds now: some kinds change it only in part.
    pub(super) fn parse(&self, words: &[&[u8]], current: &Value) -> Result<Value, Reason> {
        let parsed = match self {
            Kind::Patterns | Kind::Names => Ok(Value::Text(split_list(words).join(&b' '))),
            Kind::ShutdownOptions => parse_shutdown_options(words),
            Kind::Bind => parse_bind(words),
            Kind::Nodes => parse_nodes(words),
            Kind::ReplicaOf => parse_replica_of(words),
            Kind::Save => parse_save(words, current),
            Kind::OutputLimits => parse_output_limits(words, current),
            Kind::OomScores => parse_oom_scores(words),
            Kind::Percentiles => parse_percentiles(words),
            Kind::Watchdog => super::watchdog::parse(words),
            Kind::MaxHold => super::watchdog::parse_without_connection(words),
            _ => match words {
                [word] => self.parse_one(word, current),
                _ => Err("wrong number of arguments".into()),
            },
        };

        let has_commas = self.is_multi() && !matches!(self, Kind::Nodes) && words.iter().any(|it| it.contains(&b','));
        parsed.map_err(|why| {
            let remedy = "Separate values with spaces, not with commas";
            if has_commas { format!("{}. {remedy}", why.trim_end_matches('.')).into() } else { why }
        })
    }

    fn parse_one(&self, word: &[u8], current: &Value) -> Result<Value, Reason> {
        match *self {
            Kind::YesNo if word.eq_ignore_ascii_case(b"yes") => Ok(Value::Bool(true)),
            Kind::YesNo if word.eq_ignore_ascii_case(b"no") => Ok(Value::Bool(false)),
            Kind::YesNo => Err("argument must be 'yes' or 'no'".into()),
            Kind::Int { min, max } => in_range(integer(word)?, min, max),
            Kind::Seconds => match integer(word.strip_suffix(b"s").unwrap_or(word)) {
                Ok(seconds) => in_range(seconds, 1, u32::MAX.into()),
                Err(why) => Err(format!("{why}. The unit is seconds").into()),
            },
            Kind::Hz => match in_range(integer(word)?, 0, i32::MAX.into())? {
                Value::Int(hz) => Ok(Value::Int(hz.clamp(1, 500))),
                other => Ok(other),
            },
            Kind::Octal { max } => parse_octal(word, max),
            Kind::Memory { min, max } => {
                let bytes = memory(word).ok_or("argument must be a memory value")?;
                if (min..=max).contains(&bytes) { Ok(Value::Size(bytes)) } else { Err(outside(min, max)) }
            }
            Kind::MemoryOrPercent => parse_memory_or_percent(word),
            Kind::OneOf(choices) => match one_of(choices, word) {
                Some(choice) => Ok(Value::Choice(choice)),
                None => Err(not_one_of(choices)),
            },
            Kind::Text(check) => {
                check(word)?;
                Ok(Value::Text(word.to_vec()))
            }
            Kind::Dir => parse_dir(word, current),
            Kind::Events => match EventClasses::parse(word) {
                Some(classes) => Ok(Value::Events(classes)),
                None => Err("Invalid event class character. Use 'Ag$lshzxeKEtmdn'.".into()),
            },
            _ => unreachable!("`parse` handles kinds of several words"),
        }
    }

    /// The value as CONFIG GET returns it.
    pub(super) fn format(&self, value: &Value) -> Vec<u8> {
        match value {
            Value::Bool(true) => b"yes".to_vec(),
            Value::Bool(false) => b"no".to_vec(),
            Value::Int(n) if matches!(self, Kind::Octal { .. }) => format!("{n:o}").into_bytes(),
            Value::Int(n) => n.to_string().into_bytes(),
            Value::Size(n) => n.to_string().into_bytes(),
            Value::Percent(n) => format!("{n}%").into_bytes(),
            Value::Choice(choice) => choice.as_bytes().to_vec(),
            Value::Choices(choices) => choices.join(" ").into_bytes(),
            Value::Text(text) => text.clone(),
            Value::Words(words) => words.join(&b' '),
            Value::Ints(ints) => ints.iter().map(i64::to_string).collect::<Vec<_>>().join(" ").into_bytes(),
            Value::Limits(limits) => format_limits(limits).into_bytes(),
            Value::Events(classes) => classes.letters().into_bytes(),
            Value::Percentiles(list) => list.iter().map(format_percentile).collect::<Vec<_>>().join(" ").into_bytes(),
        }
    }
}

/// Typed access. **Invariant:** the effect of a row asks for the type that the kind of the row parses to. Each method
/// panics otherwise, and a test sets every row.
impl Value {
    pub(super) fn bool(&self) -> bool {
        match self {
            Self::Bool(yes) => *yes,
            other => unreachable!("{other:?} is not yes or no"),
        }
    }

    pub(super) fn int(&self) -> i64 {
        match self {
            Self::Int(n) => *n,
            other => unreachable!("{other:?} is not an integer"),
        }
    }

    pub(super) fn size(&self) -> u64 {
        match self {
            Self::Size(n) => *n,
            other => unreachable!("{other:?} is not a memory size"),
        }
    }

    pub(super) fn choice(&self) -> &'static str {
        match self {
            Self::Choice(choice) => choice,
            other => unreachable!("{other:?} is not a choice"),
        }
    }

    pub(super) fn text(&self) -> &[u8] {
        match self {
            Self::Text(text) => text,
            other => unreachable!("{other:?} is not a text"),
        }
    }

    pub(super) fn path(&self) -> PathBuf {
        PathBuf::from(OsStr::from_bytes(self.text()))
    }

    pub(super) fn path_if_any(&self) -> Option<PathBuf> {
        (!self.text().is_empty()).then(|| self.path())
    }
}

/// Parses an integer as Redis's `string2ll`: no plus sign, no leading zero, no space.
fn strict_integer(word: &[u8]) -> Option<i64> {
    let digits = word.strip_prefix(b"-").unwrap_or(word);
    let strict = match digits {
        [b'0'] => word.len() == 1,
        [b'1'..=b'9', rest @ ..] => rest.iter().all(u8::is_ascii_digit),
        _ => false,
    };
    if strict { std::str::from_utf8(word).ok()?.parse().ok() } else { None }
}

/// Parses an integer as C's `strtol`: leading spaces, a sign and leading zeros are allowed, and an empty word is 0. The
/// number must end with the word.
fn lenient_integer(word: &[u8]) -> Option<i64> {
    if word.is_empty() {
        return Some(0);
    }
    let text = std::str::from_utf8(word).ok()?.trim_start();
    let digits = text.strip_prefix(['+', '-']).unwrap_or(text);
    if digits.is_empty() || !digits.bytes().all(|b| b.is_ascii_digit()) {
        return None;
    }
    let extreme = if text.starts_with('-') { i64::MIN } else { i64::MAX };
    Some(text.parse().unwrap_or(extreme))
}

fn integer(word: &[u8]) -> Result<i64, Reason> {
    strict_integer(word).ok_or("argument couldn't be parsed into an integer".into())
}

fn in_range(n: i64, min: i64, max: i64) -> Result<Value, Reason> {
    if (min..=max).contains(&n) { Ok(Value::Int(n)) } else { Err(outside(min, max)) }
}

fn outside(min: impl std::fmt::Display, max: impl std::fmt::Display) -> Reason {
    format!("argument must be between {min} and {max} inclusive").into()
}

fn one_of(choices: &'static [&'static str], word: &[u8]) -> Option<&'static str> {
    choices.iter().copied().find(|choice| choice.as_bytes().eq_ignore_ascii_case(word))
}

fn not_one_of(choices: &[&str]) -> Reason {
    format!("argument(s) must be one of the following: {}", choices.join(", ")).into()
}

/// Parses a number of bytes: digits and a unit in any case (`b`, `k` 1000, `kb` 1024, and so on for `m` and `g`). `Ki`,
/// as in Kubernetes, and `KiB` mean `kb`. As in Redis 7.0, a missing number is 0, a number that is too large becomes
/// the greatest one, and its product with the unit wraps.
pub(super) fn memory(word: &[u8]) -> Option<u64> {
    let end = word.iter().position(|b| !b.is_ascii_digit()).unwrap_or(word.len());
    let (digits, unit) = word.split_at(end);
    let factor: u64 = match unit.to_ascii_lowercase().as_slice() {
        b"" | b"b" => 1,
        b"k" => 1000,
        b"kb" | b"ki" | b"kib" => 1 << 10,
        b"m" => 1_000_000,
        b"mb" | b"mi" | b"mib" => 1 << 20,
        b"g" => 1_000_000_000,
        b"gb" | b"gi" | b"gib" => 1 << 30,
        _ => return None,
    };
    let number = digits.iter().fold(0u64, |n, digit| n.saturating_mul(10).saturating_add(u64::from(digit - b'0')));
    Some(number.wrapping_mul(factor))
}

fn parse_memory_or_percent(word: &[u8]) -> Result<Value, Reason> {
    let percent = match word.strip_suffix(b"%") {
        Some(number) => u64::try_from(integer_or_none(number)?).ok(),
        None => match memory(word) {
            // Redis stores a percentage as a negative number, so it takes sizes beyond the signed range for one.
            Some(bytes) if i64::try_from(bytes).is_err() => Some(bytes.wrapping_neg()),
            Some(bytes) => return Ok(Value::Size(bytes)),
            None => None,
        },
    };
    match percent {
        None => Err(NO_MEMORY_OR_PERCENT.into()),
        Some(0) => Ok(Value::Size(0)),
        Some(percent @ 1..=100) => Ok(Value::Percent(percent)),
        Some(_) => Err("percentage argument must be less or equal to 100".into()),
    }
}

const NO_MEMORY_OR_PERCENT: &str = "argument must be a memory or percent value";

fn integer_or_none(word: &[u8]) -> Result<i64, Reason> {
    strict_integer(word).ok_or(NO_MEMORY_OR_PERCENT.into())
}

fn parse_octal(word: &[u8], max: i64) -> Result<Value, Reason> {
    let text = std::str::from_utf8(word).unwrap_or("?");
    let number = if text.is_empty() { Ok(0) } else { i64::from_str_radix(text, 8) };
    match number {
        Ok(mode) if (0..=max).contains(&mode) => Ok(Value::Int(mode)),
        Ok(_) => Err(format!("argument must be between 0 and {max:o} inclusive").into()),
        Err(_) => Err("argument couldn't be parsed as an octal number".into()),
    }
}

fn parse_shutdown_options(words: &[&[u8]]) -> Result<Value, Reason> {
    let mut given = Vec::new();
    for word in words {
        given.push(one_of(&SHUTDOWN_OPTIONS, word).ok_or_else(|| not_one_of(&SHUTDOWN_OPTIONS))?);
    }
    if given.is_empty() {
        return Err(not_one_of(&SHUTDOWN_OPTIONS));
    }
    if given.contains(&"save") && given.contains(&"nosave") {
        return Err("shutdown options SAVE and NOSAVE can't be used simultaneously".into());
    }
    let mut chosen: Vec<_> = SHUTDOWN_OPTIONS[1..].iter().copied().filter(|option| given.contains(option)).collect();
    if chosen.is_empty() {
        chosen.push("default");
    }
    Ok(Value::Choices(chosen))
}

/// Resolves a path against the current `dir`. The result is absolute and contains no links.
fn parse_dir(word: &[u8], current: &Value) -> Result<Value, Reason> {
    let base = match current {
        Value::Text(path) => Path::new(OsStr::from_bytes(path)),
        _ => Path::new("."),
    };
    // With the trailing dot, `canonicalize` fails if the path is no directory or cannot be entered. An empty path must
    // fail too.
    let path = if word.is_empty() { PathBuf::new() } else { base.join(OsStr::from_bytes(word)).join(".") };
    match std::fs::canonicalize(path) {
        Ok(path) => Ok(Value::Text(path.into_os_string().into_vec())),
        Err(error) => Err(reason(&error).into()),
    }
}

fn parse_bind(words: &[&[u8]]) -> Result<Value, Reason> {
    let addresses = split_list(words);
    if addresses.len() > BIND_ADDRESSES_MAX {
        return Err("Too many bind addresses specified.".into());
    }
    Ok(Value::Words(addresses.into_iter().map(Vec::from).collect()))
}

fn parse_nodes(words: &[&[u8]]) -> Result<Value, Reason> {
    let mut nodes: Vec<&[u8]> = Vec::new();
    for node in split_list(words) {
        if !nodes.contains(&node) {
            nodes.push(node);
        }
    }
    let is_valid =
        |node: &&[u8]| std::str::from_utf8(node).is_ok_and(|node| NodeAddress::parse(node, 1, Some(1)).is_some());
    match nodes.iter().find(|node| node.contains(&b'/') || !is_valid(node)) {
        // It can be the start of a password with a comma.
        Some(node) if node.contains(&b'/') => Err("a node has no URL: write host[:port][@cluster-port]".into()),
        Some(node) => {
            let node = String::from_utf8_lossy(node);
            let node = hide_logins(&node, &node);
            Err(format!("'{node}' is no address of a node: write host[:port][@cluster-port]").into())
        }
        None => Ok(Value::Words(nodes.iter().map(|node| node.to_vec()).collect())),
    }
}

fn parse_replica_of(words: &[&[u8]]) -> Result<Value, Reason> {
    let [host, port] = words else {
        return Err("wrong number of arguments".into());
    };
    if host.eq_ignore_ascii_case(b"no") && port.eq_ignore_ascii_case(b"one") {
        return Ok(Value::Words(Vec::new()));
    }
    match lenient_integer(port) {
        Some(0..=65535) => Ok(Value::Words(vec![host.to_vec(), port.to_vec()])),
        _ => Err("Invalid master port".into()),
    }
}

fn parse_save(words: &[&[u8]], current: &Value) -> Result<Value, Reason> {
    let mut points = match current {
        Value::Ints(points) => points.clone(),
        _ => Vec::new(),
    };
    if matches!(words, [] | [b""]) {
        return Ok(Value::Ints(Vec::new()));
    }
    if !words.len().is_multiple_of(2) {
        return Err("Invalid save parameters".into());
    }
    for pair in words.chunks(2) {
        match (lenient_integer(pair[0]), lenient_integer(pair[1])) {
            // Redis stores the number of changes in 32 bits.
            (Some(seconds @ 1..), Some(changes)) if changes as i32 >= 0 => {
                points.extend([seconds, i64::from(changes as i32)]);
            }
            _ => return Err("Invalid save parameters".into()),
        }
    }
    Ok(Value::Ints(points))
}

fn parse_output_limits(words: &[&[u8]], current: &Value) -> Result<Value, Reason> {
    let mut limits = match current {
        Value::Limits(limits) => *limits,
        _ => OutputLimits::default(),
    };
    if !words.len().is_multiple_of(4) {
        return Err("Wrong number of arguments in buffer limit configuration.".into());
    }
    for group in words.chunks(4) {
        let limit = match group[0].to_ascii_lowercase().as_slice() {
            b"normal" => &mut limits.normal,
            b"slave" | b"replica" => &mut limits.replica,
            b"pubsub" => &mut limits.pubsub,
            _ => return Err("Invalid client class specified in buffer limit configuration.".into()),
        };
        let soft_s = lenient_integer(group[3]).and_then(|seconds| u64::try_from(seconds).ok());
        let (Some(hard_bytes), Some(soft_bytes), Some(soft_s)) = (memory(group[1]), memory(group[2]), soft_s) else {
            return Err("Error in hard, soft or soft_seconds setting in buffer limit configuration.".into());
        };
        *limit = OutputLimit { hard_bytes, soft_bytes, soft_s };
    }
    Ok(Value::Limits(limits))
}

/// Redis's names for the classes of clients, in the order of [`OutputLimits`].
pub(super) const LIMIT_CLASSES: [&str; 3] = ["normal", "slave", "pubsub"];

fn format_limits(limits: &OutputLimits) -> String {
    let classes = LIMIT_CLASSES.iter().zip([limits.normal, limits.replica, limits.pubsub]);
    let texts =
        classes.map(|(class, limit)| format!("{class} {} {} {}", limit.hard_bytes, limit.soft_bytes, limit.soft_s));
    texts.collect::<Vec<_>>().join(" ")
}

fn parse_oom_scores(words: &[&[u8]]) -> Result<Value, Reason> {
    if words.len() != 3 {
        return Err("wrong number of arguments".into());
    }
    let scores: Option<Vec<i64>> =
        words.iter().map(|word| lenient_integer(word).filter(|score| (-2000..=2000).contains(score))).collect();
    match scores {
        Some(scores) => Ok(Value::Ints(scores)),
        None => Err("Invalid oom-score-adj-values, elements must be between -2000 and 2000.".into()),
    }
}

fn parse_percentiles(words: &[&[u8]]) -> Result<Value, Reason> {
    // One empty word, from `""` in a file, clears the list.
    let words = if matches!(words, [b""]) { &[] } else { words };
    let mut list = Vec::with_capacity(words.len());
    for word in words {
        let number = std::str::from_utf8(word).ok().and_then(|text| text.parse::<f64>().ok()).filter(|n| !n.is_nan());
        match number {
            None => return Err("Invalid latency-tracking-info-percentiles parameters".into()),
            Some(percentile) if (0.0..=100.0).contains(&percentile) => list.push(percentile),
            Some(_) => {
                return Err("latency-tracking-info-percentiles parameters should sit between [0.0,100.0]".into());
            }
        }
    }
    Ok(Value::Percentiles(list))
}

/// Six decimals, without trailing zeros.
fn format_percentile(percentile: &f64) -> String {
    format!("{percentile:.6}").trim_end_matches('0').trim_end_matches('.').to_owned()
}

//! Finds the keys among the arguments of a request, by the declaration of its command.

use super::{Access, Begin, Find, KeySpec, Spec};
use crate::database::command::args;

/// Appends the indexes of the arguments that are keys, in order, as `COMMAND GETKEYS` lists them.
///
/// Returns false if a specification does not match the arguments (the number of keys is not a number, or too large).
pub(crate) fn key_positions(spec: &Spec, argv: &[&[u8]], into: &mut Vec<usize>) -> bool {
    spec.keys.iter().filter(|keys| !keys.access.contains(Access::NOT_KEY)).all(|keys| add_keys(keys, argv, into))
}

/// The positions of the keys, in the order of the specifications, and how the command uses them; empty if a
/// specification does not match.
pub(crate) fn keys_with_access(spec: &Spec, argv: &[&[u8]]) -> Vec<(usize, Access)> {
    if spec.name == "migrate" {
        return migrate_keys(argv).map(|at| (at, spec.keys[0].access)).collect();
    }
    let mut keys = Vec::new();
    for one in spec.keys.iter().filter(|one| !one.access.contains(Access::NOT_KEY)) {
        let mut found = Vec::new();
        if !add_keys(one, argv, &mut found) {
            return Vec::new();
        }
        keys.extend(found.into_iter().map(|at| (at, access(spec, one.access, argv))));
    }
    keys
}

/// The keys of MIGRATE follow the option KEYS; without it there is one key. A password may also be the word KEYS.
fn migrate_keys(argv: &[&[u8]]) -> std::ops::Range<usize> {
    match migrate_options(argv).1 {
        None => 3..argv.len().min(4),
        Some(at) if argv[3].is_empty() => at + 1..argv.len(),
        // MIGRATE fails if there is also a key in the usual position.
        Some(_) => 0..0,
    }
}

/// The positions of users and passwords in MIGRATE, and the position of the option KEYS.
pub(crate) fn migrate_options(argv: &[&[u8]]) -> (Vec<usize>, Option<usize>) {
    let (mut credentials, mut at) = (Vec::new(), 6);
    while let Some(word) = argv.get(at) {
        let is = |option: &str| word.eq_ignore_ascii_case(option.as_bytes());
        if is("KEYS") {
            return (credentials, Some(at));
        }
        let values = if is("AUTH2") { 2 } else { usize::from(is("AUTH")) };
        credentials.extend(at + 1..argv.len().min(at + 1 + values));
        at += 1 + values;
    }
    (credentials, None)
}

/// SET reads the value only with GET (Redis 7.0: `variable_flags`) or to compare it; DELEX only to compare it.
/// BITFIELD writes only with SET or INCRBY.
fn access(spec: &Spec, declared: Access, argv: &[&[u8]]) -> Access {
    let has = |from: usize, names| args::has_option(argv.get(from..).unwrap_or_default(), names);
    match spec.name {
        "set" if has(3, &["GET", "IFEQ", "IFNE", "IFDEQ", "IFDNE"]) => Access::RW | Access::ACCESS | Access::UPDATE,
        "set" => Access::OW | Access::UPDATE,
        "delex" if argv.len() == 2 => Access::RM | Access::DELETE,
        "bitfield" if bitfield_only_reads(&argv[2..]) => Access::RO | Access::ACCESS,
        "bitfield" => declared - Access::VARIABLE_FLAGS,
        _ => declared,
    }
}

fn bitfield_only_reads(mut words: &[&[u8]]) -> bool {
    loop {
        words = match words {
            [name, _, _, rest @ ..] if name.eq_ignore_ascii_case(b"GET") => rest,
            [name, _, rest @ ..] if name.eq_ignore_ascii_case(b"OVERFLOW") => rest,
            _ => return words.is_empty(),
        };
    }
}

fn add_keys(keys: &KeySpec, argv: &[&[u8]], into: &mut Vec<usize>) -> bool {
    let Some(first) = begin(keys.begin, argv) else {
        return true;
    };
    match keys.find {
        Find::Range { last, step, limit } => {
            let argc = argv.len() as i32;
            let last = match (last, limit) {
                (0.., _) => first + last,
                (-1, 2..) => first + (argc - first) / limit - 1,
                _ => argc + last,
            };
            if last >= argc {
                return false;
            }
            into.extend((first..=last).step_by(step.max(1) as usize).map(|at| at as usize));
            true
        }
        Find::Count { at, first: offset, step } => {
            let Some(count) = argv.get((first + at) as usize).and_then(|arg| crate::base::number::parse_int(arg))
            else {
                return false;
            };
            let start = (first + offset) as usize;
            let step = step.max(1) as usize;
            if count < 0 || count as usize > argv.len().saturating_sub(start).div_ceil(step) {
                return false;
            }
            into.extend((0..count as usize).map(|n| start + n * step));
            true
        }
        Find::Unknown => {
            into.push(first as usize);
            true
        }
    }
}

/// The position of the first key; `None` if there is none (the keyword is missing).
fn begin(begin: Begin, argv: &[&[u8]]) -> Option<i32> {
    match begin {
        Begin::Index(index) => ((index as usize) < argv.len()).then_some(index),
        Begin::Keyword("STREAMS", _) => first_stream(argv),
        Begin::Keyword(word, from) if from >= 0 => {
            let found = |arg: &&[u8]| arg.eq_ignore_ascii_case(word.as_bytes());
            // The last argument may be a key with the name of the keyword.
            argv.split_last()?.1.iter().skip(from as usize).position(found).map(|at| at as i32 + from + 1)
        }
        Begin::Keyword(word, from) => {
            let end = argv.len().checked_sub(from.unsigned_abs() as usize)?;
            let found = |arg: &&[u8]| arg.eq_ignore_ascii_case(word.as_bytes());
            argv[1..=end].iter().rposition(found).map(|at| at as i32 + 2)
        }
        Begin::Unknown => sort_destination(argv),
        Begin::Data => None,
    }
}

/// The first key of XREAD and XREADGROUP. A group or a consumer may also have the name STREAMS.
fn first_stream(argv: &[&[u8]]) -> Option<i32> {
    let mut at = 1;
    while !argv.get(at)?.eq_ignore_ascii_case(b"STREAMS") {
        at += if argv[at].eq_ignore_ascii_case(b"GROUP") { 3 } else { 1 };
    }
    Some(at as i32 + 1)
}

/// The destination of SORT, the only key with this specification. It follows the last STORE that is an option and not
/// the value of an option.
fn sort_destination(argv: &[&[u8]]) -> Option<i32> {
    let mut found = None;
    let mut rest = argv.get(2..)?;
    while let [word, more @ ..] = rest {
        let is = |option: &str| word.eq_ignore_ascii_case(option.as_bytes());
        let values = if is("LIMIT") { 2 } else { usize::from(is("BY") || is("GET") || is("STORE")) };
        if is("STORE") && !more.is_empty() {
            found = Some((argv.len() - more.len()) as i32);
        }
        rest = more.get(values..).unwrap_or_default();
    }
    found
}

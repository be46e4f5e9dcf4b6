//! The requests with which a replica of Redis 7.4 applies an effect. SYNC sends them. Deadlines are Unix times there.

use crate::base::number::parse_int;
use crate::base::time::{Deadline, NewDeadline};
use crate::data_types::value::Value;
use crate::database::effect::{Effect, Hint, LibraryChange};
use crate::database::keyspace::{State, StringOrigin};
use crate::protocol::request::Argv;

/// The words of one request.
pub(crate) type Request = Vec<Vec<u8>>;

fn request(words: &[&[u8]]) -> Request {
    words.iter().map(|word| word.to_vec()).collect()
}

fn is(word: &[u8], name: &str) -> bool {
    word.eq_ignore_ascii_case(name.as_bytes())
}

/// The requests for the effect with these words. `state` is that after its entry.
pub(crate) fn requests(db: usize, words: Argv<'_>, state: &State) -> Vec<Request> {
    let unix_ms = |deadline: Deadline| state.wall_ms(deadline).to_string().into_bytes();
    let only = match Effect::parse(db, words).expect("this server has logged the effect") {
        Effect::Command(words) => return command(db, words, state),
        Effect::LaterCommand(_, words) => request(words),
        Effect::String { key, value, origin, deadline } => {
            let mut set = request(&[b"SET", key, value]);
            if origin == StringOrigin::Nx && !matches!(deadline, NewDeadline::At(_)) {
                set.push(b"NX".into());
            }
            match deadline {
                NewDeadline::None => {}
                NewDeadline::Unchanged => set.push(b"KEEPTTL".into()),
                NewDeadline::At(deadline) => set.extend([b"PXAT".into(), unix_ms(deadline)]),
            }
            set
        }
        Effect::CacheEntries(pairs) => request(&[&[&b"MSET"[..]], pairs.as_flattened()].concat()),
        Effect::Library(LibraryChange::Load { code, .. }) => request(&[b"FUNCTION", b"LOAD", b"REPLACE", code]),
        Effect::Library(LibraryChange::Delete(name)) => request(&[b"FUNCTION", b"DELETE", name]),
        Effect::Library(LibraryChange::Flush) => request(&[b"FUNCTION", b"FLUSH"]),
        Effect::Hint(Hint::Extended { key, deadline } | Hint::Shortened { key, deadline }) => {
            request(&[b"PEXPIREAT", key, &unix_ms(deadline)])
        }

        // Only DEBUG RELOAD logs a stream in this way while a replica listens.
        Effect::Stream { .. } => request(words),
        // Parts of a snapshot, in whose place a replica gets an image.
        Effect::FieldDeadlines { .. } | Effect::PackedKeys(_) | Effect::ReserveKeys(_) => return Vec::new(),
        // Redis does not replicate these.
        Effect::Script(_) | Effect::Setting(_) | Effect::Source(_) => return Vec::new(),
        // Redis has nothing like these.
        Effect::Scripted(_)
        | Effect::Cached(_)
        | Effect::LastToken(_)
        | Effect::Token { .. }
        | Effect::Place(..)
        | Effect::Clock { .. }
        | Effect::Level(_)
        | Effect::Receipt { .. }
        | Effect::ForgetReceipts { .. }
        | Effect::Hint(Hint::Break | Hint::BreakOfHold(_) | Hint::CleanStop)
        | Effect::Hint(Hint::Refused(_) | Hint::Name { .. } | Hint::Renewed(_) | Hint::Unknown(_)) => {
            return Vec::new();
        }
    };
    vec![only]
}

/// Whether [`requests`] may return several requests for this effect, which must then be in a transaction.
pub(crate) fn may_be_split(words: Argv<'_>) -> bool {
    words[0] == b"HSETEX"
}

fn command(db: usize, words: Argv<'_>, state: &State) -> Vec<Request> {
    let mut argv = request(words);
    if is(words[0], "SET") {
        // The condition was true, and Redis 7 does not know it.
        remove_comparison(&mut argv);
    }

    let time = match words[0] {
        b"PEXPIREAT" | b"HPEXPIREAT" => Some(2),
        b"HSETEX" if argv[2] == b"PXAT" => Some(3),
        b"RESTORE" if argv.iter().skip(4).any(|word| is(word, "ABSTTL")) => Some(2),
        b"SET" => argv.iter().skip(3).position(|word| word == b"PXAT").map(|at| at + 4),
        _ => None,
    };
    if let Some(time) = time
        && let Some(at) = argv.get(time).and_then(|word| parse_int(word))
    {
        argv[time] = at.saturating_add(state.wall_offset_ms()).to_string().into_bytes();
        let wall = if words[0] == b"RESTORE" { argv.len() - 1 } else { time + 1 };
        if argv.get(wall).is_some_and(|word| word == b"WALL") {
            argv.remove(wall);
        }
    }

    may_be_split(words).then(|| split_hsetex(db, &argv, state)).flatten().unwrap_or_else(|| vec![argv])
}

/// Removes IFEQ and its relatives from SET.
pub(crate) fn remove_comparison(argv: &mut Request) {
    let compares = |word: &Vec<u8>| ["IFEQ", "IFNE", "IFDEQ", "IFDNE"].iter().any(|name| is(word, name));
    while let Some(at) = argv.iter().skip(3).position(compares).map(|at| at + 3).filter(|at| at + 1 < argv.len()) {
        argv.drain(at..at + 2);
    }
}

/// HSET and HPEXPIREAT in place of HSETEX. A replica drops a command that it lacks, and with it the whole transaction.
fn split_hsetex(db: usize, argv: &[Vec<u8>], state: &State) -> Option<Vec<Request>> {
    let (key, words) = (argv.get(1)?.as_slice(), &argv[2..]);
    let start = words.iter().position(|word| is(word, "FIELDS"))?;
    let pairs = words.get(start + 2..)?;
    let mut parts = vec![[&request(&[b"HSET", key]), pairs].concat()];

    let expire = |field: &[u8], at: &[u8]| request(&[b"HPEXPIREAT", key, at, b"FIELDS", b"1", field]);
    let fields = pairs.iter().step_by(2).map(Vec::as_slice);
    match &words[..start] {
        [] => {}
        [option, at] if is(option, "PXAT") => parts.extend(fields.map(|field| expire(field, at.as_slice()))),
        // HSET removes the deadlines, and only State knows them.
        [option] if is(option, "KEEPTTL") => {
            let Some(Value::Hash(hash)) = state.value(db, key) else { return Some(parts) };
            for field in fields {
                let Some(deadline) = hash.deadline(field) else { continue };
                parts.push(expire(field, deadline.to_unix(state.wall_offset_ms()).at_ms().to_string().as_bytes()));
            }
        }
        _ => return None,
    }
    Some(parts)
}

//! [`Request`]: what the keys and arguments of a script say, if it is one of Redisson.
//!
//! The text of the scripts changes with each version, but the order of their keys and arguments does not. All who need
//! the lock, the owner or the kind of such a request ask this parser.

use super::{FAIR_QUEUE_PREFIX, WRITER_SUFFIX, is_redisson_owner, is_token_counter};
use crate::protocol::request::Argv;

/// A run of a script that names an owner of Redisson.
#[derive(Clone, Copy)]
pub(crate) struct Request<'a> {
    pub(in crate::lock) kind: Kind<'a>,
    /// The first key, which is the lock in all scripts that take or release one.
    pub(in crate::lock) key: &'a [u8],
    pub(in crate::lock) owner: &'a [u8],
}

/// The script that has these keys and arguments. The renewal of a single lock looks like an attempt to take it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::lock) enum Kind<'a> {
    /// Takes a plain, spin or fenced lock.
    Plain,
    Fair,
    Write,
    Read,
    /// Has its owner in the same position as these, but other keys or arguments, like the renewal of several locks.
    Similar,
    /// Takes these locks of a [group](super::group).
    Group(Argv<'a>),
    /// Has its owner in another position, so it takes no lock. Most releases are of this kind.
    Other,
}

impl<'a> Request<'a> {
    /// `None` for other scripts. O(1), however many arguments there are.
    #[inline]
    pub(crate) fn of(keys: Argv<'a>, args: Argv<'a>) -> Option<Self> {
        let (position, owner) = args.iter().take(4).enumerate().find(|(_, arg)| is_redisson_owner(arg))?;

        let kind = match (position, keys) {
            (1, [_]) if owner.ends_with(WRITER_SUFFIX) => Kind::Write,
            (1, [_]) => Kind::Plain,
            (1, [_, counter]) if is_token_counter(counter) => Kind::Plain,
            (1, [_, queue, _, ..]) if queue.starts_with(FAIR_QUEUE_PREFIX.as_bytes()) => Kind::Fair,
            (1, [_, _]) if args.get(2).and_then(|it| it.strip_suffix(WRITER_SUFFIX)) == Some(owner) => Kind::Read,
            (1, _) => Kind::Similar,
            // The lease and the time come first, in either order.
            (2, [_]) if args.len() > 3 => Kind::Group(&args[3..]),
            _ => Kind::Other,
        };
        Some(Self { kind, key: keys.first()?, owner })
    }

    /// Like [`Request::of`], for a whole command such as EVALSHA.
    #[inline]
    pub(in crate::lock) fn of_command(argv: Argv<'a>) -> Option<Self> {
        let (keys, args) = keys_and_args(argv)?;
        Self::of(keys, args)
    }

    /// A command such as HEXISTS, with which Redisson asks whether an owner holds a lock.
    pub(in crate::lock) fn of_query(argv: Argv<'a>) -> Option<Self> {
        let [_command, key, owner] = *argv else { return None };
        is_redisson_owner(owner).then_some(Self { kind: Kind::Other, key, owner })
    }

    /// The owner of a command whose script has read a lease; `None` if that script takes no lock, like the renewal of a
    /// read lock. A script that imitates Redisson may have an owner of another form, but has it in the same position.
    pub(in crate::lock) fn refused_owner(argv: Argv<'a>) -> Option<&'a [u8]> {
        let (keys, args) = keys_and_args(argv).unwrap_or_default();
        match Self::of(keys, args) {
            Some(request) => (request.kind != Kind::Other).then_some(request.owner),
            None => Some(args.get(1).copied().unwrap_or_default()),
        }
    }

    /// Whether this may be an attempt by the thread of `owner` to take a lock of its own, for reading or for writing.
    pub(crate) fn is_attempt_of(self, owner: &[u8]) -> bool {
        !matches!(self.kind, Kind::Group(_) | Kind::Other) && self.thread() == thread_of(owner)
    }

    /// The same for a reader and a writer of one thread.
    pub(in crate::lock) fn thread(self) -> &'a [u8] {
        thread_of(self.owner)
    }
}

fn thread_of(owner: &[u8]) -> &[u8] {
    owner.strip_suffix(WRITER_SUFFIX).unwrap_or(owner)
}

#[inline]
fn keys_and_args(argv: Argv<'_>) -> Option<(Argv<'_>, Argv<'_>)> {
    let [_command, _script, key_count, rest @ ..] = argv else { return None };
    rest.split_at_checked(str::from_utf8(key_count).ok()?.parse().ok()?)
}

#[cfg(test)]
mod tests {
    use super::*;

    const OWNER: &str = "0b7c0c4e-9c5a-4f6e-8a3d-0f1e2d3c4b5a:17";

    #[test]
    fn each_script_is_known_by_its_keys_and_arguments() {
        for (words, kind) in [
            ("1 k 30000 OWNER", Some(Kind::Plain)),
            ("1 k 30000 OWNER NON_REENTRANT_REACQUIRE", Some(Kind::Plain)),
            ("2 k redisson_lock_token:{k} 30000 OWNER", Some(Kind::Plain)),
            ("3 k redisson_lock_queue:{k} redisson_lock_timeout:{k} 30000 OWNER 300000 17", Some(Kind::Fair)),
            ("5 k redisson_lock_queue:{k} timeouts alive channel 30000 OWNER 300000 17 PUBLISH 0", Some(Kind::Fair)),
            ("1 k 30000 OWNER:write", Some(Kind::Write)),
            ("2 k {k}:OWNER:rwlock_timeout 30000 OWNER OWNER:write", Some(Kind::Read)),
            ("2 k {k} 30000 OWNER", Some(Kind::Similar)),
            ("2 k other 30000 OWNER:write OWNER", Some(Kind::Similar)),
            ("4 k channel {k}:OWNER:rwlock_timeout {k} 0 OWNER", Some(Kind::Similar)),
            ("1 k 30000 17 OWNER a b", Some(Kind::Group(&[b"a", b"b"]))),
            ("3 k channel latch 0 30000 OWNER PUBLISH 9000", Some(Kind::Other)),
            ("1 k 30000 worker-1", None),
            ("0 30000 OWNER", None),
            ("9 k 30000 OWNER", None),
            ("x k 30000 OWNER", None),
        ] {
            let line = format!("EVALSHA digest {}", words.replace("OWNER", OWNER));
            let argv: Vec<_> = line.split(' ').map(str::as_bytes).collect();
            let request = Request::of_command(&argv);

            assert_eq!(request.map(|request| request.kind), kind, "{words}");
            assert!(request.is_none_or(|it| it.key == b"k" && it.owner.starts_with(OWNER.as_bytes())), "{words}");
        }
    }
}

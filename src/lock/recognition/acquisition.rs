//! Recognizes the writes with which lock libraries take a lock or wait for it, so that these can use the memory that is
//! reserved for locks. It looks only at the request and its keys, and only near a limit.

use super::judge::Declarations;
use crate::base::limits::{SMALL_WRITE_BYTES, TOKEN_BYTES_MAX};
use crate::base::time::Millis;
use crate::lock::format::redisson::{Request, UNLOCK_LATCH_PREFIX, is_redisson_owner};
use crate::lock::format::{Keys, symfony};
use crate::lock::leases::lease_info::NEVER;
use crate::lock::{NameRule, Verdict};
use crate::protocol::request::Argv;

/// `KEYS` and `ARGV` of a running script.
#[derive(Clone, Copy)]
pub(crate) struct ScriptInput<'a> {
    pub(crate) keys: Argv<'a>,
    pub(crate) args: Argv<'a>,
}

/// A write that is about to run.
#[derive(Clone, Copy)]
pub(crate) struct Write<'a> {
    /// The name of the command in lower case.
    pub(crate) command: &'a str,
    pub(crate) argv: Argv<'a>,
    pub(crate) script: Option<ScriptInput<'a>>,
    /// Whether it belongs to a transaction after WATCH.
    pub(crate) is_watched: bool,
    pub(crate) keys: &'a dyn Keys,
    pub(crate) db: usize,
    pub(crate) now: Millis,
}

impl Write<'_> {
    /// Whether the write takes a lock. A script names its lock first, so that name also counts for its other keys.
    pub(crate) fn judge(self, declarations: Declarations<'_>) -> Verdict {
        let [_, key, rest @ ..] = self.argv else { return Verdict::Data };
        if matches!(self.command, "lock" | "mlock") {
            return Verdict::Declared;
        }
        let bytes: usize = self.argv.iter().map(|word| word.len()).sum();
        if bytes > SMALL_WRITE_BYTES || rest.iter().any(|word| word.len() > TOKEN_BYTES_MAX) {
            return Verdict::Data;
        }
        if self.script.is_some_and(names_known_owner) {
            return Verdict::Declared;
        }

        // A script or WATCH can test the key first, so it needs no NX.
        let is_conditional = self.script.is_some() || self.is_watched;
        let first_key = self.script.and_then(|script| script.keys.first());
        let is_first_key = first_key == Some(key);
        let is_nx = |word: &&[u8]| word.eq_ignore_ascii_case(b"nx");
        let unnamed = match (self.command, rest) {
            ("setnx" | "msetnx" | "getset", _) => Verdict::Possible,
            ("set", [_, options @ ..]) if options.iter().any(is_nx) => Verdict::Possible,
            ("set" | "setex" | "psetex", _) if is_conditional => Verdict::Possible,
            ("hincrby" | "hset", [owner, _]) if is_redisson_owner(owner) => return Verdict::Declared,
            // Reentrant and read-write locks count the holds of each owner.
            ("hincrby", [_, b"1"]) | ("hset", [b"mode", b"read" | b"write"]) if is_first_key => Verdict::Possible,
            ("hset" | "hsetnx", [_, b"1"]) | ("zadd", [_, _]) if is_first_key => Verdict::Data,
            // A fenced lock first draws its token, and a fair one queues its waiters.
            ("incr", _) | ("rpush", [_]) | ("zadd", [_, _]) if self.is_beside_lock() => Verdict::Possible,
            ("incr" | "incrby" | "hincrby", _) => Verdict::Data,
            // No name makes another write an acquisition.
            _ => return Verdict::Data,
        };

        let names = [key].into_iter().chain(first_key);
        names.map(|key| declarations.judge_name(key, NameRule::Compound)).fold(unnamed, Verdict::max)
    }

    /// Whether a script writes to one of its keys after the first, in a way that suggests that the first is a lock: it
    /// creates a counter while that key is missing, or it adds an element while one of both keys has a deadline.
    fn is_beside_lock(self) -> bool {
        let Some(ScriptInput { keys: [first, others @ ..], .. }) = self.script else { return false };
        let has_deadline = |key| self.keys.stored(self.db, key).is_some_and(|item| item.deadline != NEVER);
        others.contains(&self.argv[1])
            && match self.command {
                "incr" => self.keys.living(self.db, first, self.now).is_none() && others.len() == 1,
                _ => has_deadline(first) || has_deadline(self.argv[1]),
            }
    }
}

/// Whether the script has an owner in a format that only the locks of Redisson or Symfony use.
fn names_known_owner(ScriptInput { keys, args }: ScriptInput<'_>) -> bool {
    Request::of(keys, args).is_some() || symfony::attempt(keys, args).is_some()
}

/// Whether this SET is a part of a release, if its script has already changed data. Redisson stores the result of each
/// release for some seconds.
pub(crate) fn stores_result_of_release(argv: Argv<'_>) -> bool {
    matches!(argv, [_, key, [_], b"px", _] if key.starts_with(UNLOCK_LATCH_PREFIX))
}

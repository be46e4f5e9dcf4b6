//! Recognizes the writes with which lock libraries take a lock or wait for it, so that these can use the memory that is
//! reserved for locks. It looks only at the request and its keys, and only near a limit.

use crate::base::limits::{SMALL_WRITE_BYTES, TOKEN_BYTES_MAX};
use crate::database::command::Spec;
use crate::database::command::args::is;
use crate::database::keyspace::DbHandle;
use crate::lock::libraries::redisson::is_redisson_owner;
use crate::lock::libraries::symfony;
use crate::lock::{Certainty, Shape};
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
    pub(crate) spec: &'a Spec,
    pub(crate) argv: Argv<'a>,
    pub(crate) script: Option<ScriptInput<'a>>,
    /// Whether it belongs to a transaction after WATCH.
    pub(crate) is_watched: bool,
}

impl Write<'_> {
    /// Whether the write takes a lock. A script names its lock first, so that name also counts for its other keys.
    pub(crate) fn classify(self, keys: &DbHandle<'_>) -> Certainty {
        let shape = self.shape(keys);
        let first_of_script = self.script.and_then(|script| script.keys.first());
        let names = self.argv.get(1).into_iter().chain(first_of_script);
        names.map(|key| keys.state.classify(key, shape, &keys.recorder.locks.names)).max().unwrap_or_default()
    }

    fn shape(self, keys: &DbHandle<'_>) -> Shape {
        let [_, key, rest @ ..] = self.argv else { return Shape::Data };
        if matches!(self.spec.name, "lock" | "mlock") {
            return Shape::Lock;
        }
        let bytes: usize = self.argv.iter().map(|word| word.len()).sum();
        if bytes > SMALL_WRITE_BYTES || rest.iter().any(|word| word.len() > TOKEN_BYTES_MAX) {
            return Shape::Data;
        }
        if self.script.is_some_and(names_known_owner) {
            return Shape::Lock;
        }

        // A script or WATCH can test the key first, so it needs no NX.
        let is_conditional = self.script.is_some() || self.is_watched;
        let is_first_key = self.script.is_some_and(|script| script.keys.first() == Some(key));
        match (self.spec.name, rest) {
            ("setnx" | "msetnx" | "getset", _) => Shape::Acquisition,
            ("set", [_, options @ ..]) if options.iter().any(|word| is(word, "nx")) => Shape::Acquisition,
            ("set" | "setex" | "psetex", _) if is_conditional => Shape::Acquisition,
            ("hincrby" | "hset", [owner, _]) if is_redisson_owner(owner) => Shape::Lock,
            // Reentrant and read-write locks count the holds of each owner.
            ("hincrby", [_, b"1"]) | ("hset", [b"mode", b"read" | b"write"]) if is_first_key => Shape::Acquisition,
            ("hset" | "hsetnx", [_, b"1"]) | ("zadd", [_, _]) if is_first_key => Shape::Token,
            // A fenced lock first draws its token, and a fair one queues its waiters.
            ("incr", _) | ("rpush", [_]) | ("zadd", [_, _]) if self.is_beside_lock(keys) => Shape::Acquisition,
            ("incr" | "incrby" | "hincrby", _) => Shape::Token,
            _ => Shape::Data,
        }
    }

    /// Whether a script writes to one of its keys after the first, in a way that suggests that the first is a lock: it
    /// creates a counter while that key is missing, or it adds an element while one of both keys has a deadline.
    fn is_beside_lock(self, keys: &DbHandle<'_>) -> bool {
        let Some(ScriptInput { keys: [first, others @ ..], .. }) = self.script else { return false };
        let has_deadline = |key| keys.state.deadline_of(keys.db, key).is_some();
        others.contains(&self.argv[1])
            && match self.spec.name {
                "incr" => keys.peek(first).is_none() && others.len() == 1,
                _ => has_deadline(first) || has_deadline(self.argv[1]),
            }
    }
}

/// Whether the script has an owner in a format that only the locks of Redisson or Symfony use.
fn names_known_owner(ScriptInput { keys, args }: ScriptInput<'_>) -> bool {
    // A script that is called with many arguments may write as often, and each write gets here.
    args.iter().take(4).any(|arg| is_redisson_owner(arg)) || symfony::attempt(keys, args).is_some()
}

//! [`Effect`]: each change that the journal can store. Every later version must read all of these forms.
//!
//! An effect is stored as a database and a list of words. `codec.rs` converts between the words and the enum, and is
//! the only file that spells their names. `apply/` says what an effect does to State, which feature level it needs, and
//! what a replica of Redis gets for it. All of these are exhaustive matches.
//!
//! # Forms
//!
//! A `time` is a number of milliseconds in server time. `WALL` after it says that the client gave a Unix time, so that
//! the deadline follows a step of the wall clock.
//!
//! | form | meaning | since |
//! |---|---|---|
//! | a data command | It runs as for a client. It has absolute times, and no random choices. | 0.1 |
//! | `XDELEX`, `XACKDEL`, `XNACK` | A command that only Redis 8 sends to its replicas. | 0.1 |
//! | `FLUSHSLOT slot` | `CLUSTER FLUSHSLOT` of Valkey. | 0.2 |
//! | `SET key value [NX \| PLAIN] [KEEPTTL \| PXAT time [WALL]]` | Stores a string with its origin. | 0.1 |
//! | `PUT key value [KEEPTTL \| PXAT time [WALL]]` | Stores a cache entry. | 0.7 |
//! | `MPUT key value ..` | Stores several cache entries. | 0.7 |
//! | `SCRIPTED key` | A script has created this string. | 0.6 |
//! | `CACHED key` | Eviction may take this long string, although it was stored in pieces. | 0.7 |
//! | `FIELD-DEADLINES key field [@]time ..` | Sets deadlines of hash fields. `@` precedes a Unix time. | 0.1 |
//! | `XLOAD key last-id added max-deleted-id` | Creates a stream. | 0.1 |
//! | `XLOADNODES`, `XLOADGROUPS`, `XLOADCONSUMERS`, `XLOADPENDING` | Adds records to the stream. | 0.1 |
//! | `PACKED-KEYS records` | Stores small keys (`command/packed_keys.rs`). | 0.2 |
//! | `RESERVE-KEYS count` | So many keys of this database follow. | 0.2 |
//! | `TOKEN number` | Later fencing tokens are greater. | 0.1 |
//! | `TOKEN key number [SESSION]` | The token of a lock. | 0.1 |
//! | `PLACE order [time <EXCLUSIVE \| SHARED> owner key ..]` | Stores or removes a place in a queue. | 0.1 |
//! | `CLOCK offset` | Wall time minus server time. | 0.1 |
//! | `REQUIRE-FEATURE-LEVEL level` | All members can apply this level. | 0.1 |
//! | `LIBRARY <LOAD name code \| DELETE name \| FLUSH>` | Changes the libraries of functions. | 0.1 |
//! | `SCRIPT <<LOAD \| EVAL> sha text \| REMOVE sha \| FLUSH>` | Changes the scripts of a cluster. | 0.1 |
//! | `CONFIG SET name value` | Changes a setting of a cluster. | 0.1 |
//! | `ACL <SETUSER name rules \| DELUSER name>` | Changes the complete set of a cluster's users. | 0.1 |
//! | `OVERRIDE-USER name [rules]` | Replaces or deletes a user of each node's files. | 0.10 |
//! | `SOURCE [host port progress ..]` | The Redis server that this one follows, or none. | 0.1 |
//! | `RECEIPT head frames` | Replies that an agent may lack. | 0.2 |
//! | `FORGET-RECEIPTS head` | Removes old receipts. | 0.2 |
//!
//! A snapshot begins with `CLOCK` and `TOKEN number` in one entry, which is how a reader recognizes one.
//!
//! # Hints
//!
//! A new effect needs a new feature level, and a cluster logs it only when all members have that level. But a single
//! server has no level, and the previous release must still open its journal after a rollback. So what a single server
//! logs by itself must be a [`Hint`]: it is spelled as a command that the previous release can apply, and that release
//! loses only the additional meaning. `EXISTS` changes nothing, so it can carry any words.
//!
//! | form | meaning | since |
//! |---|---|---|
//! | `EXISTS BREAK [key]` | Requests or replies may have been lost, for each hold or for this one. | 0.11 |
//! | `EXISTS STOP` | The server stops on purpose, and has lost none. | 0.11 |
//! | `EXISTS REFUSED key` | This hold can be neither reentered nor released. | 0.12 |
//! | `EXISTS NAME hash [LIKELY \| PROVEN] [RENEWED]` | What the use of a name says, or nothing any more. | 0.12 |
//! | `EXISTS RENEWED key` | A holder has renewed this string with its present value. | 0.13 |
//! | `PEXPIREAT key time [WALL] GT` | The server has extended a lease. That is no renewal. | 0.11 |
//! | `PEXPIREAT key time LT [WALL]` | The server has shortened a lease, which only 0.11 does. | 0.11 |
//! | `EXISTS` with other words | A hint of a later release. | |
//!
//! # How to add an effect
//!
//! Add a variant and a row above. The compiler then asks for the other matches, and for the bytes in `tests.rs`. If
//! the effect stores a new part of State, `command/snapshot.rs` must write it too.

pub(crate) mod apply;
mod changes;
mod codec;
#[cfg(test)]
mod tests;

pub(crate) use changes::{
    LibraryChange, ScriptChange, ScriptSource, SettingChange, Source, SourceProgress, StreamPosition,
};

use crate::agent_protocol::control::IdHash;
use crate::agent_protocol::replies::RepliesRef;
use crate::base::time::{Deadline, NewDeadline};
use crate::lock::StringOrigin;
use crate::lock::native::claim::{Claim, Order};
use crate::lock::native::tokens::Token;
use crate::lock::recognition::usage::NameFacts;
use crate::protocol::request::Argv;
use crate::storage::replication::FeatureLevel;

/// One change, as the journal stores it. The comment of this module has the form and the meaning of each.
pub(crate) enum Effect<'a> {
    // Keys.
    Command(Argv<'a>),
    /// It has the whole request, because the journal keeps the spelling of the server that sent it.
    LaterCommand(LaterCommand, Argv<'a>),
    String {
        key: &'a [u8],
        value: &'a [u8],
        origin: StringOrigin,
        deadline: NewDeadline,
    },
    CacheEntries(&'a [[&'a [u8]; 2]]),
    Scripted(&'a [u8]),
    Cached(&'a [u8]),
    FieldDeadlines {
        key: &'a [u8],
        pairs: Argv<'a>,
    },
    Stream {
        key: &'a [u8],
        part: StreamPart,
        records: Argv<'a>,
    },
    PackedKeys(&'a [u8]),
    ReserveKeys(u32),

    // Locks.
    LastToken(u64),
    Token {
        key: &'a [u8],
        token: Token,
    },
    Place(Order, Option<Box<Claim>>),

    // The rest of State.
    Clock {
        wall_offset_ms: i64,
    },
    Level(FeatureLevel),
    Library(LibraryChange<'a>),
    Script(ScriptChange<'a>),
    Setting(SettingChange<'a>),
    Source(Option<Box<Source>>),
    /// Adds `replies` to the row of a connection, and drops those up to `confirmed`.
    Receipt {
        id: IdHash,
        confirmed: u64,
        replies: RepliesRef<'a>,
        stamp: u64,
    },
    ForgetReceipts {
        history: u64,
        count: u64,
        horizon: u64,
    },

    Hint(Hint<'a>),
}

/// An effect whose meaning an older release may ignore.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Hint<'a> {
    Break,
    BreakOfHold(&'a [u8]),
    CleanStop,
    Refused(&'a [u8]),
    Name { hash: u64, facts: NameFacts },
    Renewed(&'a [u8]),
    Extended { key: &'a [u8], deadline: Deadline },
    Shortened { key: &'a [u8], deadline: Deadline },
    Unknown(Argv<'a>),
}

/// A command that later versions of Redis or Valkey replicate, and that no client of this server can send.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum LaterCommand {
    DeleteEntries,
    AcknowledgeAndDelete,
    ReleaseEntries,
    FlushSlot,
}

/// What [`Effect::Stream`] loads. `command/stream/snapshot.rs` has the records of each part.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum StreamPart {
    Counters,
    Nodes,
    Groups,
    Consumers,
    Pending,
}

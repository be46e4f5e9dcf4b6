//! Locks: their formats, the order of their grants, the connections that keep them, their fencing tokens, and the
//! conventions of the client libraries.
//!
//! Events go in, and decisions come out. This module reads no clock, stores no key, and knows neither the engine nor a
//! connection: a client is a number.
//!
//! | folder | subject |
//! |---|---|
//! | `native/` | the lock of LOCK: requests, queues, deadlocks, tokens, session locks and revocations |
//! | `format/` | what each library stores |
//! | `libraries/` | how their clients wait |
//! | `recognition/` | whether a key is a lock |
//! | `leases/` | what the server knows about a hold, and when it moves a deadline |
//! | `view/` | the tables behind LOCKS and the metrics |
//!
//! Locks have a folder in each layer. This one has the rules. `database/keyspace/locks/` follows each hold from its
//! grant to its end, whichever command causes them, and keeps the state. `database/command/lock/` writes the keys of
//! LOCK. `execution/engine/lock/` has LOCK and its relatives, and carries out the decisions of the rules.
//! `execution/engine/view/` finds out who holds and who waits, and can only read the others. From that,
//! `execution/server_commands/locks/` writes the replies of LOCKS.
//!
//! # Structures
//!
//! | What | Where | Belongs to | Survives |
//! |---|---|---|---|
//! | A *hold*: an owner with a deadline | `format/` | a database | everything: it is in the journal |
//! | Its *token*, and the largest token so far | `native/tokens.rs` | a database | everything |
//! | A *keeper*: a connection with its session locks | `native/sessions.rs` | the leader | a planned failover |
//! | A *place*: a request in the *queue* of each of its keys | `native/queue/` | the leader | a planned failover |
//! | Its *claim*: owner, keys and mode | `native/claim.rs` | a place | everything, once it is a second old |
//! | A *call*: a connection that waits for an owner | `native/queue/` | a place | a planned failover |
//! | Or a *contact*: the channel on which it listens | `native/queue/` | a place | a planned failover |
//!
//! A lock is free if its key is missing. So each command can take or end a lock, and a lock of LOCK, of Redisson and of
//! `SET NX` exclude each other. Only LOCK and MLOCK know the queue.
//!
//! # Rules
//!
//! 1. **A request** (`native/request.rs`) gets all of its keys or none. It *fits* a lock that is free, that its owner
//!    holds, or, if it is shared, that has only shared holds and fewer than its limit. A renewal never waits, and keeps
//!    its token.
//! 2. **A grant** (`native/queue/`) goes to a request that fits all of its locks and is first in all of their queues.
//!    All calls of that owner get the same tokens. An owner with a contact is invited to repeat its request instead. If
//!    *outsiders* wait too, which are clients without a place, their turn alternates with these grants
//!    (`libraries/turns.rs`). On a hot lock, they also take turns with each other (`libraries/contention/`).
//! 3. **A place** belongs to an owner, and lasts one second longer than its last call. So a client that repeats its
//!    request keeps its place. With a contact, it lasts as long as the owner has asked for and listens.
//! 4. **A deadlock** (`native/deadlock/`) that only the order of the queues causes ends, because one request overtakes.
//!    Of requests with NODEADLOCK, the youngest of a cycle is refused. All other cycles are reported, also those
//!    through nested owners (`native/nesting.rs`).
//! 5. **A session lock** (`native/sessions.rs`) does not expire while it has a keeper, and is released when the last
//!    one ends. Without its keepers, as after a crash, it lasts for one more lease, in which its owner can take it
//!    again.
//! 6. **A revoked hold** (`native/revocation.rs`) ends at once for its owner. For all others, it lasts until its
//!    deadline.
//! 7. **The watchdog** (`leases/watchdog/`) keeps the locks that an operator has listed past their deadline, until
//!    their holder is gone or a maximum has passed.
//! 8. **After an outage**, a holder has time to renew (`leases/outage.rs`). A hold that its thread may have forgotten
//!    gets no further lease from a reentry (`leases/forgotten/`).
//! 9. **A maximum** that an operator has set ends the renewals of a hold (`leases/max_hold.rs`).
//!
//! # Invariants
//!
//! In tests, and so in the simulator, `execution/engine/lock/invariants.rs` asserts these after each entry. A debug
//! build of the server asserts those of the places, while there are few.
//!
//! - A hold ends only by a command, by the end of its last keeper, or after its deadline has passed.
//! - A later hold has a larger token than each earlier one, under any key.
//! - Each call belongs to a place, and each place without a call has a timer or a contact.
//! - An owner has at most one place in a queue, and two places have the same order in all queues.
//! - Each hold of a keeper has a token with [`Token::session`](crate::database::keyspace::Token::session). The
//!   keyspace reports each hold that it deletes or changes, so keepers never search for them.
//!
//! # Other libraries, and the view
//!
//! `format/` describes what each library stores, and `libraries/` how its clients wait. Whether a key is a lock is a
//! verdict on one scale (`recognition/verdict.rs`). `leases/overlap.rs` proves that a lock had two holders, and
//! `leases/identity.rs` lets an operator end exactly one hold.
//!
//! `view/` has the tables of the view, and no other part of this module imports it. The keyspace and the commands
//! report their events to `view/observation/`, which returns nothing to them. It has one effect on the rules: a holder
//! that returns after its lease counts as a release in `recognition/learned.rs`, which can protect its name from
//! eviction.
//!
//! # How to add a format
//!
//! 1. Describe it as a `static` `Format` in a new file of `format/`. Begin with `..Format::SOLE_OWNER`, and state what
//!    differs: its owners, the lease of each hold, and the changes of a release.
//! 2. Return it from `Format::of_known_value`. The list, UNLOCK, LOCKCHECK, the log and the alerts then follow.
//! 3. If it has keys beside the lock, add their names to `libraries/key_names.rs`, so that they are neither listed nor
//!    evicted. If its clients wait on a channel, add a row to `libraries/channels.rs`. If its first write does not look
//!    like taking a lock, tell `recognition/acquisition.rs`, so that it may use the reserve.
//! 4. Add its cases to `execution/server_commands/locks/tests/releases.rs` and `verdicts.rs`, and a test with the real
//!    library.
//!
//! Outside of this module, only the dashboard needs a label. `tests/tidy/libraries.rs` checks that.

pub(crate) mod format;
pub(crate) mod leases;
pub(crate) mod libraries;
pub(crate) mod native;
pub(crate) mod recognition;
pub(crate) mod view;

pub(crate) use format::redisson::keys_of_channel;
pub(crate) use recognition::names::LockNames;
pub(crate) use recognition::quoting::shorten_owner;

pub(crate) use format::native::{exclusive_owner, fields, has_fields_of, is_valid_owner};
pub(crate) use native::revocation::is_revoked;
pub(crate) use native::sessions::HoldId;
pub(crate) use recognition::names::{NameRule, belongs_to_lock, is_auxiliary_string};
pub(crate) use recognition::origin::StringOrigin;
pub(crate) use recognition::quoting::quoted;
pub(crate) use recognition::spelling::{mentions_lock, names_lock};
pub(crate) use recognition::verdict::Verdict;

/// The longest key or owner of which LOCKS and the messages to waiting clients keep copies.
pub(crate) const NAME_BYTES_MAX: usize = crate::base::limits::NAME_BYTES_MAX;

/// The database and the key of a lock.
pub(crate) type LockName = (usize, Box<[u8]>);

/// A key or an owner. Places, queues and timers share one copy.
pub(crate) type Name = std::sync::Arc<[u8]>;

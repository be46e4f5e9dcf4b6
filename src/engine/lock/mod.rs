//! LOCK and UNLOCK: locks with a queue and a fencing token, in Redisson's format.
//!
//! `queue.rs` stores the owners that wait, in their order. `serve.rs` gives a free lock to the next owner.
//! `redisson.rs` notifies Redisson's clients of free locks. `session.rs` extends and releases the locks that last as
//! long as a connection. The format of a lock is in [`command::lock`](crate::command::lock).

mod queue;
mod redisson;
mod serve;
mod session;
#[cfg(test)]
mod tests;

pub(super) use queue::{HandedPlace, LockQueue, LockTimers};
pub(super) use session::HandedLock;
pub(crate) use session::SessionLocks;

use super::Engine;
use super::blocked_clients::{MISSING, Wait};
use super::blocking::timeout_ms;
use super::commands::{Context, Flow, ServerCommand, ServerContext, ServerResult};
use super::quota::{OUT_OF_MEMORY, SHORT_TOKEN_BYTES};
use crate::command::args::{self, is};
use crate::command::lock::{self, Holder};
use crate::command::{Access, CommandError, Flags, Group, KeySpec, Spec};
use crate::journal::{Full, WriteClass};
use crate::lock::NAME_BYTES_MAX;
use crate::replica::Replica;
use crate::reply::{Reply, Sink};
use crate::request::{Argv, ClientId};
use crate::session::SessionFlags;

pub(crate) const COMMANDS: &[ServerCommand] = &[LOCK, UNLOCK];

const INVALID_OWNER: CommandError = CommandError::Text("ERR invalid owner");
/// The maximum length of a key or an owner. The entry for a lock contains the key three times, and the engine may write
/// it long after the request. It must fit into the space that the journal has reserved.
const WORD_BYTES_MAX: usize = 1 << 20;

/// The time after which a lock expires unless its owner renews it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Lease {
    Ms(i64),
    /// The lock lasts as long as the connection of its owner.
    Session,
}

/// What LOCK does if the owner does not hold the lock yet.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum AcquireMode {
    /// Takes the lock if it is free.
    Try,
    /// XX: does not take the lock.
    RenewOnly,
    /// BLOCK: waits until the lock is free, for at most this number of milliseconds, and takes it. `None` for no limit.
    Block(Option<i64>),
}

/// A parsed LOCK request.
struct LockRequest<'a> {
    key: &'a [u8],
    owner: &'a [u8],
    lease: Lease,
    mode: AcquireMode,
}

impl<'a> LockRequest<'a> {
    fn parse(argv: Argv<'a>) -> Result<Self, CommandError> {
        let [_, key, owner, options @ ..] = argv else { return Err(CommandError::Syntax) };
        let (mut lease, mut mode) = (None, None);
        let mut options = options.iter();
        while let Some(option) = options.next() {
            let mut number = || options.next().copied().ok_or(CommandError::Syntax);
            let is_invalid = if is(option, "px") {
                lease.replace(Lease::Ms(lease_ms(number()?, 1)?)).is_some()
            } else if is(option, "ex") {
                lease.replace(Lease::Ms(lease_ms(number()?, 1000)?)).is_some()
            } else if is(option, "session") {
                lease.replace(Lease::Session).is_some()
            } else if is(option, "xx") {
                mode.replace(AcquireMode::RenewOnly).is_some()
            } else if is(option, "block") {
                mode.replace(AcquireMode::Block(timeout_ms(number()?)?)).is_some()
            } else {
                true
            };
            if is_invalid {
                return Err(CommandError::Syntax);
            }
        }
        let lease = lease.ok_or(CommandError::Syntax)?;
        if !lock::is_valid_owner(owner) {
            return Err(INVALID_OWNER);
        }
        if key.len().max(owner.len()) > WORD_BYTES_MAX {
            return Err(CommandError::Text("ERR the key or the owner of the lock is longer than 1 MB"));
        }
        if lease == Lease::Session && key.len() > NAME_BYTES_MAX {
            // The engine copies the key each time that it extends the lease.
            return Err(CommandError::Text("ERR the key of a session lock is longer than 4096 bytes"));
        }
        Ok(Self { key, owner, lease, mode: mode.unwrap_or(AcquireMode::Try) })
    }
}

/// Parses the length of a lease, in units of `unit_ms` milliseconds.
fn lease_ms(arg: &[u8], unit_ms: i64) -> Result<i64, CommandError> {
    let ms = args::int(arg)?.checked_mul(unit_ms).filter(|ms| *ms > 0);
    ms.ok_or(CommandError::InvalidExpire("lock"))
}

const LOCK: ServerCommand = ServerCommand::engine(
    Spec {
        keys: &[KeySpec::one(1, Access::RW.union(Access::ACCESS).union(Access::UPDATE))],
        since: "7.2.4",
        summary: "Takes or renews a lock, and returns its fencing token. With BLOCK, waits until the lock is free.",
        complexity: "O(log(N)) where N is the number of clients that wait for the lock.",
        syntax: "key owner lease=<PX milliseconds | EX seconds | SESSION> condition=[XX | BLOCK milliseconds]",
        ..Spec::new("lock", -4, Group::Generic, Flags::WRITE.union(Flags::BLOCKING))
    },
    take_lock,
);

fn take_lock(cx: &mut ServerContext<'_>, out: &mut dyn Sink) -> ServerResult {
    let request = LockRequest::parse(cx.args)?;
    let (db, key, owner) = (cx.client.db, request.key, request.owner);
    if request.lease == Lease::Session {
        cx.client.session.set_flags(SessionFlags::NEEDS_KEEPALIVE | SessionFlags::SESSION_LOCK);
    }
    if matches!(request.mode, AcquireMode::Block(_)) {
        // Otherwise clients whose machine has disappeared get the lock for a whole lease, one after the other.
        cx.client.session.set_flags(SessionFlags::NEEDS_KEEPALIVE);
    }
    if let Some(token) = cx.engine.take_or_renew_lock(cx.client.session.id, db, &request, false)? {
        out.int(token as i64);
        return Ok(Flow::Next);
    }
    if request.mode != AcquireMode::RenewOnly {
        cx.engine.replica.db_handle(db).count_refused_owner(key, owner);
    }
    let AcquireMode::Block(ttl_ms) = request.mode else {
        out.nil();
        return Ok(Flow::Next);
    };
    if cx.context != Context::Direct {
        out.nil();
        return Ok(Flow::Next);
    }
    let (client, now) = (cx.client.session.id, cx.engine.replica.now);
    let order = cx.engine.local.blocked_clients.begin_lock_call(client, db, key, owner, now);
    let wait = Wait { keys: vec![key.into()], attempt: None, wanted_type: MISSING, ttl_ms, on_timeout: Reply::Nil };
    cx.wait(wait, order)
}

const UNLOCK: ServerCommand = ServerCommand::engine(
    Spec {
        keys: &[KeySpec::one(1, Access::RW.union(Access::ACCESS).union(Access::DELETE))],
        since: "7.2.4",
        summary: "Releases a lock, or removes an owner from its queue. Returns whether the owner held the lock.",
        syntax: "key owner",
        ..Spec::new("unlock", 3, Group::Generic, Flags::WRITE.union(Flags::FAST))
    },
    unlock,
);

fn unlock(cx: &mut ServerContext<'_>, out: &mut dyn Sink) -> ServerResult {
    let [_, key, owner] = cx.args[..] else { return Err(cx.arity()) };
    if !lock::is_valid_owner(owner) {
        return Err(INVALID_OWNER);
    }
    let (db, engine) = (cx.client.db, &mut *cx.engine);
    for call in engine.local.blocked_clients.leave_lock_queue(db, key, owner) {
        engine.end_wait_with(call, |_, out| out.nil());
    }
    let mut keys = engine.replica.db_handle(db);
    let held = matches!(lock::holder(&mut keys, key, owner)?, Holder::Owner | Holder::OwnerInOtherFormat);
    if held {
        engine.release_lock(db, key);
    }
    out.int(held.into());
    Ok(Flow::Next)
}

impl Engine {
    /// Renews the lock if the owner holds it, or takes it if it is free. Returns its fencing token; `None` if the lock
    /// is busy. A free lock with a queue is busy for all owners but the first in the queue; for that one, `is_next` is
    /// true.
    ///
    /// # Errors
    /// If the key holds data, the deadline is out of range, or the memory or the disk is full.
    fn take_or_renew_lock(
        &mut self,
        client: ClientId,
        db: usize,
        request: &LockRequest<'_>,
        is_next: bool,
    ) -> Result<Option<u64>, CommandError> {
        let LockRequest { key, owner, lease, mode } = *request;
        let is_session = lease == Lease::Session;
        let lease_ms = if let Lease::Ms(ms) = lease { ms } else { self.local.config.lock_session_timeout_ms };
        let deadline =
            self.replica.db_handle(db).deadline_after(lease_ms).ok_or(CommandError::InvalidExpire("lock"))?;
        let holder = lock::holder(&mut self.replica.db_handle(db), key, owner)?;
        if holder == Holder::None && !is_next {
            let blocked_clients = &self.local.blocked_clients;
            if mode == AcquireMode::RenewOnly
                || blocked_clients.is_redisson_turn(db, key)
                || blocked_clients.any_lock_call(db, key)
            {
                return Ok(None);
            }
            if self.out_of_memory() && (!self.has_changed_data() || self.is_far_above_maxmemory(0)) {
                return Err(OUT_OF_MEMORY);
            }
            self.check_write(|_| WriteClass::Growth)?;
            // A snapshot repeats the key for the deadline and for the token.
            self.check_new_data(3 * key.len() + owner.len())?;
            // If the owner waits for this lock again, its place is the last one.
            self.local.blocked_clients.leave_lock_queue(db, key, owner);
        }
        // A waiter gets the lock above `maxmemory`, but gets OOM far above it if the name of its owner is long.
        if is_next && holder == Holder::None && owner.len() > SHORT_TOKEN_BYTES && self.is_far_above_maxmemory(0) {
            return Err(OUT_OF_MEMORY);
        }
        // A lock from a backup has no token yet, and a token makes the snapshot larger.
        if holder == Holder::Owner
            && !self.has_changed_data()
            && self.is_data_margin_used_up()
            && self.replica.state.token(db, key).is_none()
        {
            return Err(Full::no_space().into());
        }
        // Each further connection takes memory.
        if is_session
            && holder == Holder::Owner
            && self.is_far_above_maxmemory(0)
            && let Some(token) = self.replica.state.token(db, key)
            && self.local.session_locks.is_shared_without(token.number, client)
        {
            return Err(OUT_OF_MEMORY);
        }
        if is_session && holder == Holder::Owner {
            self.keep_restarted_lock(db, key);
        }
        self.replica.recorder.begin_command();
        let Replica { state, recorder, limits, now, .. } = &mut self.replica;
        let mut keys = state.db_handle(recorder, db, *now);
        let token = match holder {
            Holder::None => lock::take(&mut keys, (key, owner), deadline, is_session, limits),
            Holder::Owner => lock::renew(&mut keys, key, deadline, is_session),
            Holder::OwnerInOtherFormat | Holder::OtherOwner => return Ok(None),
        };
        if is_session {
            self.add_session_lock(client, token.number, db, key);
        } else {
            self.local.session_locks.remove(token.number);
        }
        Ok(Some(token.number))
    }
}

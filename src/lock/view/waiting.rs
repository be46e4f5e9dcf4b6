//! How the clients of each library wait for a lock, so that the view can count them.

use super::attempts::{Attempts, Retries, Sign};
use crate::data_types::value::Value;
use crate::lock::NAME_BYTES_MAX;
use crate::lock::format::redisson::group::Attempt;
use crate::lock::format::redisson::{Request, is_redisson_owner};
use crate::lock::format::registry::{REGISTRY_WAIT_MS, is_registry_owner, registries_of};
use crate::lock::format::{HeldLock, Lock};
use crate::lock::leases::watchdog::VISIBLE_TTL_MS;
use crate::lock::libraries::channels::{Awaited, Subscriptions};
use crate::protocol::request::Argv;

/// A request that has failed to take a lock.
#[derive(Clone, Copy)]
pub(crate) struct Refusal<'a> {
    pub(crate) owner: &'a [u8],
    /// Whether the only sign of it is that a script has read the lease, as those of Redisson do.
    pub(crate) has_read_lease: bool,
    in_group: Option<Attempt<'a>>,
}

impl<'a> Refusal<'a> {
    /// `owner` is that of the event, and `argv` the whole request. `None` if that was no attempt after all.
    pub(crate) fn of(owner: &'a [u8], argv: Argv<'a>) -> Option<Self> {
        if !owner.is_empty() {
            return Some(Self { owner, has_read_lease: false, in_group: None });
        }

        // Each event copies the owner.
        let owner = Request::refused_owner(argv)?;
        let owner = if owner.len() <= NAME_BYTES_MAX { owner } else { b"" };
        Some(Self { owner, has_read_lease: true, in_group: Request::of_command(argv).and_then(Attempt::of) })
    }

    /// Whether the request has in fact got the lock. Redisson's script reads the lease after a reader has joined.
    pub(crate) fn has_joined(self, lock: HeldLock<'_>) -> bool {
        self.has_read_lease && matches!(lock.value, Value::Hash(owners) if owners.contains(self.owner))
    }

    /// When the owner will try again. `has_tried` says whether this is not its first attempt.
    pub(crate) fn retries(self, Lock { item: lock, keys, now }: Lock<'_>, has_tried: impl FnOnce() -> bool) -> Retries {
        if let Some(unix_ms) = self.in_group.and_then(|attempt| attempt.blocked_until(lock.value)) {
            return Retries::AfterMessage(unix_ms.saturating_sub(keys.wall_offset_ms()).saturating_sub(now.0));
        }
        if self.has_read_lease && matches!(lock.value, Value::Hash(_)) {
            let is_extended = lock.deadline.passed(now);
            return Retries::AfterMessage(if is_extended { VISIBLE_TTL_MS } else { lock.deadline.at.since(now) });
        }

        // A registry that is going to wait for a message tries a second time after it has subscribed.
        if is_registry_owner(self.owner) && has_tried() {
            return Retries::AfterMessage(lock.left_ms(now).unwrap_or(REGISTRY_WAIT_MS));
        }
        Retries::Soon
    }

    /// Whether the owner is a thread that sleeps until a message comes, so that any other attempt is a new call.
    pub(crate) fn is_subscribed_thread(self, subscriptions: &impl Subscriptions, key: &[u8]) -> bool {
        is_redisson_owner(self.owner) && has_subscribers(subscriptions, key, false)
    }
}

/// Whether a client subscribes to a channel on which its library reports that the lock is free: a registry if the lock
/// `is_string`, and otherwise Redisson.
pub(crate) fn has_subscribers(subscriptions: &impl Subscriptions, key: &[u8], is_string: bool) -> bool {
    if is_string {
        return Awaited::Registry.formats().any(|format| {
            registries_of(key).any(|registry| subscriptions.has(&format.subscription(registry), format.is_pattern()))
        });
    }
    Awaited::LOCKS.iter().any(|awaited| subscriptions.has(&awaited.redisson_channel(key), false))
}

/// What shows that an owner without a place in the queue of LOCK still waits for `key`.
pub(crate) fn sign_of_waiting(subscriptions: &impl Subscriptions, key: &[u8], owner: &[u8], tried: &Attempts) -> Sign {
    if !tried.awaits_message() {
        Sign::None
    } else if has_subscribers(subscriptions, key, is_registry_owner(owner)) {
        Sign::Subscriber
    } else if subscriptions.has(&Awaited::channel_of_fair_waiter(key, owner), false) {
        Sign::Place
    } else {
        Sign::None
    }
}

/// The kind in the replies of LOCKS for a key without a known holder: what its waiters take it for.
pub(crate) fn awaited_kind(by_subscriber: Option<Awaited>, has_queue: bool, value: Option<&Value>) -> &'static str {
    match by_subscriber {
        Some(Awaited::Semaphore) => "redisson-semaphore",
        Some(Awaited::Latch) => "redisson-latch",
        _ if has_queue => "lock",
        _ if matches!(value, Some(Value::String(_))) => "string",
        _ => "redisson",
    }
}

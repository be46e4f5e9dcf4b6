//! Which keys the view shows as locks, and who holds them. It shows more keys than LOCKCHECK and UNLOCK know.
//!
//! A key is shown if its format is that of a lock, or if it is small and has the name of one.

use crate::base::limits::{
    LOCK_OWNERS_MAX, NAMED_LOCK_BYTES_MAX, NAMED_LOCK_ELEMENTS_MAX, STRING_LOCK_OWNER_BYTES_MAX,
};
use crate::data_types::value::{Hash, Value};
use crate::lock::format::{LockKind, MODE, Owners, kind_of, owners_of, shorten_owner};
use crate::lock::libraries::{key_names, symfony};
use crate::lock::{Certainty, LockNames, Origin, Shape, has_default_name};

/// Whether the view shows a key that has a deadline, or that `SET .. NX` created. O(length of the key).
#[inline]
pub(crate) fn is_shown(key: &[u8], value: &Value, origin: Origin, names: &LockNames) -> bool {
    match value {
        _ if names.excludes(key) => false,
        // A condition or a script suggests a lock, so `redlock:1` is enough then.
        Value::String(owner) => {
            let shape = if origin == Origin::Plain { Shape::Small } else { Shape::Token };
            names.may_be_lock(key, shape) && owner.len() <= STRING_LOCK_OWNER_BYTES_MAX
        }
        Value::Hash(hash) if kind_of(hash).is_some() => true,
        _ => is_collection_shown(key, value, names),
    }
}

#[inline(never)]
fn is_collection_shown(key: &[u8], value: &Value, names: &LockNames) -> bool {
    matches!(value, Value::SortedSet(set) if symfony::is_exclusive_lock(set))
        || names.may_be_lock(key, Shape::Small) && is_small(value) && !key_names::is_auxiliary(key)
}

/// Whether its format or `lock-names` makes a key in the view certainly a lock.
pub(crate) fn is_declared(key: &[u8], value: &Value, names: &LockNames) -> bool {
    let has_format = match value {
        Value::String(_) => false,
        Value::Hash(hash) if kind_of(hash).is_some() => true,
        // A library may have removed the owner already. But if the name is not why the key is shown, the format was.
        _ => !names.may_be_lock(key, Shape::Small),
    };
    names.classify(key, if has_format { Shape::Lock } else { Shape::Token }) == Certainty::Certain
}

fn is_small(collection: &Value) -> bool {
    collection.len() <= NAMED_LOCK_ELEMENTS_MAX && collection.memory_usage() <= NAMED_LOCK_BYTES_MAX
}

/// What a key in the view is.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ShownKind {
    Known(LockKind),
    Symfony,
    /// A collection of this type, which only its name makes a lock.
    Named(&'static str),
}

impl ShownKind {
    /// The name in the replies of LOCKS.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Known(kind) => kind.name(),
            Self::Symfony => "symfony",
            Self::Named(type_name) => type_name,
        }
    }
}

/// Where the name of an owner comes from. The log and the metrics show only [`OwnerSource::Lock`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum OwnerSource {
    /// A request or a format that only locks have.
    Lock,
    /// The value of a string with this origin.
    String(Origin),
    /// An element of a collection that may be data.
    Element,
}

impl OwnerSource {
    /// Whether a user who may not read `key` may see its `owner`. Any client can make a string look awaited, so only
    /// its name counts.
    pub(crate) fn is_public(self, key: &[u8], owner: &[u8], names: &LockNames) -> bool {
        match self {
            Self::Lock => true,
            Self::String(origin) => {
                let is_named_lock = origin != Origin::Plain && has_default_name(key);
                let shape = if is_named_lock { Shape::Token } else { Shape::Unproven };
                owner.len() <= STRING_LOCK_OWNER_BYTES_MAX
                    && names.classify(key, shape) == Certainty::Certain
                    && !names.excludes(key)
            }
            Self::Element => false,
        }
    }
}

/// The holders of a key in the view.
pub(crate) struct ShownHolders {
    pub(crate) kind: ShownKind,
    /// The first 1,000. Empty if the format is unknown.
    pub(crate) owners: Owners,
    pub(crate) source: OwnerSource,
}

impl ShownHolders {
    /// Reads any value as a lock. `None` for a large collection of an unknown format, and for a hash without owners.
    pub(crate) fn of(value: &Value, origin: Origin) -> Option<Self> {
        if let Some((kind, owners)) = owners_of(value) {
            let source = if kind == LockKind::String { OwnerSource::String(origin) } else { OwnerSource::Lock };
            return (!owners.is_empty()).then_some(Self { kind: ShownKind::Known(kind), owners, source });
        }
        let owners = match value {
            Value::SortedSet(set) if symfony::has_format(set) => {
                let owners = symfony::owners(set).take(LOCK_OWNERS_MAX).map(|owner| (shorten_owner(owner), 1));
                let source = if symfony::is_exclusive_lock(set) { OwnerSource::Lock } else { OwnerSource::Element };
                return Some(Self { kind: ShownKind::Symfony, owners: owners.collect(), source });
            }
            // Redisson removes the last owner before the key.
            Value::Hash(hash) if hash.iter().all(|(field, _)| field == MODE) => return None,
            Value::Hash(hash) => counting_owner(hash).into_iter().collect(),
            _ => Owners::new(),
        };
        is_small(value).then_some(Self {
            kind: ShownKind::Named(value.type_name()),
            owners,
            source: OwnerSource::Element,
        })
    }

    /// Empty if the format is unknown.
    pub(crate) fn first_owner(&self) -> &[u8] {
        self.owners.first().map_or(&[], |(owner, _)| owner)
    }
}

/// The usual reentrant lock has one field: its owner, with the number of its holds.
fn counting_owner(hash: &Hash) -> Option<(Vec<u8>, i64)> {
    let (owner, holds) = hash.nth(0).filter(|_| hash.len() == 1)?;
    Some((shorten_owner(owner), holds.as_int()?))
}

//! Hash commands: `write` changes fields, `read` returns them, `pick` has HSCAN and HRANDFIELD. `expiry`
//! and `combined` have the commands for fields with deadlines.

mod combined;
mod expiry;
mod field_args;
mod field_change;
mod pick;
mod read;
pub(crate) mod stored_deadlines;
#[cfg(test)]
mod tests;
mod write;

pub(super) use field_change::DEADLINE_BYTES;

use super::{Access, DataCommand, DataContext, KeySpec};
use crate::base::event::EventClasses;
use crate::database::keyspace::Event;

pub(super) const COMMANDS: &[DataCommand] = &[
    write::HSET,
    write::HMSET,
    write::HSETNX,
    write::HDEL,
    write::HINCRBY,
    write::HINCRBYFLOAT,
    read::HGET,
    read::HMGET,
    read::HGETALL,
    read::HKEYS,
    read::HVALS,
    read::HLEN,
    read::HSTRLEN,
    read::HEXISTS,
    pick::HSCAN,
    pick::HRANDFIELD,
    expiry::HEXPIRE,
    expiry::HPEXPIRE,
    expiry::HEXPIREAT,
    expiry::HPEXPIREAT,
    expiry::HTTL,
    expiry::HPTTL,
    expiry::HEXPIRETIME,
    expiry::HPEXPIRETIME,
    expiry::HPERSIST,
    combined::HGETEX,
    combined::HSETEX,
    combined::HGETDEL,
];

/// The hash is the first argument of every command here.
const fn key(access: Access) -> [KeySpec; 1] {
    [KeySpec::one(1, access)]
}

/// Each write begins with this, so that it finds no expired field that the hash only hides.
#[inline]
fn expire_named_fields(cx: &mut DataContext<'_>) {
    cx.keys.expire_named_fields(cx.args[1], &cx.args[2..]);
}

const fn event(name: &'static str) -> Event {
    Event::new(EventClasses::HASH, name)
}

/// Requests for random tests of this group.
#[cfg(test)]
pub(crate) const TEMPLATES: &[&str] = &[
    "HSET {key} {field} {value}",
    "HSET {key} {field} {value} {field} {value}",
    "HMSET {key} {field} {int}",
    "HSETNX {key} {field} {value}",
    "HDEL {key} {field}",
    "HDEL {key} {field} {field}",
    "HINCRBY {key} {field} {int}",
    "HINCRBYFLOAT {key} {field} {float}",
    "HGET {key} {field}",
    "HMGET {key} {field} {field}",
    "HGETALL {key}",
    "HKEYS {key}",
    "HVALS {key}",
    "HLEN {key}",
    "HSTRLEN {key} {field}",
    "HEXISTS {key} {field}",
    "HSCAN {key} 0 COUNT {count}",
    "HRANDFIELD {key}",
    "HRANDFIELD {key} {count} WITHVALUES",
];

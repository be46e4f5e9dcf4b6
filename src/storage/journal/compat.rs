//! Paths in `journal` for items of `replication`. Only for compatibility: new code imports them from there.

pub use crate::storage::replication::{
    Leader, MemberChange, Members, Membership, NodeHandle, RaftOptions, SendMessage, carries_data,
};

//! Who has touched which key, and when.

use super::action::Owner;
use crate::base::limits::SHOWN_NAME_BYTES_MAX;
use crate::base::time::Millis;
use crate::tools::cli::entry::shown;
use smallvec::SmallVec;
use std::cell::Cell;
use std::fmt;
use std::rc::Rc;

/// The address of a connection. All clients of a Unix socket have the same one.
#[derive(Clone, PartialEq, Eq)]
pub(super) struct Client(SmallVec<u8, 24>);

impl Client {
    pub(super) fn new(address: &[u8]) -> Self {
        Self(SmallVec::from(address))
    }

    /// With a connection pool, one holder uses several connections of its host.
    pub(super) fn shares_host(&self, other: &Self) -> bool {
        self.host() == other.host()
    }

    fn host(&self) -> &[u8] {
        &self.0[..self.0.iter().rposition(|byte| *byte == b':').unwrap_or(self.0.len())]
    }
}

impl fmt::Display for Client {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str(&shown(&self.0))
    }
}

#[derive(Clone)]
pub(super) struct Holder {
    pub(super) client: Client,
    /// Whether this client is known to have got the lock. Its release may prove that after it has become a successor.
    pub(super) is_sure: Rc<Cell<bool>>,
    /// Whether the report counts its hold. Until a key has been seen free, it may as well refuse every attempt.
    pub(super) is_counted: bool,
    /// See [`Owner::may_identify_holder`].
    pub(super) is_identified: bool,
    pub(super) has_renewed: bool,
}

pub(super) struct Event<'a> {
    pub(super) time: Millis,
    pub(super) db: u32,
    pub(super) key: &'a [u8],
    pub(super) client: &'a Client,
    /// Whether it is part of a transaction or a script.
    pub(super) is_atomic: bool,
    pub(super) role: KeyRole,
    /// The only argument of a script that looks like a token.
    pub(super) token: Option<Owner>,
}

/// How a request refers to a key. The scripts of a job queue also check and delete keys on the side.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum KeyRole {
    /// A key of a command, or the first key of a script.
    Main,
    Further,
    /// A script has built the key by itself.
    Computed,
}

/// An event for the report.
#[derive(Clone)]
pub(super) struct Example {
    pub(super) time: Millis,
    pub(super) db: u32,
    pub(super) key: Box<[u8]>,
    pub(super) client: Client,
    /// Sentences with further facts.
    pub(super) detail: Option<String>,
    /// Whether a late holder had renewed its lease.
    pub(super) has_renewed: bool,
}

impl Event<'_> {
    pub(super) fn example(&self, detail: Option<String>) -> Example {
        let key = self.key[..self.key.len().min(SHOWN_NAME_BYTES_MAX)].into();
        Example { time: self.time, db: self.db, key, client: self.client.clone(), detail, has_renewed: false }
    }
}

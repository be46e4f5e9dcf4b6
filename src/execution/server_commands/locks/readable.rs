//! [`ReadableKeys`]: which keys a subcommand without a key among its arguments may show to its caller.
//!
//! LIST and SLOW also have the other locks, because the user of the metrics may read no key. They show such a key as
//! the log does, and a digest in place of its owner. A search compares only what is shown, or it would reveal the rest.

use crate::database::keyspace::HeldLock;
use crate::execution::engine::{Engine, LockView, ServerContext};
use crate::lock::leases::clients::ClientLabel;
use crate::lock::recognition::logged_key::logged_key;
use std::borrow::Cow;
use std::sync::Arc;

/// The user of a request, and its subcommand. The default may read no key.
#[derive(Default)]
pub(super) struct ReadableKeys {
    user: Option<Arc<[u8]>>,
    subcommand: &'static str,
}

impl ReadableKeys {
    /// `subcommand` is the full name, such as `locks|history`.
    pub(super) fn new(cx: &ServerContext<'_>, subcommand: &'static str) -> Self {
        Self { user: cx.client.user.clone(), subcommand }
    }

    /// Returns whether a selector of the user allows both the subcommand and reading a key.
    pub(super) fn filter<'a>(&self, engine: &'a Engine) -> impl Fn(&[u8]) -> bool + use<'a> {
        let user = engine.users().of(self.user.as_deref());
        let id = engine.commands().by_full_name(self.subcommand.as_bytes()).map(|row| row.id);
        move |key| user.zip(id).is_some_and(|(user, id)| user.may_read(id, key))
    }
}

impl LockView<'_> {
    /// A key that the user may not read appears as in the log.
    pub(super) fn shown_key<'k>(self, db: usize, key: &'k [u8], may_read: bool) -> Cow<'k, [u8]> {
        if may_read { key.into() } else { logged_key(key, self.verdict(db, key), &self.known.names).into() }
    }

    /// The client of a hold. If the user may not read the key, its name appears as in the log.
    pub(super) fn shown_client(self, hold: HeldLock<'_>, may_read: bool) -> Option<ClientLabel> {
        self.client(hold).map(|client| if may_read { client } else { client.redacted() })
    }
}

//! [`ReadableKeys`]: which keys a subcommand without a key among its arguments may show to its caller.

use crate::execution::engine::{Engine, ServerContext};
use crate::lock::view::owner::OwnerSource;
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

    /// Returns whether the user may see the owner of a key. It may be data.
    pub(super) fn owner_filter<'a>(&self, engine: &'a Engine) -> impl ShowsOwner + use<'a> {
        let (may_read, names) = (self.filter(engine), &engine.view().known.names);
        move |key: &[u8], owner: &[u8], source: OwnerSource| source.is_public(key, owner, names) || may_read(key)
    }
}

/// Gets a key, its owner and the source of that name. Returns false if a reply must have a digest instead.
pub(super) trait ShowsOwner: Fn(&[u8], &[u8], OwnerSource) -> bool {}

impl<F: Fn(&[u8], &[u8], OwnerSource) -> bool> ShowsOwner for F {}

//! [`Search`]: the options MATCH, OWNER and CLIENT of LOCKS LIST, HISTORY and SLOW, and NAME of the first two.

use crate::base::glob;
use crate::base::secrets::{HASH_MARK, hash_unless_host_name};
use crate::database::command::CommandError;
use crate::database::command::args::is;
use crate::execution::engine::LockView;
use crate::lock::NAME_BYTES_MAX;
use crate::lock::leases::clients::ClientLabel;
use crate::lock::recognition::logged_key::HashedKey;
use crate::lock::recognition::naming::{JAVA_REMARK, readable};
use crate::lock::recognition::quoting::logged_owner;
use crate::lock::view::digest::{DIGEST_MARK, digest};
use memchr::memmem;

/// Patterns that must all match. A missing one matches everything.
#[derive(Default)]
pub(super) struct Search {
    key: Option<Vec<u8>>,
    /// `key`, if it is from the log or a metric and has a hash.
    hashed_key: Option<HashedKey>,
    owner: Option<Vec<u8>>,
    client: Option<Vec<u8>>,
    /// A name of the statistics, which is no pattern here.
    pub(super) name: Option<Vec<u8>>,
}

impl Search {
    /// Sets the option `word`.
    ///
    /// # Errors
    /// There is no such option, or the pattern is too long.
    pub(super) fn set(&mut self, word: &[u8], pattern: &[u8]) -> Result<(), CommandError> {
        let options = [("match", &mut self.key), ("owner", &mut self.owner), ("client", &mut self.client)];
        let (_, option) = options.into_iter().find(|(name, _)| is(word, name)).ok_or(CommandError::Syntax)?;
        if pattern.len() > NAME_BYTES_MAX {
            return Err(CommandError::Text("ERR the pattern is longer than 4096 bytes"));
        }
        *option = Some(pattern.to_vec());
        self.hashed_key = self.key.as_deref().and_then(HashedKey::parse);
        Ok(())
    }

    pub(super) fn is_empty(&self) -> bool {
        !self.needs_key() && !self.needs_holder()
    }

    pub(super) fn needs_key(&self) -> bool {
        self.key.is_some() || self.name.is_some()
    }

    /// Whether only a key with a holder can match.
    pub(super) fn needs_holder(&self) -> bool {
        self.owner.is_some() || self.client.is_some()
    }

    /// A key also matches what the log and the metrics show for it. A reply never contains longer keys than
    /// [`NAME_BYTES_MAX`].
    pub(super) fn matches_key(&self, key: &[u8]) -> bool {
        let matches = |pattern: &Vec<u8>| {
            glob::matches(pattern, key)
                || pattern.ends_with(JAVA_REMARK) && glob::matches(pattern, &readable(key))
                || self.hashed_key.as_ref().is_some_and(|hashed| hashed.stands_for(key) || hashed.is_label_of(key))
        };
        key.len() <= NAME_BYTES_MAX && self.key.as_ref().is_none_or(matches)
    }

    /// A name says something about its key, so the user must be able to read that.
    pub(super) fn matches_name(&self, view: LockView<'_>, key: &[u8]) -> bool {
        self.name.as_ref().is_none_or(|name| view.observation.stats.has_name(key, name))
    }

    /// A client matches by its name or by its address. An unknown one matches no pattern. As with keys, names also
    /// match what the log and the metrics show for them.
    pub(super) fn matches_holder(&self, owner: &[u8], client: impl FnOnce() -> Option<ClientLabel>) -> bool {
        // Hashing takes time, so only a pattern that has a hash causes it.
        let has = |pattern: &[u8], mark: &str| memmem::find(pattern, mark.as_bytes()).is_some();
        let matches_owner = |pattern: &[u8]| {
            glob::matches(pattern, owner)
                || has(pattern, HASH_MARK) && glob::matches(pattern, &logged_owner(owner))
                || has(pattern, DIGEST_MARK) && glob::matches(pattern, digest(owner).as_bytes())
        };
        let matches_client = |pattern: &[u8], client: ClientLabel| {
            glob::matches(pattern, &client.name)
                || glob::matches(pattern, client.addr.as_bytes())
                || has(pattern, HASH_MARK) && glob::matches(pattern, &hash_unless_host_name(&client.name))
        };

        self.owner.as_deref().is_none_or(matches_owner)
            && self.client.as_deref().is_none_or(|pattern| client().is_some_and(|it| matches_client(pattern, it)))
    }
}

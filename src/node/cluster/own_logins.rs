//! Stops this node if a password in its own files has changed, but a user that the cluster stores undoes that change.
//! Otherwise an operator would believe that a leaked password is withdrawn while it still logs in.
//!
//! The node file has a fingerprint of each login in those files as of the last start. Only a login that was added or
//! removed since then counts, so a user that ACL has changed may differ from the files for good.
//!
//! At its start, a node may not know yet that the newest entries of its log are committed. So it repeats the check
//! after each entry until it has caught up, and only then stores the new fingerprints.

use super::Cluster;
use crate::execution::acl::Users;
use crate::execution::engine::Engine;
use crate::storage::journal::NodeId;
use sha2::{Digest, Sha256};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// A hash of a user and one of its passwords. It is short and salted, so that it says little about the password.
pub(super) type Fingerprint = u32;

/// The logins of `users`, each with the name of its user.
fn fingerprints(users: &Users, salt: NodeId) -> BTreeMap<Fingerprint, &[u8]> {
    let fingerprint = |name: &[u8], password: Option<String>| {
        let hash = Sha256::digest([&salt.to_le_bytes(), name, b" ", password.unwrap_or_default().as_bytes()].concat());
        Fingerprint::from_be_bytes([hash[0], hash[1], hash[2], hash[3]])
    };
    users.logins().map(|(name, password)| (fingerprint(name, password), name)).collect()
}

impl Cluster {
    /// Must be called when the engine has loaded its data, before the node serves clients.
    ///
    /// # Errors
    /// The node must not start. The text is complete.
    pub(crate) fn check_own_logins(&self, engine: &Engine) -> Result<(), String> {
        let own = fingerprints(engine.file_users(), self.node);
        if self.member.file.lock().logins.as_ref().is_none_or(|earlier| earlier.iter().eq(own.keys())) {
            self.store_own_logins(engine);
        }
        self.find_undone_change(engine).filter(|_| !self.formation.restores_users).map_or(Ok(()), Err)
    }

    /// Must be called after each change of the journal, before the node begins to lead, and once a second.
    pub(crate) fn follow_own_logins(&self, engine: &mut Engine) {
        let is_stored = self.member.own_users.lock().as_ref().map(|users| Arc::ptr_eq(users, engine.file_users()));
        match is_stored {
            Some(true) => {}
            // A command has changed the files, so they agree with the cluster.
            Some(false) => self.store_own_logins(engine),
            None => match self.find_undone_change(engine) {
                Some(_) if self.formation.restores_users => {}
                Some(refusal) => {
                    tracing::error!("{refusal}");
                    // The node file keeps the earlier logins, so the next start fails too.
                    *self.member.own_users.lock() = Some(Arc::clone(engine.file_users()));
                    engine.halt();
                }
                None if engine.leads() || self.has_caught_up_once() => self.store_own_logins(engine),
                None => {}
            },
        }
    }

    /// The error if a login was added to the files and does not work, or was removed from them and still works.
    fn find_undone_change(&self, engine: &Engine) -> Option<String> {
        let earlier = self.member.file.lock().logins.clone()?;
        let [own, valid] = [engine.file_users(), engine.users()].map(|users| fingerprints(users, self.node));

        let added = own.iter().filter(|(login, _)| !earlier.contains(login) && !valid.contains_key(login));
        let removed = valid.iter().filter(|(login, _)| earlier.contains(login) && !own.contains_key(login));
        let name = added.chain(removed).next()?.1.escape_ascii();
        Some(format!(
            "The passwords of the user '{name}' have changed in the settings of this node, but that would have no \
             effect, because the users that the cluster stores override them. Start with the earlier passwords, make \
             the same change with `ACL SETUSER {name}`, and then restart with the new ones. Or start each node once \
             with --restore-users, which replaces all users by those in the settings, and so deletes the others"
        ))
    }

    fn store_own_logins(&self, engine: &Engine) {
        *self.member.own_users.lock() = Some(Arc::clone(engine.file_users()));
        let logins: BTreeSet<_> = fingerprints(engine.file_users(), self.node).into_keys().collect();

        // After CLUSTER RESET the file belongs to another cluster.
        let mut file = self.member.file.lock();
        if file.node == self.node && file.logins.as_ref() != Some(&logins) {
            file.logins = Some(logins);
            file.save().unwrap_or_else(|error| tracing::error!("{error}"));
        }
    }
}

//! Which client a hold belongs to: the one that took it or renewed it last.
//!
//! The journal does not name clients. So after a restart or a crash, a hold has no client until its next renewal.

use crate::database::keyspace::db::Item;
use crate::database::keyspace::{LeaseInfo, Recorder, State};
use crate::lock::format::is_renewed_for_others;
use crate::protocol::request::ClientId;

/// Who gives a key a new deadline.
#[derive(Clone, Copy)]
pub(crate) enum Renewer {
    /// A client that has named the owner.
    Holder,
    /// The same with LOCK, so that the key is certainly a lock.
    Lock,
    /// LOCKREVOKE, whose placeholder keeps a lock closed although no client has got it.
    Placeholder,
    /// A command such as PEXPIRE, which an operator may send, too.
    Anyone,
    /// No client.
    Server,
}

impl Item {
    /// Notes that the hold is renewed, and that the running command is not one of its client.
    #[cold]
    pub(super) fn note_other_client(&mut self, by: Renewer, recorder: &Recorder) {
        // The script of a library checks the owner first.
        let is_checked = || recorder.caller().is_scripted && !is_renewed_for_others(self.key.as_bytes(), &self.value);
        let replaces = match by {
            Renewer::Holder | Renewer::Lock | Renewer::Placeholder => true,
            // A former leader forgets the client, which may have another connection by now.
            Renewer::Anyone => self.lease.client() == 0 || recorder.is_applying() || is_checked(),
            Renewer::Server => false,
        };
        if replaces {
            self.lease.set_client(recorder.caller().client);
        }
    }
}

impl State {
    /// Gives the hold of `key` the client and the age of the one that it replaces.
    pub(crate) fn inherit_hold(&mut self, db: usize, key: &[u8], replaced: LeaseInfo) {
        let (hash, db) = (self.hash(key), &mut self.dbs[db]);
        if let Some(handle) = db.find(hash, key).filter(|handle| db.items[*handle].lease.has_begun()) {
            db.items[handle].lease.inherit(replaced);
        }
    }

    /// Gives the hold of `key` to a client. No effect if the key has no hold.
    pub(crate) fn set_client(&mut self, db: usize, key: &[u8], client: ClientId) {
        let (hash, db) = (self.hash(key), &mut self.dbs[db]);
        if let Some(handle) = db.find(hash, key).filter(|handle| db.items[*handle].lease.has_begun()) {
            db.items[handle].lease.set_client(client);
        }
    }
}

//! Lists the holds for [`lock::invariants`](crate::lock::native::invariants). Only tests compile this file.

use crate::database::keyspace::State;
use crate::lock::HoldId;
use crate::lock::format::readers::as_shared;
use crate::lock::native::invariants::{Hold, Holds};
use std::collections::BTreeMap;

impl State {
    /// The number of keys with a token.
    pub(crate) fn token_count(&self) -> usize {
        self.dbs.iter().map(|db| db.locks.tokens.handles().count()).sum()
    }

    /// All holds that have a token.
    pub(crate) fn holds(&self) -> Holds {
        let mut by_token = BTreeMap::new();
        for (index, db) in self.dbs.iter().enumerate() {
            // A shared hold is its hold key, not the hash.
            for handle in db.locks.tokens.handles().filter(|handle| as_shared(&db.items[*handle].value).is_none()) {
                let token = db.locks.tokens.get(handle).expect("the handle has a token").number;
                let deadline = db.deadline(handle).map(|deadline| deadline.at);
                let keepers = self.locks.sessions.keepers_of(HoldId::new(index, handle)).collect();
                by_token.insert((token, (index, db.items[handle].key.as_bytes().into())), Hold { deadline, keepers });
            }
        }
        Holds { by_token, last_token: self.locks.last_token }
    }

    /// Each hold of a session has the token of a session lock.
    pub(crate) fn assert_session_holds(&self) {
        for hold in self.locks.sessions.holds() {
            let token = self.dbs[hold.db()].locks.tokens.get(hold.item());
            assert!(token.is_some_and(|token| token.session), "a session has {hold:?}, with the token {token:?}");
        }
    }
}

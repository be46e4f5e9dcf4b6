//! [`Scope`]: the [`Selection`] of one attempt, which grows with each name that the clients of the proxy use.

use super::names::Uses;
use super::proxy::Proxy;
use super::selection::Selection;
use crate::lock::recognition::naming::name_of;
use crate::lock::{LockNames, NameRule};
use std::cell::RefCell;
use std::rc::Rc;

/// Its functions read the traffic of the proxy, so their caller must not borrow that for a change.
pub(super) struct Scope {
    pub(super) proxy: Rc<Proxy>,
    pub(super) selection: RefCell<Selection>,
    /// The setting of holdfast.
    lock_names: LockNames,
}

impl Scope {
    pub(super) fn new(proxy: &Rc<Proxy>, selection: Selection, lock_names: &[u8]) -> Rc<Self> {
        let (selection, lock_names) = (RefCell::new(selection), LockNames::new(lock_names));
        Rc::new(Self { proxy: Rc::clone(proxy), selection, lock_names })
    }

    /// Whether the key moves.
    pub(super) fn contains(&self, key: &[u8]) -> bool {
        self.selection.borrow().contains(key, |name| !self.proxy.traffic.borrow().names.uses(name).is_empty())
    }

    /// Whether the key stays behind, and must therefore not be a held lock.
    pub(super) fn abandons(&self, key: &[u8]) -> bool {
        !self.contains(key) && !self.selection.borrow().may_leave(key)
    }

    pub(super) fn is_locks_only(&self) -> bool {
        self.selection.borrow().locks.is_some()
    }

    pub(super) fn scan_pattern(&self) -> Vec<u8> {
        self.selection.borrow().scan_pattern()
    }

    /// How the clients of the proxy use the keys with this one's name.
    pub(super) fn uses(&self, key: &[u8]) -> Uses {
        self.proxy.traffic.borrow().names.uses(&name_of(key))
    }

    pub(super) fn has_lock_name(&self, key: &[u8]) -> bool {
        self.lock_names.judge(key, NameRule::Compound).is_certain()
    }

    /// Whether its name, or the way in which the clients of the proxy take such keys, suggests a lock.
    pub(super) fn suggests_lock(&self, key: &[u8]) -> bool {
        self.has_lock_name(key) || self.uses(key).contains(Uses::TAKEN)
    }

    /// The selection as another process needs it, which has not seen the traffic.
    pub(super) fn to_selection(&self) -> Selection {
        let mut selection = self.selection.borrow().clone();
        if let Some(locks) = &mut selection.locks {
            locks.names.extend(self.proxy.traffic.borrow().names.iter().map(|name| name.to_vec()));
        }
        selection
    }
}

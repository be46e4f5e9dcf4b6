//! [`Scope`]: the [`Selection`] of one attempt, which grows with each name that the clients of the proxy use.

use super::names::Uses;
use super::proxy::Proxy;
use super::selection::Selection;
use crate::lock::recognition::naming::name_of;
use crate::lock::{LockNames, NameRule};
use std::cell::{Cell, RefCell};
use std::rc::Rc;

/// Its functions use the traffic of the proxy, so their caller must not borrow that.
pub(super) struct Scope {
    pub(super) proxy: Rc<Proxy>,
    pub(super) selection: RefCell<Selection>,
    /// The setting of holdfast.
    lock_names: LockNames,
    /// The count of changes of prefixes at the last [`Scope::take_new_prefixes`].
    seen_prefix_changes: Cell<u64>,
}

impl Scope {
    pub(super) fn new(proxy: &Rc<Proxy>, selection: Selection, lock_names: &[u8]) -> Rc<Self> {
        let (selection, lock_names) = (RefCell::new(selection), LockNames::new(lock_names));
        Rc::new(Self { proxy: Rc::clone(proxy), selection, lock_names, seen_prefix_changes: Cell::new(0) })
    }

    /// Whether the key moves.
    pub(super) fn contains(&self, key: &[u8]) -> bool {
        self.selection.borrow().contains(key, &self.proxy.traffic.borrow().names)
    }

    /// Like [`Scope::contains`], for a key that a scan or MONITOR shows. If it stays, the [listing](super::listing)
    /// learns of it.
    pub(super) fn lists(&self, key: &[u8]) -> bool {
        if self.contains(key) {
            return true;
        }
        if let Some(listing) = &mut self.proxy.traffic.borrow_mut().listing
            && self.selection.borrow().may_move_if_used(key)
        {
            listing.note_staying(key);
        }
        false
    }

    /// Whether the key stays behind, and must therefore not be a held lock.
    pub(super) fn abandons(&self, key: &[u8]) -> bool {
        !self.contains(key) && !self.selection.borrow().may_leave(key, &self.proxy.traffic.borrow().names)
    }

    /// Whether `--skip` or `--leave-lock` keeps the key from moving.
    pub(super) fn excludes(&self, key: &[u8]) -> bool {
        self.selection.borrow().excludes(key, &self.proxy.traffic.borrow().names)
    }

    pub(super) fn skips(&self, key: &[u8]) -> bool {
        self.selection.borrow().skips(key)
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

    /// Whether a script of these clients has received a prefix of the key.
    pub(super) fn has_script_prefix(&self, key: &[u8]) -> bool {
        self.proxy.traffic.borrow().names.prefixes(key).next().is_some()
    }

    /// Whether their scripts have received another prefix since the last call.
    pub(super) fn take_new_prefixes(&self) -> bool {
        let changes = self.proxy.traffic.borrow().names.prefix_changes;
        self.seen_prefix_changes.replace(changes) != changes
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
            locks.names.extend(self.proxy.traffic.borrow().names.iter().map(|(name, _)| name.to_vec()));
        }
        selection
    }
}

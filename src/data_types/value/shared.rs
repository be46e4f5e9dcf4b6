//! [`Shared`]: a part of a collection that a snapshot can have too.

use std::ops::Deref;
use std::sync::Arc;

/// A copy-on-write pointer.
#[derive(Clone)]
pub(super) struct Shared<T>(Arc<T>);

impl<T: Clone> Shared<T> {
    pub(super) fn new(part: T) -> Self {
        Self(Arc::new(part))
    }

    /// The part, to be changed. Copies it if a snapshot has it too.
    pub(super) fn make_mut(&mut self) -> &mut T {
        Arc::make_mut(&mut self.0)
    }

    /// Takes the part out of its collection. Copies it if a snapshot has it too.
    pub(super) fn into_inner(self) -> T {
        Arc::unwrap_or_clone(self.0)
    }
}

impl<T> Deref for Shared<T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.0
    }
}

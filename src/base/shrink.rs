//! Frees the unused memory of collections. The collections of the standard library never do that by themselves, and
//! their capacity counts for `maxmemory`.

use ahash::AHashMap;
use indexmap::IndexMap;
use std::collections::VecDeque;
use std::hash::{BuildHasher, Hash};

/// Collections up to this capacity keep it.
const KEPT_CAPACITY: usize = 64;

/// A collection whose capacity can be much larger than its length.
pub(crate) trait Shrink {
    /// Reduces the capacity to twice the length if less than an eighth is used. Keeps the indexes of the items.
    /// Amortised O(1) for each removed item.
    fn shrink_if_sparse(&mut self);
}

macro_rules! impl_shrink {
    ($collection:ty, $($parameters:tt)*) => {
        impl<$($parameters)*> Shrink for $collection {
            #[inline]
            fn shrink_if_sparse(&mut self) {
                let len = self.len();
                if self.capacity() > KEPT_CAPACITY && len < self.capacity() / 8 {
                    self.shrink_to(len * 2);
                }
            }
        }
    };
}

impl_shrink!(Vec<T>, T);
impl_shrink!(VecDeque<T>, T);
impl_shrink!(AHashMap<K, V>, K: Eq + Hash, V);
impl_shrink!(IndexMap<K, V, S>, K, V, S: BuildHasher);

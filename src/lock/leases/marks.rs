//! [`Marks`]: one bit for each item of a database, for a fact that few kinds of keys need.

/// A set of handles. It allocates nothing until it has one.
#[derive(Default)]
pub(crate) struct Marks(Vec<u64>);

impl Marks {
    #[inline]
    pub(crate) fn contains(&self, handle: u32) -> bool {
        self.0.get(handle as usize / 64).is_some_and(|word| word >> (handle % 64) & 1 != 0)
    }

    pub(crate) fn insert(&mut self, handle: u32) {
        let at = handle as usize / 64;
        self.0.resize(self.0.len().max(at + 1), 0);
        self.0[at] |= 1 << (handle % 64);
    }

    #[inline]
    pub(crate) fn remove(&mut self, handle: u32) {
        if let Some(word) = self.0.get_mut(handle as usize / 64) {
            *word &= !(1 << (handle % 64));
        }
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = u32> {
        let words = (0..).step_by(64).zip(&self.0).filter(|(_, word)| **word != 0);
        words.flat_map(|(first, _)| first..first + 64).filter(|handle| self.contains(*handle))
    }
}

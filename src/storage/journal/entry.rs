//! The entries of the journal. They consist of effects: commands with absolute times and without random choices.

use crate::base::time::Millis;
use smallvec::SmallVec;

/// The words of one effect, and its database. `database/effect/` says what they mean.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct RawEffect {
    /// Index of the database it applies to.
    pub(crate) db: usize,
    /// Command name and arguments.
    pub(crate) argv: Vec<Vec<u8>>,
}

/// The effects of one command, script or transaction, or of one batch of expiries. They apply together or not at all.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(crate) struct Entry {
    /// Server time when the command ran.
    pub(crate) at: Millis,
    /// The effects, in order.
    pub(crate) effects: Effects,
}

/// Effects in one flat buffer: counts and lengths as 32-bit little-endian numbers, then the bytes.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(crate) struct Effects {
    bytes: Vec<u8>,
    count: usize,
}

impl Effects {
    /// The size of one effect in the flat form.
    #[inline]
    pub(crate) fn bytes_of(argv: &[&[u8]]) -> usize {
        argv.iter().map(|arg| arg.len() + 4).sum::<usize>() + 8
    }

    /// Adds one effect.
    pub(crate) fn push(&mut self, db: usize, argv: &[&[u8]]) {
        self.bytes.reserve(Self::bytes_of(argv));
        self.number(db);
        self.number(argv.len());
        for arg in argv {
            self.number(arg.len());
            self.bytes.extend_from_slice(arg);
        }
        self.count += 1;
    }

    /// How many effects there are.
    pub(crate) fn len(&self) -> usize {
        self.count
    }

    /// Whether nothing happened.
    pub(crate) fn is_empty(&self) -> bool {
        self.count == 0
    }

    /// Removes all effects and keeps the buffer.
    pub(crate) fn clear(&mut self) {
        self.bytes.clear();
        self.count = 0;
    }

    /// The flat form, as a log writes it.
    pub(crate) fn as_bytes(&self) -> &[u8] {
        &self.bytes
    }

    /// Parses the flat form; `None` if it is incomplete or invalid.
    pub(crate) fn from_bytes(bytes: Vec<u8>) -> Option<Self> {
        let mut effects = Self { bytes, count: 0 };
        let mut at = 0;
        while at < effects.bytes.len() {
            at = effects.read(at, |_| ())?.1;
            effects.count += 1;
        }
        Some(effects)
    }

    /// Copies of the effects, in order.
    pub(crate) fn iter(&self) -> impl Iterator<Item = RawEffect> + '_ {
        self.borrowed().map(|(db, argv)| RawEffect { db, argv: argv.iter().map(|arg| arg.to_vec()).collect() })
    }

    /// The database and the arguments of each effect, in order.
    pub(crate) fn borrowed(&self) -> impl Iterator<Item = (usize, SmallVec<&[u8], 6>)> {
        let mut at = 0;
        std::iter::from_fn(move || {
            let mut argv = SmallVec::new();
            let (db, next) = self.read(at, |arg| argv.push(arg))?;
            at = next;
            Some((db, argv))
        })
    }

    fn number(&mut self, n: usize) {
        let n = u32::try_from(n).expect("an argument is at most 512 MiB, a request at most a million arguments");
        self.bytes.extend_from_slice(&n.to_le_bytes());
    }

    /// Passes the arguments of the effect at offset `at` to `take`. Returns its database, and the offset after it.
    fn read<'a>(&'a self, at: usize, mut take: impl FnMut(&'a [u8])) -> Option<(usize, usize)> {
        let mut rest = Cursor { bytes: self.bytes.get(at..)?, at };
        let db = rest.number()?;
        let argc = rest.number()?;
        for _ in 0..argc {
            let len = rest.number()?;
            take(rest.take(len)?);
        }
        Some((db, rest.at))
    }
}

struct Cursor<'a> {
    bytes: &'a [u8],
    at: usize,
}

impl<'a> Cursor<'a> {
    fn take(&mut self, len: usize) -> Option<&'a [u8]> {
        let (head, tail) = self.bytes.split_at_checked(len)?;
        self.bytes = tail;
        self.at += len;
        Some(head)
    }

    fn number(&mut self) -> Option<usize> {
        let bytes = self.take(4)?;
        Some(u32::from_le_bytes(bytes.try_into().expect("took four")) as usize)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn argv() -> impl Strategy<Value = Vec<Vec<u8>>> {
        prop::collection::vec(prop::collection::vec(any::<u8>(), 0..20), 1..5)
    }

    proptest! {
        #[test]
        fn effects_survive_encoding(pushed in prop::collection::vec((0usize..16, argv()), 0..10)) {
            let mut effects = Effects::default();
            for (db, argv) in &pushed {
                effects.push(*db, &argv.iter().map(Vec::as_slice).collect::<Vec<_>>());
            }
            prop_assert_eq!(effects.len(), pushed.len());
            let back = Effects::from_bytes(effects.as_bytes().to_vec()).expect("whole");
            prop_assert_eq!(&back, &effects);
            let read: Vec<_> = back.iter().map(|e| (e.db, e.argv)).collect();
            prop_assert_eq!(read, pushed);
        }

        #[test]
        fn random_bytes_never_cause_a_panic(bytes in prop::collection::vec(any::<u8>(), 0..64)) {
            if let Some(effects) = Effects::from_bytes(bytes) {
                prop_assert_eq!(effects.iter().count(), effects.len());
            }
        }
    }
}

//! Fencing tokens: each lock that LOCK takes gets a number, and a later lock gets a larger one, even under another key.
//!
//! A token belongs to the value, not to the key: a lock that is deleted, overwritten, renamed or moved loses its token.

/// The fencing token of a held lock.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Token {
    /// The number. It is the Unix time in microseconds at which the lock was taken, or a little more if the wall clock
    /// was set back or several locks were taken in the same millisecond.
    pub(crate) number: u64,
    /// Whether the lock lasts as long as the connection that took it (LOCK .. SESSION).
    pub(crate) session: bool,
}

/// The token after `last`. It is at least the Unix time in microseconds. So tokens grow even after a backup was
/// restored or the data was lost, unless the wall clock was set back.
pub(crate) fn next_token(last: u64, unix_ms: i64) -> u64 {
    (last + 1).max(u64::try_from(unix_ms.saturating_mul(1000)).unwrap_or(0))
}

/// The number of handles in a page.
const PAGE_LEN: usize = 128;

/// Stands for a handle without a token.
const VACANT: u64 = u64::MAX;

/// For each handle, twice the number of its token, plus one for a session lock.
type Page = Box<[u64; PAGE_LEN]>;

/// The tokens of one database, by the handles of their items. Handles are dense, so an array in pages takes less memory
/// than a hash table, and never stops the engine to grow.
#[derive(Default)]
pub(crate) struct Tokens {
    /// Each page with the number of its tokens, which is not 0.
    pages: Vec<Option<(Page, usize)>>,
    /// An empty page, so that a lock that comes and goes allocates nothing.
    spare: Option<Page>,
    len: usize,
}

impl Tokens {
    #[inline]
    pub(crate) fn get(&self, handle: u32) -> Option<Token> {
        let (page, _) = self.pages.get(handle as usize / PAGE_LEN)?.as_ref()?;
        unpack(page[handle as usize % PAGE_LEN])
    }

    pub(crate) fn set(&mut self, handle: u32, token: Token) {
        let number = handle as usize / PAGE_LEN;
        if number >= self.pages.len() {
            self.pages.resize(number + 1, None);
        }
        let new_page = || (self.spare.take().unwrap_or_else(|| Box::new([VACANT; PAGE_LEN])), 0);
        let (page, len) = self.pages[number].get_or_insert_with(new_page);
        let packed = (token.number << 1 | u64::from(token.session)).min(VACANT - 1);
        if std::mem::replace(&mut page[handle as usize % PAGE_LEN], packed) == VACANT {
            *len += 1;
            self.len += 1;
        }
    }

    #[inline]
    pub(crate) fn remove(&mut self, handle: u32) {
        let number = handle as usize / PAGE_LEN;
        let Some(Some((page, len))) = self.pages.get_mut(number) else { return };
        if std::mem::replace(&mut page[handle as usize % PAGE_LEN], VACANT) != VACANT {
            *len -= 1;
            self.len -= 1;
        }
        if *len == 0 {
            self.spare = self.pages[number].take().map(|(page, _)| page);
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.len == 0
    }

    fn iter(&self) -> impl Iterator<Item = (u32, Token)> {
        let pages = self.pages.iter().enumerate().filter_map(|(number, page)| Some((number, &page.as_ref()?.0)));
        let all = pages.flat_map(|(number, page)| ((number * PAGE_LEN) as u32..).zip(page.iter()));
        all.filter_map(|(handle, packed)| Some((handle, unpack(*packed)?)))
    }

    pub(crate) fn handles(&self) -> impl Iterator<Item = u32> {
        self.iter().map(|(handle, _)| handle)
    }

    /// The handles and numbers of locks that last as long as a connection.
    pub(crate) fn sessions(&self) -> impl Iterator<Item = (u32, u64)> {
        self.iter().filter(|(_, token)| token.session).map(|(handle, token)| (handle, token.number))
    }
}

fn unpack(packed: u64) -> Option<Token> {
    (packed != VACANT).then_some(Token { number: packed >> 1, session: packed & 1 == 1 })
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use std::collections::BTreeMap;

    proptest! {
        #[test]
        fn tokens_agree_with_a_map(steps in prop::collection::vec((0..12_u32, any::<Option<(u32, bool)>>()), 1..100)) {
            let (mut tokens, mut model) = (Tokens::default(), BTreeMap::new());
            for (nth, token) in steps {
                let handle = nth * 50;
                let token = token.map(|(number, session)| Token { number: number.into(), session });
                if let Some(token) = token {
                    tokens.set(handle, token);
                    model.insert(handle, token);
                } else {
                    tokens.remove(handle);
                    model.remove(&handle);
                }
                prop_assert_eq!((tokens.get(handle), tokens.is_empty()), (token, model.is_empty()));
                prop_assert!(tokens.iter().eq(model.clone()));
                prop_assert!(tokens.pages.iter().flatten().all(|(page, _)| **page != [VACANT; PAGE_LEN]));
            }
        }
    }
}

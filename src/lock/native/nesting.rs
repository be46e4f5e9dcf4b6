//! Nested owners: `job~~step` takes its lock while `job` holds another one, so its wait delays that release.
//!
//! Only the search for deadlocks reads this convention, to report a cycle and to let a request overtake. For holds,
//! renewals, releases and NODEADLOCK, these are two unrelated owners. So a client may guess the enclosing owner.

use crate::base::limits::{ENCLOSING_OWNERS_MAX, NESTED_OWNER_BYTES_MAX};

/// Stands between the enclosing owner and the new part.
pub(crate) const SEPARATOR: &str = "~~";

/// The owners that enclose this one, innermost first.
pub(in crate::lock) fn enclosing_owners(owner: &[u8]) -> impl Iterator<Item = &[u8]> {
    let searched = if owner.len() <= NESTED_OWNER_BYTES_MAX { owner } else { &[] };
    memchr::memmem::rfind_iter(searched, SEPARATOR).map(|end| &owner[..end]).take(ENCLOSING_OWNERS_MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_separator_ends_an_enclosing_owner() {
        assert!(enclosing_owners(b"a~b~~~c~~d").eq([&b"a~b~~~c"[..], b"a~b~"]));
        assert_eq!(enclosing_owners(b"a~b").count(), 0);
    }

    #[test]
    fn depth_and_length_are_bounded() {
        assert_eq!(enclosing_owners("a~~".repeat(100).as_bytes()).count(), ENCLOSING_OWNERS_MAX);
        assert_eq!(enclosing_owners("a~~".repeat(NESTED_OWNER_BYTES_MAX).as_bytes()).count(), 0);
    }
}

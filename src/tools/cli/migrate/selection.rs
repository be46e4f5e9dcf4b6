//! [`Selection`]: which keys move.

use super::record::{COPIED_KEY, RECORD_KEY};
use crate::base::glob;
use borsh::{BorshDeserialize, BorshSerialize};

/// ElastiCache writes this key itself, every few seconds.
const SERVICE_KEY: &[u8] = b"ElastiCacheMasterReplicationTimestamp";

/// The patterns of `--match` and `--skip`.
#[derive(Debug, Clone, Default, BorshSerialize, BorshDeserialize)]
pub(super) struct Selection {
    /// Empty for all keys.
    pub(super) matched: Vec<Vec<u8>>,
    pub(super) skipped: Vec<Vec<u8>>,
}

impl Selection {
    pub(super) fn contains(&self, key: &[u8]) -> bool {
        let has_match = |patterns: &[Vec<u8>]| patterns.iter().any(|pattern| glob::matches(pattern, key));
        let never_moves = [RECORD_KEY, COPIED_KEY, SERVICE_KEY].contains(&key);
        (self.matched.is_empty() || has_match(&self.matched)) && !has_match(&self.skipped) && !never_moves
    }

    /// A pattern for SCAN that matches all these keys, and maybe others.
    pub(super) fn scan_pattern(&self) -> &[u8] {
        if let [pattern] = &self.matched[..] { pattern } else { b"*" }
    }
}

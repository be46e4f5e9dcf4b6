//! ACL LOG: refused requests and logins, newest first.

use crate::base::time::Millis;
use std::collections::VecDeque;

/// The missing right.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[allow(missing_docs, reason = "the names explain them")]
pub(crate) enum Reason {
    Command,
    Key,
    Channel,
    /// The right password.
    Auth,
}

impl Reason {
    /// The name in ACL LOG.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Command => "command",
            Self::Key => "key",
            Self::Channel => "channel",
            Self::Auth => "auth",
        }
    }
}

/// Where a request came from.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[allow(missing_docs, reason = "the names explain them")]
pub(crate) enum Origin {
    TopLevel,
    Multi,
    Lua,
}

impl Origin {
    /// The name in ACL LOG.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::TopLevel => "toplevel",
            Self::Multi => "multi",
            Self::Lua => "lua",
        }
    }
}

/// A refusal, or several equal ones.
#[derive(Debug, Clone, PartialEq, Eq)]
#[allow(missing_docs, reason = "named as ACL LOG names them")]
pub(crate) struct Record {
    pub(crate) count: u64,
    pub(crate) reason: Reason,
    pub(crate) origin: Origin,
    /// The command, key or channel.
    pub(crate) object: Vec<u8>,
    pub(crate) username: Vec<u8>,
    /// The time of the last refusal.
    pub(crate) at: Millis,
    pub(crate) client_info: Vec<u8>,
}

/// A record, and what its later refusals do not change.
#[derive(Debug)]
pub(crate) struct LogEntry {
    pub(crate) record: Record,
    /// The number of entries that were created before it.
    pub(crate) id: u64,
    /// The time of the first refusal.
    pub(crate) created: Millis,
}

/// The entries of ACL LOG.
#[derive(Debug, Default)]
pub(crate) struct Log {
    entries: VecDeque<LogEntry>,
    next_id: u64,
}

impl Log {
    /// Adds a refusal. If one of the newest entries is equal, adds to its count instead and makes it the newest.
    /// Removes entries beyond `max_len`.
    pub(crate) fn add(&mut self, mut record: Record, max_len: usize) {
        /// The entries, and the time, within which Redis 7.0 searches for an equal entry.
        const SEARCHED_ENTRIES: usize = 10;
        const SEARCHED_MS: i64 = 60_000;
        let is_equal = |LogEntry { record: known, .. }: &LogEntry| {
            (known.reason, known.origin) == (record.reason, record.origin)
                && record.at.since(known.at).abs() <= SEARCHED_MS
                && known.object == record.object
                && known.username == record.username
        };
        let found = self.entries.iter().take(SEARCHED_ENTRIES).position(is_equal);
        let entry = match found.and_then(|at| self.entries.remove(at)) {
            Some(known) => {
                record.count += known.record.count;
                LogEntry { record, ..known }
            }
            None => {
                self.next_id += 1;
                LogEntry { id: self.next_id - 1, created: record.at, record }
            }
        };
        self.entries.push_front(entry);
        self.entries.truncate(max_len);
    }

    pub(crate) fn newest_entries(&self, max_len: usize) -> impl ExactSizeIterator<Item = &LogEntry> {
        self.entries.iter().take(max_len)
    }

    /// Removes all entries.
    pub(crate) fn clear(&mut self) {
        self.entries.clear();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn record(object: &str, at: i64) -> Record {
        let (object, client_info) = (object.as_bytes().to_vec(), at.to_string().into_bytes());
        let (reason, origin) = (Reason::Key, Origin::TopLevel);
        Record { count: 1, reason, origin, object, username: b"u".to_vec(), at: Millis(at), client_info }
    }

    fn entries(log: &Log) -> Vec<(String, u64, i64)> {
        let entry = |one: &Record| (String::from_utf8_lossy(&one.object).into_owned(), one.count, one.at.0);
        log.newest_entries(usize::MAX).map(|it| entry(&it.record)).collect()
    }

    #[test]
    fn recent_equal_refusals_share_an_entry() {
        let mut log = Log::default();
        for (object, at) in [("a", 0), ("b", 1), ("a", 60_000), ("b", 60_002)] {
            log.add(record(object, at), 128);
        }
        assert_eq!(entries(&log), [("b".to_owned(), 1, 60_002), ("a".to_owned(), 2, 60_000), ("b".to_owned(), 1, 1)]);
        let origins: Vec<_> = log.newest_entries(3).map(|entry| (entry.id, entry.created.0)).collect();
        assert_eq!(origins, [(2, 60_002), (0, 0), (1, 1)]);
        assert_eq!(log.newest_entries(1).next().map(|one| one.record.client_info.clone()), Some(b"60002".to_vec()));
        log.add(Record { origin: Origin::Lua, ..record("b", 60_003) }, 2);
        assert_eq!(entries(&log), [("b".to_owned(), 1, 60_003), ("b".to_owned(), 1, 60_002)]);
        log.clear();
        assert!(entries(&log).is_empty());
    }

    #[test]
    fn only_the_ten_newest_entries_are_searched() {
        let mut log = Log::default();
        (0..11).for_each(|n| log.add(record(&n.to_string(), n), 128));
        log.add(record("0", 11), 128);
        assert_eq!(entries(&log).len(), 12);
        log.add(record("1", 12), 128);
        assert_eq!(entries(&log)[0], ("1".to_owned(), 1, 12));
        assert_eq!(entries(&log).len(), 13);
        log.add(record("5", 13), 128);
        assert_eq!((entries(&log)[0].1, entries(&log).len()), (2, 13));
    }
}

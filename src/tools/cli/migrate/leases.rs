//! [`Leases`]: adds the pause, in which no holder can renew or release, to the TTL of each key that moves.
//!
//! It does not guess which keys are locks, because a longer TTL cannot make two holders. Before the pause it reads the
//! TTL of each key, and MONITOR then shows which ones are written. The table remembers what each lease has got, so that
//! none gets the pause twice:
//!
//! | lease | gets | where |
//! |---|---|---|
//! | could end within two pauses | `--max-pause` | on the source, at the start of the pause |
//! | any other, in the copy | `--max-pause` | on the target |
//! | any other, after a cancel | the real pause | on the source |
//!
//! So no copied key expires before its subscribers are on the target. An extension on the source is a write, so it
//! causes an `expire` event and ends a WATCH.

use super::error::Result;
use super::record::random_id;
use super::scan::{BATCH_KEYS, KEY, Scan, ask_each};
use super::scope::Scope;
use super::tally::Tally;
use super::wire::Wire;
use crate::tools::cli::frames::{self, push_request};
use crate::tools::cli::system::{Uptime, now};
use ahash::{AHashMap, AHashSet};
use redis_protocol::resp2::types::OwnedFrame;
use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

/// Adds milliseconds to a TTL, and returns the old one. A script, because another client may have taken the lock with
/// a longer lease since the proxy has read its TTL.
pub(super) const EXTEND: &[u8] = b"local ttl = redis.call('PTTL', KEYS[1]) \
    if ttl ~= -1 and ttl < 1e12 then redis.call('PEXPIRE', KEYS[1], ttl + ARGV[1] + 1) end return ttl";
const EXTEND_NAME: &str = "the script that extends leases for the pause, which needs EVAL, PTTL and PEXPIRE";
/// A TTL of more than 31 years is no lease. The script has the same bound, so that its sum is exact.
pub(super) const LEASE_MS_MAX: i64 = 1_000_000_000_000;
/// Redis counts whole milliseconds.
const ROUNDING: Duration = Duration::from_millis(2);

/// A key in a database.
pub(super) type DbKey = (u32, Vec<u8>);

struct Lease {
    /// The key expires within this period. Its length is the round trip in which the proxy has read the TTL.
    end: Range<Uptime>,
    /// What the proxy has added since a client has last set the TTL.
    added: Duration,
}

/// The moving keys that existed when their TTL was last read.
#[derive(Default)]
pub(super) struct Leases {
    /// Those with a TTL, by database.
    expiring: BTreeMap<u32, AHashMap<Vec<u8>, Lease>>,
    lasting: AHashSet<DbKey>,
}

impl Leases {
    /// Reads the TTL of each key that moves.
    pub(super) async fn scan(&mut self, scope: &Scope, source: &mut Wire, tally: &mut Tally) -> Result<()> {
        let is_selected = |_, key: &[u8]| scope.lists(key);
        let scan = Scan { pattern: &scope.scan_pattern(), kind: None, is_selected, commands: &[&[b"PTTL", KEY]] };
        scan.run(&scope.proxy, source, tally, async |key| {
            self.note((key.db, key.name), &key.replies[0], key.asked_at, Duration::ZERO);
            Ok(())
        })
        .await
    }

    /// Reads the TTL of keys that clients have written.
    pub(super) async fn update(&mut self, source: &mut Wire, keys: Vec<DbKey>) -> Result<()> {
        ask_each(source, keys, &[&[b"PTTL", KEY]], |key| {
            self.note((key.db, key.name), &key.replies[0], key.asked_at, Duration::ZERO);
        })
        .await
    }

    /// Extends the leases that may end before `horizon`, until each has got `total`. The shortest come first.
    pub(super) async fn extend(&mut self, source: &mut Wire, horizon: Uptime, total: Duration) -> Result<()> {
        let mut due = Vec::new();
        for (db, leases) in &self.expiring {
            let short = leases.iter().filter(|(_, lease)| lease.end.start < horizon && lease.added < total);
            due.extend(short.map(|(name, lease)| (lease.end.start, (*db, name.clone()), total - lease.added)));
        }
        due.sort_unstable_by_key(|(end, ..)| *end);

        for batch in due.chunks_mut(BATCH_KEYS) {
            batch.sort_by_key(|(_, (db, _), _)| *db);
            for keys in batch.chunk_by(|one, other| one.1.0 == other.1.0) {
                let mut requests = Vec::new();
                for (_, (_, name), by) in keys {
                    push_request(&mut requests, &[b"EVAL", EXTEND, b"1", name, by.as_millis().to_string().as_bytes()]);
                }
                source.select(keys[0].1.0).await?;

                let asked_at = now();
                source.send(&requests).await?;
                for (_, key, by) in keys {
                    self.note(key.clone(), &source.read_success(EXTEND_NAME).await?, asked_at, *by);
                }
            }
        }
        Ok(())
    }

    /// All keys, with or without a TTL.
    pub(super) fn keys(&self) -> impl Iterator<Item = DbKey> {
        let expiring = self.expiring.iter().flat_map(|(db, leases)| leases.keys().map(|name| (*db, name.clone())));
        expiring.chain(self.lasting.iter().cloned())
    }

    /// What the TTL of a key lacks, if each is to get `total`.
    pub(super) fn lacking(&self, db: u32, name: &[u8], total: Duration) -> Duration {
        let lease = self.expiring.get(&db).and_then(|leases| leases.get(name));
        total.saturating_sub(lease.map_or(Duration::ZERO, |lease| lease.added))
    }

    /// The source has reported a TTL, and has then extended it `by` so much.
    fn note(&mut self, key: DbKey, ttl: &OwnedFrame, asked_at: Uptime, by: Duration) {
        const MISSING: i64 = -2;
        let leases = self.expiring.entry(key.0).or_default();
        let known = leases.remove(&key.1);
        self.lasting.remove(&key);
        let ttl_ms = match *ttl {
            OwnedFrame::Integer(MISSING) => return,
            OwnedFrame::Integer(ttl_ms @ 0..LEASE_MS_MAX) => ttl_ms,
            // An error means that the proxy has no permission for the key, which the copy then reports.
            _ => {
                self.lasting.insert(key);
                return;
            }
        };

        let ttl = Duration::from_millis(ttl_ms.unsigned_abs());
        let end = (asked_at + ttl).saturating_sub(ROUNDING)..now() + ttl + ROUNDING;

        // If the lease ends at another time than expected, a client has renewed it, or has taken the lock again.
        let unchanged = known.filter(|known| known.end.start < end.end && end.start < known.end.end);
        let added = unchanged.map_or(Duration::ZERO, |known| known.added) + by;
        leases.insert(key.1, Lease { end: end.start + by..end.end + by, added });
    }
}

/// Fails if the source would not let the proxy extend `key`. It tries a similar key that does not exist, so nothing
/// changes.
pub(super) async fn rehearse(source: &mut Wire, key: &[u8]) -> Result<()> {
    let missing = [key, random_id().as_bytes()].concat();
    source.send(&frames::request(&[b"EVAL", EXTEND, b"1", &missing, b"0"])).await?;
    source.read_success(EXTEND_NAME).await.map(drop)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lease_gets_the_pause_once_unless_a_client_has_set_it_again() {
        let (mut leases, pause, asked_at) = (Leases::default(), Duration::from_secs(200), now());
        let mut lacking_after = |ttl_s: i64, by| {
            leases.note((0, b"a".to_vec()), &OwnedFrame::Integer(ttl_s * 1000), asked_at, by);
            leases.lacking(0, b"a", pause)
        };
        assert_eq!(lacking_after(100, Duration::ZERO), pause);
        assert_eq!(lacking_after(100, pause), Duration::ZERO);
        assert_eq!(lacking_after(300, Duration::ZERO), Duration::ZERO, "only read");
        assert_eq!(lacking_after(100, Duration::ZERO), pause, "renewed");
        assert_eq!(lacking_after(100, pause / 2), pause / 2);
        assert_eq!(lacking_after(900, Duration::ZERO), pause, "taken with a longer lease");
    }
}

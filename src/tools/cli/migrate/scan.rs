//! Walks through the keys of Redis, and sends the same commands for each selected one.

use super::error::{Error, Result};
use super::proxy::Proxy;
use super::tally::Tally;
use super::wire::{Wire, strings};
use crate::protocol::request::Argv;
use crate::tools::cli::frames::{self, push_request};
use crate::tools::cli::status::text;
use crate::tools::cli::system::{Uptime, now};
use ahash::AHashSet;
use redis_protocol::resp2::types::OwnedFrame;
use smallvec::SmallVec;
use std::collections::BTreeSet;
use xxhash_rust::xxh3::xxh3_128;

/// A SCAN should find so many selected keys.
pub(super) const BATCH_KEYS: usize = 1000;
/// If it skips most keys, it visits up to so many, which takes Redis about 10 ms.
const SCAN_COUNT_MAX: usize = 16_000;
/// Without INFO, the proxy selects one database after the other, up to this number.
const DATABASES_TRIED_MAX: u32 = 256;

/// A selected key, with the reply to each command.
pub(super) struct Found {
    pub(super) db: u32,
    pub(super) name: Vec<u8>,
    /// Redis has run the commands after this time.
    pub(super) asked_at: Uptime,
    pub(super) replies: SmallVec<OwnedFrame, 2>,
}

pub(super) struct Scan<'a, F> {
    /// Matches at least the selected keys.
    pub(super) pattern: &'a [u8],
    /// Gets the database and the key.
    pub(super) is_selected: F,
    /// Each gets the key as its last argument.
    pub(super) commands: &'a [Argv<'a>],
}

impl<F: FnMut(u32, &[u8]) -> bool> Scan<'_, F> {
    /// Passes each selected key to `take` once, one database after the other.
    pub(super) async fn run(
        mut self,
        proxy: &Proxy,
        redis: &mut Wire,
        tally: &mut Tally,
        mut take: impl AsyncFnMut(Found) -> Result<()>,
    ) -> Result<()> {
        for db in databases(proxy, redis).await? {
            let mut count = BATCH_KEYS;
            redis.select(db).await?;
            redis.send(&self.request(b"0", count)).await?;
            // SCAN may return a key twice.
            let mut seen = AHashSet::new();
            let mut is_scanning = true;
            let mut requested = (Vec::new(), now());

            // Redis gets the next requests before the proxy reads the last replies, so both work at the same time.
            while is_scanning || !requested.0.is_empty() {
                let (names, asked_at) = std::mem::take(&mut requested);
                if is_scanning {
                    let reply = redis.read_success("SCAN").await?;
                    let (cursor, mut found) = split_scan(&reply)?;
                    found.retain(|name| (self.is_selected)(db, name) && seen.insert(xxh3_128(name)));
                    tally.visited += count as u64;

                    count = (count * BATCH_KEYS / found.len().max(1)).clamp(BATCH_KEYS, SCAN_COUNT_MAX);
                    is_scanning = cursor != b"0";
                    let mut requests = if is_scanning { self.request(cursor, count) } else { Vec::new() };
                    found.iter().for_each(|name| self.push_commands(&mut requests, name));
                    requested = (found.into_iter().map(Vec::from).collect(), now());
                    redis.send(&requests).await?;
                }

                for name in names {
                    let mut replies = SmallVec::new();
                    for _ in self.commands {
                        replies.push(redis.read().await?);
                    }
                    tally.selected += 1;
                    take(Found { db, name, asked_at, replies }).await?;
                }
                // The relays share this thread.
                tokio::task::yield_now().await;
            }
        }
        Ok(())
    }

    fn request(&self, cursor: &[u8], count: usize) -> Vec<u8> {
        frames::request(&[b"SCAN", cursor, b"MATCH", self.pattern, b"COUNT", count.to_string().as_bytes()])
    }

    fn push_commands(&self, requests: &mut Vec<u8>, key: &[u8]) {
        for command in self.commands {
            push_request(requests, &SmallVec::<_, 3>::from_iter(command.iter().copied().chain([key])));
        }
    }
}

fn split_scan(reply: &OwnedFrame) -> Result<(&[u8], Vec<&[u8]>)> {
    if let OwnedFrame::Array(parts) = reply
        && let [OwnedFrame::BulkString(cursor), keys @ OwnedFrame::Array(_)] = &parts[..]
    {
        return Ok((cursor, strings(keys)));
    }
    Err(Error::InvalidReply("SCAN"))
}

/// The databases that may have keys.
async fn databases(proxy: &Proxy, redis: &mut Wire) -> Result<BTreeSet<u32>> {
    let mut found = BTreeSet::from([0]);
    let info = text(&redis.call(&[b"INFO", b"keyspace"]).await?);
    if !info.is_empty() {
        found.extend(info.lines().filter_map(|line| line.strip_prefix("db")?.split_once(':')?.0.parse::<u32>().ok()));
        return Ok(found);
    }

    found.extend(&proxy.traffic.borrow().databases);
    for db in 1.. {
        // A failure of the connection shows at the next request.
        if db >= DATABASES_TRIED_MAX || redis.select(db).await.is_err() {
            break;
        }
        found.insert(db);
    }
    Ok(found)
}

//! Walks through the keys of a server, and sends the same commands for each selected one.

use super::error::{Error, Result};
use super::leases::DbKey;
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

/// Stands for the key in a command.
pub(super) const KEY: &[u8] = b"";

/// A selected key, with the reply to each command.
pub(super) struct Found {
    pub(super) db: u32,
    pub(super) name: Vec<u8>,
    /// The server has run the commands after this time.
    pub(super) asked_at: Uptime,
    pub(super) replies: SmallVec<OwnedFrame, 2>,
}

pub(super) struct Scan<'a, F> {
    /// Matches at least the selected keys.
    pub(super) pattern: &'a [u8],
    /// The type of the keys, if they have one.
    pub(super) kind: Option<&'a [u8]>,
    /// Gets the database and the key.
    pub(super) is_selected: F,
    /// Each has [`KEY`] among its arguments.
    pub(super) commands: &'a [Argv<'a>],
}

impl<F: FnMut(u32, &[u8]) -> bool> Scan<'_, F> {
    /// Passes each selected key to `take` once, one database after the other.
    pub(super) async fn run(
        mut self,
        proxy: &Proxy,
        wire: &mut Wire,
        tally: &mut Tally,
        mut take: impl AsyncFnMut(Found) -> Result<()>,
    ) -> Result<()> {
        for db in databases(proxy, wire).await? {
            let mut count = BATCH_KEYS;
            wire.select(db).await?;
            wire.send(&self.request(b"0", count)).await?;
            // SCAN may return a key twice.
            let mut seen = AHashSet::new();
            let mut is_scanning = true;
            let mut requested = (Vec::new(), now());

            // The server gets the next requests before the proxy reads the last replies, so both work at the same time.
            while is_scanning || !requested.0.is_empty() {
                let (names, asked_at) = std::mem::take(&mut requested);
                if is_scanning {
                    let reply = wire.read_success("SCAN").await?;
                    let (cursor, mut found) = split_scan(&reply).ok_or(Error::InvalidReply(wire.server, "SCAN"))?;
                    found.retain(|name| (self.is_selected)(db, name) && seen.insert(xxh3_128(name)));
                    tally.visited += count as u64;

                    count = (count * BATCH_KEYS / found.len().max(1)).clamp(BATCH_KEYS, SCAN_COUNT_MAX);
                    is_scanning = cursor != b"0";
                    let mut requests = if is_scanning { self.request(cursor, count) } else { Vec::new() };
                    found.iter().for_each(|name| push_commands(&mut requests, self.commands, name));
                    requested = (found.into_iter().map(Vec::from).collect(), now());
                    wire.send(&requests).await?;
                }

                for name in names {
                    let replies = read_replies(wire, self.commands).await?;
                    tally.selected += 1;
                    take(Found { db, name, asked_at, replies }).await?;
                }
                // The relays share this thread.
                tokio::task::yield_now().await;
            }
        }
        Ok(())
    }

    /// The selected keys of one type, or of all.
    pub(super) async fn list(
        proxy: &Proxy,
        wire: &mut Wire,
        kind: Option<&[u8]>,
        is_selected: F,
    ) -> Result<Vec<DbKey>> {
        let mut keys = Vec::new();
        let add = async |key: Found| {
            keys.push((key.db, key.name));
            Ok(())
        };
        Scan { pattern: b"*", kind, is_selected, commands: &[] }.run(proxy, wire, &mut Tally::default(), add).await?;
        Ok(keys)
    }

    fn request(&self, cursor: &[u8], count: usize) -> Vec<u8> {
        let count = count.to_string();
        let mut words = vec![b"SCAN", cursor, b"MATCH", self.pattern, b"COUNT", count.as_bytes()];
        words.extend(self.kind.into_iter().flat_map(|kind| [b"TYPE", kind]));
        frames::request(&words)
    }
}

/// Sends the commands for each of these keys, and passes their replies to `take`.
pub(super) async fn ask_each(
    wire: &mut Wire,
    keys: Vec<DbKey>,
    commands: &[Argv<'_>],
    mut take: impl FnMut(Found),
) -> Result<()> {
    try_ask_each(wire, keys, commands, async |key| {
        take(key);
        Ok(())
    })
    .await
}

/// Like [`ask_each`], for a `take` that may wait or fail.
pub(super) async fn try_ask_each(
    wire: &mut Wire,
    mut keys: Vec<DbKey>,
    commands: &[Argv<'_>],
    mut take: impl AsyncFnMut(Found) -> Result<()>,
) -> Result<()> {
    keys.sort_unstable_by_key(|(db, _)| *db);
    for batch in keys.chunk_by(|one, other| one.0 == other.0).flat_map(|keys| keys.chunks(BATCH_KEYS)) {
        let mut requests = Vec::new();
        batch.iter().for_each(|(_, name)| push_commands(&mut requests, commands, name));
        wire.select(batch[0].0).await?;

        let asked_at = now();
        wire.send(&requests).await?;
        for (db, name) in batch.iter().cloned() {
            take(Found { db, name, asked_at, replies: read_replies(wire, commands).await? }).await?;
        }
        // The relays share this thread.
        tokio::task::yield_now().await;
    }
    Ok(())
}

fn push_commands(requests: &mut Vec<u8>, commands: &[Argv<'_>], key: &[u8]) {
    for command in commands {
        let words = command.iter().map(|word| if *word == KEY { key } else { word });
        push_request(requests, &SmallVec::<_, 5>::from_iter(words));
    }
}

async fn read_replies(wire: &mut Wire, commands: &[Argv<'_>]) -> Result<SmallVec<OwnedFrame, 2>> {
    let mut replies = SmallVec::new();
    for _ in commands {
        replies.push(wire.read().await?);
    }
    Ok(replies)
}

fn split_scan(reply: &OwnedFrame) -> Option<(&[u8], Vec<&[u8]>)> {
    if let OwnedFrame::Array(parts) = reply
        && let [OwnedFrame::BulkString(cursor), keys @ OwnedFrame::Array(_)] = &parts[..]
    {
        return Some((cursor, strings(keys)));
    }
    None
}

/// The databases that may have keys.
async fn databases(proxy: &Proxy, wire: &mut Wire) -> Result<BTreeSet<u32>> {
    let mut found = BTreeSet::from([0]);
    let info = text(&wire.call(&[b"INFO", b"keyspace"]).await?);
    if !info.is_empty() {
        found.extend(info.lines().filter_map(|line| line.strip_prefix("db")?.split_once(':')?.0.parse::<u32>().ok()));
        return Ok(found);
    }

    found.extend(&proxy.traffic.borrow().databases);
    for db in 1.. {
        // A failure of the connection shows at the next request.
        if db >= DATABASES_TRIED_MAX || wire.select(db).await.is_err() {
            break;
        }
        found.insert(db);
    }
    Ok(found)
}

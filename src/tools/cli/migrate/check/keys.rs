//! [`Survey`]: reads the keys as the copy would, while the clients continue.

use super::servers::info_number;
use super::{Remarks, list};
use crate::base::secrets::hash_secrets;
use crate::data_types::rdb::Payload;
use crate::data_types::value::EncodingLimits;
use crate::lock::format::redisson::is_token_counter;
use crate::lock::recognition::naming::{Name, name_of};
use crate::lock::recognition::remote::is_native_lock;
use crate::tools::cli::entry::shown;
use crate::tools::cli::migrate::attempt::Attempt;
use crate::tools::cli::migrate::copy::{DumpedKey, read_keys};
use crate::tools::cli::migrate::deadlines::UnixClock;
use crate::tools::cli::migrate::error::{Error, Result, Server};
use crate::tools::cli::migrate::examples::Examples;
use crate::tools::cli::migrate::leases::{self, DbKey};
use crate::tools::cli::migrate::record::Request;
use crate::tools::cli::migrate::scan::{Found, KEY, Scan};
use crate::tools::cli::migrate::scope::Scope;
use crate::tools::cli::migrate::tally::Tally;
use crate::tools::cli::migrate::traffic::remember;
use crate::tools::cli::migrate::wire::Wire;
use crate::tools::cli::status::text;
use crate::tools::cli::system::now;
use redis_protocol::resp2::types::OwnedFrame;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use tokio::time::timeout;

/// The survey reads a key that takes more memory alone, because the source runs many pipelined requests without a
/// break.
const LARGE_KEY_BYTES: i64 = 64 << 10;
/// It does not read such a key at all, because DUMP would stall the source for over 50 ms.
const HUGE_KEY_BYTES: i64 = 8 << 20;
/// For the estimate: how fast the copy moves a huge collection, and the part of the pause that depends on no key.
const HUGE_BYTES_PER_MS: u64 = 50_000;
const FIXED_TIME: Duration = Duration::from_millis(50);
/// What a key costs on the target besides its name and its value.
const KEY_BYTES: usize = 64;

#[derive(Default)]
pub(super) struct Survey {
    pub(super) keys: u64,
    pub(super) bytes: u64,
    /// An estimate.
    pub(super) pause: Duration,
    /// The names of the locks whose lease is in a value or a score.
    pub(super) deadline_names: BTreeSet<Name>,
    pub(super) native_locks: Examples,
    /// A key whose payload Redis 7.0 cannot read.
    pub(super) newer_key: Option<DumpedKey>,
    tally: Tally,
    memory_bytes: u64,
    databases: BTreeSet<u32>,
    huge_keys: BTreeSet<String>,
    has_fencing_counter: bool,
    /// One of the keys with a TTL.
    lease: Option<Vec<u8>>,
}

/// The keys that move, except the huge ones.
#[derive(Default)]
struct Listed {
    small: Vec<DbKey>,
    large: Vec<DbKey>,
}

/// What the values of some keys show.
#[derive(Default)]
struct Decoded {
    /// What they need on the target.
    memory_bytes: u64,
    with_deadline: Vec<Vec<u8>>,
    native_locks: Vec<Vec<u8>>,
    newer_key: Option<DumpedKey>,
    /// The first key that holdfast cannot store, for each reason.
    refused: BTreeMap<String, Vec<u8>>,
}

impl Survey {
    /// Fails if the copy has no chance to end within the pause.
    pub(super) async fn take(attempt: &mut Attempt<'_>, clock: UnixClock, remarks: &mut Remarks) -> Result<Self> {
        let Attempt { request, scope, source, watch, .. } = attempt;
        let (server, max_pause) = (source.server, request.max_pause());
        let mut survey = Self::default();

        let list_start = now();
        let listed = timeout(request.list_timeout(), survey.list_keys(scope, source, request)).await;
        let listed = listed.unwrap_or(Err(Error::TooMuchData(server, max_pause, survey.tally)))?;
        if survey.pause > request.survey_timeout() {
            return Err(Error::HugeKeys(max_pause, list(survey.huge_keys).unwrap_or_default()));
        }
        let mut tally = Tally::default();
        if watch.is_none() {
            // Then the pause scans for the keys that move, and again for locks among the others.
            survey.pause += (now() - list_start) * (1 + u32::from(request.selection.is_partial()));
            tally.visited = survey.tally.visited;
        }

        let read_start = now();
        let examine = async |_, keys| survey.examine(keys, clock, scope, remarks).await;
        let read = timeout(request.survey_timeout(), read_all(scope, source, listed, &mut tally, examine));
        read.await.unwrap_or(Err(Error::TooMuchData(server, max_pause, tally)))?;
        // Storing the keys takes about half as long again.
        survey.pause += FIXED_TIME + (now() - read_start) * 3 / 2;
        survey.tally = tally;

        if let Some(key) = &survey.lease {
            leases::rehearse(source, key).await?;
        }
        Ok(survey)
    }

    async fn list_keys(&mut self, scope: &Scope, source: &mut Wire, request: &Request) -> Result<Listed> {
        let server = source.server;
        let mut listed = Listed::default();
        let note = async |Found { db, name, replies, .. }| {
            self.databases.insert(db);
            self.has_fencing_counter |= is_token_counter(&name);
            match replies[0] {
                OwnedFrame::Integer(bytes @ HUGE_KEY_BYTES..) => {
                    let bytes = bytes.unsigned_abs();
                    self.huge_keys.insert(shown(&hash_secrets(&name)));
                    self.keys += 1;
                    self.bytes += bytes;
                    self.memory_bytes += bytes;
                    self.pause += Duration::from_millis(bytes / HUGE_BYTES_PER_MS);
                }
                OwnedFrame::Integer(LARGE_KEY_BYTES..) => listed.large.push((db, name)),
                // If the source refuses the command, each key counts as small.
                _ if listed.small.len() < request.keys_max() => listed.small.push((db, name)),
                _ => {
                    let tally = Tally { visited: 0, selected: listed.small.len() as u64 };
                    return Err(Error::TooMuchData(server, request.max_pause(), tally));
                }
            }
            Ok(())
        };

        let is_selected = |_, key: &[u8]| scope.contains(key);
        let scan =
            Scan { pattern: &scope.scan_pattern(), kind: None, is_selected, commands: &[&[b"MEMORY", b"USAGE", KEY]] };
        scan.run(&scope.proxy, source, &mut self.tally, note).await?;
        Ok(listed)
    }

    async fn examine(
        &mut self,
        keys: Vec<DumpedKey>,
        clock: UnixClock,
        scope: &Scope,
        remarks: &mut Remarks,
    ) -> Result<()> {
        self.keys += keys.len() as u64;
        self.bytes += keys.iter().map(|key| (key.name.len() + key.payload.len()) as u64).sum::<u64>();
        if let Some(key) = keys.iter().find(|key| key.ttl_ms != 0) {
            self.lease = Some(key.name.clone());
        }

        // On another thread, because this one relays the requests of the clients.
        let decoded = tokio::task::spawn_blocking(move || decode(keys, clock)).await;
        let decoded = decoded.expect("decoding does not panic");
        self.memory_bytes += decoded.memory_bytes;
        let is_lock = |key: &&Vec<u8>| scope.proxy.traffic.borrow().is_lock_like(key) || scope.has_lock_name(key);
        for key in decoded.with_deadline.iter().filter(is_lock) {
            remember(&mut self.deadline_names, name_of(key));
        }
        decoded.native_locks.iter().for_each(|key| self.native_locks.add(key));
        self.newer_key = self.newer_key.take().or(decoded.newer_key);
        for (why, key) in decoded.refused {
            remarks.refuse(Error::CannotStore { target: scope.proxy.route.target(), key: shown(&key), why });
        }
        Ok(())
    }

    /// Fails if the target lacks a database or the memory.
    pub(super) async fn check_room(&self, target: &mut Wire, request: &Request, remarks: &mut Remarks) -> Result<()> {
        let server = target.server;
        let info = text(&target.call(&[b"INFO", b"memory"]).await?);
        let limits = ["maxmemory", "total_system_memory"].map(|name| info_number(&info, name));
        let limit = limits.into_iter().find(|limit| *limit != 0).unwrap_or(u64::MAX);
        // A Redis that evicts is usually full, and makes room.
        let evicts = server == Server::Redis && request.allows_eviction;
        let free = limit.saturating_sub(if evicts { 0 } else { info_number(&info, "used_memory") });
        if self.memory_bytes > free {
            remarks.refuse(Error::NoMemory { target: server, needed: self.memory_bytes, free });
        } else if self.memory_bytes > free / 4 * 3 {
            remarks.warn(format_args!(
                "the keys need nearly all memory of {server}, and may not fit. Raise its `maxmemory`"
            ));
        }
        check_database(target, self.databases.last().copied().unwrap_or(0)).await
    }

    pub(super) fn remark(&self, request: &Request, remarks: &mut Remarks) {
        if self.pause > request.max_pause() {
            remarks.warn(format_args!("the switch may be cancelled: {}", self.tally.advice()));
        }
        if self.has_fencing_counter && request.direction.target() == Server::Holdfast {
            remarks.warn(
                "the fencing tokens of RFencedLock will jump to numbers that need 64 bits: at once with \
                 `lock-shared-tokens yes`, and otherwise after a restore or when a client uses LOCK. Make sure that \
                 your storage has a 64-bit column for them",
            );
        }
        if let Some(names) = list(self.huge_keys.clone()) {
            remarks.warn(format_args!(
                "these keys were not checked, because reading them stalls {}: {names}",
                request.direction.source()
            ));
        }
        if let Some(names) = list(self.deadline_names.iter().map(|name| shown(name)).collect()) {
            remarks.warn(format_args!(
                "these keys have a deadline in a value or a score, which the switch cannot extend. If they are locks, \
                 a lease can end in the pause: {names}"
            ));
        }
    }
}

/// Passes the small keys to `take` in batches, and then each large one alone.
async fn read_all(
    scope: &Scope,
    source: &mut Wire,
    listed: Listed,
    tally: &mut Tally,
    mut take: impl AsyncFnMut(u32, Vec<DumpedKey>) -> Result<()>,
) -> Result<()> {
    read_keys(scope, source, Some(listed.small), tally, &mut take).await?;

    for (db, name) in listed.large {
        source.select(db).await?;
        if let OwnedFrame::BulkString(payload) = source.require(&[b"DUMP", &name]).await? {
            tally.selected += 1;
            take(db, vec![DumpedKey::new(name, payload, 0)?]).await?;
        }
    }
    Ok(())
}

pub(super) async fn check_database(target: &mut Wire, db: u32) -> Result<()> {
    match target.select(db).await {
        Err(Error::Refused { .. }) => Err(Error::NoDatabase(target.server, db.to_string())),
        selected => selected,
    }?;
    target.select(0).await
}

fn decode(keys: Vec<DumpedKey>, clock: UnixClock) -> Decoded {
    let limits = EncodingLimits::default();
    let mut decoded = Decoded::default();
    for key in keys {
        let payload = Payload::open(&key.payload).ok_or_else(|| "its format is unknown".to_owned());
        let value = match payload.and_then(|payload| payload.value(true, &limits).map_err(|error| error.to_string())) {
            Ok(value) => value,
            Err(why) => {
                decoded.refused.entry(why).or_insert(key.name);
                continue;
            }
        };

        decoded.memory_bytes += (KEY_BYTES + key.name.len() + value.memory_usage()) as u64;
        decoded.with_deadline.extend(clock.is_in_value(&value).then(|| key.name.clone()));
        decoded.native_locks.extend((key.ttl_ms != 0 && is_native_lock(&value)).then(|| key.name.clone()));
        if value.has_field_deadlines() {
            decoded.newer_key = Some(key);
        }
    }
    decoded
}

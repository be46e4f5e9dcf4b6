//! [`Survey`]: reads the keys as the copy would, while the clients continue.

use super::servers::info_number;
use super::{Remarks, list};
use crate::base::secrets::hash_secrets;
use crate::data_types::rdb::Payload;
use crate::data_types::value::EncodingLimits;
use crate::lock::recognition::naming::{Name, name_of};
use crate::lock::{LockNames, NameRule};
use crate::tools::cli::entry::shown;
use crate::tools::cli::migrate::copy::{DumpedKey, read_keys};
use crate::tools::cli::migrate::deadlines::UnixClock;
use crate::tools::cli::migrate::error::{Error, Result};
use crate::tools::cli::migrate::leases::{self, DbKey};
use crate::tools::cli::migrate::proxy::Proxy;
use crate::tools::cli::migrate::record::Request;
use crate::tools::cli::migrate::scan::{Found, Scan};
use crate::tools::cli::migrate::tally::Tally;
use crate::tools::cli::migrate::traffic::remember;
use crate::tools::cli::migrate::wire::Wire;
use crate::tools::cli::status::text;
use crate::tools::cli::system::now;
use redis_protocol::resp2::types::OwnedFrame;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use tokio::time::timeout;

/// The survey reads a key that takes more memory alone, because Redis runs many pipelined requests without a break.
const LARGE_KEY_BYTES: i64 = 64 << 10;
/// It does not read such a key at all, because DUMP would stall Redis for over 50 ms.
const HUGE_KEY_BYTES: u64 = 8 << 20;
/// For the estimate: how fast the copy moves a huge collection, and the part of the pause that depends on no key.
const HUGE_BYTES_PER_MS: u64 = 50_000;
const FIXED_TIME: Duration = Duration::from_millis(50);
/// What a key costs on holdfast besides its name and its value.
const KEY_BYTES: usize = 64;
const LOCK_NAMES_MAX: usize = 1000;

#[derive(Default)]
pub(super) struct Survey {
    pub(super) keys: u64,
    pub(super) bytes: u64,
    /// An estimate.
    pub(super) pause: Duration,
    /// The names of the locks whose lease is in a value or a score.
    pub(super) deadline_names: BTreeSet<Name>,
    tally: Tally,
    memory_bytes: u64,
    databases: BTreeSet<u32>,
    huge_keys: BTreeSet<String>,
    /// One of the keys with a TTL.
    lease: Option<Vec<u8>>,
    /// One key for each name of a lock that exists and does not move.
    left_locks: BTreeMap<Name, Vec<u8>>,
}

impl Survey {
    /// Fails at the first key that holdfast cannot store, and if the copy has no chance to end within the pause.
    pub(super) async fn take(
        proxy: &Proxy,
        (redis, holdfast): (&mut Wire, &mut Wire),
        request: &Request,
        clock: UnixClock,
    ) -> Result<Self> {
        let lock_names = LockNames::new(&holdfast.setting("lock-names").await?.unwrap_or_default());
        let is_lock =
            |key: &[u8]| proxy.traffic.borrow().is_lock_like(key) || lock_names.may_be_lock(key, NameRule::Word);
        let max_pause = request.max_pause();
        let mut survey = Self::default();

        let listed = timeout(request.list_timeout(), survey.list_keys(proxy, redis, request, is_lock)).await;
        let large_keys = listed.unwrap_or(Err(Error::TooMuchData(max_pause, survey.tally)))?;
        if survey.pause > request.survey_timeout() {
            return Err(Error::HugeKeys(max_pause, list(survey.huge_keys).unwrap_or_default()));
        }

        let start = now();
        let mut tally = Tally::default();
        let examine = async |_, keys| survey.examine(keys, clock, is_lock).await;
        let read = timeout(request.survey_timeout(), read_all(proxy, redis, request, large_keys, &mut tally, examine));
        read.await.unwrap_or(Err(Error::TooMuchData(max_pause, tally)))?;
        // Storing the keys takes about half as long again.
        survey.pause += FIXED_TIME + (now() - start) * 3 / 2;
        survey.tally = tally;

        if let Some(key) = &survey.lease {
            leases::rehearse(redis, key).await?;
        }
        Ok(survey)
    }

    /// Finds the locks among the keys that stay behind. Returns the large keys that move, with their memory.
    async fn list_keys(
        &mut self,
        proxy: &Proxy,
        redis: &mut Wire,
        request: &Request,
        is_lock: impl Fn(&[u8]) -> bool,
    ) -> Result<BTreeMap<DbKey, u64>> {
        let is_selected = |_, key: &[u8]| {
            let moves = request.selection.contains(key);
            if !moves && self.left_locks.len() < LOCK_NAMES_MAX && is_lock(key) {
                self.left_locks.entry(name_of(key)).or_insert_with(|| key.to_vec());
            }
            moves
        };
        let mut large_keys = BTreeMap::new();
        let note = async |key: Found| {
            self.databases.insert(key.db);
            // If Redis refuses the command, each key counts as small.
            if let OwnedFrame::Integer(bytes @ LARGE_KEY_BYTES..) = key.replies[0] {
                large_keys.insert((key.db, key.name), bytes.unsigned_abs());
            }
            Ok(())
        };
        let scan = Scan { pattern: b"*", is_selected, commands: &[&[b"MEMORY", b"USAGE"]] };
        scan.run(proxy, redis, &mut self.tally, note).await?;

        for ((_, name), bytes) in large_keys.iter().filter(|(_, bytes)| **bytes >= HUGE_KEY_BYTES) {
            self.huge_keys.insert(shown(&hash_secrets(name)));
            self.keys += 1;
            self.bytes += bytes;
            self.memory_bytes += bytes;
            self.pause += Duration::from_millis(bytes / HUGE_BYTES_PER_MS);
        }
        Ok(large_keys)
    }

    async fn examine(&mut self, keys: Vec<DumpedKey>, clock: UnixClock, is_lock: impl Fn(&[u8]) -> bool) -> Result<()> {
        self.keys += keys.len() as u64;
        self.bytes += keys.iter().map(|key| (key.name.len() + key.payload.len()) as u64).sum::<u64>();
        if let Some(key) = keys.iter().find(|key| key.ttl_ms != 0) {
            self.lease = Some(key.name.clone());
        }

        // On another thread, because this one relays the requests of the clients.
        let decoded = tokio::task::spawn_blocking(move || decode(keys, clock)).await;
        let (memory_bytes, with_deadline) = decoded.expect("decoding does not panic")?;
        self.memory_bytes += memory_bytes;
        for key in with_deadline.iter().filter(|key| is_lock(key)) {
            remember(&mut self.deadline_names, name_of(key));
        }
        Ok(())
    }

    /// Fails if holdfast lacks a database or the memory.
    pub(super) async fn check_room(&self, holdfast: &mut Wire, remarks: &mut Remarks) -> Result<()> {
        if let Some(db) = self.databases.last() {
            check_database(holdfast, *db).await?;
        }

        let info = text(&holdfast.require(&[b"INFO", b"memory"]).await?);
        let limits = ["maxmemory", "total_system_memory"].map(|name| info_number(&info, name));
        let limit = limits.into_iter().find(|limit| *limit != 0).unwrap_or(u64::MAX);
        let free = limit.saturating_sub(info_number(&info, "used_memory"));
        if self.memory_bytes > free {
            return Err(Error::NoMemory { needed: self.memory_bytes, free });
        }
        if self.memory_bytes > free / 4 * 3 {
            remarks.warn("the keys need nearly all memory of holdfast, and may not fit. Raise its `maxmemory`");
        }
        Ok(())
    }

    pub(super) fn remark(&mut self, proxy: &Proxy, request: &Request, remarks: &mut Remarks) {
        if self.pause > request.max_pause() {
            remarks.warn(format_args!("the switch may be cancelled: {}", self.tally.advice()));
        }
        if let Some(names) = list(self.huge_keys.clone()) {
            remarks.warn(format_args!("these keys were not checked, because reading them stalls Redis: {names}"));
        }
        if let Some(names) = list(self.deadline_names.iter().map(|name| shown(name)).collect()) {
            remarks.warn(format_args!(
                "these keys have a deadline in a value or a score, which the switch cannot extend. If they are locks, \
                 a lease can end in the pause: {names}"
            ));
        }

        let mut left_data = BTreeSet::new();
        let traffic = proxy.traffic.borrow();
        for (name, used) in traffic.names.iter().filter(|(_, used)| !request.selection.contains(&used.example)) {
            if used.is_lock_like {
                self.left_locks.entry(name.clone()).or_insert_with(|| used.example.clone());
            } else if !self.left_locks.contains_key(name) {
                left_data.insert(shown(name));
            }
        }
        if !self.left_locks.is_empty() {
            // Other keys with the same name may move, so the name alone could mislead.
            let describe = |(name, key): (&Name, &Vec<u8>)| format!("{} ({})", shown(name), shown(&hash_secrets(key)));
            let names = Vec::from_iter(self.left_locks.iter().map(describe)).join(", ");
            remarks.warn(format_args!("these keys may be locks, and will not move: {names}"));
        }
        remarks.0.extend(list(left_data).map(|it| format!("clients also use these keys, which will not move: {it}")));
    }
}

/// Passes the small keys to `take` in batches, and then each large one that is not huge.
async fn read_all(
    proxy: &Proxy,
    redis: &mut Wire,
    request: &Request,
    large_keys: BTreeMap<DbKey, u64>,
    tally: &mut Tally,
    mut take: impl AsyncFnMut(u32, Vec<DumpedKey>) -> Result<()>,
) -> Result<()> {
    let is_small = |db, key: &[u8]| request.selection.contains(key) && !large_keys.contains_key(&(db, key.to_vec()));
    read_keys(proxy, redis, (request.selection.scan_pattern(), is_small), tally, &mut take).await?;

    for ((db, name), _) in large_keys.into_iter().filter(|(_, bytes)| *bytes < HUGE_KEY_BYTES) {
        redis.select(db).await?;
        if let OwnedFrame::BulkString(payload) = redis.require(&[b"DUMP", &name]).await? {
            tally.selected += 1;
            take(db, vec![DumpedKey::new(name, payload, 0)?]).await?;
        }
    }
    Ok(())
}

pub(super) async fn check_database(holdfast: &mut Wire, db: u32) -> Result<()> {
    match holdfast.select(db).await {
        Err(Error::Refused { .. }) => Err(Error::NoDatabase(db.to_string())),
        selected => selected,
    }?;
    holdfast.select(0).await
}

/// Returns the memory that the keys need on holdfast, and those that contain a deadline.
fn decode(keys: Vec<DumpedKey>, clock: UnixClock) -> Result<(u64, Vec<Vec<u8>>)> {
    let limits = EncodingLimits::default();
    let mut memory_bytes = 0;
    let mut with_deadline = Vec::new();
    for key in keys {
        let refuse = |why: &dyn ToString| Error::CannotStore { key: shown(&key.name), why: why.to_string() };
        let payload = Payload::open(&key.payload).ok_or_else(|| refuse(&"its format is unknown"))?;
        let value = payload.value(true, &limits).map_err(|error| refuse(&error))?;

        memory_bytes += (KEY_BYTES + key.name.len() + value.memory_usage()) as u64;
        if clock.is_in_value(&value) {
            with_deadline.push(key.name);
        }
    }
    Ok((memory_bytes, with_deadline))
}

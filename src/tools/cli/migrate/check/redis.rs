//! Whether the clients need something of holdfast that Redis lacks.

use super::keys::Survey;
use super::servers::info_number;
use super::{Remarks, list};
use crate::data_types::rdb;
use crate::execution::status::info_field;
use crate::lock::leases::watchdog::VISIBLE_TTL_MS;
use crate::tools::cli::entry::shown;
use crate::tools::cli::migrate::attempt::Attempt;
use crate::tools::cli::migrate::direction::Direction;
use crate::tools::cli::migrate::error::{Error, Result, Server};
use crate::tools::cli::migrate::examples::Examples;
use crate::tools::cli::migrate::proxy::Proxy;
use crate::tools::cli::migrate::record::Operation;
use crate::tools::cli::migrate::scan::{Found, KEY, Scan, ask_each};
use crate::tools::cli::migrate::scope::Scope;
use crate::tools::cli::migrate::tally::Tally;
use crate::tools::cli::migrate::wire::Wire;
use crate::tools::cli::status::text;
use redis_protocol::resp2::types::OwnedFrame;
use std::collections::BTreeSet;
use std::time::Duration;
use tokio::time::sleep;

/// In this time, each ordinary TTL falls.
const TICK: Duration = Duration::from_millis(3);

pub(super) async fn check(attempt: &mut Attempt<'_>, survey: Option<&Survey>, remarks: &mut Remarks) -> Result<()> {
    let info = text(&attempt.target.call(&[b"INFO", b"memory", b"persistence"]).await?);
    if let Some(why) = eviction(&info).filter(|_| !attempt.request.allows_eviction) {
        remarks.refuse(Error::Evicts(why));
    }
    if info_field(&info, "aof_enabled") == Some("0") {
        remarks.warn("Redis has no append-only file, so a crash loses held locks and sets fencing counters back");
    }

    if let Some(survey) = survey.filter(|survey| !survey.native_locks.is_empty()) {
        remarks.refuse(Error::NativeLocks(survey.native_locks.clone()));
    }
    remarks.take(check_payloads(&mut attempt.target, survey).await, attempt).await?;
    if remarks.take(check_watchdog(&attempt.scope, &mut attempt.source).await, attempt).await? == Some(true) {
        remarks.warn("Redis has no `lock-watchdog`, so work that outlasts its lease loses its lock there");
    }
    Ok(())
}

/// Why Redis may evict keys. `None` if it never does.
fn eviction(info: &str) -> Option<String> {
    match info_field(info, "maxmemory_policy") {
        Some("noeviction") => None,
        Some(_) if info_field(info, "maxmemory").is_some() && info_number(info, "maxmemory") == 0 => None,
        Some(policy) => Some(format!("Redis has the `maxmemory-policy` {policy}")),
        None => Some("Redis does not show its `maxmemory-policy`".to_owned()),
    }
}

async fn check_payloads(redis: &mut Wire, survey: Option<&Survey>) -> Result<()> {
    let empty_string = rdb::seal(vec![0, 0]);
    match (Operation::Rehearse { payload: &empty_string }).run(redis, Direction::ToRedis).await {
        Err(Error::CannotStore { why, .. }) => Err(Error::CannotRestore(why)),
        rehearsed => rehearsed,
    }?;

    let Some(key) = survey.and_then(|survey| survey.newer_key.as_ref()) else { return Ok(()) };
    match (Operation::Rehearse { payload: &key.payload }).run(redis, Direction::ToRedis).await {
        Err(Error::CannotStore { target, .. }) => Err(Error::CannotStore {
            target,
            key: shown(&key.name),
            why: "a TTL on hash fields needs Redis 7.4".into(),
        }),
        rehearsed => rehearsed.map(drop),
    }
}

/// Fails if only the watchdog keeps a lock that moves. Returns whether holdfast has rules for it.
///
/// LOCKS LIST may hide such a lock, but its TTL gives it away: it stays the same.
pub(crate) async fn check_watchdog(scope: &Scope, holdfast: &mut Wire) -> Result<bool> {
    let rules = holdfast.setting("lock-watchdog").await?;
    if rules.as_ref().is_some_and(Vec::is_empty) {
        return Ok(false);
    }

    let constant = |key: Found| (key.replies[0] == OwnedFrame::Integer(VISIBLE_TTL_MS)).then_some((key.db, key.name));
    let mut keys = Vec::new();
    let is_selected = |_, key: &[u8]| scope.contains(key);
    let scan = Scan { pattern: &scope.scan_pattern(), kind: None, is_selected, commands: &[&[b"PTTL", KEY]] };
    scan.run(&scope.proxy, holdfast, &mut Tally::default(), async |key| {
        keys.extend(constant(key));
        Ok(())
    })
    .await?;
    for _ in 0..2 {
        sleep(TICK).await;
        ask_each(holdfast, std::mem::take(&mut keys), &[&[b"PTTL", KEY]], |key| keys.extend(constant(key))).await?;
    }

    let mut kept = Examples::default();
    keys.iter().for_each(|(_, key)| kept.add(key));
    if keys.is_empty() { Ok(rules.is_some()) } else { Err(Error::KeptByWatchdog(kept)) }
}

/// The commands and options of the clients that Redis lacks, in upper case.
pub(super) async fn missing_commands(proxy: &Proxy, redis: &mut Wire) -> Result<BTreeSet<String>> {
    let (commands, options) = {
        let traffic = proxy.traffic.borrow();
        let sent = traffic.samples.iter().map(|sample| sample.row.full_name);
        (BTreeSet::from_iter(sent.chain(traffic.script_commands.iter().copied())), traffic.newer_options.clone())
    };

    let mut missing = BTreeSet::new();
    for command in commands {
        if redis.require(&[b"COMMAND", b"INFO", command.as_bytes()]).await? == OwnedFrame::Array(vec![OwnedFrame::Null])
        {
            missing.insert(command.to_uppercase().replace('|', " "));
        }
    }
    for (command, option) in options {
        if !mentions(&redis.require(&[b"COMMAND", b"DOCS", command.as_bytes()]).await?, option) {
            missing.insert(format!("{} {option}", command.to_uppercase()));
        }
    }
    Ok(missing)
}

/// Fails if a client needs a command that Redis lacks.
pub(crate) async fn check_commands_on_redis(proxy: &Proxy, redis: &mut Wire) -> Result<()> {
    let mut missing = missing_commands(proxy, redis).await?;
    missing.retain(|command| !super::permissions::is_optional(command));
    list(missing).map_or(Ok(()), |names| Err(Error::MissingCommands(Server::Redis, names)))
}

fn mentions(reply: &OwnedFrame, word: &str) -> bool {
    match reply {
        OwnedFrame::Array(parts) => parts.iter().any(|part| mentions(part, word)),
        OwnedFrame::BulkString(text) => text.eq_ignore_ascii_case(word.as_bytes()),
        _ => false,
    }
}

//! Whether holdfast can take the place of this Redis at all.

use crate::execution::status::info_field;
use crate::tools::cli::client::is_temporary;
use crate::tools::cli::entry::{Entry, shown};
use crate::tools::cli::frames::{self, error_of};
use crate::tools::cli::migrate::deadlines::UnixClock;
use crate::tools::cli::migrate::error::{Error, Result, Server};
use crate::tools::cli::migrate::proxy::Proxy;
use crate::tools::cli::migrate::wire::{Wire, strings};
use crate::tools::cli::status::text;
use redis_protocol::resp2::types::OwnedFrame;

/// Some libraries store the end of a lease as a value and compare it with TIME, so a later clock would shorten it.
const CLOCK_LEAD_MS_MAX: i64 = 100;

/// Returns the clock of Redis.
pub(super) async fn compare(proxy: &Proxy, redis: &mut Wire, holdfast: &mut Wire) -> Result<UnixClock> {
    check_target(holdfast).await?;
    check_source(redis).await?;
    let clock = check_clocks(redis, holdfast).await?;
    check_logins(proxy).await?;
    Ok(clock)
}

async fn check_target(holdfast: &mut Wire) -> Result<()> {
    let info = text(&holdfast.require(&[b"INFO"]).await?);
    if info_field(&info, "holdfast_version").is_none() {
        return Err(Error::NotHoldfast);
    }
    if info_field(&info, "aof_enabled") != Some("1") {
        return Err(Error::NoJournal);
    }
    Ok(())
}

pub(crate) async fn is_replica(redis: &mut Wire) -> Result<bool> {
    // Unlike INFO, this needs no permission. Redis 5 lacks it.
    if let Some(hello) = Entry::of(&redis.call(&[b"HELLO", b"2"]).await?) {
        return Ok(hello.bytes("role") == Some(b"replica"));
    }
    Ok(info_field(&text(&redis.call(&[b"INFO", b"replication"]).await?), "role") == Some("slave"))
}

async fn check_source(redis: &mut Wire) -> Result<()> {
    if is_replica(redis).await? {
        return Err(Error::Replica);
    }

    let hello = redis.call(&[b"HELLO", b"2"]).await?;
    let is_cluster = Entry::of(&hello).is_some_and(|hello| hello.bytes("mode") == Some(b"cluster"));
    let cluster = text(&redis.call(&[b"CLUSTER", b"INFO"]).await?);
    match info_field(&cluster, "cluster_size").and_then(|size| size.parse::<u32>().ok()) {
        Some(shards @ 2..) => Err(Error::Shards(shards)),
        None if is_cluster => Err(Error::UnknownShards),
        _ => Ok(()),
    }
}

async fn check_clocks(redis: &mut Wire, holdfast: &mut Wire) -> Result<UnixClock> {
    let millis = |reply| {
        let numbers = strings(&reply).into_iter().map(|word| str::from_utf8(word).ok()?.parse::<i64>().ok());
        let [seconds, micros] = numbers.collect::<Option<Vec<_>>>()?.try_into().ok()?;
        Some(seconds * 1000 + micros / 1000)
    };
    // In this order, a slow reply cannot make holdfast look ahead.
    let of_holdfast = millis(holdfast.require(&[b"TIME"]).await?).ok_or(Error::NotHoldfast)?;
    let of_redis = millis(redis.call(&[b"TIME"]).await?).unwrap_or(of_holdfast);
    if of_holdfast - of_redis > CLOCK_LEAD_MS_MAX {
        return Err(Error::ClockAhead(of_holdfast - of_redis));
    }
    Ok(UnixClock::showing(of_redis))
}

/// `anonymous` is a new connection.
async fn needs_login(mut anonymous: Wire) -> Result<bool> {
    match anonymous.call(&[b"PING"]).await? {
        OwnedFrame::Error(error) if error.starts_with("NOAUTH") => Ok(true),
        OwnedFrame::Error(error) if is_temporary(&error) => Err(Error::Unavailable(Server::Either, error)),
        _ => Ok(false),
    }
}

async fn check_logins(proxy: &Proxy) -> Result<()> {
    let redis_needs_login = needs_login(proxy.route.connect_to_redis().await?).await?;
    let holdfast_needs_login = needs_login(proxy.route.connect_to_holdfast()?).await?;
    if redis_needs_login && !holdfast_needs_login {
        return Err(Error::HoldfastIsOpen);
    }

    let logins = proxy.traffic.borrow().logins.clone();
    for (user, request) in logins {
        if user.is_empty() {
            if holdfast_needs_login && !redis_needs_login {
                return Err(Error::ClientsLackLogin);
            }
            continue;
        }
        let mut holdfast = proxy.route.connect_to_holdfast()?;
        holdfast.send(&request).await?;
        if let Some(reply) = holdfast.read_with(|reply| error_of(reply).map(shown)).await? {
            return Err(Error::ClientLogin { user: shown(&user), reply: reply.trim_end_matches('.').to_owned() });
        }
    }
    Ok(())
}

/// The ids of holdfast.
pub(crate) async fn target_ids(holdfast: &mut Wire) -> Result<Vec<String>> {
    holdfast.send(&frames::request(&[b"HELLO", b"2", b"WITHIDS"])).await?;
    let hello = holdfast.read_success("HELLO 2 WITHIDS, so it is too old, or it is not holdfast").await?;
    let ids = Entry::of(&hello).and_then(|hello| hello.text("ids")).unwrap_or_default();
    Ok(ids.split_whitespace().map(str::to_owned).collect())
}

/// A number in the reply to INFO, or 0.
pub(super) fn info_number(info: &str, name: &str) -> u64 {
    info_field(info, name).and_then(|number| number.parse().ok()).unwrap_or(0)
}

//! Whether the target can take the place of the source at all.

use super::Remarks;
use crate::execution::status::info_field;
use crate::tools::cli::client::is_temporary;
use crate::tools::cli::entry::{Entry, shown};
use crate::tools::cli::frames::{self, error_of};
use crate::tools::cli::migrate::attempt::Attempt;
use crate::tools::cli::migrate::deadlines::UnixClock;
use crate::tools::cli::migrate::direction::Direction;
use crate::tools::cli::migrate::error::{Error, Result, Server};
use crate::tools::cli::migrate::proxy::Proxy;
use crate::tools::cli::migrate::wire::{Wire, strings};
use crate::tools::cli::status::text;
use redis_protocol::resp2::types::OwnedFrame;

/// Some libraries store the end of a lease as a value and compare it with TIME, so a later clock would shorten it.
const CLOCK_LEAD_MS_MAX: i64 = 100;

/// Returns the clock of the source.
pub(super) async fn compare(attempt: &mut Attempt<'_>, remarks: &mut Remarks) -> Result<UnixClock> {
    let Attempt { proxy, request, source, target, .. } = attempt;
    let (redis, holdfast) = match request.direction {
        Direction::ToHoldfast => (&mut *source, &mut *target),
        Direction::ToRedis => (&mut *target, &mut *source),
    };
    let info = text(&holdfast.require(&[b"INFO"]).await?);
    info_field(&info, "holdfast_version").ok_or(Error::NotHoldfast)?;
    if request.direction == Direction::ToHoldfast && info_field(&info, "aof_enabled") != Some("1") {
        remarks.refuse(Error::NoJournal);
    }
    check_redis(redis, request.direction, remarks).await?;
    check_logins(proxy, remarks).await?;
    check_clocks(source, target, remarks).await
}

pub(crate) async fn is_replica(redis: &mut Wire) -> Result<bool> {
    // Unlike INFO, this needs no permission. Redis 5 lacks it.
    if let Some(hello) = Entry::of(&redis.call(&[b"HELLO", b"2"]).await?) {
        return Ok(hello.bytes("role") == Some(b"replica"));
    }
    Ok(info_field(&text(&redis.call(&[b"INFO", b"replication"]).await?), "role") == Some("slave"))
}

async fn check_redis(redis: &mut Wire, direction: Direction, remarks: &mut Remarks) -> Result<()> {
    if is_replica(redis).await? {
        remarks.refuse(Error::Replica);
    }

    let hello = redis.call(&[b"HELLO", b"2"]).await?;
    let is_cluster = Entry::of(&hello).is_some_and(|hello| hello.bytes("mode") == Some(b"cluster"));
    let cluster = text(&redis.call(&[b"CLUSTER", b"INFO"]).await?);
    match info_field(&cluster, "cluster_size").and_then(|size| size.parse::<u32>().ok()) {
        _ if is_cluster && direction == Direction::ToRedis => remarks.refuse(Error::ClusterAsTarget),
        Some(shards @ 2..) => remarks.refuse(Error::Shards(shards)),
        None if is_cluster => remarks.refuse(Error::UnknownShards),
        _ => {}
    }
    Ok(())
}

async fn check_clocks(source: &mut Wire, target: &mut Wire, remarks: &mut Remarks) -> Result<UnixClock> {
    let millis = |reply| {
        let numbers = strings(&reply).into_iter().map(|word| str::from_utf8(word).ok()?.parse::<i64>().ok());
        let [seconds, micros] = numbers.collect::<Option<Vec<_>>>()?.try_into().ok()?;
        Some(seconds * 1000 + micros / 1000)
    };
    // In this order, a slow reply cannot make the target look ahead. Redis may refuse the command.
    let of_target = millis(target.call(&[b"TIME"]).await?);
    let of_source = millis(source.call(&[b"TIME"]).await?).or(of_target).ok_or(Error::NotHoldfast)?;
    if let Some(lead_ms) = of_target.map(|it| it - of_source).filter(|lead_ms| *lead_ms > CLOCK_LEAD_MS_MAX) {
        remarks.refuse(Error::ClockAhead(target.server, lead_ms));
    }
    Ok(UnixClock::showing(of_source))
}

/// `anonymous` is a new connection.
async fn needs_login(mut anonymous: Wire) -> Result<bool> {
    match anonymous.call(&[b"PING"]).await? {
        OwnedFrame::Error(error) if error.starts_with("NOAUTH") => Ok(true),
        OwnedFrame::Error(error) if is_temporary(&error) => Err(Error::Unavailable(Server::Either, error)),
        _ => Ok(false),
    }
}

async fn check_logins(proxy: &Proxy, remarks: &mut Remarks) -> Result<()> {
    let (route, target) = (&proxy.route, proxy.route.target());
    let source_needs_login = needs_login(route.connect(route.source()).await?).await?;
    let target_needs_login = needs_login(route.connect(target).await?).await?;
    if source_needs_login && !target_needs_login {
        remarks.refuse(Error::TargetIsOpen(target));
    }

    let logins = proxy.traffic.borrow().logins.clone();
    for (user, request) in logins {
        if user.is_empty() {
            if target_needs_login && !source_needs_login {
                remarks.refuse(Error::ClientsLackLogin(target));
            }
            continue;
        }
        let mut wire = route.connect(target).await?;
        wire.send(&request).await?;
        if let Some(reply) = wire.read_with(|reply| error_of(reply).map(shown)).await? {
            let reply = reply.trim_end_matches('.').to_owned();
            remarks.refuse(Error::ClientLogin { target, user: shown(&user), reply });
        }
    }
    Ok(())
}

pub(crate) async fn holdfast_ids(holdfast: &mut Wire) -> Result<Vec<String>> {
    holdfast.send(&frames::request(&[b"HELLO", b"2", b"WITHIDS"])).await?;
    let hello = holdfast.read_success("HELLO 2 WITHIDS, so it is too old, or it is not holdfast").await?;
    let ids = Entry::of(&hello).and_then(|hello| hello.text("ids")).unwrap_or_default();
    Ok(ids.split_whitespace().map(str::to_owned).collect())
}

/// A number in the reply to INFO, or 0.
pub(super) fn info_number(info: &str, name: &str) -> u64 {
    info_field(info, name).and_then(|number| number.parse().ok()).unwrap_or(0)
}

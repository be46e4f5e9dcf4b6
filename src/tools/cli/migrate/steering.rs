//! Decides which server the clients use: reads the markers at the start, follows the record until the switch, and
//! keeps both markers in place after it. Until then it also stores the names that the clients use.

use super::direction::Direction;
use super::error::{Error, Result, Server};
use super::gate::Phase;
use super::names::UsedNames;
use super::proxy::{POLL_PAUSE, Proxy};
use super::record::{Marker, NAMES_KEY, Operation, RECORD_KEY, Record, Request, encode};
use super::scope::Scope;
use super::wire::{Wire, strings, within};
use super::{attempt, check, failover, writes};
use crate::base::limits::CLI_SERVER_TIMEOUT;
use std::rc::Rc;
use std::time::Duration;
use tokio::select;
use tokio::time::sleep;

/// The time between two looks at the markers after the switch.
const MARKER_PAUSE: Duration = Duration::from_secs(1);

/// Logs a problem that lasts only once.
#[derive(Default)]
struct Problem(Option<String>);

impl Problem {
    async fn log_and_wait(&mut self, consequence: &str, why: Error) {
        let why = why.to_string();
        if self.0.as_ref() != Some(&why) {
            tracing::warn!("{consequence}: {why}");
        }
        self.0 = Some(why);
        sleep(POLL_PAUSE).await;
    }
}

/// Calls `when_ready` once the clients are served. Returns only if the proxy must end, with the reason.
pub(super) async fn run(proxy: &Rc<Proxy>, when_ready: impl FnOnce()) -> Error {
    let mut problem = Problem::default();
    let found = loop {
        match find_marker(proxy).await {
            Ok(found) => break found,
            Err(conflict @ (Error::OtherRedis(..) | Error::OtherHoldfast(_) | Error::OtherReturn)) => return conflict,
            Err(why) => {
                problem.log_and_wait("Clients wait, because the proxy cannot tell where they belong", why).await
            }
        }
    };

    let (source, target) = (proxy.route.source(), proxy.route.target());
    proxy.gate.enter(if found.is_some() { Phase::Target } else { Phase::Source });
    let server =
        if found.is_some() { format!("{target}, because the switch has happened") } else { source.to_string() };
    tracing::info!("Ready to accept connections. Requests go to {server}");
    when_ready();

    let mut follow_redis = std::pin::pin!(failover::follow_primary(proxy));
    let marker = match found {
        Some(marker) => marker,
        None => select! {
            marker = follow_record(proxy) => marker,
            never = &mut follow_redis => match never {},
        },
    };
    proxy.gate.enter(Phase::Target);
    tokio::task::spawn_local(writes::warn_of_writers(Scope::new(proxy, marker.selection.clone(), b"")));
    select! {
        () = keep_marker(proxy, &marker) => Error::Reversed(source),
        never = async { mark_redis(proxy, &marker).await; std::future::pending().await } => never,
        never = follow_redis, if target == Server::Redis => match never {},
    }
}

/// Registers the proxy, and reads both markers. That of holdfast is never older than that of Redis.
async fn find_marker(proxy: &Proxy) -> Result<Option<Marker>> {
    let (route, direction) = (&proxy.route, proxy.route.direction);
    let (ids, record) = match join(proxy).await {
        Ok(joined) => joined,
        // holdfast is not needed after a move back, and may be gone.
        Err(why) if direction == Direction::ToRedis => {
            let marker = marker_on_redis(proxy).await.ok().flatten();
            return marker.filter(|marker| marker.holdfast == route.describe(Server::Holdfast)).map(Some).ok_or(why);
        }
        Err(why) => return Err(why),
    };
    match record.marker(direction)? {
        Some(marker) if marker.redis == route.redis.to_string() => return Ok(Some(marker)),
        Some(marker) => return Err(Error::OtherRedis(direction, marker.redis)),
        None if record.has_marker(direction.opposite()) => return Ok(None),
        None => {}
    }

    match marker_on_redis(proxy).await? {
        Some(marker) if marker.holdfast_ids.iter().any(|id| ids.contains(id)) => Ok(Some(marker)),
        Some(_) if direction == Direction::ToRedis => Err(Error::OtherReturn),
        Some(_) => Err(Error::OtherHoldfast(route.redis.to_string())),
        None => Ok(None),
    }
}

/// Reads the names that an earlier process has stored, and registers this one. Returns the ids of holdfast, and its
/// record.
async fn join(proxy: &Proxy) -> Result<(Vec<String>, Record)> {
    let mut holdfast = proxy.route.log_in(Server::Holdfast).await?;
    let ids = within(CLI_SERVER_TIMEOUT, Server::Holdfast, check::holdfast_ids(&mut holdfast)).await?;
    let stored = within(CLI_SERVER_TIMEOUT, Server::Holdfast, holdfast.require(&[b"HGETALL", NAMES_KEY])).await?;
    proxy.traffic.borrow_mut().restore(UsedNames::restore(strings(&stored).as_chunks().0));

    let join = Operation::Join { id: &proxy.id, name: &proxy.name, replaces: true };
    Ok((ids, proxy.route.run(join, &mut holdfast).await?))
}

async fn marker_on_redis(proxy: &Proxy) -> Result<Option<Marker>> {
    let direction = proxy.route.direction;
    let mut redis = proxy.route.log_in(Server::Redis).await?;
    let record = within(CLI_SERVER_TIMEOUT, Server::Redis, Record::read_on_redis(&mut redis, direction)).await?;
    // A move to holdfast begins by removing the marker of a move back. So if there are both, that one is newer.
    let is_outdated = direction == Direction::ToHoldfast && record.has_marker(Direction::ToRedis);
    if is_outdated { Ok(None) } else { record.marker(direction) }
}

/// Runs the attempts that the command requests. Returns after the switch. An outage of holdfast only delays this.
async fn follow_record(proxy: &Rc<Proxy>) -> Marker {
    let mut problem = Problem::default();
    let mut last_attempt = None;
    let mut idle = None;
    loop {
        match take_step(proxy, &mut idle, &mut last_attempt).await {
            Ok(Some(marker)) => return marker,
            Ok(None) => problem = Problem::default(),
            Err(why) => problem.log_and_wait("A switch is not possible now", why).await,
        }
    }
}

/// Reads the record, and does what it asks. `idle` keeps the connection unless it fails.
async fn take_step(
    proxy: &Rc<Proxy>,
    idle: &mut Option<Wire>,
    last_attempt: &mut Option<String>,
) -> Result<Option<Marker>> {
    let (route, direction) = (&proxy.route, proxy.route.direction);
    let mut holdfast = match idle.take() {
        Some(wire) => wire,
        None => route.log_in(Server::Holdfast).await?,
    };
    let record = within(CLI_SERVER_TIMEOUT, Server::Holdfast, Record::read(&mut holdfast, direction)).await?;
    if record.is_committed() {
        return record.marker(direction);
    }

    if !record.has_proxy(&proxy.id) {
        // FLUSHALL removes both the registration and the names.
        proxy.traffic.borrow_mut().names.mark_all_unstored();
        route.run(Operation::Join { id: &proxy.id, name: &proxy.name, replaces: false }, &mut holdfast).await?;
    } else if let Some(attempt) = record.abandoned_copy() {
        if direction == Direction::ToRedis {
            let mut redis = route.log_in(Server::Redis).await?;
            while route.run(Operation::Discard { attempt }, &mut redis).await?.copying() == Some(attempt) {}
        }
        route.run(Operation::Clean, &mut holdfast).await?;
    } else if let Some(attempt) = record.attempt() {
        let is_new = |request: &Request| request.direction == direction && last_attempt.as_deref() != Some(attempt);
        if let Some(request) = record.request()?.filter(is_new) {
            *last_attempt = Some(attempt.to_owned());
            return Ok(attempt::run(proxy, attempt, &request).await);
        }
        route.run(Operation::Finish { attempt }, &mut holdfast).await?;
    } else {
        store_names(proxy, &mut holdfast).await?;
        sleep(POLL_PAUSE).await;
    }
    *idle = Some(holdfast);
    Ok(None)
}

/// Stores the names that are new, until the switch. It must not run during an attempt, whose copy any other write
/// cancels.
pub(super) async fn store_names(proxy: &Proxy, holdfast: &mut Wire) -> Result<()> {
    let names = proxy.traffic.borrow().names.changes();
    if !names.is_empty() && !proxy.gate.is_committed() {
        proxy.route.run(Operation::Remember { names: &names }, holdfast).await?;
        proxy.traffic.borrow_mut().names.mark_stored(names.len());
    }
    Ok(())
}

/// Leaves a copy of the marker on Redis, as soon as that answers.
async fn mark_redis(proxy: &Proxy, marker: &Marker) {
    let mark = async || {
        let (direction, mut redis) = (proxy.route.direction, proxy.route.log_in(Server::Redis).await?);
        if direction == Direction::ToRedis {
            return Operation::Settle { marker }.run(&mut redis, direction).await.map(drop);
        }
        // The source need not allow scripts.
        redis.require(&[b"HSET", RECORD_KEY, direction.marker_field().as_bytes(), &encode(marker)]).await.map(drop)
    };
    let mut has_warned = false;
    while let Err(why) = within(CLI_SERVER_TIMEOUT, Server::Redis, mark()).await {
        if !std::mem::replace(&mut has_warned, true) {
            tracing::warn!("Cannot note the switch on Redis, which does not matter if no client needs Redis: {why}");
        }
        sleep(MARKER_PAUSE).await;
    }
}

/// Writes the marker on holdfast again after FLUSHALL. Returns if another proxy has moved the clients back.
async fn keep_marker(proxy: &Proxy, marker: &Marker) {
    let direction = proxy.route.direction;
    loop {
        // The agent logs a failure of holdfast.
        if let Ok(mut holdfast) = proxy.route.log_in(Server::Holdfast).await {
            while let Ok(record) = Record::read(&mut holdfast, direction).await {
                if record.has_marker(direction.opposite()) {
                    return;
                }
                let mark = Operation::Mark { marker };
                if !record.is_committed() && mark.run(&mut holdfast, direction).await.is_err() {
                    break;
                }
                sleep(MARKER_PAUSE).await;
            }
        }
        sleep(MARKER_PAUSE).await;
    }
}

//! Decides which server the clients use: reads the markers at the start, follows the record until the switch, and
//! keeps both markers in place after it.

use super::error::{Error, Result, Server};
use super::gate::Phase;
use super::proxy::{POLL_PAUSE, Proxy};
use super::record::{Marker, Operation, RECORD_KEY, Record, encode};
use super::wire::{Wire, within};
use super::{attempt, check, failover, watch};
use crate::base::limits::CLI_SERVER_TIMEOUT;
use std::convert::Infallible;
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
            Err(conflict @ (Error::OtherSource(_) | Error::OtherTarget(_))) => return conflict,
            Err(why) => {
                problem.log_and_wait("Clients wait, because the proxy cannot tell where they belong", why).await
            }
        }
    };

    proxy.gate.enter(if found.is_some() { Phase::Holdfast } else { Phase::Redis });
    let server = if found.is_some() { "holdfast, because the switch has happened" } else { "Redis" };
    tracing::info!("Ready to accept connections. Requests go to {server}");
    when_ready();

    let marker = match found {
        Some(marker) => marker,
        None => select! {
            marker = follow_record(proxy) => marker,
            never = failover::follow_primary(proxy) => match never {},
        },
    };
    proxy.gate.enter(Phase::Holdfast);
    tokio::task::spawn_local(watch::warn_of_writers(Rc::clone(proxy), marker.selection.clone()));
    match tokio::join!(mark_redis(proxy, &marker), keep_marker(proxy, &marker)).1 {}
}

/// Registers the proxy, and reads both markers.
async fn find_marker(proxy: &Proxy) -> Result<Option<Marker>> {
    let source = proxy.route.source.to_string();
    let mut holdfast = proxy.route.log_in_to_holdfast().await?;
    let ids = within(CLI_SERVER_TIMEOUT, Server::Holdfast, check::target_ids(&mut holdfast)).await?;
    let join = Operation::Join { id: &proxy.id, name: &proxy.name, replaces: true };
    match within(CLI_SERVER_TIMEOUT, Server::Holdfast, join.run(&mut holdfast)).await?.marker()? {
        Some(marker) if marker.source == source => return Ok(Some(marker)),
        Some(marker) => return Err(Error::OtherSource(marker.source)),
        None => {}
    }

    let mut redis = proxy.route.log_in_to_redis().await?;
    let record = match within(CLI_SERVER_TIMEOUT, Server::Redis, Record::read(&mut redis)).await {
        // Then the proxy could not write a marker there either.
        Err(Error::Refused { reply, .. }) if reply.starts_with("NOPERM") || reply.starts_with("MOVED") => {
            return Ok(None);
        }
        record => record?,
    };
    match record.marker()? {
        Some(marker) if !marker.target_ids.iter().any(|id| ids.contains(id)) => Err(Error::OtherTarget(source)),
        marker => Ok(marker),
    }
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
    let mut holdfast = match idle.take() {
        Some(wire) => wire,
        None => proxy.route.log_in_to_holdfast().await?,
    };
    let record = within(CLI_SERVER_TIMEOUT, Server::Holdfast, Record::read(&mut holdfast)).await?;
    if record.is_committed() {
        return record.marker();
    }

    let operation = match (record.attempt(), record.request()?) {
        _ if !record.has_proxy(&proxy.id) => {
            Some(Operation::Join { id: &proxy.id, name: &proxy.name, replaces: false })
        }
        _ if record.has_abandoned_copy() => Some(Operation::Clean),
        (Some(attempt), _) if last_attempt.as_deref() == Some(attempt) => Some(Operation::Finish { attempt }),
        (Some(attempt), Some(request)) => {
            *last_attempt = Some(attempt.to_owned());
            return Ok(attempt::run(proxy, attempt, &request).await);
        }
        _ => {
            sleep(POLL_PAUSE).await;
            None
        }
    };
    if let Some(operation) = operation {
        within(CLI_SERVER_TIMEOUT, Server::Holdfast, operation.run(&mut holdfast)).await?;
    }
    *idle = Some(holdfast);
    Ok(None)
}

/// Leaves a copy of the marker on Redis, as soon as that answers.
async fn mark_redis(proxy: &Proxy, marker: &Marker) {
    let mark = async || {
        let mut redis = proxy.route.log_in_to_redis().await?;
        redis.require(&[b"HSET", RECORD_KEY, b"committed", &encode(marker)]).await
    };
    let mut has_warned = false;
    while let Err(why) = within(CLI_SERVER_TIMEOUT, Server::Redis, mark()).await {
        if !std::mem::replace(&mut has_warned, true) {
            tracing::warn!("Cannot note the switch on Redis, which does not matter if Redis is gone: {why}");
        }
        sleep(MARKER_PAUSE).await;
    }
}

/// Writes the marker on holdfast again after FLUSHALL.
async fn keep_marker(proxy: &Proxy, marker: &Marker) -> Infallible {
    loop {
        // The agent logs a failure of holdfast.
        if let Ok(mut holdfast) = proxy.route.log_in_to_holdfast().await {
            while let Ok(record) = Record::read(&mut holdfast).await
                && (record.is_committed() || Operation::Mark { marker }.run(&mut holdfast).await.is_ok())
            {
                sleep(MARKER_PAUSE).await;
            }
        }
        sleep(MARKER_PAUSE).await;
    }
}

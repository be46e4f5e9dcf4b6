//! [`SourceClock`]: the difference between the clock of the source and server time.
//!
//! The source sends deadlines as Unix times of its own clock, which may differ from any clock here. A replication
//! stream carries no time, so a second connection asks for it.

use super::connection::{Connection, Route};
use crate::base::time::Clock;
use std::io;
use std::sync::atomic::{AtomicI64, Ordering};
use std::sync::{Arc, Weak};
use std::thread::{Builder, sleep};
use std::time::Duration;

/// The time between two measurements. Clocks drift, and an operator can step one.
const INTERVAL: Duration = Duration::from_secs(1);

/// The newest measurement. Dropping it ends the thread that measures.
pub(super) struct SourceClock(Arc<AtomicI64>);

impl SourceClock {
    /// Measures once on `connection`, and from then on with a connection of its own.
    pub(super) fn start(connection: &mut Connection, route: Route, clock: Arc<Clock>) -> io::Result<Self> {
        let offset_ms = Arc::new(AtomicI64::new(measure(connection, &clock)?));
        let shared = Arc::downgrade(&offset_ms);
        Builder::new().name("source-clock".to_owned()).spawn(move || {
            while let Err(error) = keep_measuring(&route, &clock, &shared) {
                tracing::debug!("Cannot read the clock of the source: {error}");
            }
        })?;
        Ok(Self(offset_ms))
    }

    /// The Unix time of the source minus server time. Rather too small, so that no converted deadline is too early.
    pub(super) fn offset_ms(&self) -> i64 {
        self.0.load(Ordering::Relaxed)
    }
}

/// Measures until the result is not needed any more, or the connection fails.
fn keep_measuring(route: &Route, clock: &Clock, offset_ms: &Weak<AtomicI64>) -> io::Result<()> {
    let mut connection = None;
    loop {
        sleep(INTERVAL);
        let Some(offset_ms) = offset_ms.upgrade() else { return Ok(()) };
        let connection = match &mut connection {
            Some(connection) => connection,
            None => connection.insert(Connection::open(route)?),
        };
        offset_ms.store(measure(connection, clock)?, Ordering::Relaxed);
    }
}

fn measure(connection: &mut Connection, clock: &Clock) -> io::Result<i64> {
    let invalid = || io::Error::other("the reply to TIME is invalid");
    if connection.ask(&[b"TIME"])? != "*2" {
        return Err(invalid());
    }
    let mut number = || {
        let _length = connection.line()?;
        connection.line()?.parse::<u32>().map(i64::from).map_err(|_| invalid())
    };
    let source_us = number()? * 1_000_000 + number()?;
    // Server time is read last, so the time that the reply took makes the offset smaller.
    Ok((source_us - clock.now_us()).div_euclid(1000))
}

//! The stop of the agent. The leader [drains](crate::execution::planned_failover::drain) its clients as for a node that
//! stops.

use super::Agent;
use super::connection::LINGER;
use super::nodes::Stage;
use super::route::Route;
use crate::agent_protocol::control::{ConnectionId, Control};
use crate::base::limits::LOGIN_REDUCED_INPUT_BYTES_MAX;
use crate::base::time::Millis;
use crate::execution::planned_failover::timeline::{DRAIN_MS_MAX, DRAIN_PAUSE_MS, RETRY_PAUSE_MS, duration};
use std::future::pending;
use std::io;
use tokio::io::AsyncWriteExt;
use tokio::select;
use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::time::{sleep, timeout};

/// After this time, the agent itself ends the connections that no leader has drained.
const LEADER_MS_MAX: i64 = 2 * DRAIN_MS_MAX;
/// The agent has no login, so its requests must be short.
const IDS_PER_REQUEST: usize = LOGIN_REDUCED_INPUT_BYTES_MAX / 2 / size_of::<ConnectionId>();

/// SIGTERM and SIGINT.
pub(super) struct Signals(Signal, Signal);

impl Signals {
    pub(super) fn new() -> io::Result<Self> {
        Ok(Self(signal(SignalKind::terminate())?, signal(SignalKind::interrupt())?))
    }

    pub(super) async fn next(&mut self) {
        select! {
            _ = self.0.recv() => {}
            _ = self.1.recv() => {}
        }
    }
}

/// Returns when no client is left, after the time of `--wait-for-clients`, or at the next signal.
pub(super) async fn wait_for_clients(agent: &Agent, signals: &mut Signals) {
    let limit = agent.options.wait_for_clients;
    if !limit.is_zero() {
        tracing::info!("Serving until the clients have left, for at most {} seconds", limit.as_secs_f64());
        select! {
            _ = timeout(limit, agent.nodes.view.closed()) => {}
            () = signals.next() => {}
        }
    }
}

/// Returns when all connections have closed, or after the time of `--connection-timeout`.
pub(super) async fn close_clients(agent: &Agent) {
    tracing::info!("Stopping: open requests get their replies");
    let view = &agent.nodes.view;
    let close = async {
        view.send_modify(|view| view.stage = Stage::Draining);
        let _ = timeout(duration(LEADER_MS_MAX), drain(agent)).await;
        view.send_modify(|view| view.stage = Stage::Closing);
        pending::<()>().await;
    };
    select! {
        () = view.closed() => {}
        _ = timeout(agent.options.connection_timeout, close) => {
            tracing::warn!("{} connections have not finished in time", agent.metrics.connections.get());
            view.send_modify(|view| view.stage = Stage::Exiting);
            let _ = timeout(2 * LINGER, view.closed()).await;
        }
    }
}

/// Never returns.
async fn drain(agent: &Agent) {
    let start = agent.clock.now();
    loop {
        if let Some(route) = agent.nodes.best()
            && let Err(error) = drain_through(agent, &route, start).await
        {
            agent.note_link_failure(&route, &error);
        }
        sleep(duration(RETRY_PAUSE_MS)).await;
    }
}

/// Asks for one step after the other, as long as `route` is the best one.
async fn drain_through(agent: &Agent, route: &Route, start: Millis) -> io::Result<()> {
    let mut stream = agent.connect(route).await?;
    while agent.nodes.best().as_ref() == Some(route) {
        let (ms, mut requests) = (agent.clock.now().since(start) as u32, Vec::new());
        for ids in agent.drained.lock().chunks(IDS_PER_REQUEST) {
            Control::Drain(ms, ids.as_flattened()).write(&mut requests);
        }
        stream.write_all(&requests).await?;
        stream.flush().await?;
        sleep(duration(DRAIN_PAUSE_MS)).await;
    }
    Ok(())
}

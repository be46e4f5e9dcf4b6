//! Starts the tasks that run without a request. Two of them are here: expiry and timeouts, and a check of all
//! connections once a second.

use super::certificate_expiry;
use super::following::start_links;
use crate::base::limits::TLS_HANDSHAKE_TIMEOUT;
use crate::base::time::{Clock, Millis};
use crate::config::OutputLimits;
use crate::execution::engine::Engine;
use crate::execution::server_commands::own_status;
use crate::execution::session::{OutputLevel, Session, SessionFlags};
use crate::node::cluster::Cluster;
use crate::node::net::link::{Link, MAX_IDLE_BUFFER_BYTES};
use crate::node::net::{BUSY_RETRY, SharedServer, send_committed_replies};
use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::sync::Notify;

/// Expiry unlocks the engine after this time, so that requests can run.
const EXPIRE_SLICE_US: i64 = 1000;
/// If slow commands have delayed the timer, it runs for a quarter of that delay instead, but at most for this time.
/// Otherwise the expiry and snapshots would almost stand still.
const LATE_SLICE_US_MAX: i64 = 25_000;

/// The time between two checks of all connections.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// After this many connections a check lets other tasks run. Ten thousand take 3 ms.
const CHECKS_PER_SLICE: usize = 1000;
/// A check frees the output buffer of a connection that has been idle for this time.
const IDLE_BUFFER_MS: i64 = 2000;
/// A check lets other tasks run only for so long, because these may be slow and would delay the next check.
const YIELD_MS_MAX: i64 = 200;

/// Starts the tasks on the current tokio runtime, unless the users of its cluster forbid the start of this node.
pub(super) fn start(
    shared: &Arc<SharedServer>,
    cluster: Option<Arc<Cluster>>,
    link_requests: Arc<Notify>,
) -> io::Result<()> {
    if let Some(cluster) = &cluster {
        // No script can hold the engine yet, because only the tasks below let this node lead.
        let mut logins = Ok(());
        shared.with_engine(|engine| {
            engine.set_followers(cluster.followers(shared));
            logins = cluster.check_own_logins(engine);
        });
        logins.map_err(io::Error::other)?;
    }

    shared.with_engine(Engine::watch_for_stalls);
    let watch = shared.timer.watch()?;
    let timed = Arc::clone(shared);
    tokio::spawn(async move {
        loop {
            let due = match watch.readable().await {
                Ok(mut guard) => {
                    guard.clear_ready();
                    timed.timer.clear()
                }
                Err(error) => return tracing::error!("The expiry timer failed: {error}"),
            };
            run_timers(&timed, due.unwrap_or_else(|| timed.clock.now())).await;
        }
    });
    tokio::spawn(check_connections(Arc::clone(shared), cluster.clone()));
    tokio::spawn(send_committed_replies(Arc::clone(shared), move |engine| {
        if let Some(cluster) = &cluster {
            cluster.follow_journal(engine);
        }
    }));
    tokio::spawn(certificate_expiry::repeat_warnings(Arc::clone(shared)));
    tokio::spawn(start_links(Arc::clone(shared), link_requests));
    Ok(())
}

async fn run_timers(shared: &SharedServer, mut due: Millis) {
    loop {
        let mut next = None;
        let ran = shared.with_engine(|engine| next = run_slice(engine, &shared.clock, due));
        due = shared.clock.now();
        if !ran {
            tokio::time::sleep(BUSY_RETRY).await;
            continue;
        }
        match next {
            Some(at) if at <= shared.clock.now() => tokio::task::yield_now().await,
            Some(at) => return shared.timer.arm(at, &shared.clock),
            None => return,
        }
    }
}

/// Runs the timers that were `due` at that time. Returns when they are due next.
fn run_slice(engine: &mut Engine, clock: &Clock, due: Millis) -> Option<Millis> {
    let start_us = clock.now_us();
    let slice_us = (start_us.saturating_sub(due.0.saturating_mul(1000)) / 4).clamp(EXPIRE_SLICE_US, LATE_SLICE_US_MAX);
    let mut next = engine.run_timers(slice_us);
    // Each call passes only a few keys to the thread of a snapshot. That thread may wait for a slow disk.
    let (mut scanned, mut progress_us) = (None, start_us);
    while let Some(keys) = engine.persistence().scanned_keys() {
        let now_us = clock.now_us();
        if scanned.replace(keys) != Some(keys) {
            progress_us = now_us;
        }
        if now_us - start_us >= slice_us - EXPIRE_SLICE_US || now_us - progress_us > EXPIRE_SLICE_US {
            break;
        }
        std::thread::yield_now();
        next = engine.run_timers(EXPIRE_SLICE_US);
    }
    next
}

/// Once a second: runs the tick of the engine, and closes clients that are idle for longer than `timeout`, exceed an
/// output buffer limit, have not finished their TLS handshake in time, have vanished, or have left while the disk
/// hangs. Frees the output buffers of idle clients.
async fn check_connections(shared: Arc<SharedServer>, cluster: Option<Arc<Cluster>>) {
    let mut tick = tokio::time::interval(CHECK_INTERVAL);
    tick.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    loop {
        tick.tick().await;
        let now = shared.clock.now();
        let (mut limits, mut is_behind) = (None, false);
        let mut holders = Vec::new();
        shared.with_engine(|engine| {
            engine.tick();
            is_behind = engine.is_behind();
            holders = engine.take_keepalive_requests();
            limits = Some(engine.config().client_output_buffer_limit);
            if let Some(cluster) = &cluster {
                let counts = engine.counts_silent_connections();
                shared.counts_silent_connections.send_if_modified(|known| std::mem::replace(known, counts) != counts);
                cluster.follow_level(engine);
                cluster.follow_own_logins(engine);
                cluster.follow_saves(engine);
                cluster.follow_settings(engine.config());
                cluster.set_own_status(own_status(engine));
            } else {
                engine.watch_disk();
            }
        });
        let Some(limits) = limits else { continue };
        shared.forget_closed_links();
        holders.into_iter().filter_map(|id| shared.link(id)).for_each(|link| shared.watch_silence(&link));
        for ids in shared.client_ids().chunks(CHECKS_PER_SLICE) {
            for link in ids.iter().filter_map(|id| shared.link(*id)) {
                shared.check_silence(&link);
                if exceeds_output_limit(&link.session, &limits, now) {
                    // If a slow script has begun meanwhile, a later check closes it.
                    shared.with_engine(|engine| engine.close_for_output(&link.session));
                } else if !is_behind && has_timed_out(&shared, &link, now) {
                    link.session.interrupt();
                    link.wake();
                } else if shared.atomics.disk_hangs.load(Ordering::Relaxed) && link.only_waits_for_journal() {
                    // Clients that time out and reconnect would otherwise use up `maxclients`.
                    link.session.set_flags(SessionFlags::KILLED);
                    link.wake();
                } else if now.since(link.session.last_active()) > IDLE_BUFFER_MS {
                    link.session.outbox.lock().shrink(MAX_IDLE_BUFFER_BYTES);
                }
            }
            if shared.clock.now().since(now) < YIELD_MS_MAX {
                tokio::task::yield_now().await;
            }
        }
    }
}

/// False for a connection that is closing already, so that it is counted only once.
fn exceeds_output_limit(session: &Session, limits: &OutputLimits, now: Millis) -> bool {
    let limit = session.output_limit(limits);
    !session.has(SessionFlags::KILLED) && session.outbox.lock().check_limit(limit, now) == OutputLevel::Overrun
}

/// Whether a connection must close because of `timeout`, or has not finished its TLS handshake. Logs the reason.
fn has_timed_out(shared: &SharedServer, link: &Link, now: Millis) -> bool {
    let session = &link.session;
    let (inactive_ms, addr) = (now.since(session.last_active()), || session.info.lock().addr.clone());
    if inactive_ms > TLS_HANDSHAKE_TIMEOUT.as_millis() as i64 && link.is_handshaking() {
        tracing::warn!(limited = true, "Error accepting a client connection: no handshake in time (addr={})", addr());
        return true;
    }

    // As in Redis 7.0, `timeout` does not apply to subscribers and blocked clients. Paused clients are blocked.
    let waits = SessionFlags::BLOCKED | SessionFlags::PAUSED;
    let listens = SessionFlags::SUBSCRIBED | SessionFlags::MONITOR | SessionFlags::SYNC_STREAM;
    let is_exempt = session.has(waits | listens | SessionFlags::SESSION_LOCK);
    let timeout_ms = shared.atomics.timeout_s.load(Ordering::Relaxed) as i64 * 1000;
    let is_idle = timeout_ms > 0 && !is_exempt && inactive_ms > timeout_ms;
    if is_idle {
        tracing::debug!("Closing idle client {}", addr());
    }
    is_idle
}

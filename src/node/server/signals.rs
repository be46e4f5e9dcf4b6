//! Shutdown by the command SHUTDOWN, SIGTERM or SIGINT.

use super::listener::ListenerHandle;
use crate::execution::engine::{Engine, ShutdownResult, unfinished_image};
use crate::node::cluster::Cluster;
use crate::node::net::SharedServer;
use crate::node::net::threads::run_thread;
use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::runtime::Handle;
use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::sync::mpsc::UnboundedReceiver;

/// The pause between two attempts to shut down while a slow script holds the engine or DEBUG PAUSE-CRON is on.
const RETRY: Duration = Duration::from_millis(10);
/// How many times a shutdown tries to kill a slow script.
const KILLS_MAX: u32 = 100;

pub(super) struct ShutdownSignals {
    term: Signal,
    int: Signal,
    /// Runs the shutdown. It starts early, because later the system may refuse to start a thread.
    thread: Handle,
    listeners: Arc<ListenerHandle>,
    /// `None` on a single server.
    cluster: Option<Arc<Cluster>>,
}

impl ShutdownSignals {
    /// Receives the signals from now on. Before this call they kill the process. Must be called inside a tokio runtime.
    pub(super) fn receive(listeners: Arc<ListenerHandle>, cluster: Option<Arc<Cluster>>) -> io::Result<Self> {
        let thread = run_thread("shutdown")?;
        let (term, int) = (signal(SignalKind::terminate())?, signal(SignalKind::interrupt())?);
        Ok(Self { term, int, thread, listeners, cluster })
    }

    /// Waits for `loading`, which holds the engine. After a signal, stops without the engine and returns `None`: a node
    /// has forwarded clients, but no server has changes to save.
    pub(super) async fn unless_stopped<T>(
        &mut self,
        loading: impl Future<Output = T>,
        shared: &Arc<SharedServer>,
    ) -> Option<T> {
        let signal = tokio::select! {
            biased;
            loaded = loading => return Some(loaded),
            _ = self.term.recv() => "SIGTERM",
            _ = self.int.recv() => "SIGINT",
        };
        tracing::warn!("Received {signal} while loading, scheduling shutdown...");
        self.listeners.set_stopping(true);
        self.cluster.as_ref()?.stop(shared, || true, || true).await;
        None
    }
}

/// Waits until the server must exit, and returns the exit status. After a signal the server saves its data as the
/// settings demand; if that fails, it keeps running.
pub(super) async fn wait_for_shutdown(
    shared: Arc<SharedServer>,
    mut exit: UnboundedReceiver<i32>,
    mut signals: ShutdownSignals,
) -> i32 {
    let mut new_sigint = false;
    loop {
        let signal = match std::mem::take(&mut new_sigint) {
            true => "SIGINT",
            false => tokio::select! {
                status = exit.recv() => return status.unwrap_or(1),
                _ = signals.term.recv() => "SIGTERM",
                _ = signals.int.recv() => "SIGINT",
            },
        };
        tracing::warn!("Received {signal} scheduling shutdown...");
        match shut_down(&shared, signal, &mut exit, &mut signals).await {
            Outcome::Exit(status) => return status,
            Outcome::KeepRunning => {}
            Outcome::NewSigint => new_sigint = true,
        }
    }
}

/// The result of a signal.
enum Outcome {
    Exit(i32),
    KeepRunning,
    /// SHUTDOWN ABORT cancelled the shutdown, and then another SIGINT arrived.
    NewSigint,
}

async fn shut_down(
    shared: &Arc<SharedServer>,
    signal: &str,
    exit: &mut UnboundedReceiver<i32>,
    signals: &mut ShutdownSignals,
) -> Outcome {
    let (own, is_term) = (Arc::clone(shared), signal == "SIGTERM");
    // While this is set, a second SIGINT ends the process at once.
    shared.atomics.shutting_down.store(true, Ordering::Relaxed);
    // On another thread, because saving may take long and this one must receive a second SIGINT.
    let (listeners, cluster) = (Arc::clone(&signals.listeners), signals.cluster.clone());
    let mut shutdown = signals.thread.spawn(async move {
        let Some(cluster) = &cluster else { return stop_single_server(&own, &listeners, is_term).await };
        listeners.set_stopping(true);
        let schedule = || {
            // Stays like this if a slow script holds the engine. The transfer then waits for its end.
            let mut is_planned = !own.atomics.ends_at_once[usize::from(is_term)].load(Ordering::Relaxed);
            own.with_engine(|engine| is_planned = engine.schedule_shutdown(is_term));
            is_planned
        };
        let mut result = None;
        let shut_down = || {
            result = shut_down_engine(&own, is_term, Engine::run_scheduled_shutdown);
            result == Some(ShutdownResult::Done)
        };
        cluster.stop(&own, schedule, shut_down).await;
        if result.is_some_and(|result| result != ShutdownResult::Done) {
            listeners.set_stopping(false);
        }
        result
    });
    let result = tokio::select! {
        result = &mut shutdown => result,
        status = exit.recv() => {
            // A client may have sent SHUTDOWN NOSAVE during a slow script. The task must not wait for that script.
            shared.atomics.shutting_down.store(false, Ordering::Relaxed);
            drop(shutdown.await);
            return Outcome::Exit(status.unwrap_or(1));
        }
        _ = signals.int.recv() => {
            if !shared.atomics.shutting_down.load(Ordering::Relaxed) {
                return Outcome::NewSigint;
            }
            tracing::warn!("You insist... exiting now.");
            // Fails if no file is being written.
            let _ = std::fs::remove_file(unfinished_image());
            return Outcome::Exit(1);
        }
    };
    match result {
        Ok(None) => Outcome::Exit(0),
        Ok(Some(ShutdownResult::Done)) => Outcome::Exit(exit.recv().await.unwrap_or(1)),
        Ok(Some(ShutdownResult::Failed)) => {
            tracing::warn!(
                "{signal} received but errors trying to shut down the server, check the logs for more information"
            );
            Outcome::KeepRunning
        }
        Ok(Some(ShutdownResult::Aborted | ShutdownResult::Retry | ShutdownResult::MustDrain)) => Outcome::KeepRunning,
        Err(_) => Outcome::Exit(1),
    }
}

async fn stop_single_server(
    shared: &SharedServer,
    listeners: &ListenerHandle,
    is_term: bool,
) -> Option<ShutdownResult> {
    let prepared = shut_down_engine(shared, is_term, Engine::prepare_scheduled_shutdown)?;
    if prepared != ShutdownResult::MustDrain {
        return Some(prepared);
    }

    listeners.set_stopping(true);
    shared.drain_all().await;
    let result = shut_down_engine(shared, is_term, Engine::run_scheduled_shutdown)?;
    if result != ShutdownResult::Done {
        listeners.set_stopping(false);
    }
    Some(result)
}

/// Repeats a `step` of the shutdown until it has a result, or SHUTDOWN ABORT has cancelled it. `None` if a slow script
/// cannot be killed and the server need not save its data.
fn shut_down_engine(
    shared: &SharedServer,
    is_term: bool,
    step: fn(&mut Engine) -> ShutdownResult,
) -> Option<ShutdownResult> {
    let (mut scheduled, mut kills, mut result) = (false, 0, ShutdownResult::Retry);
    loop {
        if !shared.atomics.shutting_down.load(Ordering::Relaxed) {
            // SHUTDOWN ABORT came while a slow script held the engine.
            return Some(ShutdownResult::Aborted);
        }
        let called = shared.with_engine(|engine| {
            if !std::mem::replace(&mut scheduled, true) {
                engine.schedule_shutdown(is_term);
            }
            result = step(engine);
        });
        if !called && !shared.atomics.saves_on_shutdown[usize::from(is_term)].load(Ordering::Relaxed) {
            // Only the engine can replace a log that was deleted meanwhile.
            if kills == KILLS_MAX || !shared.busy_handler.kill_for_shutdown() {
                return None;
            }
            if kills == 0 {
                tracing::warn!("The shutdown kills a slow script");
            }
            kills += 1;
        }
        if result != ShutdownResult::Retry {
            return Some(result);
        }
        std::thread::sleep(RETRY);
    }
}

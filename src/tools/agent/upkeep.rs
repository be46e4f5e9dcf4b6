//! Keeps new links working while open ones hide a problem: reloads certificates, and tries new connections.

use super::route::Route;
use super::{Agent, probe};
use crate::node::net::tls::{Connector, Renewal, Side};
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::sync::Notify;
use tokio::time::{sleep, timeout};

/// The time between two new connections: at least, and at most. A certificate expires without any event.
const CHECK_PAUSE: Duration = Duration::from_millis(500);
const IDLE_CHECK_PAUSE: Duration = Duration::from_secs(60);

/// Whether a new connection to the best node works.
#[derive(Default)]
pub(super) struct LinkCheck {
    /// Starts the next check.
    pub(super) doubt: Notify,
    has_failed: AtomicBool,
}

impl LinkCheck {
    pub(super) fn has_failed(&self) -> bool {
        self.has_failed.load(Ordering::Relaxed)
    }
}

impl Agent {
    pub(super) fn note_link_failure(&self, route: &Route, error: &io::Error) {
        tracing::warn!(limited = true, "A link to {} has failed: {}", route.socket, Side::Client.explain(error));
    }
}

pub(super) fn start(agent: &Arc<Agent>) {
    tokio::spawn(check_links(Arc::clone(agent)));
    if agent.connector.lock().is_some() {
        let agent = Arc::clone(agent);
        // A thread, so that a slow file system delays no client.
        std::thread::spawn(move || follow_certificates(&agent));
    }
}

async fn check_links(agent: Arc<Agent>) {
    let (check, mut logged) = (&agent.link_check, None);
    loop {
        if logged.is_none() {
            let _ = timeout(IDLE_CHECK_PAUSE, check.doubt.notified()).await;
        }
        // Meanwhile the probes notice a node that has failed.
        sleep(CHECK_PAUSE).await;
        let Some(route) = agent.nodes.best() else { continue };
        let limit = agent.options.request_timeout.min(agent.options.connection_timeout);
        let tried = timeout(limit, probe::try_new_connection(&agent, &route)).await;
        let error = tried.unwrap_or_else(|ended| Err(ended.into())).err();
        let is_best = agent.nodes.best().as_ref() == Some(&route);
        let problem = error.filter(|_| is_best).map(|it| format!("{}: {}", route.socket, Side::Client.explain(&it)));
        match &problem {
            _ if problem == logged => {}
            Some(problem) => tracing::warn!("Cannot serve new clients through {problem}"),
            None => tracing::info!("New clients are served again"),
        }
        check.has_failed.store(problem.is_some(), Ordering::Relaxed);
        logged = problem;
    }
}

/// While the new files are invalid, the old certificates stay in use.
fn follow_certificates(agent: &Agent) {
    let (tls, mut renewal, mut logged) = (&agent.options.tls, Renewal::default(), None);
    let own = tls.cert_file.as_deref().zip(tls.key_file.as_deref());
    loop {
        renewal.check(tls, || {
            let loaded = Connector::new(tls.ca_cert_file.as_deref(), own);
            let error = loaded.map(|connector| *agent.connector.lock() = Some(connector)).err();
            match &error {
                None => {
                    tracing::info!("Loaded the TLS certificates");
                    agent.link_check.doubt.notify_one();
                }
                Some(_) if error == logged => {}
                Some(error) => tracing::warn!("Keeping the old TLS certificates: {error}"),
            }
            logged = error;
            logged.is_none()
        });
        std::thread::sleep(Renewal::INTERVAL);
    }
}

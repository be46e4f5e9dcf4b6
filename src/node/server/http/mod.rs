//! HTTP: the dashboard, a JSON API, metrics for Prometheus, and health checks.
//!
//! Each request becomes commands that run on an internal connection (`client.rs`), as the user whom the request names.
//! So users, permissions and limits apply as they do to Redis clients. The page, the metrics and the list of the nodes
//! are needed most while no node runs commands, so a node can check the permissions for them itself. HTTP has its own
//! thread: slow and large requests take no time from the threads that serve locks.

mod api;
mod client;
mod dashboard;
mod format;
mod json_bytes;
mod metrics;
mod response;
mod routes;

use super::acceptor::Acceptor;
use crate::base::limits::{
    HTTP_CLIENT_TIMEOUT, HTTP_CONNECTION_AGE_MAX, HTTP_CONNECTIONS_MAX, HTTP_REQUEST_BYTES_MAX, TLS_HANDSHAKE_TIMEOUT,
};
use crate::node::net::threads::run_thread;
use crate::node::net::tls::PortTls;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use parking_lot::Mutex;
use std::collections::VecDeque;
use std::io;
use std::net::SocketAddr;
use std::pin::pin;
use std::sync::Arc;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio::runtime::Handle;
use tokio::task::JoinHandle;
use tokio::time::timeout;

/// The thread that serves HTTP.
pub(super) struct HttpThread {
    runtime: Handle,
    /// Oldest first.
    connections: Mutex<VecDeque<JoinHandle<()>>>,
}

impl HttpThread {
    pub(super) fn start() -> io::Result<Self> {
        let runtime = run_thread("http")?;
        Ok(Self { runtime, connections: Mutex::default() })
    }

    /// Serves a new connection, with TLS if `tls` is given. If this closes the oldest connection, returns the task of
    /// that one. The caller must await the task before it accepts more, because the socket stays open until the task
    /// has ended. Otherwise a flood could take the file descriptors of the log.
    pub(super) fn serve(
        &self,
        stream: TcpStream,
        peer: SocketAddr,
        tls: Option<PortTls>,
        acceptor: Arc<Acceptor>,
    ) -> Option<JoinHandle<()>> {
        let stream = stream.into_std().ok()?;
        let task = self.runtime.spawn(async move {
            if let Err(error) = serve_stream(stream, peer, tls, acceptor).await {
                tracing::debug!("Lost an HTTP connection from {peer}: {error}");
            }
        });
        let mut connections = self.connections.lock();
        connections.retain(|connection| !connection.is_finished());
        connections.push_back(task);
        if connections.len() <= HTTP_CONNECTIONS_MAX {
            return None;
        }
        tracing::warn!(
            limited = true,
            "Closed the oldest of {HTTP_CONNECTIONS_MAX} HTTP connections for one from {peer}"
        );
        connections.pop_front().inspect(JoinHandle::abort)
    }
}

async fn serve_stream(
    stream: std::net::TcpStream,
    peer: SocketAddr,
    tls: Option<PortTls>,
    acceptor: Arc<Acceptor>,
) -> io::Result<()> {
    let stream = TcpStream::from_std(stream)?;
    stream.set_nodelay(true)?;
    match tls {
        None => serve_requests(stream, peer, false, acceptor).await,
        Some(tls) => {
            let (stream, lacks_certificate) = timeout(TLS_HANDSHAKE_TIMEOUT, tls.accept_https(stream)).await??;
            serve_requests(stream, peer, lacks_certificate, acceptor).await
        }
    }
}

async fn serve_requests(
    stream: impl AsyncRead + AsyncWrite + Unpin,
    peer: SocketAddr,
    lacks_certificate: bool,
    acceptor: Arc<Acceptor>,
) -> io::Result<()> {
    let service = service_fn(move |request| routes::respond(request, peer, lacks_certificate, Arc::clone(&acceptor)));
    let mut http = http1::Builder::new();
    http.timer(TokioTimer::new()).header_read_timeout(HTTP_CLIENT_TIMEOUT);
    http.max_header_size(HTTP_REQUEST_BYTES_MAX).max_buf_size(HTTP_REQUEST_BYTES_MAX);
    let mut connection = pin!(http.serve_connection(TokioIo::new(stream), service));
    let end = match timeout(HTTP_CONNECTION_AGE_MAX, connection.as_mut()).await {
        Ok(end) => end,
        Err(_) => {
            connection.as_mut().graceful_shutdown();
            timeout(HTTP_CLIENT_TIMEOUT, connection).await?
        }
    };
    end.map_err(io::Error::other)
}

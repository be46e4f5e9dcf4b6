//! Checks the login of a request, and serves the routes that must work without a leader. `api.rs` has the others.

use super::client::{CallError, CommandClient};
use super::format::Format;
use super::metrics::{self, DiskSpace, Figures};
use super::response::{HttpResponse, plain, typed};
use super::{api, dashboard};
use crate::base::limits::{HTTP_COMMAND_TIMEOUT, HTTP_CONNECTIONS_MAX};
use crate::base::platform::process::resident_bytes;
use crate::config::Config;
use crate::execution::engine::{Engine, Handshake};
use crate::execution::server_commands::{deadlock_counts, lock_metrics, lock_totals, own_status};
use crate::execution::session::Client;
use crate::execution::status::{ClusterStatus, OwnStatus};
use crate::node::cluster::Cluster;
use crate::node::net::SharedServer;
use crate::node::net::peer_stream::damaged_connections;
use crate::node::server::acceptor::Acceptor;
use crate::node::server::{certificate_expiry, directory_check};
use base64ct::{Base64, Encoding};
use hyper::body::Incoming;
use hyper::header::{self, HeaderMap, HeaderValue};
use hyper::{Method, Request, StatusCode};
use std::convert::Infallible;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

/// Returns the response to a request. A client that `lacks_certificate` gets only the health checks.
pub(super) async fn respond(
    request: Request<Incoming>,
    peer: SocketAddr,
    lacks_certificate: bool,
    acceptor: Arc<Acceptor>,
) -> Result<HttpResponse, Infallible> {
    let reads = matches!(*request.method(), Method::GET | Method::HEAD);
    if lacks_certificate && !(reads && matches!(request.uri().path(), "/healthz" | "/readyz" | "/writablez")) {
        return Ok(plain(StatusCode::FORBIDDEN, "Only the health checks work without a client certificate"));
    }
    let is_from_script = request.headers().contains_key("x-requested-with");
    let result = tokio::time::timeout(HTTP_COMMAND_TIMEOUT, route(request, peer, &acceptor)).await;
    let mut response = match result {
        Ok(Ok(response) | Err(response)) => response,
        Err(_) => plain(StatusCode::SERVICE_UNAVAILABLE, "The server did not reply in time"),
    };
    let headers = response.headers_mut();
    if is_from_script {
        // The browser would ask for a password, and keep the response from the dashboard until it gets one.
        headers.remove(header::WWW_AUTHENTICATE);
    }
    headers.insert(header::CONTENT_SECURITY_POLICY, HeaderValue::from_static(dashboard::CONTENT_SECURITY_POLICY));
    headers.insert(header::X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
    headers.insert(header::REFERRER_POLICY, HeaderValue::from_static("no-referrer"));
    headers.insert("cross-origin-resource-policy", HeaderValue::from_static("same-origin"));
    headers.insert(header::CACHE_CONTROL, HeaderValue::from_static("no-store"));
    Ok(response)
}

async fn route(
    request: Request<Incoming>,
    peer: SocketAddr,
    acceptor: &Arc<Acceptor>,
) -> Result<HttpResponse, HttpResponse> {
    let path = request.uri().path().to_owned();
    // The HTTP library sends no body in response to HEAD.
    let method = if request.method() == Method::HEAD { Method::GET } else { request.method().clone() };
    match (&method, &*path) {
        (&Method::GET, "/healthz") => return Ok(plain(StatusCode::OK, "ok")),
        (&Method::GET, "/readyz") => return ready(peer, acceptor).await,
        (&Method::GET, "/writablez") => return writable(peer, acceptor).await,
        (_, "/metrics") => return metrics(request.headers(), peer, acceptor).await,
        (&Method::GET, "/") => return page(request.headers(), peer, acceptor).await,
        (&Method::GET, "/nodes") => return nodes(request.headers(), peer, acceptor),
        _ => {}
    }
    // These files are the same on every server, so they need no login.
    if let Some((content_type, text)) = dashboard::file(&path).filter(|_| method == Method::GET) {
        return Ok(typed(StatusCode::OK, content_type, text));
    }

    let mut client = log_in(request.headers(), peer, acceptor).await?;
    check_host(request.headers(), user_has_password(request.headers(), &acceptor.shared))?;
    let reply = unless_disk_hangs(api::call(request, &mut client), &acceptor.shared).await?;
    Ok(typed(StatusCode::OK, "application/json", reply.to_string()))
}

/// The page. If no node runs commands, this one checks the login.
async fn page(headers: &HeaderMap, peer: SocketAddr, acceptor: &Arc<Acceptor>) -> Result<HttpResponse, HttpResponse> {
    if if_available(log_in(headers, peer, acceptor).await)?.is_none() {
        log_in_here(headers, peer, &acceptor.shared)?;
    }
    check_host(headers, user_has_password(headers, &acceptor.shared))?;
    Ok(typed(StatusCode::OK, "text/html; charset=utf-8", dashboard::PAGE))
}

/// The cluster as this node sees it. The metrics say as much, so both need the same permission.
fn nodes(headers: &HeaderMap, peer: SocketAddr, acceptor: &Acceptor) -> Result<HttpResponse, HttpResponse> {
    check_permission_to_metrics(headers, peer, &acceptor.shared)?;
    check_host(headers, user_has_password(headers, &acceptor.shared))?;
    Ok(typed(StatusCode::OK, "application/json", status(acceptor).to_json(&acceptor.shared.clock).to_string()))
}

fn status(acceptor: &Acceptor) -> ClusterStatus {
    if let Some(cluster) = &acceptor.cluster {
        return cluster.status();
    }
    let mut own = OwnStatus { certificate: certificate_expiry::current(&acceptor.shared), ..OwnStatus::default() };
    acceptor.shared.try_with_engine(|engine| own = own_status(engine));
    ClusterStatus::of_single_server().with_own(own)
}

/// `None` if the server runs no commands now.
fn if_available<T>(result: Result<T, HttpResponse>) -> Result<Option<T>, HttpResponse> {
    match result {
        Err(response) if response.status() == StatusCode::SERVICE_UNAVAILABLE => Ok(None),
        result => result.map(Some),
    }
}

/// Gives up a command whose reply waits for a disk that hangs, so that the reports of that disk are not held up.
async fn unless_disk_hangs<T>(
    call: impl Future<Output = Result<T, HttpResponse>>,
    shared: &SharedServer,
) -> Result<T, HttpResponse> {
    const PATIENCE: Duration = Duration::from_millis(250);
    let mut call = std::pin::pin!(call);
    loop {
        match tokio::time::timeout(PATIENCE, &mut call).await {
            Ok(result) => return result,
            Err(_) if shared.atomics.disk_hangs.load(std::sync::atomic::Ordering::Relaxed) => {
                return Err(plain(StatusCode::SERVICE_UNAVAILABLE, "The server is waiting for its disk"));
            }
            Err(_) => {}
        }
    }
}

/// The metrics of this node. A follower runs no commands, and metrics are needed most while there is no leader.
async fn metrics(
    headers: &HeaderMap,
    peer: SocketAddr,
    acceptor: &Arc<Acceptor>,
) -> Result<HttpResponse, HttpResponse> {
    // LOCKS SLOW shows more than the other metrics, so a user who may run it may read them all.
    let request: &[&[u8]] = &[b"LOCKS", b"SLOW", b"COUNT", b"500", b"REDACT"];
    let mut leads = false;
    acceptor.with_engine(|engine| leads = engine.leads());
    let ask = async { Ok(log_in(headers, peer, acceptor).await?.call(request).await?) };
    // The node may lose its leadership meanwhile.
    let slow = if leads { if_available(unless_disk_hangs(ask, &acceptor.shared).await)? } else { None };
    if slow.is_none() {
        check_permission_to_metrics(headers, peer, &acceptor.shared)?;
    }
    // Prometheus may use any host name, but a browser on this machine must not.
    if peer.ip().to_canonical().is_loopback() {
        check_host(headers, user_has_password(headers, &acceptor.shared))?;
    }
    let figures = Figures {
        disk: disk_space(read_engine(acceptor, |engine| engine.config().clone())?).await.unwrap_or_default(),
        cluster: status(acceptor),
        leader_changes: acceptor.cluster.as_deref().map_or(0, Cluster::leader_changes),
        damaged_connections: damaged_connections(),
        resident_bytes: resident_bytes(),
        clients: acceptor.shared.limiter.client_count(),
        maxclients: acceptor.shared.limiter.client_limit(),
        ..read_engine(acceptor, figures_of_engine)?
    };
    let format = Format::accepted(headers.get(header::ACCEPT).and_then(|accept| accept.to_str().ok()).unwrap_or(""));
    let text = format.convert(metrics::text(figures, &slow.unwrap_or_default()));
    Ok(typed(StatusCode::OK, format.content_type(), text))
}

/// A volume that hangs must stop neither this thread nor the other metrics.
async fn disk_space(config: Config) -> Option<DiskSpace> {
    let measure = move || rustix::fs::statvfs(directory_check::written_dir(&config)?).ok();
    let volume =
        tokio::time::timeout(Duration::from_secs(1), tokio::task::spawn_blocking(measure)).await.ok()?.ok()??;

    // A full XFS can report a negative number of free blocks.
    let bytes = |blocks: u64| if blocks > volume.f_blocks { 0 } else { blocks.saturating_mul(volume.f_frsize) };
    Some(DiskSpace { free_bytes: bytes(volume.f_bavail), size_bytes: bytes(volume.f_blocks) })
}

fn figures_of_engine(engine: &mut Engine) -> Figures {
    Figures {
        server: lock_metrics(engine),
        by_name: lock_totals(engine),
        name_ages_s: engine.view().observation.stats.label_ages_s(),
        uptime_s: engine.clock().now().since(engine.identity().started) / 1000,
        extensions: engine.view().observation.extensions.clone(),
        levels: engine.quota_levels(),
        refused_writes: engine.refused_writes(),
        evicts: engine.evicts(),
        evicted_keys: engine.evicted_keys(),
        evicted_idle_s: engine.evicted_idle_s(),
        deadlocks: deadlock_counts(engine),
        dropped_handovers: engine.dropped_handovers(),
        own: own_status(engine),
        used_bytes: engine.used_memory().saturating_sub(engine.journal_memory_bytes()),
        maxmemory_bytes: engine.config().effective_maxmemory_bytes(),
        ..Figures::default()
    }
}

/// Checks whether the user of a request may run LOCKS SLOW, without the engine.
fn check_permission_to_metrics(headers: &HeaderMap, peer: SocketAddr, shared: &SharedServer) -> Result<(), CallError> {
    Ok(shared.busy_handler.check_permission(&log_in_here(headers, peer, shared)?, "locks|slow")?)
}

/// Checks the login of a request against the users that this node knows, without the engine.
fn log_in_here(headers: &HeaderMap, peer: SocketAddr, shared: &SharedServer) -> Result<Client, CallError> {
    let mut client = shared.unregistered_client();
    let hello = hello(headers)?;
    let argv: Vec<&[u8]> = hello.iter().map(Vec::as_slice).collect();
    let users = Arc::clone(&shared.busy_handler.users.read());
    let logged_in = Handshake::parse_hello(&argv).and_then(|handshake| handshake.apply(&mut client, &users));
    // A browser asks without a password first.
    if let (Err(error), true) = (&logged_in, headers.contains_key(header::AUTHORIZATION)) {
        tracing::warn!(limited = true, "Failed login from {peer}: {error}");
    }
    Ok(logged_in.map(|()| client)?)
}

fn read_engine<T>(acceptor: &Arc<Acceptor>, read: impl Fn(&mut Engine) -> T) -> Result<T, HttpResponse> {
    let mut found = None;
    acceptor.with_engine(|engine| found = Some(read(engine)));
    found.ok_or_else(|| plain(StatusCode::SERVICE_UNAVAILABLE, "BUSY A slow script is running"))
}

/// Checks whether the server runs commands. The request needs no password.
async fn ready(peer: SocketAddr, acceptor: &Arc<Acceptor>) -> Result<HttpResponse, HttpResponse> {
    if acceptor.shared.stopping.load(std::sync::atomic::Ordering::Relaxed) {
        return Err(plain(StatusCode::SERVICE_UNAVAILABLE, "stopping"));
    }
    match connect(peer, acceptor).await?.call(&[b"PING"]).await {
        Err(CallError::Refused(text)) if !text.starts_with("NOAUTH") && !text.starts_with("NOPERM") => {
            Err(plain(StatusCode::SERVICE_UNAVAILABLE, text))
        }
        Err(CallError::Closed(error)) => Err(plain(StatusCode::SERVICE_UNAVAILABLE, error.to_string())),
        // A rolling update stops the next node as soon as this one is ready.
        _ if acceptor.cluster.as_ref().is_some_and(|cluster| !cluster.has_caught_up_once()) => {
            Err(plain(StatusCode::SERVICE_UNAVAILABLE, "catching up with the leader"))
        }
        _ => Ok(plain(StatusCode::OK, "ready")),
    }
}

/// Like [`ready`], but also fails while the server follows a Redis. The response names no address: it needs no login.
async fn writable(peer: SocketAddr, acceptor: &Arc<Acceptor>) -> Result<HttpResponse, HttpResponse> {
    ready(peer, acceptor).await?;
    if read_engine(acceptor, |engine| engine.state().has_source())? {
        let reason = "This server follows a Redis, and refuses all locks until REPLICAOF NO ONE";
        return Err(plain(StatusCode::SERVICE_UNAVAILABLE, reason));
    }
    Ok(plain(StatusCode::OK, "writable"))
}

async fn connect(peer: SocketAddr, acceptor: &Arc<Acceptor>) -> Result<CommandClient, HttpResponse> {
    // A busy I/O thread closes the connections of earlier requests late. They must not take all file descriptors.
    while acceptor.shared.limiter.extra_permit_count() >= HTTP_CONNECTIONS_MAX as u64 {
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
    let stream = acceptor.connect_internally(peer).map_err(|error| HttpResponse::from(CallError::Closed(error)))?;
    Ok(CommandClient::new(stream))
}

/// Connects and logs in with the name and password of the request. Without them it stays the default user.
async fn log_in(
    headers: &HeaderMap,
    peer: SocketAddr,
    acceptor: &Arc<Acceptor>,
) -> Result<CommandClient, HttpResponse> {
    let hello = hello(headers)?;
    let mut client = connect(peer, acceptor).await?;
    client.call(&hello.iter().map(Vec::as_slice).collect::<Vec<_>>()).await?;
    Ok(client)
}

/// The request HELLO, with the name and password of the HTTP request if it has some.
fn hello(headers: &HeaderMap) -> Result<Vec<Vec<u8>>, CallError> {
    let mut hello = vec![b"HELLO".to_vec(), b"3".to_vec()];
    if let Some(value) = headers.get(header::AUTHORIZATION) {
        let only_basic = "WRONGPASS the server supports only Basic authentication";
        let (user, password) = credentials(value).ok_or_else(|| CallError::Refused(only_basic.to_owned()))?;
        hello.extend([b"AUTH".to_vec(), user, password]);
    }
    Ok(hello)
}

fn credentials(value: &HeaderValue) -> Option<(Vec<u8>, Vec<u8>)> {
    let (scheme, rest) = value.to_str().ok()?.split_once(' ')?;
    let decoded = Base64::decode_vec(rest.trim()).ok().filter(|_| scheme.eq_ignore_ascii_case("basic"))?;
    let colon = decoded.iter().position(|byte| *byte == b':')?;
    let user = if colon == 0 { b"default".to_vec() } else { decoded[..colon].to_vec() };
    Some((user, decoded[colon + 1..].to_vec()))
}

/// Whether the request names a user that has a password. A user without one accepts any password.
fn user_has_password(headers: &HeaderMap, shared: &SharedServer) -> bool {
    let Some((name, _)) = headers.get(header::AUTHORIZATION).and_then(credentials) else { return false };
    shared.busy_handler.users.read().find(&name).is_some_and(|user| !user.has_no_password())
}

/// Refuses host names in requests without a password, against DNS rebinding: a foreign site can let its own name point
/// to this server, and the browser then lets the site's script read the responses.
fn check_host(headers: &HeaderMap, has_password: bool) -> Result<(), HttpResponse> {
    let host = headers.get(header::HOST).and_then(|host| host.to_str().ok()).unwrap_or_default();
    let name = match host.rsplit_once(':') {
        Some((name, port)) if port.bytes().all(|byte| byte.is_ascii_digit()) => name,
        _ => host,
    };
    let address = name.trim_start_matches('[').trim_end_matches(']').parse::<IpAddr>();
    if address.is_ok() || name == "localhost" || has_password {
        return Ok(());
    }
    Err(plain(
        StatusCode::FORBIDDEN,
        "Use an IP address or localhost, or set a password: requests with other host names need one",
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn credentials_keep_colons_of_the_password() {
        let of = |text: &str| credentials(&HeaderValue::from_str(text).expect("a header"));
        assert_eq!(of("Basic YTpiOmM="), Some((b"a".to_vec(), b"b:c".to_vec())));
        assert_eq!(of("basic OnB3"), Some((b"default".to_vec(), b"pw".to_vec())));
        assert_eq!((of("Bearer YTpi"), of("Basic !"), of("Basic YWI=")), (None, None, None));
    }

    #[test]
    fn foreign_host_names_need_a_password() {
        let allowed = |host: &str, has_password: bool| {
            let mut headers = HeaderMap::new();
            headers.insert(header::HOST, HeaderValue::from_str(host).expect("a header"));
            check_host(&headers, has_password).is_ok()
        };
        for host in ["localhost:1", "localhost", "127.0.0.1:80", "[::1]:80", "[::1]", "10.1.2.3"] {
            assert!(allowed(host, false), "{host}");
        }
        for host in ["", "evil.example", "evil.example:80", "localhost.evil.example", "127.0.0.1.evil.example:80"] {
            assert!(!allowed(host, false), "{host}");
        }
        assert!(allowed("locks.example", true));
    }
}

//! Converts HTTP requests to commands, and replies to responses.

use super::client::{CallError, CommandClient, to_bytes};
use super::format::Format;
use super::metrics::{self, Figures};
use crate::base::limits::{HTTP_COMMAND_TIMEOUT, HTTP_CONNECTIONS_MAX, HTTP_REQUEST_BYTES_MAX};
use crate::base::platform::process::resident_bytes;
use crate::execution::engine::{Engine, Handshake};
use crate::execution::server_commands::{PAGE_CLIENT_NAME, deadlock_counts, lock_metrics, lock_totals, own_status};
use crate::execution::session::Client;
use crate::execution::status::{ClusterStatus, OwnStatus};
use crate::lock::format::release_command;
use crate::node::cluster::Cluster;
use crate::node::net::SharedServer;
use crate::node::net::peer_stream::damaged_connections;
use crate::node::server::acceptor::Acceptor;
use crate::node::server::certificate_expiry;
use base64ct::{Base64, Encoding};
use http_body_util::{BodyExt, Full, Limited};
use hyper::body::{Bytes, Incoming};
use hyper::header::{self, HeaderMap, HeaderValue};
use hyper::{Method, Request, Response, StatusCode};
use percent_encoding::percent_decode_str;
use serde_json::Value;
use sha2::{Digest, Sha256};
use std::convert::Infallible;
use std::net::{IpAddr, SocketAddr};
use std::sync::{Arc, LazyLock};
use std::time::Duration;

static PAGE: LazyLock<String> =
    LazyLock::new(|| include_str!("page.html").replacen("<style>", concat!("<style>", include_str!("page.css")), 1));

/// The browser runs only the page's own script and loads nothing from other hosts. So the name of a key cannot become
/// code, even if the page had a defect.
static CONTENT_SECURITY_POLICY: LazyLock<String> = LazyLock::new(|| {
    let hash = |tag: &str| {
        let (open, close) = (format!("<{tag}>"), format!("</{tag}>"));
        let inside = PAGE.split_once(&open).and_then(|(_, rest)| rest.split_once(&close)).map_or("", |(text, _)| text);
        Base64::encode_string(&Sha256::digest(inside))
    };
    format!(
        "default-src 'none'; script-src 'sha256-{}'; style-src 'sha256-{}'; img-src data:; connect-src 'self'; \
         base-uri 'none'; form-action 'none'; frame-ancestors 'none'",
        hash("script"),
        hash("style")
    )
});

type HttpResponse = Response<Full<Bytes>>;

/// A response of one line.
fn plain(status: StatusCode, text: impl Into<String>) -> HttpResponse {
    typed(status, "text/plain; charset=utf-8", text.into() + "\n")
}

fn typed(status: StatusCode, content_type: &'static str, body: String) -> HttpResponse {
    let mut response = Response::new(Full::from(body));
    *response.status_mut() = status;
    response.headers_mut().insert(header::CONTENT_TYPE, HeaderValue::from_static(content_type));
    response
}

impl From<CallError> for HttpResponse {
    fn from(error: CallError) -> Self {
        let text = match error {
            CallError::Refused(text) => text,
            CallError::Closed(error) => return plain(StatusCode::SERVICE_UNAVAILABLE, error.to_string()),
        };
        match text.split(' ').next() {
            Some("NOAUTH" | "WRONGPASS") => {
                let mut response = plain(StatusCode::UNAUTHORIZED, text);
                let ask = HeaderValue::from_static("Basic realm=\"holdfast\", charset=\"UTF-8\"");
                response.headers_mut().insert(header::WWW_AUTHENTICATE, ask);
                response
            }
            Some("NOPERM") => plain(StatusCode::FORBIDDEN, text),
            Some("BUSY" | "CLUSTERDOWN" | "LOADING" | "MISCONF" | "READONLY") => {
                plain(StatusCode::SERVICE_UNAVAILABLE, text)
            }
            _ => plain(StatusCode::BAD_REQUEST, text),
        }
    }
}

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
    let result = tokio::time::timeout(HTTP_COMMAND_TIMEOUT, route(request, peer, &acceptor)).await;
    let mut response = match result {
        Ok(Ok(response) | Err(response)) => response,
        Err(_) => plain(StatusCode::SERVICE_UNAVAILABLE, "The server did not reply in time"),
    };
    let headers = response.headers_mut();
    if let Ok(policy) = HeaderValue::from_str(&CONTENT_SECURITY_POLICY) {
        headers.insert(header::CONTENT_SECURITY_POLICY, policy);
    }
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
        _ => {}
    }
    match (&method, &*path) {
        (_, "/metrics") => return metrics(request.headers(), peer, acceptor).await,
        (&Method::GET, "/") => return page(request.headers(), peer, acceptor).await,
        (&Method::GET, "/nodes") => return nodes(request.headers(), peer, acceptor),
        _ => {}
    }
    let mut client = log_in(request.headers(), peer, acceptor).await?;
    check_host(request.headers(), user_has_password(request.headers(), &acceptor.shared))?;
    let query = Query::of(request.uri().query().unwrap_or_default());
    let search = ["match", "owner", "client"].map(|option| (option, query.get(option, b"")));
    let reply = match (&method, &*path) {
        (&Method::GET, "/locks") => {
            let (by, count) = (query.get("by", b"age"), query.get("count", b"100"));
            let request = with_search(&[b"LOCKS", b"LIST", b"BY", &by, b"COUNT", &count], &search);
            let nx: &[&[u8]] = if query.get("nx", b"0") == b"1" { &[b"WITHNX"] } else { &[] };
            client.call(&[&request[..], nx, &[b"WITHTOTALS"]].concat()).await?
        }
        (&Method::GET, "/slow") => {
            client.call(&[b"LOCKS", b"SLOW", b"COUNT", &query.get("count", b"100"), b"WITHTOTALS"]).await?
        }
        (&Method::GET, "/stats") => {
            let (minutes, count) = (query.get("minutes", b"60"), query.get("count", b"100"));
            let request: &[&[u8]] = &[b"LOCKS", b"STATS", b"WITHMINUTES", b"MINUTES", &minutes, b"COUNT", &count];
            client.call(&with_search(request, &search[..1])).await?
        }
        (&Method::GET, "/history") => {
            client.call(&with_search(&[b"LOCKS", b"HISTORY", b"COUNT", &query.get("count", b"100")], &search)).await?
        }
        (&Method::GET, "/overlaps") => {
            let request: &[&[u8]] = &[b"LOCKS", b"HISTORY", b"OVERLAPS", b"COUNT", &query.get("count", b"100")];
            client.call(&with_search(request, &search)).await?
        }
        (&Method::GET, "/deadlocks") => {
            client.call(&[b"LOCKS", b"DEADLOCKS", b"COUNT", &query.get("count", b"100")]).await?
        }
        (&Method::GET, "/lock") => {
            client.call(&[b"SELECT", &query.get("db", b"0")]).await?;
            client.call(&[b"LOCKS", b"GET", &query.get("key", b"")]).await?
        }
        (&Method::POST, "/release" | "/revoke") => end_hold(request, &mut client).await?,
        _ => return Err(plain(StatusCode::NOT_FOUND, "There is no such page")),
    };
    Ok(typed(StatusCode::OK, "application/json", reply.to_string()))
}

/// Appends each option whose pattern is not empty.
fn with_search<'a>(request: &[&'a [u8]], search: &'a [(&str, Vec<u8>)]) -> Vec<&'a [u8]> {
    let given = search.iter().filter(|(_, pattern)| !pattern.is_empty());
    request.iter().copied().chain(given.flat_map(|(option, pattern)| [option.as_bytes(), pattern])).collect()
}

/// The page. If no node runs commands, this one checks the login.
async fn page(headers: &HeaderMap, peer: SocketAddr, acceptor: &Arc<Acceptor>) -> Result<HttpResponse, HttpResponse> {
    if if_available(log_in(headers, peer, acceptor).await)?.is_none() {
        log_in_here(headers, peer, &acceptor.shared)?;
    }
    check_host(headers, user_has_password(headers, &acceptor.shared))?;
    Ok(typed(StatusCode::OK, "text/html; charset=utf-8", PAGE.clone()))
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
    let slow = if leads { if_available(ask.await)? } else { None };
    if slow.is_none() {
        check_permission_to_metrics(headers, peer, &acceptor.shared)?;
    }
    // Prometheus may use any host name, but a browser on this machine must not.
    if peer.ip().to_canonical().is_loopback() {
        check_host(headers, user_has_password(headers, &acceptor.shared))?;
    }
    let figures = Figures {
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

fn figures_of_engine(engine: &mut Engine) -> Figures {
    Figures {
        server: lock_metrics(engine),
        by_name: lock_totals(engine),
        extensions: engine.replica.recorder.observed().ended_extensions().clone(),
        levels: engine.quota_levels(),
        refused_writes: engine.refused_writes(),
        evicts: engine.evicts(),
        evicted_keys: engine.local.quota.eviction.evicted_keys,
        evicted_idle_s: engine.local.quota.eviction.scan.evicted_idle_s,
        deadlocks: deadlock_counts(engine),
        dropped_handovers: engine.dropped_handovers(),
        own: own_status(engine),
        used_bytes: engine.used_memory().saturating_sub(engine.journal.memory_bytes()),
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
    if read_engine(acceptor, |engine| engine.replica.state.has_source())? {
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

/// Releases or revokes a lock if the owner that the user has seen still holds it. Returns the reply of that command.
async fn end_hold(request: Request<Incoming>, client: &mut CommandClient) -> Result<Value, HttpResponse> {
    let revokes = request.uri().path() == "/revoke";
    // Browsers let a foreign site send this type only after asking this server, which never agrees.
    let is_json = request.headers().get(header::CONTENT_TYPE).is_some_and(|kind| kind == "application/json");
    let is_own_page = request.headers().get("sec-fetch-site").is_none_or(|site| site == "same-origin");
    if !is_json || !is_own_page {
        return Err(plain(StatusCode::FORBIDDEN, "Only the page of this server may send this request"));
    }
    let invalid = || plain(StatusCode::BAD_REQUEST, "The body must be JSON with the fields db, key and owner");
    let body = Limited::new(request.into_body(), HTTP_REQUEST_BYTES_MAX).collect().await.map_err(|_| invalid())?;
    let body: Value = serde_json::from_slice(&body.to_bytes()).map_err(|_| invalid())?;
    let field = |name: &str| body[name].as_str().and_then(to_bytes).ok_or_else(invalid);
    let db = body["db"].as_u64().ok_or_else(invalid)?;
    // Unlike CLIENT SETNAME, this needs no permission.
    client.call(&[b"HELLO", b"3", b"SETNAME", PAGE_CLIENT_NAME]).await?;
    client.call(&[b"SELECT", db.to_string().as_bytes()]).await?;
    let kind = body["kind"].as_str().unwrap_or_default();
    let command: &[&[u8]] = if revokes { &[b"LOCKREVOKE"] } else { release_command(kind.as_bytes()) };
    Ok(client.call(&[command, &[&field("key")?, &field("owner")?]].concat()).await?)
}

/// The part of a URL after the question mark.
struct Query<'a>(&'a str);

impl<'a> Query<'a> {
    fn of(text: &'a str) -> Self {
        Self(text)
    }

    /// The decoded value of a field, or `default` if the field is missing or empty.
    fn get(&self, name: &str, default: &[u8]) -> Vec<u8> {
        let mut fields = self.0.split('&').filter_map(|field| field.split_once('='));
        let value = fields.find(|(known, _)| *known == name).map(|(_, value)| percent_decode_str(value).collect());
        value.filter(|value: &Vec<u8>| !value.is_empty()).unwrap_or_else(|| default.to_vec())
    }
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

    #[test]
    fn fields_of_a_query_are_bytes() {
        let query = Query::of("key=%ff%00a+b&empty=&key=2");
        assert_eq!(query.get("key", b""), b"\xff\0a+b");
        assert_eq!((query.get("empty", b"x"), query.get("other", b"y")), (b"x".to_vec(), b"y".to_vec()));
    }
}

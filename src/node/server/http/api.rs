//! The JSON API: each route is one command, which runs on the connection of a user who has logged in.

use super::client::CommandClient;
use super::json_bytes;
use super::response::{HttpResponse, plain};
use crate::base::limits::HTTP_REQUEST_BYTES_MAX;
use crate::execution::engine::PAGE_CLIENT_NAME;
use http_body_util::{BodyExt, Limited};
use hyper::body::Incoming;
use hyper::{Method, Request, StatusCode, header};
use percent_encoding::percent_decode_str;
use serde_json::Value;

/// The fields of a query that are options of the same name, if they are given.
const SEARCH: &[&str] = &["match", "owner", "client"];
const LIST_SEARCH: &[&str] = &["match", "name", "owner", "client"];
const HISTORY_SEARCH: &[&str] = &["match", "name", "owner", "client", "cursor"];
/// The fields of `/locks` that add an option if they are 1.
const LIST_FLAGS: [(&str, &[u8]); 2] = [("nx", b"WITHNX"), ("waiters", b"WITHWAITERS")];

/// Runs the command of a request, and returns its reply.
pub(super) async fn call(request: Request<Incoming>, client: &mut CommandClient) -> Result<Value, HttpResponse> {
    let uri = request.uri().clone();
    match (request.method(), uri.path()) {
        (&Method::POST, "/release") => end_hold(b"UNLOCK", request, client).await,
        (&Method::POST, "/revoke") => end_hold(b"LOCKREVOKE", request, client).await,
        (&Method::GET | &Method::HEAD, path) => read(path, Query(uri.query().unwrap_or_default()), client).await,
        _ => Err(not_found()),
    }
}

fn not_found() -> HttpResponse {
    plain(StatusCode::NOT_FOUND, "There is no such page")
}

/// Runs the subcommand of LOCKS that `path` stands for.
async fn read(path: &str, query: Query<'_>, client: &mut CommandClient) -> Result<Value, HttpResponse> {
    let (count, key) = (query.get("count", b"100"), query.get("key", b""));
    let (order, minutes) = (query.get("by", b"age"), query.get("minutes", b"60"));

    let (words, optional): (&[&[u8]], &[&str]) = match path {
        "/locks" => (&[b"LIST", b"BY", &order, b"COUNT", &count, b"WITHTOTALS"], LIST_SEARCH),
        "/slow" => (&[b"SLOW", b"COUNT", &count, b"WITHTOTALS"], SEARCH),
        "/stats" => (&[b"STATS", b"MINUTES", &minutes, b"COUNT", &count, b"WITHMINUTES"], &["match"]),
        "/history" => (&[b"HISTORY", b"COUNT", &count], HISTORY_SEARCH),
        "/overlaps" => (&[b"HISTORY", b"OVERLAPS", b"COUNT", &count], HISTORY_SEARCH),
        "/deadlocks" => (&[b"DEADLOCKS", b"COUNT", &count], &[]),
        "/lock" => {
            client.call(&[b"SELECT", &query.get("db", b"0")]).await?;
            (&[b"GET", &key], &["from"])
        }
        _ => return Err(not_found()),
    };

    let options: Vec<_> = optional.iter().map(|name| (name.as_bytes(), query.get(name, b""))).collect();
    let given = options.iter().filter(|(_, value)| !value.is_empty());
    let mut argv: Vec<&[u8]> = vec![b"LOCKS"];
    argv.extend(words.iter().copied().chain(given.flat_map(|(name, value)| [*name, &value[..]])));
    let flags = LIST_FLAGS.into_iter().filter(|(name, _)| path == "/locks" && query.get(name, b"") == b"1");
    argv.extend(flags.map(|(_, option)| option));
    Ok(client.call(&argv).await?)
}

/// Releases or revokes the hold that the body of the request names.
async fn end_hold(
    command: &[u8],
    request: Request<Incoming>,
    client: &mut CommandClient,
) -> Result<Value, HttpResponse> {
    // Browsers let a foreign site send this type only after asking this server, which never agrees.
    let is_json = request.headers().get(header::CONTENT_TYPE).is_some_and(|kind| kind == "application/json");
    let is_own_page = request.headers().get("sec-fetch-site").is_none_or(|site| site == "same-origin");
    if !is_json || !is_own_page {
        return Err(plain(StatusCode::FORBIDDEN, "Only the page of this server may send this request"));
    }

    let invalid =
        || plain(StatusCode::BAD_REQUEST, "The body must be JSON with the fields db, key, owner and optionally hold");
    let body = Limited::new(request.into_body(), HTTP_REQUEST_BYTES_MAX).collect().await.map_err(|_| invalid())?;
    let body: Value = serde_json::from_slice(&body.to_bytes()).map_err(|_| invalid())?;
    let field = |name: &str| json_bytes::decode(&body[name]).ok_or_else(invalid);
    let (db, key, owner) = (body["db"].as_u64().ok_or_else(invalid)?, field("key")?, field("owner")?);
    let mut argv = vec![command, &key, &owner];
    // Even `null` is an error. A caller that has lost the identity must not end whichever hold there is.
    if let Some(hold) = body.get("hold") {
        argv.extend([&b"HOLD"[..], hold.as_str().ok_or_else(invalid)?.as_bytes()]);
    }

    // Unlike CLIENT SETNAME, this needs no permission.
    client.call(&[b"HELLO", b"3", b"SETNAME", PAGE_CLIENT_NAME]).await?;
    client.call(&[b"SELECT", db.to_string().as_bytes()]).await?;
    Ok(client.call(&argv).await?)
}

/// The part of a URL after the question mark.
#[derive(Clone, Copy)]
struct Query<'a>(&'a str);

impl Query<'_> {
    /// The decoded value of a field, or `default` if the field is missing or empty.
    fn get(self, name: &str, default: &[u8]) -> Vec<u8> {
        let mut fields = self.0.split('&').filter_map(|field| field.split_once('='));
        let value = fields.find(|(known, _)| *known == name).map(|(_, value)| percent_decode_str(value).collect());
        value.filter(|value: &Vec<u8>| !value.is_empty()).unwrap_or_else(|| default.to_vec())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fields_of_a_query_are_bytes() {
        let query = Query("key=%ff%00a+b&empty=&key=2");
        assert_eq!(query.get("key", b""), b"\xff\0a+b");
        assert_eq!((query.get("empty", b"x"), query.get("other", b"y")), (b"x".to_vec(), b"y".to_vec()));
    }
}

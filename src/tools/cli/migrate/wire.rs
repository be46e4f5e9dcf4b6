//! [`Wire`]: a [`Connection`] of the proxy that knows its server and its database, and whose errors name that server.

use super::error::{Error, Result, Server};
use crate::protocol::request::Argv;
use crate::tools::cli::address::Address;
use crate::tools::cli::connection::{Connection, Failure};
use crate::tools::cli::entry::{exact_duration, printable};
use crate::tools::cli::frames;
use redis_protocol::resp2::types::OwnedFrame;
use std::net::SocketAddr;
use std::time::Duration;

/// If a future of it is dropped, the connection must be dropped, too.
pub(super) struct Wire {
    pub(super) server: Server,
    pub(super) connection: Connection,
    /// Only a TCP connection to Redis has them.
    pub(super) ends: Option<Ends>,
    db: u32,
}

#[derive(Clone, Copy)]
pub(super) struct Ends {
    pub(super) local: SocketAddr,
    pub(super) peer: SocketAddr,
}

impl Wire {
    pub(super) fn new(server: Server, connection: Connection, ends: Option<Ends>) -> Self {
        Self { server, connection, ends, db: 0 }
    }

    /// Also fails if the server needs a login, and `address` has none.
    pub(super) async fn log_in(&mut self, address: &Address) -> Result<()> {
        let reply = match self.connection.log_in_with(address, Some(&[b"PING".to_vec()])).await {
            Ok(()) => self.connection.read().await,
            Err(failure) => Err(failure),
        };
        let failure = match reply {
            Ok(_) => return Ok(()),
            Err(Failure::Refused(error)) if error.starts_with("NOPERM") => return Ok(()),
            Err(failure @ Failure::Refused(_)) => failure,
            Err(failure) => return Err(Error::Connection(self.server, failure)),
        };

        // Only the code, because the text may quote the password.
        let code: String = failure.text().chars().take_while(char::is_ascii_uppercase).collect();
        Err(match self.server {
            Server::Redis if failure.is_refused_login() || code == "ERR" => Error::RedisLogin(code),
            Server::Holdfast if failure.is_refused_login() => Error::HoldfastLogin(code),
            server => Error::Unavailable(server, code),
        })
    }

    /// Fails unless the server would refuse a client without a login. The connection must be new.
    pub(super) async fn require_password(&mut self) -> Result<()> {
        match self.call(&[b"PING"]).await? {
            OwnedFrame::Error(error) if error.starts_with("NOAUTH") => Ok(()),
            OwnedFrame::Error(error) if !error.starts_with("NOPERM") => {
                Err(Error::Unavailable(self.server, printable(&error)))
            }
            _ => Err(Error::NoPassword(self.server)),
        }
    }

    pub(super) async fn send(&mut self, requests: &[u8]) -> Result<()> {
        self.connection.send_encoded(requests).await.map_err(|failure| Error::Connection(self.server, failure))
    }

    /// Passes the next frame to `take`.
    pub(super) async fn read_with<T>(&mut self, take: impl FnOnce(&[u8]) -> T) -> Result<T> {
        self.connection.read_with(take).await.map_err(|failure| Error::Connection(self.server, failure))
    }

    /// The next reply in RESP2, which may be an error.
    pub(super) async fn read(&mut self) -> Result<OwnedFrame> {
        match self.connection.read().await {
            Err(Failure::Refused(error)) => Ok(OwnedFrame::Error(error)),
            reply => reply.map_err(|failure| Error::Connection(self.server, failure)),
        }
    }

    /// Like [`Wire::read`], but fails if the server refuses the `command`.
    pub(super) async fn read_success(&mut self, command: &str) -> Result<OwnedFrame> {
        match self.read().await? {
            OwnedFrame::Error(reply) => {
                Err(Error::Refused { server: self.server, command: command.to_owned(), reply: printable(&reply) })
            }
            reply => Ok(reply),
        }
    }

    /// The reply may be an error.
    pub(super) async fn call(&mut self, argv: Argv<'_>) -> Result<OwnedFrame> {
        self.send(&frames::request(argv)).await?;
        self.read().await
    }

    /// Like [`Wire::call`], but fails if the server refuses the request.
    pub(super) async fn require(&mut self, argv: Argv<'_>) -> Result<OwnedFrame> {
        self.send(&frames::request(argv)).await?;
        self.read_success(&String::from_utf8_lossy(argv[0])).await
    }

    /// Sends nothing if the database is selected, because the user may lack the permission.
    pub(super) async fn select(&mut self, db: u32) -> Result<()> {
        if db != self.db {
            self.require(&[b"SELECT", db.to_string().as_bytes()]).await?;
            self.db = db;
        }
        Ok(())
    }

    /// The value of a setting. `None` if the server does not tell.
    pub(super) async fn setting(&mut self, name: &str) -> Result<Option<Vec<u8>>> {
        Ok(strings(&self.call(&[b"CONFIG", b"GET", name.as_bytes()]).await?).pop().map(Vec::from))
    }
}

/// Fails if `work` has not ended after `limit`. `server` is the one that it waits for.
pub(super) async fn within<T>(limit: Duration, server: Server, work: impl Future<Output = Result<T>>) -> Result<T> {
    tokio::time::timeout(limit, work).await.unwrap_or(Err(Error::Timeout(server, limit)))
}

pub(super) fn shown_time(time: Duration) -> String {
    exact_duration(time.as_millis() as i64)
}

/// The strings in an array; none for another reply.
pub(super) fn strings(reply: &OwnedFrame) -> Vec<&[u8]> {
    let OwnedFrame::Array(elements) = reply else { return Vec::new() };
    elements
        .iter()
        .filter_map(|it| if let OwnedFrame::BulkString(bytes) = it { Some(&bytes[..]) } else { None })
        .collect()
}

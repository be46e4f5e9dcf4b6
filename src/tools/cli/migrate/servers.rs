//! [`Route`]: how the proxy reaches Redis and holdfast, and its own logins there. A client never gets these logins.

use super::error::{Error, Result, Server};
use super::record::{Operation, Record};
use super::wire::{Ends, Wire, within};
use crate::base::limits::CLI_SERVER_TIMEOUT;
use crate::lock::leases::clients::MIGRATE_CLIENT_NAME;
use crate::node::net::endpoint::{Socket, Stream};
use crate::node::net::silence::SilenceWatch;
use crate::node::net::tls::{Connector, Side};
use crate::tools::agent::EmbeddedAgent;
use crate::tools::cli::address::Address;
use crate::tools::cli::connection::{Connection, Failure};
use std::io;
use std::time::Duration;
use tokio::net::TcpStream;

/// The kernel ends an idle connection whose peer has not answered its probes for this time.
pub(super) const KEEPALIVE_TIMEOUT: Duration = Duration::from_secs(60);

pub(super) struct Route {
    pub(super) source: Address,
    pub(super) source_tls: Option<Connector>,
    /// The first address of holdfast, for its login.
    pub(super) target: Address,
    pub(super) agent: EmbeddedAgent,
}

impl Route {
    /// A connection without a login.
    pub(super) async fn connect_to_redis(&self) -> Result<Wire> {
        let failed = |error| Error::RedisUnreachable {
            address: self.source.to_string(),
            failure: Failure::unreachable(Side::MigrationProxy, &error),
        };
        let connected = async { self.open_socket().await.map_err(failed) };
        let (stream, ends) = within(CLI_SERVER_TIMEOUT, Server::Redis, connected).await?;
        Ok(Wire::new(Server::Redis, Connection::over(stream, Side::MigrationProxy), ends))
    }

    async fn open_socket(&self) -> io::Result<(Box<dyn Stream>, Option<Ends>)> {
        let socket = &self.source.socket;
        let Socket::Tcp { host, port, .. } = socket else { return Ok((socket.connect(None).await?, None)) };
        let stream = TcpStream::connect((host.as_str(), *port)).await?;
        SilenceWatch::start(&stream, KEEPALIVE_TIMEOUT)?;
        let ends = Ends { local: stream.local_addr()?, peer: stream.peer_addr()? };
        Ok((socket.open(stream, self.source_tls.as_ref()).await?, Some(ends)))
    }

    /// A connection without a login, which follows the leader.
    pub(super) fn connect_to_holdfast(&self) -> Result<Wire> {
        let failed = |error| Error::Connection(Server::Holdfast, Failure::unreachable(Side::Client, &error));
        let stream = self.agent.connect().map_err(failed)?;
        Ok(Wire::new(Server::Holdfast, Connection::over(stream, Side::Client), None))
    }

    pub(super) async fn log_in_to_redis(&self) -> Result<Wire> {
        let mut wire = self.connect_to_redis().await?;
        within(CLI_SERVER_TIMEOUT, Server::Redis, wire.log_in(&self.source)).await?;
        Ok(wire)
    }

    pub(super) async fn log_in_to_holdfast(&self) -> Result<Wire> {
        let mut wire = self.connect_to_holdfast()?;
        within(CLI_SERVER_TIMEOUT, Server::Holdfast, wire.log_in(&self.target)).await?;
        Ok(wire)
    }

    /// A connection for a copy. Its name tells holdfast that it is not the real holder of the locks that it stores.
    pub(super) async fn log_in_to_copy(&self) -> Result<Wire> {
        let mut wire = self.log_in_to_holdfast().await?;
        let hello: &[&[u8]] = &[b"HELLO", b"2", b"SETNAME", MIGRATE_CLIENT_NAME];
        within(CLI_SERVER_TIMEOUT, Server::Holdfast, wire.require(hello)).await?;
        Ok(wire)
    }

    /// Runs the operation on a new connection.
    pub(super) async fn update_record(&self, operation: Operation<'_>) -> Result<Record> {
        let mut wire = self.log_in_to_holdfast().await?;
        within(CLI_SERVER_TIMEOUT, Server::Holdfast, operation.run(&mut wire)).await
    }
}

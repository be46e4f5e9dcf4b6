//! [`Route`]: how the proxy reaches Redis and holdfast, and its own logins there. A client never gets these logins.

use super::direction::Direction;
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
use std::collections::BTreeSet;
use std::io;
use std::time::Duration;
use tokio::net::TcpStream;

/// The kernel ends an idle connection whose peer has not answered its probes for this time.
pub(super) const KEEPALIVE_TIMEOUT: Duration = Duration::from_secs(60);

pub(super) struct Route {
    pub(super) direction: Direction,
    pub(super) redis: Address,
    pub(super) redis_tls: Option<Connector>,
    /// The first one has the login.
    pub(super) holdfast: Vec<Address>,
    pub(super) agent: EmbeddedAgent,
}

impl Route {
    pub(super) fn source(&self) -> Server {
        self.direction.source()
    }

    pub(super) fn target(&self) -> Server {
        self.direction.target()
    }

    /// It has the proxy's own login.
    pub(super) fn address(&self, server: Server) -> &Address {
        if server == Server::Redis { &self.redis } else { &self.holdfast[0] }
    }

    /// All addresses of the server, in an order that does not depend on the command line.
    pub(super) fn describe(&self, server: Server) -> String {
        let addresses = if server == Server::Redis { std::slice::from_ref(&self.redis) } else { &self.holdfast };
        Vec::from_iter(BTreeSet::from_iter(addresses.iter().map(Address::to_string))).join(",")
    }

    /// A connection without a login.
    pub(super) async fn connect(&self, server: Server) -> Result<Wire> {
        if server == Server::Redis { self.connect_to_redis().await } else { self.connect_to_holdfast() }
    }

    async fn connect_to_redis(&self) -> Result<Wire> {
        let failed = |error| Error::RedisUnreachable {
            address: self.redis.to_string(),
            failure: Failure::unreachable(Side::MigrationProxy, &error),
        };
        let connected = async { self.open_socket().await.map_err(failed) };
        let (stream, ends) = within(CLI_SERVER_TIMEOUT, Server::Redis, connected).await?;
        Ok(Wire::new(Server::Redis, Connection::over(stream, Side::MigrationProxy), ends))
    }

    async fn open_socket(&self) -> io::Result<(Box<dyn Stream>, Option<Ends>)> {
        let socket = &self.redis.socket;
        let Socket::Tcp { host, port, .. } = socket else { return Ok((socket.connect(None).await?, None)) };
        let stream = TcpStream::connect((host.as_str(), *port)).await?;
        SilenceWatch::start(&stream, KEEPALIVE_TIMEOUT)?;
        let ends = Ends { local: stream.local_addr()?, peer: stream.peer_addr()? };
        Ok((socket.open(stream, self.redis_tls.as_ref()).await?, Some(ends)))
    }

    /// The connection follows the leader.
    fn connect_to_holdfast(&self) -> Result<Wire> {
        let failed = |error| Error::Connection(Server::Holdfast, Failure::unreachable(Side::Client, &error));
        let stream = self.agent.connect().map_err(failed)?;
        Ok(Wire::new(Server::Holdfast, Connection::over(stream, Side::Client), None))
    }

    pub(super) async fn log_in(&self, server: Server) -> Result<Wire> {
        let mut wire = self.connect(server).await?;
        within(CLI_SERVER_TIMEOUT, server, wire.log_in(self.address(server))).await?;
        Ok(wire)
    }

    /// A connection to the target. Its name tells holdfast that it is not the real holder of the locks that it stores.
    pub(super) async fn log_in_to_copy(&self) -> Result<Wire> {
        let mut wire = self.log_in(self.target()).await?;
        if wire.server == Server::Holdfast {
            let hello: &[&[u8]] = &[b"HELLO", b"2", b"SETNAME", MIGRATE_CLIENT_NAME];
            within(CLI_SERVER_TIMEOUT, Server::Holdfast, wire.require(hello)).await?;
        }
        Ok(wire)
    }

    /// Runs the operation on a new connection to holdfast.
    pub(super) async fn update_record(&self, operation: Operation<'_>) -> Result<Record> {
        self.run(operation, &mut self.log_in(Server::Holdfast).await?).await
    }

    /// Runs the operation with the usual timeout.
    pub(super) async fn run(&self, operation: Operation<'_>, wire: &mut Wire) -> Result<Record> {
        within(CLI_SERVER_TIMEOUT, wire.server, operation.run(wire, self.direction)).await
    }
}

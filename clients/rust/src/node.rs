//! [`Node`]: one way to a server, and its connections.

use crate::error::is_temporary;
use redis::aio::{MultiplexedConnection, PubSub};
use redis::{AsyncConnectionConfig, Client, ErrorKind, RedisConnectionInfo, RedisResult};
use std::fmt::{self, Display, Formatter};
use std::time::Duration;

pub(crate) enum Node {
    Client(Box<Client>),
    #[cfg(feature = "sentinel")]
    Sentinel(Box<tokio::sync::Mutex<redis::sentinel::SentinelClient>>),
}

impl Node {
    pub(crate) async fn connect(&self) -> RedisResult<MultiplexedConnection> {
        let info = self.client().await?.get_connection_info().clone();
        let login = info.redis_settings().clone();
        // A batch can take several writes, and the last one must not wait for the others to be acknowledged.
        let tcp = info.tcp_settings().clone().set_nodelay(true);
        // After a normal close, the kernel keeps sending a lost LOCK, which could arrive after its owner has finished.
        let tcp = tcp.set_linger_time(Duration::ZERO);
        let info =
            info.set_tcp_settings(tcp).set_redis_settings(RedisConnectionInfo::default().set_skip_set_lib_name());
        let config = AsyncConnectionConfig::new().set_connection_timeout(None).set_response_timeout(None);
        let mut socket = Client::open(info)?.get_multiplexed_async_connection_with_config(&config).await?;
        log_in(&mut socket, &login).await?;
        Ok(socket)
    }

    pub(crate) async fn subscribe(&self, channel: &str) -> RedisResult<PubSub> {
        let mut subscription = self.client().await?.get_async_pubsub().await?;
        subscription.subscribe(channel).await?;
        Ok(subscription)
    }

    #[cfg_attr(not(feature = "sentinel"), expect(clippy::unused_async, reason = "only Sentinel is asked"))]
    async fn client(&self) -> RedisResult<Client> {
        match self {
            Self::Client(client) => Ok(Client::clone(client)),
            #[cfg(feature = "sentinel")]
            Self::Sentinel(sentinel) => sentinel.lock().await.async_get_client().await,
        }
    }
}

/// The login of redis-rs reports a node without a leader like a wrong password.
async fn log_in(socket: &mut MultiplexedConnection, login: &RedisConnectionInfo) -> RedisResult<()> {
    if let Some(password) = login.password() {
        match redis::cmd("AUTH").arg(login.username()).arg(password).exec_async(socket).await {
            Err(error) if !is_temporary(&error) => Err((ErrorKind::AuthenticationFailed, "the login was refused"))?,
            result => result?,
        }
    }
    if login.db() != 0 {
        redis::cmd("SELECT").arg(login.db()).exec_async(socket).await?;
    }
    Ok(())
}

impl Display for Node {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match self {
            Self::Client(client) => client.get_connection_info().addr().fmt(f),
            #[cfg(feature = "sentinel")]
            Self::Sentinel(_) => f.write_str("the leader"),
        }
    }
}

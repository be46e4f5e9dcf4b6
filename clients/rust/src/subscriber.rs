//! Keeps a subscription to the channel of the turns for as long as owners wait.

use crate::client::Shared;
use crate::error::is_temporary;
use crate::nodes::{FAILOVER_PAUSE, Visit};
use futures_util::StreamExt;
use redis::{RedisResult, Value};
use std::io;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{sleep, timeout};

const PING_INTERVAL: Duration = Duration::from_secs(1);

pub(crate) async fn listen(client: Arc<Shared>) {
    while client.waits().keeps_listening() {
        let visit = client.nodes.current();
        let Err(error) = pass_on_messages(&client, visit).await else { return };
        client.waits().is_subscribed = false;
        if is_temporary(&error) {
            client.nodes.failed(visit, &error);
            sleep(FAILOVER_PAUSE).await;
        } else {
            let mut waits = client.waits();
            waits.fall_back();
            waits.repeat_all(&client);
        }
    }
}

/// Returns after a silence in which no owner waits.
async fn pass_on_messages(client: &Arc<Shared>, visit: Visit<'_>) -> RedisResult<()> {
    let channel = client.waits().channel.clone();
    let (mut requests, mut messages) =
        visit.limit(Duration::ZERO, Box::pin(visit.node.subscribe(&channel))).await?.split();
    client.waits().is_subscribed = true;
    client.waits().repeat_all(client);
    loop {
        if let Ok(message) = timeout(PING_INTERVAL, messages.next()).await {
            let message = message.ok_or(io::Error::from(io::ErrorKind::UnexpectedEof))?;
            match message.get_payload_bytes() {
                // The server has suspended the places.
                b"" => client.waits().repeat_all(client),
                owner => client.waits().take_turn(client, &String::from_utf8_lossy(owner)),
            }
        } else if !client.waits().keeps_listening() {
            return Ok(());
        } else if let Err(error) = visit.limit(Duration::ZERO, requests.ping::<Value>()).await
            // A refused PING is a sign of life, too.
            && is_temporary(&error)
        {
            return Err(error);
        }
    }
}

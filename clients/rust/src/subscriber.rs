//! Keeps a subscription to the channel of the turns for as long as owners wait.

use crate::client::Shared;
use crate::error::{is_temporary, timed_out};
use crate::nodes::{Failure, Purpose, Visit};
use futures_util::StreamExt;
use redis::{RedisResult, Value};
use std::io;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::timeout;

const PING_INTERVAL: Duration = Duration::from_secs(1);

pub(crate) async fn listen(client: Arc<Shared>) {
    while client.waits().keeps_listening() {
        let visit = client.nodes.current().expect("a node has refused a request");
        let error = tokio::select! {
            result = pass_on_messages(&client, visit) => if let Err(error) = result { error } else { return },
            () = client.nodes.left(visit) => timed_out(),
        };

        let had_replied = std::mem::take(&mut client.waits().is_subscribed);
        let failure = Failure { cause: error, purpose: Purpose::Waiting, had_replied };
        if !client.nodes.is_failure(&failure.cause) || client.nodes.fail_over(Some(visit), failure, 0).await.is_err() {
            let mut waits = client.waits();
            waits.fall_back();
            waits.repeat_all(&client);
        }
    }
}

/// Returns after a silence in which no owner waits.
async fn pass_on_messages(client: &Arc<Shared>, visit: Visit) -> RedisResult<()> {
    let (nodes, channel) = (&client.nodes, client.waits().channel.clone());
    let (mut requests, mut messages) =
        nodes.supervise(visit, Duration::ZERO, Box::pin(nodes.all[visit.index].subscribe(&channel))).await?.split();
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
        } else if let Err(error) = nodes.supervise(visit, Duration::ZERO, Box::pin(requests.ping::<Value>())).await
            // A refused PING is a sign of life, too.
            && is_temporary(&error)
        {
            return Err(error);
        }
    }
}

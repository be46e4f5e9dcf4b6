//! Ends a hold on the server.

use crate::cleanups::Cleanup;
use crate::hold::Hold;
use crate::pipeline::{Command, Reply};
use crate::{Error, EventKind, LossReason};
use redis::Value;
use std::sync::Arc;
use std::time::Duration;

pub(crate) const RELEASE_LIMIT: Duration = Duration::from_secs(5);

/// `send` must send the request at once. It is repeated for a lease, also if no caller waits for it.
pub(crate) fn begin<T>(hold: &Arc<Hold>, send: impl FnOnce(Cleanup<Result<(), Error>>) -> T) -> T {
    let Hold { client, claim, granted, .. } = &**hold;
    let duration = hold.begin_release().then(|| granted.steady_elapsed());
    let is_early = duration.is_some_and(|duration| claim.shortest_hold.saturating_sub(duration).as_millis() > 0);
    let command = if is_early { last_renewal(hold) } else { claim.unlock() };
    let release = Release { hold: Arc::clone(hold), duration };
    let cleanup = Cleanup::new(client, &client.main, command, claim.ttl.max(RELEASE_LIMIT), move |reply| async move {
        let hold = &release.hold;
        let result = if is_early { Box::pin(check_last_renewal(hold, reply)).await } else { check_unlock(hold, reply) };
        release.finish(result)
    });

    let reply = send(cleanup);
    if duration.is_some() {
        client.waits().vacate(client, &claim.target);
    }
    reply
}

/// Makes the lease end with the shortest hold.
fn last_renewal(hold: &Hold) -> Command {
    let (claim, granted) = (Arc::clone(&hold.claim), hold.granted);
    Arc::new(move || claim.renew(claim.shortest_hold.saturating_sub(granted.steady_elapsed()), Some("FINAL")))
}

fn check_unlock(hold: &Hold, reply: Reply) -> Result<(), Error> {
    match reply.result.map_err(Error::from) {
        Ok(Value::Int(count)) if usize::try_from(count) == Ok(hold.tokens.len()) => Ok(()),
        // The first attempt may have released the keys.
        Ok(_) if reply.is_repeated => Ok(()),
        Ok(_) | Err(Error::WrongType) => Err(Error::Lost),
        Err(error) => Err(error),
    }
}

async fn check_last_renewal(hold: &Hold, reply: Reply) -> Result<(), Error> {
    let may_have_expired = reply.is_repeated && hold.granted.elapsed() >= hold.claim.shortest_hold;
    match reply.tokens(&hold.claim).map_err(Error::from) {
        Ok(tokens) if tokens.as_ref() == Some(&hold.tokens) || may_have_expired => Ok(()),
        Ok(_) | Err(Error::WrongType) => {
            // Other keys may still be held.
            hold.client.main.call(hold.claim.unlock(), Duration::ZERO).await;
            Err(Error::Lost)
        }
        Err(error) => Err(error),
    }
}

/// Tells the listener of the end of a hold, also if no reply comes.
struct Release {
    hold: Arc<Hold>,
    /// That of the hold; `None` if the lock was lost.
    duration: Option<Duration>,
}

impl Release {
    fn finish(mut self, result: Result<(), Error>) -> Result<(), Error> {
        if self.duration.take_if(|_| matches!(result, Err(Error::Lost))).is_some() {
            self.hold.report_loss(LossReason::Deleted, None);
        }
        result
    }
}

impl Drop for Release {
    fn drop(&mut self) {
        if let Some(duration) = self.duration {
            self.hold.claim.tell(EventKind::Released, || duration);
        }
    }
}

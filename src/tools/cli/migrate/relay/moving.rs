//! How a relay moves its client to the target: it builds the connection before the commit, and hands it over
//! afterwards.

use super::{Link, Opening, ProxiedClient, protect};
use crate::agent_protocol::Buffer;
use crate::node::net::endpoint::Stream;
use crate::tools::cli::client::is_temporary;
use crate::tools::cli::entry::shown;
use crate::tools::cli::frames::{self, error_of, is_message};
use crate::tools::cli::migrate::error::{Error, Result, Server};
use crate::tools::cli::migrate::gate::Phase;
use crate::tools::cli::migrate::proxy::Proxy;
use crate::tools::cli::migrate::session::Step;
use crate::tools::cli::migrate::wire::Wire;
use std::future::poll_fn;
use std::io::{self, Cursor};
use std::rc::Rc;
use std::task::{Context, Poll, ready};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::select;

/// The connection to the target.
pub(super) enum Target {
    None,
    Opening(Opening),
    Open(Box<Wire>),
    Refused,
}

impl ProxiedClient {
    /// Builds the connection on the target. It is valid only as long as the session cannot change.
    pub(super) fn poll_target(&mut self, cx: &mut Context<'_>, phase: Phase) -> Poll<()> {
        match &mut self.target {
            _ if self.proxy.gate.is_committed() => return Poll::Pending,
            _ if phase != Phase::Prepare => {
                self.target = Target::None;
                return Poll::Pending;
            }
            Target::None => {
                let mut session = self.place.session.borrow_mut();
                let steps =
                    session.steps(self.proxy.route.address(self.proxy.route.target())).filter(|_| session.has_begun);
                let Some(steps) = steps else { return Poll::Pending };
                let opening = rebuild(Rc::clone(&self.proxy), self.place.client.clone(), steps);
                self.target = Target::Opening(Box::pin(opening));

                // The reply follows the last message. A blocked subscriber reads these when its command ends.
                let can_ask = matches!(self.source, Link::Open(_)) && self.sent_ahead == 0 && !session.may_block();
                if session.is_subscriber() && can_ask {
                    self.to_source.push(&session.own_ping(&mut self.proxy.traffic.borrow_mut()));
                }
            }
            Target::Opening(opening) => match ready!(opening.as_mut().poll(cx)) {
                Ok(wire) => self.target = Target::Open(Box::new(wire)),
                Err(why) => {
                    self.proxy.gate.fail(why);
                    self.target = Target::Refused;
                }
            },
            Target::Open(_) | Target::Refused => return Poll::Pending,
        }
        Poll::Ready(())
    }

    /// Whether the blocked command goes to the target while the source has yet to end it, so that a slow source cannot
    /// make a reader miss an entry. That is safe because XREAD takes nothing, and the connection to the target can be
    /// replaced: it has no messages, and watches no key.
    pub(super) fn can_wait_on_both(&self) -> bool {
        let session = self.session();
        matches!(self.source, Link::Ending(..))
            && session.reads_from_end()
            && !(self.has_client_left || session.is_subscriber() || session.is_in_transaction())
    }

    /// Sends the blocked command again, and waits until other requests may follow. `None` if the client must close.
    pub(super) async fn resume_on_target(&mut self) -> Option<Wire> {
        let mut wire = match std::mem::replace(&mut self.target, Target::None) {
            Target::Open(wire) => *wire,
            _ if self.session().has_begun => return None,
            _ => {
                let route = &self.proxy.route;
                let opened = async { protect(route.connect(route.target()).await?, self.must_log_in).await }.await;
                self.accept_server(opened)?
            }
        };
        self.repeat_requests(&mut wire).await?;
        if self.session().reads_from_end() && self.proxy.gate.phase() == Phase::Target {
            let client = &self.place.client;
            tracing::warn!(limited = true, "Closing the client {client}, because its XREAD may have missed an entry");
            return None;
        }

        poll_fn(|cx| {
            // The client may still give up its held requests.
            while self.held_since.is_some() && self.poll_client_input(cx, Phase::Move).is_ready() {}
            self.place.is_ready.set(true);
            self.place.waker.borrow_mut().clone_from(cx.waker());
            if self.proxy.gate.phase() == Phase::Target { Poll::Ready(()) } else { Poll::Pending }
        })
        .await;
        if matches!(self.source, Link::None) { Some(wire) } else { self.leave_source(wire).await }
    }

    /// Sends the requests that follow the steps of the session. Afterwards its blocked command waits on the target.
    async fn repeat_requests(&mut self, wire: &mut Wire) -> Option<()> {
        let reply_mode = self.session().reply_mode_request();
        let blocked = self.session().blocked_request();
        let Some(blocked) = blocked else { return wire.send(&reply_mode).await.ok() };

        // The server reads these together, so the reply to PING shows that the command waits.
        wire.send(&[frames::request(&[b"PING"]), reply_mode, blocked].concat()).await.ok()?;
        while let Some(message) = wire.read_with(|frame| is_message(frame).then(|| frame.to_vec())).await.ok()? {
            self.to_client.push(&message);
        }
        Some(())
    }

    /// Waits until the source has ended a command that [waits on both servers](Self::can_wait_on_both). If the source
    /// has replied to it, the client must get no second reply, so it continues on a new connection in place of `wire`.
    async fn leave_source(&mut self, wire: Wire) -> Option<Wire> {
        poll_fn(|cx| {
            while self.use_source(cx, Phase::Target)? {}
            if matches!(self.source, Link::None) { Poll::Ready(io::Result::Ok(())) } else { Poll::Pending }
        })
        .await
        .ok()?;
        if self.session().is_blocked() {
            return Some(wire);
        }

        drop(wire);
        let steps = self.session().steps(self.proxy.route.address(self.proxy.route.target()))?;
        let mut wire = rebuild(Rc::clone(&self.proxy), self.place.client.clone(), steps).await.ok()?;
        self.repeat_requests(&mut wire).await?;
        Some(wire)
    }

    /// Sends the client its last replies from the source, and then connects it to the target or closes it.
    pub(super) async fn finish(mut self, target: Option<Wire>) -> io::Result<()> {
        let Some(Wire { connection: target, server, .. }) = target else {
            self.to_client.push(&self.farewell);
            self.client.write_all(&self.to_client).await?;
            return self.client.shutdown().await;
        };

        self.to_client.push(&target.input);
        let with_unread = |unread: Buffer, stream: Box<dyn Stream>| {
            let (reader, writer) = tokio::io::split(stream);
            tokio::io::join(Cursor::new(unread.to_vec()).chain(reader), writer)
        };
        let mut client = with_unread(self.input, self.client);
        let mut target = with_unread(self.to_client, target.stream);
        select! {
            copied = tokio::io::copy_bidirectional(&mut client, &mut target) => copied.map(drop),
            () = self.proxy.failovers.notified(), if server == Server::Redis => Ok(()),
        }
    }
}

/// Sends the steps of a session on a new connection to the target, and drops their replies.
pub(crate) async fn rebuild(proxy: Rc<Proxy>, client: String, mut steps: Vec<Step>) -> Result<Wire> {
    if steps.is_empty() {
        // Shows whether the target accepts another client.
        steps.push(Step { request: frames::request(&[b"PING"]), required: None });
    }

    let build = async {
        let mut wire = proxy.route.connect(proxy.route.target()).await?;
        wire.send(&Vec::from_iter(steps.iter().flat_map(|step| step.request.iter().copied()))).await?;
        for step in steps {
            let error = loop {
                if let Some(reply) = wire.read_with(|it| (!is_message(it)).then(|| error_of(it).map(shown))).await? {
                    break reply;
                }
            };
            match (error, step.required) {
                (Some(reply), Some(command)) => return Err(Error::StepRefused { command, reply }),
                (Some(reply), None) if is_temporary(&reply) => return Err(Error::Unavailable(wire.server, reply)),
                _ => {}
            }
        }
        Ok(wire)
    };
    build.await.map_err(|why| Error::CannotMove(client, Box::new(why)))
}

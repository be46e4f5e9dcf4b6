//! SUBSCRIBE and the other commands that subscribe or unsubscribe, PUBLISH, SPUBLISH and PUBSUB.
//!
//! The engine puts messages into outboxes in the order of execution, so no subscriber gets a message before the reply
//! to SUBSCRIBE.

use super::{Flow, ServerCommand, ServerContext, ServerResult};
use crate::database::command::{Access, Command, Flags, Group, KeySpec, Spec};
use crate::execution::engine::clients::messages::Departure;
use crate::execution::pubsub::Kind;
use crate::lock::libraries::wakeups::WAKE_ONE;
use crate::protocol::reply::Sink;

pub(crate) const COMMANDS: &[ServerCommand] =
    &[SUBSCRIBE, UNSUBSCRIBE, PSUBSCRIBE, PUNSUBSCRIBE, SSUBSCRIBE, SUNSUBSCRIBE, PUBLISH, SPUBLISH, PUBSUB];

const LISTENING: Flags =
    Flags::PUBSUB.union(Flags::NOSCRIPT).union(Flags::LOADING).union(Flags::STALE).union(Flags::ALLOW_SUBSCRIBED);
const PUBLISHING: Flags =
    Flags::PUBSUB.union(Flags::LOADING).union(Flags::STALE).union(Flags::FAST).union(Flags::MAY_REPLICATE);
const SHARD_CHANNELS: &[KeySpec] = &[KeySpec::range(1, -1, 1, Access::NOT_KEY)];

const SUBSCRIBE: ServerCommand = ServerCommand::engine(
    Spec {
        since: "2.0.0",
        summary: "Subscribes to channels.",
        syntax: "channel [channel ...]",
        keeps_arguments: true,
        ..Spec::new("subscribe", -2, Group::PubSub, LISTENING)
    },
    |cx, out| cx.subscribe(Kind::Channel, out),
);

const UNSUBSCRIBE: ServerCommand = ServerCommand::engine(
    Spec {
        since: "2.0.0",
        summary: "Unsubscribes from channels, or from all channels.",
        syntax: "[channel [channel ...]]",
        ..Spec::new("unsubscribe", -1, Group::PubSub, LISTENING)
    },
    |cx, out| cx.unsubscribe(Kind::Channel, out),
);

const PSUBSCRIBE: ServerCommand = ServerCommand::engine(
    Spec {
        since: "2.0.0",
        summary: "Subscribes to all channels whose names match patterns.",
        syntax: "pattern=<pattern> [pattern=<pattern> ...]",
        keeps_arguments: true,
        ..Spec::new("psubscribe", -2, Group::PubSub, LISTENING)
    },
    |cx, out| cx.subscribe(Kind::Pattern, out),
);

const PUNSUBSCRIBE: ServerCommand = ServerCommand::engine(
    Spec {
        since: "2.0.0",
        summary: "Unsubscribes from patterns, or from all patterns.",
        syntax: "[pattern [pattern ...]]",
        ..Spec::new("punsubscribe", -1, Group::PubSub, LISTENING)
    },
    |cx, out| cx.unsubscribe(Kind::Pattern, out),
);

const SSUBSCRIBE: ServerCommand = ServerCommand::engine(
    Spec {
        since: "7.0.0",
        summary: "Subscribes to shard channels.",
        syntax: "shardchannel [shardchannel ...]",
        keys: SHARD_CHANNELS,
        keeps_arguments: true,
        ..Spec::new("ssubscribe", -2, Group::PubSub, LISTENING)
    },
    |cx, out| cx.subscribe(Kind::Shard, out),
);

const SUNSUBSCRIBE: ServerCommand = ServerCommand::engine(
    Spec {
        since: "7.0.0",
        summary: "Unsubscribes from shard channels, or from all shard channels.",
        syntax: "[shardchannel [shardchannel ...]]",
        keys: SHARD_CHANNELS,
        ..Spec::new("sunsubscribe", -1, Group::PubSub, LISTENING)
    },
    |cx, out| cx.unsubscribe(Kind::Shard, out),
);

const PUBLISH: ServerCommand = ServerCommand::engine(
    Spec {
        since: "2.0.0",
        summary: "Sends a message to all subscribers of a channel, and returns their number.",
        syntax: "channel message",
        ..Spec::new("publish", 3, Group::PubSub, PUBLISHING)
    },
    publish,
);

fn publish(cx: &mut ServerContext<'_>, out: &mut dyn Sink) -> ServerResult {
    cx.engine.dataset.recorder.output.locks.announcements_mut().client_published(cx.args[2]);
    let mut receivers = send_to_subscribers(cx, Kind::Channel);
    receivers += cx.engine.local.clients.publish_to_patterns(cx.args[1], cx.args[2]);
    cx.publish_to_observers();
    out.int(receivers as i64);
    Ok(Flow::Next)
}

const SPUBLISH: ServerCommand = ServerCommand::engine(
    Spec {
        since: "7.0.0",
        summary: "Sends a message to all subscribers of a shard channel, and returns their number.",
        syntax: "shardchannel message",
        keys: &[KeySpec::one(1, Access::NOT_KEY)],
        ..Spec::new("spublish", 3, Group::PubSub, PUBLISHING)
    },
    spublish,
);

fn spublish(cx: &mut ServerContext<'_>, out: &mut dyn Sink) -> ServerResult {
    let receivers = send_to_subscribers(cx, Kind::Shard);
    cx.publish_to_observers();
    out.int(receivers as i64);
    Ok(Flow::Next)
}

/// Sends the message of a client to the subscribers of its channel, and returns their number.
///
/// Redisson's waiters get the message of a release before its commit, so that their next attempt is on its way
/// meanwhile. The reply to that attempt waits for the commit. On a hot lock, they get a message in turns.
fn send_to_subscribers(cx: &mut ServerContext<'_>, kind: Kind) -> usize {
    let (channel, message) = (cx.args[1], cx.args[2]);
    let wakeups = cx.engine.local.waiters.wakeups_mut();
    wakeups.client_published(channel);
    let departure = if wakeups.is_release(channel, message) { Departure::AtOnce } else { Departure::AfterCommit };

    let audience = cx.engine.begin_turn_at_release(kind, (cx.client.db, channel, message));
    let clients = &mut cx.engine.local.clients;
    match audience {
        Some(woken) => clients.publish_to_some(kind, Departure::AtOnce, (channel, WAKE_ONE), |id| woken.contains(id)),
        None => clients.publish_without_patterns(kind, departure, channel, message),
    }
}

const ASKING: Flags = Flags::PUBSUB.union(Flags::LOADING).union(Flags::STALE);

const PUBSUB: ServerCommand = Command {
    spec: Spec {
        since: "2.8.0",
        summary: "A container for commands about subscriptions.",
        ..Spec::new("pubsub", -2, Group::PubSub, Flags::empty())
    },
    run: ServerCommand::CONTAINER,
    subcommands: &[
        ServerCommand::engine(
            Spec {
                since: "2.8.0",
                summary: "Lists the channels that have subscribers.",
                syntax: "[pattern]",
                ..Spec::new("channels", -2, Group::PubSub, ASKING)
            },
            |cx, out| cx.list_channels(Kind::Channel, out),
        ),
        ServerCommand::engine(
            Spec {
                since: "2.8.0",
                summary: "Returns the number of patterns that have subscribers.",
                ..Spec::new("numpat", 2, Group::PubSub, ASKING)
            },
            |cx, out| {
                out.int(cx.engine.local.clients.pubsub().active_count(Kind::Pattern) as i64);
                Ok(Flow::Next)
            },
        ),
        ServerCommand::engine(
            Spec {
                since: "2.8.0",
                summary: "Returns the number of subscribers of each given channel.",
                syntax: "[channel [channel ...]]",
                ..Spec::new("numsub", -2, Group::PubSub, ASKING)
            },
            |cx, out| cx.count_listeners(Kind::Channel, out),
        ),
        ServerCommand::engine(
            Spec {
                since: "7.0.0",
                summary: "Lists the shard channels that have subscribers.",
                syntax: "[pattern]",
                ..Spec::new("shardchannels", -2, Group::PubSub, ASKING)
            },
            |cx, out| cx.list_channels(Kind::Shard, out),
        ),
        ServerCommand::engine(
            Spec {
                since: "7.0.0",
                summary: "Returns the number of subscribers of each given shard channel.",
                syntax: "[shardchannel [shardchannel ...]]",
                ..Spec::new("shardnumsub", -2, Group::PubSub, ASKING)
            },
            |cx, out| cx.count_listeners(Kind::Shard, out),
        ),
        ServerCommand::engine(
            Spec {
                since: "6.2.0",
                summary: "Lists the subcommands.",
                ..Spec::new("help", 2, Group::PubSub, Flags::LOADING.union(Flags::STALE))
            },
            |cx, out| cx.help(out),
        ),
    ],
};

/// The first word of the replies to subscribing and to unsubscribing.
const fn verbs(kind: Kind) -> (&'static str, &'static str) {
    match kind {
        Kind::Channel => ("subscribe", "unsubscribe"),
        Kind::Pattern => ("psubscribe", "punsubscribe"),
        Kind::Shard => ("ssubscribe", "sunsubscribe"),
    }
}

impl ServerContext<'_> {
    fn subscribe(&mut self, kind: Kind, out: &mut dyn Sink) -> ServerResult {
        let session = &self.client.session;
        let id = session.id;
        for name in &self.args[1..] {
            let is_new = self.engine.local.clients.subscribe(session, kind, name);
            let count = self.engine.local.clients.subscription_count(kind, id);
            acknowledge(verbs(kind).0, Some(name), count, out);
            if is_new {
                self.engine.local.send_missed_messages(
                    &self.engine.dataset.db_handle(self.client.db),
                    kind,
                    name,
                    session,
                );
            }
        }
        Ok(Flow::Next)
    }

    fn unsubscribe(&mut self, kind: Kind, out: &mut dyn Sink) -> ServerResult {
        let id = self.client.session.id;
        let verb = verbs(kind).1;
        if kind == Kind::Channel {
            self.engine.local.leave_queue_channels(id, &self.args[1..], self.engine.dataset.now);
        }
        if self.args.len() > 1 {
            for name in &self.args[1..] {
                self.engine.local.clients.unsubscribe(&self.client.session, kind, name);
                self.engine.end_turn_without_subscribers(self.client.db, name);
                acknowledge(verb, Some(name), self.engine.local.clients.subscription_count(kind, id), out);
            }
        } else {
            let names = self.engine.local.clients.unsubscribe_all(&self.client.session, kind);
            let rest = self.engine.local.clients.subscription_count(kind, id);
            if names.is_empty() {
                acknowledge(verb, None, rest, out);
            }
            for (n, name) in names.iter().enumerate() {
                acknowledge(verb, Some(name), rest + names.len() - 1 - n, out);
            }
        }
        Ok(Flow::Next)
    }

    fn list_channels(&mut self, kind: Kind, out: &mut dyn Sink) -> ServerResult {
        if self.args.len() > 3 {
            return Err(self.subcommand_syntax());
        }
        let names = self.engine.local.clients.pubsub().active(kind, self.args.get(2).copied());
        out.array(names.len());
        names.iter().for_each(|name| out.bulk(name));
        Ok(Flow::Next)
    }

    fn count_listeners(&mut self, kind: Kind, out: &mut dyn Sink) -> ServerResult {
        let names = &self.args[2..];
        out.array(names.len() * 2);
        for name in names {
            out.bulk(name);
            out.int(self.engine.local.clients.pubsub().receiver_count(kind, name) as i64);
        }
        Ok(Flow::Next)
    }

    /// Notifies observers of PUBLISH or SPUBLISH, because SYNC sends messages to its clients, too.
    fn publish_to_observers(&mut self) {
        let (recorder, observers) = (&self.engine.dataset.recorder, &mut self.engine.local.observers);
        if recorder.is_recording() {
            let effects = recorder.entry.effects.len();
            observers.iter_mut().for_each(|observer| observer.message_published(effects, self.client.db, self.args));
        }
    }
}

/// Writes the reply for one channel or pattern. Even CLIENT REPLY OFF does not suppress it.
fn acknowledge(verb: &str, name: Option<&[u8]>, count: usize, out: &mut dyn Sink) {
    out.push(3);
    out.bulk(verb.as_bytes());
    match name {
        Some(name) => out.bulk(name),
        None => out.nil(),
    }
    out.int(count as i64);
    out.keep();
}

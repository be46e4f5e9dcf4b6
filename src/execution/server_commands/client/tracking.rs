//! CLIENT TRACKING, CACHING, TRACKINGINFO and GETREDIR: client-side caching.

use super::OWN;
use crate::database::command::{CommandError, Group, Spec, args};
use crate::execution::engine::{Flow, ServerCommand, ServerContext, ServerResult, redirection};
use crate::execution::session::SessionFlags;
use crate::execution::tracking::{Mode, Tracker, TrackingError, TrackingOptions};
use crate::protocol::reply::Sink;
use crate::protocol::request::ClientId;

pub(super) const TRACKING: ServerCommand = ServerCommand::engine(
    Spec {
        since: "6.0.0",
        summary: "Turns invalidation messages for the keys that this client caches on or off.",
        syntax: "status=<ON | OFF> [REDIRECT client-id] [PREFIX prefix [PREFIX prefix ...]] [BCAST] [OPTIN] \
                 [OPTOUT] [NOLOOP]",
        keeps_arguments: true,
        ..Spec::new("tracking", -3, Group::Connection, OWN)
    },
    tracking,
);

fn tracking(cx: &mut ServerContext<'_>, out: &mut dyn Sink) -> ServerResult {
    let options = Options::parse(cx)?;
    let client = cx.client.session.id;
    match cx.args[2] {
        word if args::is(word, "ON") => {
            let options = options.check(cx.engine.clients().tracking().tracker(client))?;
            cx.engine.start_tracking(client, &options).map_err(refused)?;
        }
        word if args::is(word, "OFF") => cx.engine.stop_tracking(client),
        _ => return Err(CommandError::Syntax),
    }
    let prefixes = cx.engine.clients().tracking().tracker(client).map_or(0, |tracker| tracker.prefixes.len());
    cx.client.session.info.lock().prefixes = prefixes;
    out.status("OK");
    Ok(Flow::Next)
}

/// The options of the request, not yet checked for contradictions.
#[derive(Default)]
struct Options<'a> {
    redirect: Option<ClientId>,
    prefixes: Vec<&'a [u8]>,
    broadcast: bool,
    optin: bool,
    optout: bool,
    noloop: bool,
}

impl<'a> Options<'a> {
    fn parse(cx: &ServerContext<'a>) -> Result<Self, CommandError> {
        let mut options = Self::default();
        let mut rest = &cx.args[3..];
        while let Some((word, more)) = rest.split_first() {
            rest = match (&*word.to_ascii_lowercase(), more) {
                (b"redirect", [id, more @ ..]) => {
                    if options.redirect.is_some() {
                        return Err(CommandError::Text("ERR A client can only redirect to a single other client"));
                    }
                    options.redirect = Some(cx.open_client(args::int(id)?)?);
                    more
                }
                (b"prefix", [prefix, more @ ..]) => {
                    options.prefixes.push(prefix);
                    more
                }
                (b"bcast", _) => set(&mut options.broadcast, more),
                (b"optin", _) => set(&mut options.optin, more),
                (b"optout", _) => set(&mut options.optout, more),
                (b"noloop", _) => set(&mut options.noloop, more),
                _ => return Err(CommandError::Syntax),
            };
        }
        Ok(options)
    }

    /// Checks in the order of Redis 7.0.15, so that a request with several errors gets the same one.
    fn check(self, now: Option<&Tracker>) -> Result<TrackingOptions<'a>, CommandError> {
        if !self.broadcast && !self.prefixes.is_empty() {
            return Err(refused(TrackingError::PrefixWithoutBroadcast));
        }
        if now.is_some_and(|tracker| (tracker.mode == Mode::Broadcast) != self.broadcast) {
            return Err(refused(TrackingError::SwitchesBroadcast));
        }
        let mode = match (self.broadcast, self.optin, self.optout) {
            (true, false, false) => Mode::Broadcast,
            (true, ..) => return Err(CommandError::Text("ERR OPTIN and OPTOUT are not compatible with BCAST")),
            (false, true, true) => {
                return Err(CommandError::Text("ERR You can't specify both OPTIN mode and OPTOUT mode"));
            }
            (false, true, false) => Mode::OptIn,
            (false, false, true) => Mode::OptOut,
            (false, false, false) => Mode::Reads,
        };
        Ok(TrackingOptions { mode, noloop: self.noloop, redirect: self.redirect, prefixes: self.prefixes })
    }
}

fn set<'a, 'b>(flag: &mut bool, more: &'b [&'a [u8]]) -> &'b [&'a [u8]] {
    *flag = true;
    more
}

fn refused(error: TrackingError) -> CommandError {
    error.wire_text().into()
}

impl ServerContext<'_> {
    fn open_client(&self, id: i64) -> Result<ClientId, CommandError> {
        let id = id as ClientId;
        let is_open =
            self.engine.clients().sessions().get(&id).is_some_and(|session| !session.has(SessionFlags::KILLED));
        if is_open { Ok(id) } else { Err(CommandError::Text("ERR The client ID you want redirect to does not exist")) }
    }
}

pub(super) const CACHING: ServerCommand = ServerCommand::engine(
    Spec {
        since: "6.0.0",
        summary: "Chooses whether the client caches the keys of its next command, in the modes OPTIN and OPTOUT.",
        syntax: "mode=<YES | NO>",
        ..Spec::new("caching", 3, Group::Connection, OWN)
    },
    caching,
);

fn caching(cx: &mut ServerContext<'_>, out: &mut dyn Sink) -> ServerResult {
    let client = cx.client.session.id;
    if cx.engine.clients().tracking().tracker(client).is_none() {
        return Err(refused(TrackingError::NotTracking));
    }
    let yes = match cx.args[2] {
        word if args::is(word, "YES") => true,
        word if args::is(word, "NO") => false,
        _ => return Err(CommandError::Syntax),
    };
    cx.engine.track_next_command(client, yes).map_err(refused)?;
    out.status("OK");
    Ok(Flow::Next)
}

pub(super) const GETREDIR: ServerCommand = ServerCommand::engine(
    Spec {
        since: "6.0.0",
        summary: "Returns the id of the connection that gets this connection's invalidation messages; 0 without \
                  redirection, -1 without tracking.",
        ..Spec::new("getredir", 2, Group::Connection, OWN)
    },
    |cx, out| {
        out.int(redirection(cx.engine.clients().tracking().tracker(cx.client.session.id)));
        Ok(Flow::Next)
    },
);

pub(super) const TRACKINGINFO: ServerCommand = ServerCommand::engine(
    Spec {
        since: "6.2.0",
        summary: "Returns the tracking mode of this connection.",
        ..Spec::new("trackinginfo", 2, Group::Connection, OWN)
    },
    trackinginfo,
);

fn trackinginfo(cx: &mut ServerContext<'_>, out: &mut dyn Sink) -> ServerResult {
    let tracker = cx.engine.clients().tracking().tracker(cx.client.session.id);
    let flags = tracker.map_or_else(|| vec!["off"], flags);
    out.map(3);
    out.bulk(b"flags");
    out.set(flags.len());
    flags.iter().for_each(|flag| out.bulk(flag.as_bytes()));
    out.bulk(b"redirect");
    out.int(redirection(tracker));
    out.bulk(b"prefixes");
    out.array(tracker.map_or(0, |tracker| tracker.prefixes.len()));
    tracker.iter().flat_map(|tracker| &tracker.prefixes).for_each(|prefix| out.bulk(prefix));
    Ok(Flow::Next)
}

fn flags(tracker: &Tracker) -> Vec<&'static str> {
    let mut flags = vec!["on"];
    match tracker.mode {
        Mode::Reads => {}
        Mode::Broadcast => flags.push("bcast"),
        Mode::OptIn => flags.push("optin"),
        Mode::OptOut => flags.push("optout"),
    }
    if tracker.caching {
        flags.push(if tracker.mode == Mode::OptOut { "caching-no" } else { "caching-yes" });
    }
    if tracker.noloop {
        flags.push("noloop");
    }
    if tracker.broken {
        flags.push("broken_redirect");
    }
    flags
}

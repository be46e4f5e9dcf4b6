//! HELLO, AUTH and RESET: they set the protocol version, user and name of a connection. They also run while a slow
//! script holds the engine.

use super::connection_context::ConnectionContext;
use super::connection_context::Runner;
use super::{Flow, ServerResult};
use crate::REDIS_VERSION;
use crate::base::limits::NAME_BYTES_MAX;
use crate::base::number;
use crate::database::command::CommandError;
use crate::execution::acl::{DEFAULT, Users};
use crate::execution::engine::busy::deferred::Deferred;
use crate::execution::engine::request::permissions::Denial;
use crate::execution::session::{Client, SessionFlags};
use crate::protocol::reply::Sink;
use crate::protocol::request::Argv;
use std::sync::Arc;

const WRONG_PASS: CommandError = CommandError::Text("WRONGPASS invalid username-password pair or user is disabled.");

/// The options of HELLO or AUTH. All are parsed before the first is applied.
pub(crate) struct Handshake<'a> {
    resp3: Option<bool>,
    auth: Option<(&'a [u8], &'a [u8])>,
    name: Option<&'a [u8]>,
    /// Whether the request fails unless the client is logged in afterwards, as HELLO does.
    needs_login: bool,
    /// WITHIDS: the client asks which servers share the locks of this one.
    pub(crate) wants_ids: bool,
}

impl<'a> Handshake<'a> {
    /// Parses the arguments of HELLO.
    pub(crate) fn parse_hello(argv: Argv<'a>) -> Result<Self, CommandError> {
        let mut handshake = Self { resp3: None, auth: None, name: None, needs_login: true, wants_ids: false };
        if let Some(arg) = argv.get(1) {
            let version = number::parse_int(arg)
                .ok_or(CommandError::Text("ERR Protocol version is not an integer or out of range"))?;
            if !(2..=3).contains(&version) {
                return Err(CommandError::Text("NOPROTO unsupported protocol version"));
            }
            handshake.resp3 = Some(version == 3);
        }
        let mut rest = argv.get(2..).unwrap_or_default();
        while let Some((word, more)) = rest.split_first() {
            rest = match more {
                [user, password, more @ ..] if word.eq_ignore_ascii_case(b"AUTH") => {
                    handshake.auth = Some((user, password));
                    more
                }
                [name, more @ ..] if word.eq_ignore_ascii_case(b"SETNAME") => {
                    check_name(name, "Client names")?;
                    handshake.name = Some(name);
                    more
                }
                _ if word.eq_ignore_ascii_case(b"WITHIDS") => {
                    handshake.wants_ids = true;
                    more
                }
                _ => return Err(CommandError::quoting(&[b"ERR Syntax error in HELLO option '", word, b"'"])),
            };
        }
        Ok(handshake)
    }

    /// Parses the arguments of AUTH.
    pub(crate) fn parse_auth(argv: Argv<'a>, users: &Users) -> Result<Self, CommandError> {
        let auth = match argv[1..] {
            [_] if users.default_user().has_no_password() => {
                return Err(CommandError::Text(
                    "ERR AUTH <password> called without any password configured for the default user. Are you sure your \
                     configuration is correct?",
                ));
            }
            [password] => (DEFAULT, password),
            [user, password] => (user, password),
            _ => return Err(CommandError::Syntax),
        };
        Ok(Self { resp3: None, auth: Some(auth), name: None, needs_login: false, wants_ids: false })
    }

    /// The user that logs in, if the request contains a login.
    pub(crate) fn username(&self) -> Option<&'a [u8]> {
        self.auth.map(|(user, _)| user)
    }

    /// Lets HELLO succeed without a login.
    pub(crate) fn without_required_login(self) -> Self {
        Self { needs_login: false, ..self }
    }

    /// Applies the options to the client.
    pub(crate) fn apply(self, client: &mut Client, users: &Users) -> Result<(), CommandError> {
        if let Some((user, password)) = self.auth {
            if !users.authenticate(user, password) {
                return Err(WRONG_PASS);
            }
            client.become_user(Some(user).filter(|user| *user != DEFAULT), true);
        }
        if self.needs_login && !client.authenticated && users.asks_for_password() {
            return Err(CommandError::Text(
                "NOAUTH HELLO must be called with the client already authenticated, otherwise the HELLO <proto> AUTH \
                 <user> <pass> option can be used to authenticate the client and select the RESP protocol version at the \
                 same time",
            ));
        }
        if let Some(name) = self.name {
            client.session.set_name(name);
        }
        if let Some(resp3) = self.resp3 {
            client.speak_resp3(resp3);
        }
        Ok(())
    }

    /// Writes the reply of HELLO in the protocol version that HELLO has set. On the Sentinel port the server has no
    /// role. `ids` is the answer to WITHIDS.
    pub(crate) fn write_hello_reply(
        client: &Client,
        mode: &str,
        role: Option<&str>,
        ids: Option<&str>,
        out: &mut dyn Sink,
    ) {
        out.speak_resp3(client.resp3);
        out.map(6 + usize::from(role.is_some()) + usize::from(ids.is_some()));
        out.bulk(b"server");
        out.bulk(b"redis");
        out.bulk(b"version");
        out.bulk(REDIS_VERSION.as_bytes());
        out.bulk(b"proto");
        out.int(if client.resp3 { 3 } else { 2 });
        out.bulk(b"id");
        out.int(client.session.id as i64);
        out.bulk(b"mode");
        out.bulk(mode.as_bytes());
        if let Some(role) = role {
            out.bulk(b"role");
            out.bulk(role.as_bytes());
        }
        out.bulk(b"modules");
        out.array(0);
        if let Some(ids) = ids {
            out.bulk(b"ids");
            out.bulk(ids.as_bytes());
        }
    }
}

impl ConnectionContext<'_> {
    /// The mode and the role that HELLO shows to this client.
    pub(crate) fn shown_mode_and_role(&self) -> (&'static str, &'static str) {
        let atomics = match &self.runner {
            Runner::Engine(engine) => &engine.local.atomics,
            Runner::BusyHandler(handler, _) => &handler.atomics,
        };
        let mode = if atomics.is_cluster_enabled() { "cluster" } else { "standalone" };
        (mode, if atomics.shown_master(&self.client.session).is_some() { "replica" } else { "master" })
    }

    /// Applies a handshake, and logs a wrong password.
    pub(crate) fn authenticate(&mut self, handshake: Handshake<'_>) -> Result<(), CommandError> {
        let username = handshake.username().map(<[u8]>::to_vec);
        let outcome = handshake.apply(self.client, &self.users());
        if let (Err(WRONG_PASS), Some(username)) = (&outcome, username) {
            self.log_denial(Denial::wrong_password(self.args[0], &username, self.origin(), self.client));
        }
        outcome
    }

    /// RESET.
    pub(crate) fn reset(&mut self, out: &mut dyn Sink) -> ServerResult {
        if self.client.session.has(SessionFlags::SYNC_STREAM) {
            return Err(CommandError::Text("ERR can only reset normal client connections"));
        }
        self.client.reset(!self.users().asks_for_password());
        out.speak_resp3(false);
        out.status("RESET");
        let watched = std::mem::take(&mut self.client.watched);
        self.apply(Deferred::Reset(Arc::clone(&self.client.session), watched));
        Ok(Flow::Next)
    }
}

/// Checks a name that CLIENT LIST will show. `what` is the subject of the error text.
///
/// # Errors
/// If `name` contains spaces, line ends or special characters, as in Redis 7.0. Also if it is long, because SLOWLOG
/// and ACL LOG keep many copies.
pub(crate) fn check_name(name: &[u8], what: &str) -> Result<(), CommandError> {
    if name.len() > NAME_BYTES_MAX {
        return Err(CommandError::Owned(format!("ERR {what} cannot be longer than {NAME_BYTES_MAX} bytes.")));
    }
    if name.iter().all(|byte| (b'!'..=b'~').contains(byte)) {
        return Ok(());
    }
    Err(CommandError::Owned(format!("ERR {what} cannot contain spaces, newlines or special characters.")))
}

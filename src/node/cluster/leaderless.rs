//! What a node tells a client that it cannot pass to a leader: an error, or the state of the cluster.
//!
//! The node runs no commands, with one exception: `INFO nodes`, alone or directly after `AUTH` in the same write. So
//! `holdfast status` needs no other address than other clients. An `AUTH` alone gets the error, because a client would
//! otherwise take the node for a working one.

use super::Cluster;
use crate::database::command::{CommandError, args};
use crate::execution::engine::Handshake;
use crate::node::net::SharedServer;
use crate::protocol::reply::Sink;
use crate::protocol::request::Owned;
use crate::protocol::resp::{Encoder, Limits, Parsed, Parser};
use std::sync::Arc;

impl Cluster {
    /// The error for a request that has found no leader. Clients recognize its beginning, which is the error of Redis.
    /// The client has not logged in, so the rest names no node.
    pub(super) fn no_leader_error(&self, shared: &SharedServer) -> Vec<u8> {
        let start = if shared.atomics.is_cluster_enabled() {
            "CLUSTERDOWN The cluster is down"
        } else {
            "READONLY You can't write against a read only replica."
        };
        format!("-{start} (no leader: {})\r\n", self.status().reach()).into_bytes()
    }

    /// The reply to `INFO nodes`.
    pub(super) fn write_status(&self, reply: &mut Vec<u8>) {
        let port = self.sentinel.port.to_info();
        Encoder::new(reply, false).verbatim(b"txt", format!("# Nodes\r\n{}{port}", self.status().to_info()).as_bytes());
    }

    /// Takes the first bytes of a new client at `addr`. Returns the replies if they ask for the nodes, and this node
    /// can check the login.
    pub(super) fn answer_status(&self, input: &[u8], addr: &str, shared: &SharedServer) -> Option<Vec<u8>> {
        let login = parse_status_request(input).filter(|_| self.has_users())?;
        let mut client = shared.unregistered_client();
        let mut reply = Vec::new();
        let mut out = Encoder::new(&mut reply, false);
        if let Some(login) = login {
            let users = Arc::clone(&shared.busy_handler.users.read());
            match Handshake::parse_auth(&login.argv(), &users).and_then(|auth| auth.apply(&mut client, &users)) {
                Ok(()) => out.status("OK"),
                Err(error) => {
                    tracing::warn!(limited = true, "Failed login from {addr}: {error}");
                    out.error(&error.wire_text());
                }
            }
        }
        let allowed = if client.authenticated {
            shared.busy_handler.check_permission(&client, "info")
        } else {
            Err(CommandError::Text("NOAUTH Authentication required."))
        };
        match allowed {
            Ok(()) => self.write_status(&mut reply),
            Err(error) => out.error(&error.wire_text()),
        }
        Some(reply)
    }
}

/// `None` unless `input` begins with `INFO nodes`, or with `AUTH` and that request. Otherwise the `AUTH`, if any.
fn parse_status_request(mut input: &[u8]) -> Option<Option<Owned>> {
    let (mut parser, mut login) = (Parser::new(), None);
    let limits = Limits { authenticated: false, ..Limits::default() };
    loop {
        let Ok(Parsed::Request { consumed }) = parser.parse(input, &limits) else { return None };
        let source = parser.source(input);
        let argv: Vec<&[u8]> = parser.args().iter().map(|at| &source[at.clone()]).collect();
        match argv[..] {
            [name, section] if args::is(name, "INFO") && args::is(section, "NODES") => return Some(login),
            [name, _, ..] if args::is(name, "AUTH") && login.is_none() => login = Some(Owned::new(&argv)),
            _ => return None,
        }
        input = &input[consumed..];
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_request_for_the_nodes_is_answered() {
        let login_words = |input: &str| Some(parse_status_request(input.as_bytes())?.map(|auth| auth.argv().len()));
        assert_eq!(login_words("info Nodes\r\n"), Some(None));
        assert_eq!(login_words("AUTH a b\r\n*2\r\n$4\r\nINFO\r\n$5\r\nnodes\r\n"), Some(Some(3)));
        for other in
            ["", "INFO\r\n", "AUTH a\r\n", "AUTH a\r\nAUTH b\r\nINFO nodes\r\n", "PING\r\nINFO nodes\r\n", "*x\r\n"]
        {
            assert_eq!(login_words(other), None, "{other}");
        }
    }
}

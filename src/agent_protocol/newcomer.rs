//! [`Newcomer`]: what the first bytes of a connection say about it. At `maxclients`, the server admits it by that, and
//! the agent tells an operator's tool from its other clients.
//!
//! The user cannot decide that, because an application and its operators often share one. The identification needs no
//! secret either: it only keeps out other clients, and the connection must still log in.

use super::control::{self, Control, LinkOptions};
use crate::protocol::request::Argv;
use crate::protocol::resp::{Limits, Parsed, Parser};

/// The reply to a connection that the server does not admit.
pub(crate) const MAXCLIENTS_REACHED: &[u8] = b"-ERR max number of clients reached\r\n";

/// The client name of `holdfast locks`.
pub(crate) const LOCKS_CLIENT_NAME: &[u8] = b"holdfast-locks";

/// How a tool begins, after an optional AUTH in the same write: `holdfast status` and the commands that manage a
/// cluster, `holdfast locks`, `holdfast unlock`, and any client that raises the limit.
const OPERATOR_REQUESTS: &[&[&[u8]]] = &[
    &[b"INFO", b"nodes"],
    &[b"HELLO", b"2", b"SETNAME", LOCKS_CLIENT_NAME],
    &[b"HELLO", b"2", b"SETNAME", b"holdfast-unlock"],
    &[b"CONFIG", b"SET", b"maxclients"],
];

/// Who has opened a connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Newcomer {
    Operator,
    /// An agent that follows a planned failover: it asks who leads, or brings a client that the old leader had
    /// admitted.
    MovingAgent,
    Other,
}

impl Newcomer {
    /// `None` if `input` is empty, or ends inside the request that decides.
    pub(crate) fn of(mut input: &[u8]) -> Option<Self> {
        let limits = Limits { authenticated: false, ..Limits::default() };
        let mut parser = Parser::new();
        loop {
            let consumed = match parser.parse(input, &limits) {
                Ok(Parsed::Incomplete) => return None,
                Ok(Parsed::Empty { consumed }) => consumed,
                Ok(Parsed::Request { consumed }) => {
                    let source = parser.source(input);
                    let argv: Vec<&[u8]> = parser.args().iter().map(|at| &source[at.clone()]).collect();
                    if !begins_with(&argv, &[b"AUTH"]) {
                        return Some(Self::of_request(&argv));
                    }
                    consumed
                }
                Err(_) => return Some(Self::Other),
            };

            input = &input[consumed..];
            if input.is_empty() {
                // A client that has sent only AUTH waits for the reply, so more time would not help.
                return Some(Self::Other);
            }
        }
    }

    fn of_request(argv: Argv<'_>) -> Self {
        if OPERATOR_REQUESTS.iter().any(|words| begins_with(argv, words)) {
            return Self::Operator;
        }

        match (argv[0] == control::NAME).then(|| Control::parse(argv)).flatten() {
            Some(Control::Leader | Control::Attach(_, LinkOptions { handover: Some(_), .. })) => Self::MovingAgent,
            _ => Self::Other,
        }
    }
}

fn begins_with(argv: Argv<'_>, words: &[&[u8]]) -> bool {
    argv.len() >= words.len() && argv.iter().zip(words).all(|(arg, word)| arg.eq_ignore_ascii_case(word))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::agent_protocol::control::{Attach, ConnectionId};
    use crate::agent_protocol::frame::Stamp;

    #[test]
    fn only_the_first_requests_of_tools_identify_an_operator() {
        for (input, expected) in [
            ("", None),
            ("info Nodes\r\n", Some(Newcomer::Operator)),
            ("AUTH a b\r\nCONFIG SET maxclients 9\r\nECHO", Some(Newcomer::Operator)),
            ("AUTH a\r\n*2\r\n$4\r\nINFO\r\n", None),
            ("AUTH a\r\n", Some(Newcomer::Other)),
            ("INFO\r\n", Some(Newcomer::Other)),
            ("PING\r\nINFO nodes\r\n", Some(Newcomer::Other)),
            ("HELLO 2 SETNAME holdfast-demo\r\n", Some(Newcomer::Other)),
            ("*x\r\n", Some(Newcomer::Other)),
        ] {
            assert_eq!(Newcomer::of(input.as_bytes()), expected, "{input}");
        }
    }

    #[test]
    fn only_a_link_with_a_handover_has_been_admitted_before() {
        for (handover, expected) in [(Some(7), Newcomer::MovingAgent), (None, Newcomer::Other)] {
            let attach = Attach { id: ConnectionId([1; 16]), answered: 0, sent: 0, stamp: Stamp::default() };
            let mut input = Vec::new();
            Control::Attach(attach, LinkOptions { handover, restores_subscriptions: false }).write(&mut input);
            assert_eq!(Newcomer::of(&input), Some(expected));
        }
    }
}

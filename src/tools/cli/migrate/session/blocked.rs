//! [`Blocked`]: a request that waits on the server, and that the proxy can end there and send again.
//!
//! Such a request stays on the source during the copy, because no request is left that could serve it. The proxy sends
//! a PING before it, whose reply proves that it is not still on its way. After the commit, the proxy closes its sending
//! side and reads to the end, so a late reply still reaches the client.
//!
//! `XREAD .. $` starts on the target without waiting for that end, because it must wait there before the first producer
//! continues. If it is too late for that, the proxy closes its connection.

use crate::protocol::request::{Argv, Owned};
use crate::tools::cli::frames;
use crate::tools::cli::system::{Uptime, now};

/// Far enough from 0, which means that the request waits forever.
const TIMEOUT_MS_MIN: f64 = 10.0;

pub(super) struct Blocked {
    request: Owned,
    /// The index of the timeout among the arguments.
    timeout_at: usize,
    /// The unit of the timeout.
    is_in_seconds: bool,
    timeout: f64,
    sent_at: Uptime,
}

impl Blocked {
    /// `None` if the request does not wait for a key. WAIT cannot be sent again, so the pause waits for its reply.
    pub(super) fn of(name: &str, argv: Argv<'_>) -> Option<Self> {
        let (timeout_at, is_in_seconds) = match name {
            "blpop" | "brpop" | "brpoplpush" | "blmove" | "bzpopmin" | "bzpopmax" => (argv.len() - 1, true),
            "blmpop" | "bzmpop" => (1, true),
            "xread" | "xreadgroup" => (block_option(argv)?, false),
            _ => return None,
        };
        let timeout = str::from_utf8(argv.get(timeout_at)?).ok()?.parse().ok()?;
        Some(Self { request: Owned::new(argv), timeout_at, is_in_seconds, timeout, sent_at: now() })
    }

    /// Whether it is XREAD from the end of a stream. Sent again, it misses the entries that were added in between.
    pub(super) fn reads_from_end(&self) -> bool {
        let argv = self.request.argv();
        argv[0].eq_ignore_ascii_case(b"XREAD") && argv.iter().any(|word| matches!(*word, b"$" | b"+"))
    }

    /// See [`destination_of`].
    pub(super) fn destination(&self) -> Option<Vec<u8>> {
        destination_of(&self.request.argv()).map(Vec::from)
    }

    /// The request with the rest of its timeout.
    pub(super) fn remainder(&self) -> Vec<u8> {
        let waited_ms = (now() - self.sent_at).as_secs_f64() * 1000.0;
        let left_ms = |timeout_ms: f64| (timeout_ms - waited_ms).max(TIMEOUT_MS_MIN).ceil();
        let left = if self.is_in_seconds { left_ms(self.timeout * 1000.0) / 1000.0 } else { left_ms(self.timeout) };
        let left = left.to_string();

        let mut argv = self.request.argv();
        if self.timeout > 0.0 {
            argv[self.timeout_at] = left.as_bytes();
        }
        frames::request(&argv)
    }
}

/// The list to which a request that may block moves an element, and which it may so create long after it was sent.
pub(crate) fn destination_of<'a>(argv: Argv<'a>) -> Option<&'a [u8]> {
    let [command, _, destination, ..] = argv else { return None };
    (command.eq_ignore_ascii_case(b"BLMOVE") || command.eq_ignore_ascii_case(b"BRPOPLPUSH")).then_some(destination)
}

/// The index of the value of BLOCK. The options may have any order, and a group may have the name of one.
fn block_option(argv: Argv<'_>) -> Option<usize> {
    let mut at = 1;
    loop {
        at += match &argv.get(at)?.to_ascii_uppercase()[..] {
            b"BLOCK" => return Some(at + 1),
            b"STREAMS" => return None,
            b"GROUP" => 3,
            _ => 1,
        };
    }
}

//! The few requests that the proxy does not relay as they are, and what it sends to the source in their place.
//!
//! Each substitute has exactly one reply, which the client gets, so the replies keep their order.

use super::state::ReplyMode;
use crate::protocol::request::Argv;
use crate::tools::cli::frames;
use crate::tools::cli::migrate::traffic::Traffic;

/// If the proxy refuses the request, returns an unknown command whose name gives the reason. The source repeats that
/// name in its error, and aborts an open transaction as for any other error.
pub(super) fn refusal(command: &str, argv: Argv<'_>, is_after_multi: bool) -> Option<Vec<u8>> {
    let is_refused = names_other_servers(command, argv) || has_uncounted_replies(command, argv, is_after_multi);
    is_refused.then(|| {
        let words = argv[..argv.len().min(2)].join(&b' ').to_ascii_uppercase();
        frames::request(&[&[&words[..], b" (not available through holdfast migrate proxy)"].concat()])
    })
}

/// Whether the reply could lead the client around the proxy.
fn names_other_servers(command: &str, argv: Argv<'_>) -> bool {
    match command {
        "cluster|slots" | "cluster|shards" | "cluster|nodes" | "cluster|replicas" | "cluster|slaves" => true,
        // A command that holdfast lacks has no name.
        "" => {
            let known_to_redis: [&[&str]; 4] =
                [&["cluster", "replicas"], &["cluster", "slaves"], &["sentinel"], &["client", "maint_notifications"]];
            known_to_redis.into_iter().any(|words| begins_with(argv, words))
        }
        _ => command.starts_with("sentinel"),
    }
}

/// Whether the proxy could no longer tell which request a frame answers.
fn has_uncounted_replies(command: &str, argv: Argv<'_>, is_after_multi: bool) -> bool {
    match command {
        "sync" | "psync" | "replconf" | "script|debug" => true,
        "" => begins_with(argv, &["psync"]),
        _ => is_after_multi && (matches!(command, "client|reply" | "monitor") || command.ends_with("subscribe")),
    }
}

fn begins_with(argv: Argv<'_>, words: &[&str]) -> bool {
    argv.len() >= words.len() && argv.iter().zip(words).all(|(sent, word)| sent.eq_ignore_ascii_case(word.as_bytes()))
}

/// The request that serves the client better than its own. `None` for nearly all.
pub(super) fn replacement(command: &str, argv: Argv<'_>, traffic: &Traffic) -> Option<Vec<u8>> {
    match (command, argv) {
        // Only a reply shows that a request has run, so the source keeps replying, and the proxy drops the replies.
        ("client|reply", [_, _, mode]) if ReplyMode::of(mode).is_some() => {
            Some(frames::request(&[b"CLIENT", b"REPLY", b"ON"]))
        }
        // The proxy can copy only the scripts that it has seen. The client must load each other one again, or its next
        // EVALSHA could fail after the switch.
        ("script|exists", [_, _, shas @ ..]) => {
            let known = shas.iter().map(|sha| if traffic.has_sha(sha) { *sha } else { b"unknown" });
            Some(frames::request(&Vec::from_iter(argv[..2].iter().copied().chain(known))))
        }
        _ => None,
    }
}

//! The kinds of requests on the Sentinel port, and which of them `sentinel-open-lookup` allows without a login.

use crate::database::command::args;

/// Whether the reply names the leader, so that the request waits for one.
pub(super) fn asks_for_leader(argv: &[&[u8]]) -> bool {
    is_subcommand(argv, &["GET-MASTER-ADDR-BY-NAME", "MASTER", "MASTERS"])
}

/// Whether the reply says which nodes are down.
pub(super) fn lists_nodes(argv: &[&[u8]]) -> bool {
    is_subcommand(argv, &["SENTINELS"]) || lists_replicas(argv)
}

pub(in crate::node::cluster) fn lists_replicas(argv: &[&[u8]]) -> bool {
    is_subcommand(argv, &["REPLICAS", "SLAVES"])
}

/// Whether the request is one of these subcommands of SENTINEL.
fn is_subcommand(argv: &[&[u8]], words: &[&str]) -> bool {
    matches!(argv, [name, word, ..] if args::is(name, "SENTINEL") && words.iter().any(|known| args::is(word, known)))
}

/// Whether clients send the request to find the leader, or to set up the connection for that. No such request changes
/// anything beyond its connection, or shows more than the addresses and the health of the nodes.
pub(super) fn is_lookup(argv: &[&[u8]]) -> bool {
    // All of CLIENT, which can reach no other connection here. Libraries try subcommands that this port lacks, and
    // accept only ERR for them.
    const COMMANDS: &[&str] = &["PING", "ROLE", "CLIENT", "SUBSCRIBE", "PSUBSCRIBE", "UNSUBSCRIBE", "PUNSUBSCRIBE"];
    asks_for_leader(argv) || lists_nodes(argv) || COMMANDS.iter().any(|name| args::is(argv[0], name))
}

//! Connects to the audited server, and asks how it is set up. It sends no command that writes.

use crate::base::limits::CLI_SURVEY_TIME;
use crate::execution::status::info_field;
use crate::tools::cli::arguments::Servers;
use crate::tools::cli::client::{Client, ClientError, Timing};
use crate::tools::cli::connection::Connection;
use crate::tools::cli::entry::{Entry, printable};
use crate::tools::cli::outcome::{Exit, Outcome};
use crate::tools::cli::status::text;
use redis_protocol::resp2::types::OwnedFrame;

/// An id for programs, and a text for people.
pub(super) type Warning = (&'static str, String);

/// Returns a connection on which the lines of MONITOR follow.
pub(super) async fn monitor(servers: &Servers) -> Result<(Connection, Vec<Warning>), Outcome> {
    let mut client = Client::new(servers)?.without_database();
    if client.compare_addresses(CLI_SURVEY_TIME).await.is_err() {
        let (addresses, _) = client.into_parts();
        return Err(Exit::Usage.because(format_args!(
            "an audit watches one server, but {} lead to several. Run one audit for each primary, also on a Redis \
             Cluster",
            Vec::from_iter(addresses.iter().map(ToString::to_string)).join(", ")
        )));
    }

    let info = text(&ask(&mut client, &["INFO"]).await?.unwrap_or(OwnedFrame::Null));
    // Unlike INFO, this needs no permission.
    let hello = ask(&mut client, &["HELLO", "2"]).await?.unwrap_or(OwnedFrame::Null);
    let hello = Entry::of(&hello).unwrap_or(Entry(&[]));
    let is_replica = hello.bytes("role") == Some(b"replica") || info_field(&info, "role") == Some("slave");
    let is_cluster = hello.bytes("mode") == Some(b"cluster") || info_field(&info, "cluster_enabled") == Some("1");
    // Redis reports an unknown command even to a user without permissions.
    let is_holdfast = info_field(&info, "holdfast_version").is_some()
        || info.is_empty() && !ask(&mut client, &["LOCKS", "HELP"]).await?.is_err_and(|error| error.starts_with("ERR"));
    // A follower of holdfast passes the connection on to its leader.
    if is_replica && !is_holdfast {
        let why = "this server is a replica, on which even a safe release looks like a plain DEL: audit its primary";
        return Err(Exit::Usage.because(why));
    }
    ask(&mut client, &["MONITOR"]).await?.map_err(explain_refusal)?;
    // holdfast evicts no lock, replicates before it replies, and has only one shard.
    let warnings = if is_holdfast { Vec::new() } else { warnings(&info, is_cluster) };
    Ok((client.into_connection().expect("a server has just answered"), warnings))
}

/// The inner error is the server's refusal of this command.
async fn ask(client: &mut Client, words: &[&str]) -> Result<Result<OwnedFrame, String>, Outcome> {
    match client.ask(|| words.iter().copied().map(Vec::from).collect(), Timing::of_operator()).await {
        Err(ClientError::Refused(error)) if error.starts_with("NOPERM") || error.starts_with("ERR") => Ok(Err(error)),
        answer => Ok(Ok(answer?.reply)),
    }
}

fn explain_refusal(error: String) -> Outcome {
    let (exit, advice) = if error.starts_with("NOPERM") {
        (Exit::NoPermission, "give the user the ACL permission +monitor")
    } else {
        let advice = "MONITOR may be renamed or disabled, or this is a proxy or a Sentinel. Audit a server that has \
            the command, or pass a capture with --file";
        (Exit::Unavailable, advice)
    };
    exit.because(format_args!("the server refuses MONITOR: {}", printable(error.trim_end()))).with_message(advice)
}

fn warnings(info: &str, is_cluster: bool) -> Vec<Warning> {
    let mut warnings = Vec::new();
    if info.is_empty() {
        let text = "The server refuses INFO, so its eviction policy and its replicas were not checked.";
        warnings.push(("no-info", text.to_owned()));
    }
    let evicts_locks = |policy: &&str| *policy != "noeviction" && info_field(info, "holdfast_version").is_none();
    if let Some(policy) = info_field(info, "maxmemory_policy").filter(evicts_locks) {
        let condition = if info_field(info, "maxmemory") == Some("0") { ", once maxmemory is set" } else { "" };
        let text = format!(
            "The eviction policy {policy} can delete a held lock when the memory is full{condition}. Keep locks on a \
            server with `maxmemory-policy noeviction`."
        );
        warnings.push(("eviction", text));
    }
    if info_field(info, "connected_slaves").is_some_and(|count| count != "0") {
        let text = "The server grants a lock before its replicas have it, so a failover can lose the lock.";
        warnings.push(("replicas", text.to_owned()));
    }
    if is_cluster {
        let text = "The server is part of a Redis Cluster, and the audit saw only this one shard. Audit each primary.";
        warnings.push(("one-shard", text.to_owned()));
    }
    warnings
}

//! FAILOVER and SENTINEL FAILOVER: an administrator begins or cancels a transfer.

use crate::base::limits::{FAILOVER_TIMEOUT, FAILOVER_TIMEOUT_MAX};
use crate::database::command::{CommandError, args};
use crate::execution::planned_failover::timeline::FAILOVER_COOLDOWN_MS;
use crate::node::cluster::bootstrap::read_id;
use crate::node::cluster::operations::{OK, Request, Running};
use crate::node::cluster::sentinel::NO_SUCH_MASTER;
use crate::storage::journal::NodeId;
use crate::storage::replication::ElectionReason;
use std::sync::atomic::Ordering;
use std::time::Duration;

/// The node that an administrator has chosen.
#[derive(Debug, PartialEq, Eq)]
enum Target {
    Id(NodeId),
    /// Its host and its port for clients.
    Address(String, u16),
}

/// The arguments of FAILOVER.
#[derive(Debug, PartialEq, Eq)]
struct Options {
    to: Option<Target>,
    limit: Duration,
    aborts: bool,
}

const NO_REPLICA: CommandError =
    CommandError::Text("ERR FAILOVER target HOST and PORT is not a replica. CLUSTER NODES lists all nodes");

/// Reads the id of a node as CLUSTER NODES shows it.
pub(super) fn parse_id(word: &[u8]) -> Option<NodeId> {
    str::from_utf8(word).ok().filter(|word| word.len() == 16).and_then(read_id)
}

impl Options {
    fn parse(mut words: &[&[u8]]) -> Result<Self, CommandError> {
        let mut options = Self { to: None, limit: FAILOVER_TIMEOUT, aborts: false };
        if matches!(words, [word] if args::is(word, "ABORT")) {
            return Ok(Self { aborts: true, ..options });
        }
        while let [word, rest @ ..] = words {
            let id = rest.first().and_then(|word| parse_id(word));
            words = match rest {
                [_, rest @ ..] if args::is(word, "TO") && options.to.is_none() && id.is_some() => {
                    options.to = id.map(Target::Id);
                    rest
                }
                [host, port, rest @ ..] if args::is(word, "TO") && options.to.is_none() => {
                    let port = u16::try_from(args::int(port)?).map_err(|_| CommandError::Text("ERR Invalid port"))?;
                    options.to = Some(Target::Address(String::from_utf8_lossy(host).into_owned(), port));
                    rest
                }
                [ms, rest @ ..] if args::is(word, "TIMEOUT") => {
                    let limit = u64::try_from(args::int(ms)?).ok().map(Duration::from_millis);
                    let valid = limit.filter(|limit| !limit.is_zero() && *limit <= FAILOVER_TIMEOUT_MAX);
                    options.limit = valid.ok_or(CommandError::Text("ERR FAILOVER timeout must be 1 to 60000 ms"))?;
                    rest
                }
                _ if args::is(word, "FORCE") => {
                    return Err(CommandError::Text(
                        "ERR FORCE is not supported: a node that lacks entries cannot lead, so no lock is lost",
                    ));
                }
                _ => return Err(CommandError::Syntax),
            };
        }
        Ok(options)
    }
}

/// FAILOVER. Replies when the other node leads.
pub(in crate::node::cluster) fn failover(request: Request<'_>) -> Running<'_> {
    Box::pin(async move {
        let options = Options::parse(request.args)?;
        let cluster = request.cluster;
        if options.aborts {
            if cluster.planned.transfer.try_lock().is_ok() {
                return Err(CommandError::Text("ERR No failover in progress."));
            }
            cluster.planned.is_aborted.store(true, Ordering::Relaxed);
            return Ok(OK.to_vec());
        }
        let to = match options.to {
            None => None,
            Some(target) => {
                let node = match target {
                    Target::Id(node) => Some(node).filter(|node| cluster.address(*node).is_some()),
                    Target::Address(host, port) => cluster.find_member(&host, port, |member| member.port).await,
                };
                Some(node.filter(|node| *node != cluster.node).ok_or(NO_REPLICA)?)
            }
        };
        match cluster.transfer_leadership(request.shared, to, options.limit, ElectionReason::Operator).await {
            Ok(_) => {
                cluster.begin_cooldown(FAILOVER_COOLDOWN_MS);
                Ok(OK.to_vec())
            }
            Err(why) => Err(CommandError::Owned(format!("ERR {why}"))),
        }
    })
}

/// SENTINEL FAILOVER. Users of Redis Sentinel know this form.
pub(in crate::node::cluster) fn sentinel_failover(request: Request<'_>) -> Running<'_> {
    if request.args != [request.cluster.sentinel.options.name.as_bytes()] {
        return Box::pin(async { Err(NO_SUCH_MASTER) });
    }
    failover(Request { args: &[], ..request })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(line: &str) -> Result<Options, String> {
        let words: Vec<&[u8]> = line.split_whitespace().map(str::as_bytes).collect();
        Options::parse(&words).map_err(|error| String::from_utf8_lossy(&error.wire_text()).into_owned())
    }

    #[test]
    fn options_of_failover_are_those_that_make_sense() {
        let default = Options { to: None, limit: FAILOVER_TIMEOUT, aborts: false };
        assert_eq!(parse(""), Ok(default));
        let limit = Duration::from_millis(500);
        let to = Some(Target::Address("10.0.0.2".to_owned(), 6379));
        assert_eq!(parse("to 10.0.0.2 6379 timeout 500"), Ok(Options { to, limit, aborts: false }));
        let to = Some(Target::Id(0x2c9a_7eab_678d_2c7a));
        assert_eq!(parse("timeout 500 to 2c9a7eab678d2c7a"), Ok(Options { to, limit, aborts: false }));
        assert_eq!(parse("ABORT"), Ok(Options { to: None, limit: FAILOVER_TIMEOUT, aborts: true }));
        let refused = [
            ("TO 10.0.0.2", "syntax error"),
            ("TO a 1 TO b 2", "syntax error"),
            ("TO a 70000", "Invalid port"),
            ("TO a 1 FORCE TIMEOUT 5", "FORCE is not supported"),
            ("TIMEOUT 0", "1 to 60000 ms"),
            ("TIMEOUT 60001", "1 to 60000 ms"),
            ("ABORT TIMEOUT 5", "syntax error"),
            ("NOW", "syntax error"),
        ];
        for (line, why) in refused {
            let error = parse(line).expect_err(line);
            assert!(error.starts_with("ERR ") && error.contains(why), "{line}: {error}");
        }
    }
}

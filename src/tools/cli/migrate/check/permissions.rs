//! Whether the target would run the requests of the clients.
//!
//! The target judges the samples itself, with ACL DRYRUN. That covers commands, keys and channels, but neither options
//! nor what a script does. So for a user who runs scripts, the patterns of keys and channels on both servers are
//! compared too.

use super::{Remarks, list, redis};
use crate::base::glob;
use crate::database::command::Group;
use crate::tools::cli::entry::{Entry, printable, shown};
use crate::tools::cli::frames::push_request;
use crate::tools::cli::migrate::error::{Error, Result, Server};
use crate::tools::cli::migrate::proxy::Proxy;
use crate::tools::cli::migrate::scan::BATCH_KEYS;
use crate::tools::cli::migrate::wire::{Wire, strings};
use redis_protocol::resp2::types::OwnedFrame;
use std::collections::{BTreeMap, BTreeSet};

/// So many refusals are reported for each user and command.
const DENIALS_MAX: usize = 3;

pub(super) async fn check(proxy: &Proxy, source: &mut Wire, target: &mut Wire, remarks: &mut Remarks) -> Result<()> {
    let server = target.server;
    let missing = check_commands(proxy, target, remarks).await?;
    if let OwnedFrame::Error(_) = target.call(&[b"ACL", b"DRYRUN", b"default", b"PING"]).await? {
        remarks
            .warn(format_args!("the permissions of the clients were not checked, because {server} refuses ACL DRYRUN"));
        return Ok(());
    }
    check_samples(proxy, target, &missing, remarks).await?;

    let script_users: BTreeSet<_> = {
        let traffic = proxy.traffic.borrow();
        let scripts = traffic.samples.iter().filter(|sample| sample.row.spec.group == Group::Scripting);
        scripts.map(|sample| sample.user.clone()).collect()
    };
    for user in script_users {
        let question: &[&[u8]] = &[b"ACL", b"GETUSER", &user];
        let on_target = Rules::of(&target.call(question).await?);
        let on_source = Rules::of(&source.call(question).await?);
        let user = shown(&user);
        match (on_source, on_target) {
            (Some(on_source), Some(on_target)) => {
                for rule in on_source.0.iter().filter(|rule| !on_target.cover(rule)) {
                    remarks.refuse(Error::FewerPermissions { target: server, user: user.clone(), rule: shown(rule) });
                }
            }
            (None, Some(on_target)) if on_target.cover(b"&*") => {}
            (_, None) if remarks.has_login_problem() => {}
            _ => remarks.warn(format_args!(
                "the user '{user}' runs scripts, and may have fewer keys or channels on {server} than on {}, \
                 because ACL GETUSER is refused. Many locks publish their release: allow the channels with `&*`",
                source.server
            )),
        }
    }
    Ok(())
}

/// With these commands, libraries ask for optional features when they connect, and continue after an error.
pub(super) fn is_optional(command: &str) -> bool {
    command.starts_with("CLIENT ")
}

/// Returns the commands that the target lacks.
async fn check_commands(proxy: &Proxy, target: &mut Wire, remarks: &mut Remarks) -> Result<BTreeSet<String>> {
    let missing = match target.server {
        Server::Redis => redis::missing_commands(proxy, target).await?,
        _ => proxy.traffic.borrow().missing_commands.iter().map(|name| shown(name)).collect(),
    };
    let (optional, needed) = missing.iter().cloned().partition(|name| is_optional(name));
    if let Some(names) = list(needed) {
        remarks.refuse(Error::MissingCommands(target.server, names));
    }
    if let Some(names) = list(optional) {
        remarks.warn(format_args!("clients use commands that {} lacks: {names}", target.server));
    }

    let unseen = proxy.traffic.borrow().unseen_scripts.len();
    remarks.warnings.extend((unseen > 0).then(|| {
        format!("scripts that were loaded without the proxy: {unseen}. After NOSCRIPT, libraries send them again")
    }));
    Ok(missing)
}

async fn check_samples(
    proxy: &Proxy,
    target: &mut Wire,
    missing: &BTreeSet<String>,
    remarks: &mut Remarks,
) -> Result<()> {
    let mut denials = BTreeMap::<_, usize>::new();
    let samples = Vec::from_iter(
        proxy.traffic.borrow().samples.iter().map(|it| (it.user.clone(), it.row.full_name, it.request.clone())),
    );
    for batch in samples.chunks(BATCH_KEYS) {
        let mut requests = Vec::new();
        for (user, _, request) in batch {
            push_request(&mut requests, &[&[b"ACL", &b"DRYRUN"[..], user], &request.argv()[..]].concat());
        }
        target.send(&requests).await?;

        for (user, command, _) in batch {
            let reply = match target.read().await? {
                OwnedFrame::BulkString(reason) => shown(&reason),
                OwnedFrame::Error(error) => printable(&error),
                _ => continue,
            };
            let (user, command) = (shown(user), command.to_uppercase().replace('|', " "));
            let is_unknown_user = reply.starts_with("ERR User") && remarks.has_login_problem();
            let count = denials.entry((user.clone(), command.clone())).or_default();
            *count += 1;
            if *count <= DENIALS_MAX && !is_unknown_user && !missing.contains(&command) {
                remarks.refuse(Error::RequestDenied { target: target.server, user, command, reply });
            }
        }
    }
    Ok(())
}

/// The rules for keys and channels in all selectors of a user, such as `~app:*`, `%R~log` or `&*`.
struct Rules(Vec<Vec<u8>>);

impl Rules {
    /// From the reply to ACL GETUSER. `None` if that is an error.
    fn of(reply: &OwnedFrame) -> Option<Self> {
        let user = Entry::of(reply)?;
        let mut rules = Vec::new();
        for selector in [user].into_iter().chain(user.list("selectors")) {
            for (field, sign) in [("keys", b"~"), ("channels", b"&")] {
                match selector.field(field) {
                    Some(OwnedFrame::BulkString(line)) => {
                        rules.extend(line.split(|byte| *byte == b' ').filter(|rule| !rule.is_empty()).map(Vec::from));
                    }
                    // Redis 6 has lists of patterns. Redis 6.0 has none for channels, and allows all of them.
                    Some(patterns) => rules.extend(strings(patterns).into_iter().map(|it| [sign, it].concat())),
                    None => rules.push([&sign[..], b"*"].concat()),
                }
            }
        }
        Some(Self(rules))
    }

    /// Whether these rules allow all that `wanted` allows.
    fn cover(&self, wanted: &[u8]) -> bool {
        let (uses, pattern) = split_rule(wanted);
        // A pattern with no other wildcard than `*` matches all names of another pattern if it matches its text.
        let is_wider = |own: &[u8]| {
            own == pattern || !own.iter().any(|byte| b"?[\\".contains(byte)) && glob::matches(own, pattern)
        };
        uses.iter().all(|wanted| {
            self.0.iter().map(|rule| split_rule(rule)).any(|(uses, own)| uses.contains(wanted) && is_wider(own))
        })
    }
}

/// The uses that a rule allows, as `R`, `W` or `&`, and its pattern.
fn split_rule(rule: &[u8]) -> (&[u8], &[u8]) {
    match (rule, rule.iter().position(|byte| *byte == b'~')) {
        ([b'%', ..], Some(at)) => (&rule[1..at], &rule[at + 1..]),
        ([b'~', pattern @ ..], _) => (b"RW", pattern),
        _ => rule.split_at(1),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rule_is_covered_only_by_wider_ones() {
        let rules = Rules("~app:* %R~log:* %W~log:own ~x? &news".split(' ').map(Vec::from).collect());
        for wanted in ["~app:*", "%R~app:lock:?", "%R~log:*", "~log:own", "~x?", "&news"] {
            assert!(rules.cover(wanted.as_bytes()), "{wanted}");
        }
        for wanted in ["~*", "~log:*", "~x*", "&app:*", "~news", "&*"] {
            assert!(!rules.cover(wanted.as_bytes()), "{wanted}");
        }
    }
}

//! ACL SETUSER and ACL DELUSER.

use super::ADMIN;
use crate::database::command::{CommandError, Group, Spec};
use crate::execution::acl::{DEFAULT, Users};
use crate::execution::engine::{ServerCommand, ServerContext, ServerResult};
use crate::protocol::reply::Sink;

pub(super) const SETUSER: ServerCommand = ServerCommand::engine(
    Spec {
        since: "6.0.0",
        summary: "Creates a user, or changes one; applies all rules or none.",
        syntax: "username [rule [rule ...]]",
        history: &[
            ("6.2.0", "Accepts channel patterns."),
            ("7.0.0", "Accepts selectors, and key patterns for reading only or writing only."),
        ],
        ..Spec::new("setuser", -3, Group::Server, ADMIN)
    },
    setuser,
);

fn setuser(cx: &mut ServerContext<'_>, out: &mut dyn Sink) -> ServerResult {
    let mut users = Users::clone(cx.engine.users());
    let all_channels = cx.engine.config().acl_pubsub_default_all_channels;
    users.change(cx.args[2], &cx.args[3..], all_channels)?;
    cx.engine.check_users(&users)?;
    let flow = cx.replace_users(users);
    out.status("OK");
    Ok(flow)
}

pub(super) const DELUSER: ServerCommand = ServerCommand::engine(
    Spec {
        since: "6.0.0",
        summary: "Removes users and closes their connections; returns the number of removed users.",
        syntax: "username [username ...]",
        ..Spec::new("deluser", -3, Group::Server, ADMIN)
    },
    deluser,
);

fn deluser(cx: &mut ServerContext<'_>, out: &mut dyn Sink) -> ServerResult {
    let names = &cx.args[2..];
    if names.contains(&DEFAULT) {
        return Err(CommandError::Text("ERR The 'default' user cannot be removed"));
    }
    let mut users = Users::clone(cx.engine.users());
    let removed = names.iter().filter(|name| users.remove(name)).count();
    cx.engine.check_users(&users)?;
    let flow = cx.replace_users(users);
    out.int(removed as i64);
    Ok(flow)
}

//! ACL LOAD and ACL SAVE.

use super::ADMIN;
use crate::database::command::{CommandError, Group, Spec};
use crate::execution::engine::{Flow, ServerCommand, ServerContext, ServerResult, read_acl_file};
use crate::protocol::reply::Sink;

const NO_FILE: CommandError = CommandError::Text(
    "ERR This Redis instance is not configured to use an ACL file. You may want to specify users via the ACL SETUSER \
     command and then issue a CONFIG REWRITE (assuming you have a Redis configuration file set) in order to store \
     users in the Redis configuration.",
);

pub(super) const LOAD: ServerCommand = ServerCommand::engine(
    Spec {
        since: "6.0.0",
        summary: "Replaces all users by those in the ACL file. Closes clients of named users without session locks.",
        ..Spec::new("load", 2, Group::Server, ADMIN)
    },
    load,
);

fn load(cx: &mut ServerContext<'_>, out: &mut dyn Sink) -> ServerResult {
    let config = cx.engine.config();
    if config.aclfile.is_none() {
        return Err(NO_FILE);
    }
    let users = read_acl_file(config, cx.engine.users()).map_err(|why| CommandError::quoting(&[b"ERR ", &why]))?;
    cx.engine.check_users(&users)?;
    // Redis 7.0 closes these connections even if their users have not changed. That would release session locks.
    let mut to_close = cx.engine.open_sessions();
    to_close.retain(|session| {
        let Some(name) = session.info.lock().user.clone() else { return false };
        let is_enabled = users.find(&name).is_some_and(|user| user.is_enabled());
        !(is_enabled && cx.engine.state().locks.sessions().is_holder(session.id))
    });
    let mut flow = cx.close_sessions(&to_close);
    if cx.replace_users(users) == Flow::Close {
        flow = Flow::Close;
    }
    cx.engine.note_users_in_files();
    out.status("OK");
    Ok(flow)
}

pub(super) const SAVE: ServerCommand = ServerCommand::engine(
    Spec { since: "6.0.0", summary: "Writes all users to the ACL file.", ..Spec::new("save", 2, Group::Server, ADMIN) },
    save,
);

fn save(cx: &mut ServerContext<'_>, out: &mut dyn Sink) -> ServerResult {
    let config = cx.engine.config();
    if config.aclfile.is_none() {
        return Err(NO_FILE);
    }
    config.write_acl_file(&cx.engine.users().lines_for_file()).map_err(|why| {
        tracing::warn!("ACL SAVE failed: {why}");
        CommandError::Text(
            "ERR There was an error trying to save the ACLs. Please check the server logs for more information",
        )
    })?;
    cx.engine.note_users_in_files();
    out.status("OK");
    Ok(Flow::Next)
}

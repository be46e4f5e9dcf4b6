//! ACL subcommands that change no user: CAT, DRYRUN, GENPASS, GETUSER, LIST, USERS, WHOAMI.

use super::{ADMIN, OPEN};
use crate::base::number;
use crate::database::command::{Categories, CommandError, Group, Spec, clip_word};
use crate::execution::acl::{AclRequest, DEFAULT, Denied};
use crate::execution::engine::{Flow, RegisteredCommand, ServerCommand, ServerContext, ServerResult};
use crate::protocol::reply::{Sink, before_nul};
use crate::protocol::request::Argv;
use rand::TryRng;
use rand::rngs::SysRng;
use std::sync::Arc;

pub(super) const CAT: ServerCommand = ServerCommand::engine(
    Spec {
        since: "6.0.0",
        summary: "Lists the categories, or the commands in one of them.",
        syntax: "[categoryname]",
        ..Spec::new("cat", -2, Group::Server, OPEN)
    },
    cat,
);

fn cat(cx: &mut ServerContext<'_>, out: &mut dyn Sink) -> ServerResult {
    let names: Vec<&str> = match cx.args[2..] {
        [] => Categories::NAMES.iter().map(|(_, name)| *name).collect(),
        [name] => {
            let unknown = || CommandError::quoting(&[b"ERR Unknown category '", clip_word(name), b"'"]);
            let category = Categories::parse_name(name).ok_or_else(unknown)?;
            cx.engine.users().catalog().names_in(category)
        }
        _ => return Err(cx.subcommand_syntax()),
    };
    out.array(names.len());
    names.iter().for_each(|name| out.bulk(name.as_bytes()));
    Ok(Flow::Next)
}

pub(super) const DRYRUN: ServerCommand = ServerCommand::engine(
    Spec {
        since: "7.0.0",
        summary: "Checks whether a user may run a command, without running it.",
        syntax: "username command [arg [arg ...]]",
        ..Spec::new("dryrun", -4, Group::Server, ADMIN)
    },
    dryrun,
);

fn dryrun(cx: &mut ServerContext<'_>, out: &mut dyn Sink) -> ServerResult {
    let (name, argv) = (cx.args[2], &cx.args[3..]);
    let unknown = |what: &[u8], name: &[u8]| CommandError::quoting(&[b"ERR ", what, b" '", name, b"' not found"]);
    let users = Arc::clone(cx.engine.users());
    let user = users.find(name).ok_or_else(|| unknown(b"User", name))?;
    let row = cx.engine.commands().resolve(argv).ok_or_else(|| unknown(b"Command", argv[0]))?;
    cx.engine.lookup(argv)?;
    match user.check(&AclRequest::new(row.id, row.spec, argv)) {
        Ok(()) => out.status("OK"),
        Err(denied) => out.bulk(&dryrun_text(denied, row, argv)),
    }
    Ok(Flow::Next)
}

pub(super) const GENPASS: ServerCommand = ServerCommand::engine(
    Spec {
        since: "6.0.0",
        summary: "Creates a random password of 256 bits, or of the given number of bits.",
        syntax: "[bits]",
        ..Spec::new("genpass", -2, Group::Server, OPEN)
    },
    genpass,
);

fn genpass(cx: &mut ServerContext<'_>, out: &mut dyn Sink) -> ServerResult {
    const BITS_MAX: i64 = 4096;
    let bits = match cx.args[2..] {
        [] => 256,
        [bits] => number::parse_int(bits).ok_or(CommandError::NotInteger)?,
        _ => return Err(cx.subcommand_syntax()),
    };
    if !(1..=BITS_MAX).contains(&bits) {
        return Err(CommandError::Text(
            "ERR ACL GENPASS argument must be the number of bits for the output password, a positive number up to 4096",
        ));
    }
    let digits = (bits as usize).div_ceil(4);
    let mut bytes = vec![0; digits.div_ceil(2)];
    // The system's generator: the output of the engine's own generator could be predicted.
    SysRng.try_fill_bytes(&mut bytes).map_err(|error| CommandError::Owned(format!("ERR No randomness: {error}")))?;
    let hex: String = bytes.iter().map(|byte| format!("{byte:02x}")).collect();
    out.bulk(&hex.as_bytes()[..digits]);
    Ok(Flow::Next)
}

pub(super) const GETUSER: ServerCommand = ServerCommand::engine(
    Spec {
        since: "6.0.0",
        summary: "Returns the flags, passwords and permissions of a user.",
        syntax: "username",
        history: &[
            ("6.2.0", "Returns channel patterns."),
            ("7.0.0", "Returns selectors, and patterns as one string of rules instead of a list."),
        ],
        ..Spec::new("getuser", 3, Group::Server, ADMIN)
    },
    getuser,
);

fn getuser(cx: &mut ServerContext<'_>, out: &mut dyn Sink) -> ServerResult {
    let users = cx.engine.users();
    let Some(user) = users.find(cx.args[2]) else {
        out.nil();
        return Ok(Flow::Next);
    };
    out.map(6);
    out.bulk(b"flags");
    let flags = user.flags();
    out.set(flags.len());
    flags.iter().for_each(|flag| out.bulk(flag.as_bytes()));
    out.bulk(b"passwords");
    let passwords = user.passwords();
    out.array(passwords.len());
    passwords.for_each(|password| out.bulk(password.as_bytes()));
    let permissions = user.selector_rules(users.catalog());
    for (at, permissions) in permissions.iter().enumerate() {
        if at > 0 {
            out.map(3);
        }
        for (name, rules) in
            [("commands", &permissions.commands), ("keys", &permissions.keys), ("channels", &permissions.channels)]
        {
            out.bulk(name.as_bytes());
            out.bulk(rules);
        }
        if at == 0 {
            out.bulk(b"selectors");
            out.array(user.selector_rules(users.catalog()).len() - 1);
        }
    }
    Ok(Flow::Next)
}

pub(super) const LIST: ServerCommand = ServerCommand::engine(
    Spec {
        since: "6.0.0",
        summary: "Lists all users as lines of an ACL file.",
        ..Spec::new("list", 2, Group::Server, ADMIN)
    },
    |cx, out| {
        let lines = cx.engine.users().lines();
        out.array(lines.len());
        lines.iter().for_each(|line| out.bulk(line));
        Ok(Flow::Next)
    },
);

pub(super) const USERS: ServerCommand = ServerCommand::engine(
    Spec { since: "6.0.0", summary: "Lists the names of all users.", ..Spec::new("users", 2, Group::Server, ADMIN) },
    |cx, out| {
        let names = cx.engine.users().names();
        out.array(names.len());
        names.for_each(|name| out.bulk(name));
        Ok(Flow::Next)
    },
);

pub(super) const WHOAMI: ServerCommand = ServerCommand::engine(
    Spec {
        since: "6.0.0",
        summary: "Returns the name of this connection's user.",
        ..Spec::new("whoami", 2, Group::Server, OPEN)
    },
    |cx, out| {
        out.bulk(cx.client.user.as_deref().unwrap_or(DEFAULT));
        Ok(Flow::Next)
    },
);

/// The reply of ACL DRYRUN when the user lacks a right.
fn dryrun_text(denied: Denied, row: &RegisteredCommand, argv: Argv<'_>) -> Vec<u8> {
    let (verb, object, kind): (&str, &[u8], &str) = match denied {
        Denied::Command => ("run the", row.full_name.as_bytes(), "command"),
        Denied::Key(at) => ("access the", argv[at], "key"),
        Denied::Channel(at) => ("access the", argv[at], "channel"),
    };
    [b"This user has no permissions to ", verb.as_bytes(), b" '", before_nul(object), b"' ", kind.as_bytes()].concat()
}

//! Checks whether a user may run a request, and logs refused requests in ACL LOG.

use crate::config::{Config, Permission};
use crate::database::command::{CommandError, Flags, clip_word};
use crate::execution::acl::{AclRequest, Catalog, Denied, Log, Origin, Reason, Users, user_lines};
use crate::execution::engine::commands::{Commands, RegisteredCommand};
use crate::execution::engine::{BusyHandler, Local};
use crate::execution::session::{Client, Session, SessionFlags};
use crate::protocol::request::Argv;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering;

/// The users and ACL LOG.
pub(crate) struct Permissions {
    pub(crate) users: Arc<Users>,
    /// The requests that were refused to them.
    pub(crate) log: Log,
}

impl Permissions {
    /// The users of the settings, and an empty log.
    ///
    /// # Errors
    /// All errors in the `user` lines or the ACL file.
    pub(crate) fn from_config(commands: &Commands, config: &Config) -> Result<Self, String> {
        Ok(Self { users: Arc::new(initial_users(commands, config)?), log: Log::default() })
    }
}

/// A refused request, to be logged by [`Engine::log_denial`](crate::execution::engine::Engine::log_denial).
pub(crate) struct Denial {
    pub(crate) reason: Reason,
    pub(crate) origin: Origin,
    /// The refused command, key or channel.
    pub(crate) object: Vec<u8>,
    /// `None` for the default user.
    pub(crate) user: Option<Arc<[u8]>>,
    pub(crate) session: Arc<Session>,
}

impl Denial {
    pub(crate) fn new(
        denied: Denied,
        origin: Origin,
        client: &Client,
        row: &RegisteredCommand,
        argv: Argv<'_>,
    ) -> Self {
        let (reason, object) = match denied {
            Denied::Command => (Reason::Command, row.full_name.as_bytes()),
            Denied::Key(at) => (Reason::Key, argv[at]),
            Denied::Channel(at) => (Reason::Channel, argv[at]),
        };
        let (user, session) = (client.user.clone(), Arc::clone(&client.session));
        Self { reason, origin, object: clip_word(object).to_vec(), user, session }
    }

    /// A login with a wrong password. `word` is the name of the command as the client sent it.
    pub(crate) fn wrong_password(word: &[u8], user: &[u8], origin: Origin, client: &Client) -> Self {
        let (user, session) = (Some(clip_word(user).into()), Arc::clone(&client.session));
        Self { reason: Reason::Auth, origin, object: clip_word(word).to_vec(), user, session }
    }
}

/// Whether the user of `client` may run this request. A deleted user may run nothing.
pub(crate) fn check(users: &Users, client: &Client, row: &RegisteredCommand, argv: Argv<'_>) -> Result<(), Denied> {
    let user = users.of(client.user.as_deref()).ok_or(Denied::Command)?;
    user.check(&AclRequest::new(row.id, row.spec, argv))
}

impl Permissions {
    /// Whether `client` may run all commands on all keys and channels. Cheaper than [`check`].
    #[inline]
    pub(super) fn is_unrestricted(&self, client: &Client) -> bool {
        client.user.is_none() && self.users.default_is_unrestricted()
    }

    /// Whether `client` may run this request. Does not log a refusal.
    pub(crate) fn is_allowed(&self, client: &Client, row: &RegisteredCommand, argv: Argv<'_>) -> bool {
        let users = &self.users;
        self.is_unrestricted(client) || check(users, client, row, argv).is_ok()
    }

    /// Whether `client` may run this request and read every key. SORT with BY or GET requires this, because it reads
    /// keys that are not among its arguments.
    pub(crate) fn reads_all_keys(&self, client: &Client, row: &RegisteredCommand, argv: Argv<'_>) -> bool {
        let users = &self.users;
        let asked = AclRequest::new(row.id, row.spec, argv);
        self.is_unrestricted(client) || users.of(client.user.as_deref()).is_some_and(|user| user.reads_all_keys(&asked))
    }
}

impl BusyHandler {
    /// Checks whether `client` may run the command with this full name, such as `cluster|meet`. For requests that the
    /// engine does not run.
    pub(crate) fn check_permission(&self, client: &Client, name: &str) -> Result<(), CommandError> {
        let row = self.commands.by_full_name(name.as_bytes());
        let row = row.ok_or(CommandError::Text("ERR `rename-command` has disabled this command"))?;
        self.check_protected(client, row)?;
        check(&self.users.read(), client, row, &[name.as_bytes()]).map_err(|denied| client_refusal(denied, row))
    }

    /// Checks whether the settings allow a protected command (DEBUG, MODULE) on this connection.
    pub(super) fn check_protected(&self, client: &Client, row: &RegisteredCommand) -> Result<(), CommandError> {
        let (permission, command, option) = match row.spec.name {
            _ if !row.is(Flags::PROTECTED) => return Ok(()),
            "debug" => (self.enable_debug_command, "DEBUG", "enable-debug-command"),
            _ => (Permission::No, "MODULE", "enable-module-command"),
        };
        if permission.allows(client.session.has(SessionFlags::LOCAL)) {
            return Ok(());
        }
        Err(CommandError::Owned(format!(
            "ERR {command} command not allowed. If the {option} option is set to \"local\", you can run it from a local \
             connection, otherwise you need to set this option in the configuration file, and then restart the server."
        )))
    }
}

impl Local {
    /// Replaces all users, also for the busy handler and the I/O threads, which read them without the engine's lock.
    pub(in crate::execution::engine) fn set_users(&mut self, users: Arc<Users>) {
        self.permissions.users = users;
        let users = &self.permissions.users;
        self.busy_handler.set_users(Arc::clone(users));
        self.atomics.has_password.store(!users.default_user().has_no_password(), Ordering::Relaxed);
        self.atomics.auth_required.store(users.asks_for_password(), Ordering::Relaxed);
    }
}

/// The error for a request that a client sent directly.
pub(crate) fn client_refusal(denied: Denied, row: &RegisteredCommand) -> CommandError {
    match denied {
        Denied::Command => {
            CommandError::Owned(format!("NOPERM this user has no permissions to run the '{}' command", row.full_name))
        }
        Denied::Key(_) => {
            CommandError::Text("NOPERM this user has no permissions to access one of the keys used as arguments")
        }
        Denied::Channel(_) => {
            CommandError::Text("NOPERM this user has no permissions to access one of the channels used as arguments")
        }
    }
}

/// The error inside EXEC for a request that was allowed when it was queued.
pub(crate) fn exec_refusal(denied: Denied) -> String {
    let why = match denied {
        Denied::Command => "no permission to execute the command or subcommand",
        Denied::Key(_) => "no permission to touch the specified keys",
        Denied::Channel(_) => "no permission to access one of the channels used as arguments",
    };
    format!(
        "NOPERM ACLs rules changed between the moment the transaction was accumulated and the EXEC call. This command is \
         no longer allowed for the following reason: {why}"
    )
}

/// The error for a command that a script calls.
pub(crate) fn script_refusal(denied: Denied) -> CommandError {
    CommandError::Text(match denied {
        Denied::Command => "ERR The user executing the script can't run this command or subcommand",
        Denied::Key(_) => {
            "ERR The user executing the script can't access at least one of the keys mentioned in the command arguments"
        }
        Denied::Channel(_) => "ERR The user executing the script can't publish to the channel mentioned in the command",
    })
}

const TWO_SOURCES: &str = "Configuring Redis with users defined in redis.conf and at the same setting an ACL file path \
                           is invalid. This setup is very likely to lead to configuration errors and security holes, \
                           please define either an ACL file or declare users directly in your redis.conf, but not \
                           both.";

/// Reads the ACL file.
///
/// # Errors
/// The complete text for the client, which lists all errors in the file.
pub(crate) fn read_acl_file(config: &Config, users: &Users) -> Result<Users, Vec<u8>> {
    let (path, text) = config.read_acl_file().map_err(String::into_bytes)?;
    let users = with_passwords(users.loaded(&path, &text, config.acl_pubsub_default_all_channels)?, config);

    // A failed template or an interrupted copy leaves such a file.
    if !users.asks_for_password() && user_lines(&text).next().is_none() {
        let why = format!(
            "{path} has no user, so the server would have no password. Add the users. If no password is intended, add \
             the line `user default on nopass ~* &* +@all`"
        );
        return Err(why.into_bytes());
    }
    Ok(users)
}

/// Gives the user `default` the passwords of the settings. Redis ignores `requirepass` beside an ACL file or a line
/// `user default`, and so can run without the password that it was given.
fn with_passwords(mut users: Users, config: &Config) -> Users {
    if users.default_user().has_no_password() && !config.requirepass.is_empty() {
        users.set_default_password(&config.requirepass);
    }
    with_external_passwords(users, config)
}

pub(in crate::execution::engine) fn with_external_passwords(mut users: Users, config: &Config) -> Users {
    let passwords = config.external_passwords();
    if !passwords.is_empty() {
        users.set_default_passwords(&passwords);
    }
    users
}

/// The users at the start of the server: those of the ACL file if one is set, otherwise those of the config file.
///
/// # Errors
/// The complete text for the administrator.
pub(in crate::execution::engine) fn initial_users(commands: &Commands, config: &Config) -> Result<Users, String> {
    let mut users = Users::new(catalog(commands));
    if config.aclfile.is_some() {
        if !config.user_lines().is_empty() {
            return Err(TWO_SOURCES.to_owned());
        }
        return read_acl_file(config, &users)
            .map_err(|why| format!("Aborting Redis startup because of ACL errors: {}", String::from_utf8_lossy(&why)));
    }
    users.set_default_password(&config.requirepass);
    let (mut declared, mut errors) = (BTreeSet::new(), Vec::new());
    for user in config.user_lines() {
        let rules: Vec<&[u8]> = user.rules.iter().map(Vec::as_slice).collect();
        if let Err(why) = users.declare(&user.name, &rules, &declared, config.acl_pubsub_default_all_channels) {
            errors.push(user.line.refused(&why).to_string());
        }
        declared.insert(&user.name[..]);
    }
    if errors.is_empty() { Ok(with_passwords(users, config)) } else { Err(errors.join("\n")) }
}

/// Names and categories of all commands, in the order of their ids.
pub(crate) fn catalog(commands: &Commands) -> Catalog {
    let mut rows: Vec<&RegisteredCommand> =
        commands.rows().iter().flat_map(|row| std::iter::once(row).chain(&row.subcommands)).collect();
    rows.sort_unstable_by_key(|row| row.id);
    debug_assert!(rows.iter().enumerate().all(|(at, row)| at == row.id), "the id is the index in the catalog");
    Catalog::new(rows.iter().map(|row| (row.full_name, row.categories())))
}

//! Checks the parts of the settings that need the table of commands, without starting an engine.

use crate::config::Config;
use crate::execution::acl::DEFAULT;
use crate::execution::engine::commands::Commands;
use crate::execution::engine::commands::observer::Family;
use crate::execution::engine::request::permissions::initial_users;

/// The errors in the lines `rename-command` and `user`, and in the ACL file.
pub(crate) fn config_errors(config: &Config, families: &[Family]) -> Vec<String> {
    let renames = Commands::renamed(Family::commands(families), config.renames()).err();
    let users = initial_users(Commands::standard(Family::commands(families)), config).err();
    renames.into_iter().chain(users).collect()
}

/// A warning if the ACL file or a line `user default` replaces `requirepass`, as in Redis.
pub(crate) fn password_warning(config: &Config, families: &[Family]) -> Option<String> {
    if config.requirepass.is_empty() {
        return None;
    }
    let users = initial_users(Commands::standard(Family::commands(families)), config).ok()?;
    let result = match users.asks_for_password() {
        false => "Clients need no password",
        true if users.authenticate(DEFAULT, &config.requirepass) => return None,
        true => "That user cannot log in with this password",
    };
    let source = if config.aclfile.is_some() { "the ACL file" } else { "a line `user`" };
    Some(format!("`requirepass` has no effect, because {source} determines the user `default`. {result}"))
}

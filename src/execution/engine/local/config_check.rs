//! Checks the parts of the settings that need the table of commands, without starting an engine.

use crate::config::Config;
use crate::execution::acl::{DEFAULT, Users};
use crate::execution::engine::commands::Commands;
use crate::execution::engine::commands::observer::Family;
use crate::execution::engine::request::permissions::initial_users;

/// The errors in the lines `rename-command` and `user`, and in the ACL file, and each password that would not protect.
pub(crate) fn config_errors(config: &Config, families: &[Family]) -> Vec<String> {
    let renames = Commands::renamed(Family::commands(families), config.renames()).err();
    let of_users = match initial_users(Commands::standard(Family::commands(families)), config) {
        Ok(users) => [replaced_password(config, &users), open_cluster_port(config, &users)],
        Err(error) => [Some(error), None],
    };
    renames.into_iter().chain(of_users.into_iter().flatten()).collect()
}

/// Whether these valid settings leave the user `default` without a password.
pub(crate) fn lacks_password(config: &Config, families: &[Family]) -> bool {
    let users = initial_users(Commands::standard(Family::commands(families)), config);
    users.is_ok_and(|users| users.default_user().has_no_password())
}

/// The operator may have changed `requirepass` to withdraw the other password, or the other way round.
fn replaced_password(config: &Config, users: &Users) -> Option<String> {
    let is_required = !config.requirepass.is_empty() && users.default_user().is_enabled();
    let source = if config.aclfile.is_some() { "the ACL file" } else { "a line `user`" };
    (is_required && !users.authenticate(DEFAULT, &config.requirepass)).then(|| {
        format!(
            "`requirepass` would have no effect, because {source} gives the user `default` other passwords. Remove \
             `requirepass`, or correct that user"
        )
    })
}

/// A node gets all data, and decides on all logins when it leads. So a password is worth no more than `masterauth`.
fn open_cluster_port(config: &Config, users: &Users) -> Option<String> {
    let has_password = users.asks_for_password() || users.logins().any(|(_, password)| password.is_some());
    (config.is_clustered() && has_password && config.cluster_secrets() == [b""]).then(|| {
        "Clients need a password, but other nodes do not, so any process at a listed address could join and read all \
         data. Give all nodes the same secret in `masterauth` or `masterauth-file`. A cluster that already runs \
         without one can restart node by node with `masterauth-alternate nopass`"
            .to_owned()
    })
}

//! Access control lists of Redis 7.0: users, their rules, and the check of requests. This module uses the declarations
//! of commands, but no connections, clock or files.
//!
//! In reading order: `catalog` (the names in rules; `foreign` has commands that only Redis has), `commands` and
//! `selector` (a selector allows commands, keys and channels), `user` (passwords and selectors), `users` (all users),
//! `file` and `wrong_word` (the text of an ACL file), `request` (the request to check), `log` (ACL LOG).
//!
//! Invariant: parsing the rules that `describe` returns creates an equal user.

mod catalog;
mod commands;
mod error;
mod file;
mod foreign;
mod log;
mod password;
mod request;
mod selector;
#[cfg(test)]
mod tests;
mod user;
mod users;
mod wrong_word;

pub use catalog::Catalog;
pub(crate) use foreign::is_foreign_command;
pub use log::{Log, Origin, Reason, Record};
pub use request::AclRequest;
pub use selector::Denied;
pub use user::User;
pub use users::{DEFAULT, UserChange, Users};

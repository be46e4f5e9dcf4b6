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

pub(crate) use catalog::Catalog;
pub(crate) use file::user_lines;
pub(crate) use foreign::is_foreign_command;
pub(crate) use log::{Log, Origin, Reason, Record};
pub(crate) use request::AclRequest;
pub(crate) use selector::Denied;
#[cfg(test)]
pub(crate) use user::User;
pub(crate) use users::{DEFAULT, UserChange, Users};

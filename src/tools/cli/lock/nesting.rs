//! The variables that the command gets, and what a `holdfast lock` inside that command learns from them.

use crate::base::limits::NESTED_OWNER_BYTES_MAX;
use crate::lock::native::nesting::SEPARATOR;
use std::ffi::{OsStr, OsString};
use std::process::Command;

const KEY: &str = "HOLDFAST_KEY";
const OWNER: &str = "HOLDFAST_OWNER";
const TOKEN: &str = "HOLDFAST_TOKEN";

pub(super) fn set_variables(process: &mut Command, owner: &str, keys: &[OsString], tokens: &[i64]) {
    // An enclosing wrapper may have more keys.
    for (name, _) in numbered(KEY).chain(numbered(TOKEN)) {
        process.env_remove(name);
    }
    process.env(OWNER, owner);
    for (number, (key, token)) in (1..).zip(keys.iter().zip(tokens)) {
        let suffix = if number == 1 { String::new() } else { format!("_{number}") };
        process.env(format!("{KEY}{suffix}"), key).env(format!("{TOKEN}{suffix}"), token.to_string());
    }
}

/// The variables `name`, `name_2` and so on of this process, with their values.
fn numbered(name: &str) -> impl Iterator<Item = (OsString, OsString)> {
    let is_suffix = |rest: &str| rest.is_empty() || rest.strip_prefix('_').is_some_and(|it| it.parse::<u32>().is_ok());
    std::env::vars_os().filter(move |(it, _)| it.to_str().and_then(|it| it.strip_prefix(name)).is_some_and(is_suffix))
}

/// The owner of the nearest enclosing wrapper.
pub(super) fn enclosing_owner() -> Option<String> {
    std::env::var(OWNER).ok().filter(|owner| !owner.is_empty())
}

/// Whether the nearest enclosing wrapper has a key of this name.
pub(super) fn is_enclosing_key(key: &OsStr) -> bool {
    numbered(KEY).any(|(_, value)| value == key)
}

/// Whether `owner` is that of any enclosing wrapper.
pub(super) fn is_enclosing_owner(owner: &[u8]) -> bool {
    enclosing_owner().is_some_and(|nearest| {
        let rest = nearest.as_bytes().strip_prefix(owner);
        rest.is_some_and(|rest| rest.is_empty() || rest.starts_with(SEPARATOR.as_bytes()))
    })
}

/// Puts the enclosing owner before `own`. The server then knows that a wait of this owner delays the enclosing holds.
pub(super) fn nested_owner(own: String) -> String {
    let nested = enclosing_owner().map(|enclosing| format!("{enclosing}{SEPARATOR}{own}"));
    nested.filter(|owner| owner.len() <= NESTED_OWNER_BYTES_MAX).unwrap_or(own)
}

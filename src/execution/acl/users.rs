//! All users. Checks use this value.

use super::catalog::Catalog;
use super::error::RuleError;
use super::selector::has_spaces;
use super::user::User;
use super::wrong_word::{may_quote, without_password};
use crate::protocol::reply::quoting;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The user of connections that have not logged in. It cannot be removed.
pub(crate) const DEFAULT: &[u8] = b"default";

/// The name of a changed user, and the rules that create it; `None` for a removed one.
pub(crate) type UserChange = (Arc<[u8]>, Option<Vec<u8>>);

/// All users. A copy shares the names and the rules.
#[derive(Clone)]
pub(crate) struct Users {
    catalog: Arc<Catalog>,
    by_name: BTreeMap<Arc<[u8]>, Arc<User>>,
    default: Arc<User>,
    default_allows_all: bool,
}

impl PartialEq for Users {
    fn eq(&self, other: &Self) -> bool {
        self.by_name == other.by_name
    }
}

impl Users {
    /// Only the default user, which has all permissions and needs no password.
    pub(crate) fn new(catalog: Catalog) -> Self {
        Self::with_default_user(Arc::new(catalog))
    }

    /// Only the default user, as in [`Users::new`].
    pub(crate) fn initial(&self) -> Self {
        Self::with_default_user(Arc::clone(&self.catalog))
    }

    fn with_default_user(catalog: Arc<Catalog>) -> Self {
        let mut user = User::new(&catalog, true);
        for rule in [&b"on"[..], b"nopass", b"~*", b"+@all"] {
            user.apply(&catalog, true, rule).expect("a rule");
        }
        let default = Arc::new(user);
        let by_name = BTreeMap::from([(DEFAULT.into(), Arc::clone(&default))]);
        Self { catalog, by_name, default, default_allows_all: true }
    }

    pub(super) fn put(&mut self, name: &[u8], user: User) {
        let user = Arc::new(user);
        if name == DEFAULT {
            self.default_allows_all = user.allows_all();
            self.default = Arc::clone(&user);
        }
        self.by_name.insert(name.into(), user);
        debug_assert!(self.by_name.get(DEFAULT).is_some_and(|user| Arc::ptr_eq(user, &self.default)));
    }

    /// The names that rules can use.
    pub(crate) fn catalog(&self) -> &Catalog {
        &self.catalog
    }

    /// The user with this name.
    pub(crate) fn find(&self, name: &[u8]) -> Option<&Arc<User>> {
        self.by_name.get(name)
    }

    /// The user of a connection; `name` is `None` for the default user.
    pub(crate) fn of(&self, name: Option<&[u8]>) -> Option<&User> {
        name.map_or(Some(&*self.default), |name| self.by_name.get(name).map(|user| &**user))
    }

    /// The default user.
    pub(crate) fn default_user(&self) -> &User {
        &self.default
    }

    /// Whether the default user has all permissions, so that its requests need no check.
    pub(crate) fn default_is_unrestricted(&self) -> bool {
        self.default_allows_all
    }

    /// Whether connections must log in first.
    pub(crate) fn asks_for_password(&self) -> bool {
        !self.default.has_no_password() || !self.default.is_enabled()
    }

    /// The names in alphabetical order.
    pub(crate) fn names(&self) -> impl ExactSizeIterator<Item = &[u8]> {
        self.by_name.keys().map(|name| &**name)
    }

    /// Whether this password is valid for this user.
    pub(crate) fn authenticate(&self, name: &[u8], password: &[u8]) -> bool {
        self.find(name).is_some_and(|user| user.accepts_password(password))
    }

    /// Each user as a line of ACL LIST: `user NAME RULE...`.
    pub(crate) fn lines(&self) -> Vec<Vec<u8>> {
        self.lines_with(User::describe)
    }

    /// Like [`Users::lines`], but a server can load each line.
    pub(crate) fn lines_for_file(&self) -> Vec<Vec<u8>> {
        self.lines_with(User::rules)
    }

    fn lines_with(&self, rules: fn(&User, &Catalog) -> Vec<u8>) -> Vec<Vec<u8>> {
        let line = |name: &[u8], user: &User| [b"user ", name, b" ", &rules(user, &self.catalog)].concat();
        self.by_name.iter().map(|(name, user)| line(name, user)).collect()
    }

    /// The users that `before` lacks or has with other rules, and the removed ones. Without `before`, all users.
    pub(crate) fn changes_since(&self, before: Option<&Self>) -> Vec<UserChange> {
        let is_new =
            |name: &[u8], user: &User| before.and_then(|before| before.find(name)).is_none_or(|old| **old != *user);
        let changed = self.by_name.iter().filter(|(name, user)| is_new(name, user));
        let changed = changed.map(|(name, user)| (name.clone(), Some(user.rules(&self.catalog))));
        let names = before.into_iter().flat_map(|before| before.by_name.keys());
        let removed = names.filter(|name| !self.by_name.contains_key(*name));
        changed.chain(removed.map(|name| (name.clone(), None))).collect()
    }

    /// Applies what [`Users::changes_since`] has returned, maybe on a server of another version. A user with an invalid
    /// rule gets no permissions and cannot log in. Returns a text for each such user.
    pub(crate) fn adopt<'a>(&mut self, changes: impl Iterator<Item = (&'a [u8], Option<&'a [u8]>)>) -> Vec<String> {
        let mut errors = Vec::new();
        for (name, rules) in changes {
            let Some(rules) = rules else {
                self.remove(name);
                continue;
            };
            self.put(name, User::new(&self.catalog, false));
            let rules: Vec<&[u8]> = rules.split(|byte| *byte == b' ').collect();
            if let Err(error) = self.change(name, &rules, false) {
                errors.push(format!("user {}: {}", to_text(name), to_text(&error)));
            }
        }
        errors
    }

    /// Each way to log in: the name of an enabled user, and the hash of a password, or `None` if it needs none.
    pub(crate) fn logins(&self) -> impl Iterator<Item = (&[u8], Option<String>)> {
        self.by_name.iter().filter(|(_, user)| user.is_enabled()).flat_map(|(name, user)| {
            let passwords = user.passwords().map(Some).chain(user.has_no_password().then_some(None));
            passwords.map(|password| (&**name, password))
        })
    }

    /// ACL SETUSER: changes or creates a user. Applies all rules or none.
    ///
    /// # Errors
    /// The text of the error reply.
    pub(crate) fn change(&mut self, name: &[u8], rules: &[&[u8]], all_channels: bool) -> Result<(), Vec<u8>> {
        if name.is_empty() {
            // Redis accepts it, but then a file with users has a line that it cannot read.
            return Err(b"ERR Usernames can't be empty".to_vec());
        }
        if has_spaces(name) {
            return Err(b"ERR Usernames can't contain spaces or null characters".to_vec());
        }
        let rules = merge_selectors(rules)
            .map_err(|word| quoting(&[b"ERR Unmatched parenthesis in acl selector starting at '", word, b"'."]))?;
        let mut user = self.find(name).map_or_else(|| User::new(&self.catalog, all_channels), |user| (**user).clone());
        for rule in rules {
            user.apply(&self.catalog, all_channels, &rule).map_err(|error| {
                quoting(&[b"ERR Error in ACL SETUSER modifier '", &rule, b"': ", error.to_string().as_bytes()])
            })?;
        }
        self.put(name, user);
        Ok(())
    }

    /// `requirepass`: the only password of the default user; empty means that it needs none.
    pub(crate) fn set_default_password(&mut self, password: &[u8]) {
        self.set_default_passwords(&[password]);
    }

    /// Like [`Users::set_default_password`], for a user that accepts each of these passwords.
    pub(crate) fn set_default_passwords(&mut self, passwords: &[&[u8]]) {
        let mut user = (*self.default).clone();
        let rule = |password: &&[u8]| if password.is_empty() { b"nopass".to_vec() } else { [b">", *password].concat() };
        for rule in std::iter::once(b"resetpass".to_vec()).chain(passwords.iter().map(rule)) {
            user.apply(&self.catalog, false, &rule).expect("a rule");
        }
        self.put(DEFAULT, user);
    }

    /// ACL DELUSER. Returns whether the user existed; the default user stays.
    pub(crate) fn remove(&mut self, name: &[u8]) -> bool {
        name != DEFAULT && self.by_name.remove(name).is_some()
    }

    /// Applies a `user` line of a config file; `earlier` are the names in the lines before it.
    ///
    /// # Errors
    /// The reason, and the invalid word unless it may be a password.
    pub(crate) fn declare(
        &mut self,
        name: &[u8],
        rules: &[&[u8]],
        earlier: &BTreeSet<&[u8]>,
        all_channels: bool,
    ) -> Result<(), String> {
        let describe_error =
            |word: &[u8], error: &str| format!("Error in user declaration '{}': {error}", to_text(word));
        let shown_name = without_password(name, b"");
        if has_spaces(name) {
            return Err(describe_error(&shown_name, "Spaces not allowed in ACL usernames"));
        }
        if earlier.contains(&name) {
            return Err(describe_error(&shown_name, &RuleError::Duplicate.to_string()));
        }
        let rules = merge_selectors(rules).map_err(|word| {
            describe_error(&without_password(word, b""), "Unmatched parenthesis in selector definition")
        })?;
        let mut user = User::new(&self.catalog, all_channels);
        if name == DEFAULT {
            user.apply(&self.catalog, all_channels, b"reset").expect("a rule");
        }
        for (at, rule) in rules.iter().enumerate() {
            let Err(error) = user.apply(&self.catalog, all_channels, rule) else { continue };
            let previous = rules[..at].last().map_or(&[][..], Vec::as_slice);
            return Err(if str::from_utf8(rule).is_ok_and(|rule| may_quote(rule, previous, &self.catalog)) {
                describe_error(rule, &error.to_string())
            } else {
                format!(
                    "Error in rule {} of the user, which is not shown because it may be a password: {error}",
                    at + 1
                )
            });
        }
        self.put(name, user);
        Ok(())
    }
}

fn to_text(word: &[u8]) -> String {
    String::from_utf8_lossy(word).into_owned()
}

/// Joins the words of each selector: from a word that starts with `(` to a word that ends with `)`.
///
/// # Errors
/// The first word of a selector that is not closed.
pub(super) fn merge_selectors<'a>(rules: &[&'a [u8]]) -> Result<Vec<Vec<u8>>, &'a [u8]> {
    let mut merged: Vec<Vec<u8>> = Vec::new();
    let mut open: Option<&[u8]> = None;
    for rule in rules {
        if open.is_some() {
            let selector = merged.last_mut().expect("it was opened");
            selector.push(b' ');
            selector.extend_from_slice(rule);
        } else {
            merged.push(rule.to_vec());
            open = rule.starts_with(b"(").then_some(*rule);
        }
        if rule.ends_with(b")") {
            open = None;
        }
    }
    match open {
        Some(word) => Err(word),
        None => Ok(merged),
    }
}

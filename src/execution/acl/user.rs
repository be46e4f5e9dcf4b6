//! A user: whether it may log in, its passwords, and its selectors.

use super::catalog::Catalog;
use super::error::RuleError;
use super::password::Hash;
use super::request::AclRequest;
use super::selector::{Denied, Selector};

/// A user. It is immutable once it is in use: a change creates a new value.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct User {
    enabled: bool,
    /// Every password is accepted.
    nopass: bool,
    /// `sanitize-payload` or `skip-sanitize-payload`, if a rule has set one.
    sanitizes: Option<bool>,
    passwords: Vec<Hash>,
    /// The root selector, then those in parentheses.
    selectors: Vec<Selector>,
}

/// The rules of one selector, for ACL GETUSER.
pub(crate) struct SelectorRules {
    /// Rules about commands.
    pub(crate) commands: Vec<u8>,
    /// Rules about keys.
    pub(crate) keys: Vec<u8>,
    /// Rules about channels.
    pub(crate) channels: Vec<u8>,
}

impl User {
    /// A user without permissions, which cannot log in.
    pub(super) fn new(catalog: &Catalog, all_channels: bool) -> Self {
        let selectors = vec![Selector::new(catalog, all_channels)];
        Self { enabled: false, nopass: false, sanitizes: None, passwords: Vec::new(), selectors }
    }

    /// Applies one rule. An empty one does nothing (Redis 7.0).
    pub(super) fn apply(&mut self, catalog: &Catalog, all_channels: bool, rule: &[u8]) -> Result<(), RuleError> {
        match &*rule.to_ascii_lowercase() {
            b"" => {}
            b"on" => self.enabled = true,
            b"off" => self.enabled = false,
            b"nopass" => {
                self.nopass = true;
                self.passwords.clear();
            }
            b"resetpass" => {
                self.nopass = false;
                self.passwords.clear();
            }
            b"sanitize-payload" => self.sanitizes = Some(true),
            b"skip-sanitize-payload" => self.sanitizes = Some(false),
            b"clearselectors" => self.selectors.truncate(1),
            b"reset" => *self = Self { sanitizes: Some(true), ..Self::new(catalog, all_channels) },
            _ => return self.apply_value(catalog, all_channels, rule),
        }
        Ok(())
    }

    fn apply_value(&mut self, catalog: &Catalog, all_channels: bool, rule: &[u8]) -> Result<(), RuleError> {
        match rule {
            [b'>', password @ ..] => self.add_password(Hash::of(password)),
            [b'#', hash @ ..] => self.add_password(Hash::parse(hash)?),
            [b'<', password @ ..] => self.remove_password(Hash::of(password))?,
            [b'!', hash @ ..] => self.remove_password(Hash::parse(hash)?)?,
            [b'(', rules @ .., b')'] => self.selectors.push(Selector::parse(catalog, all_channels, rules)?),
            _ => self.selectors[0].apply(catalog, rule)?,
        }
        Ok(())
    }

    fn add_password(&mut self, hash: Hash) {
        self.nopass = false;
        if !self.passwords.contains(&hash) {
            self.passwords.push(hash);
        }
    }

    fn remove_password(&mut self, hash: Hash) -> Result<(), RuleError> {
        let at = self.passwords.iter().position(|known| *known == hash).ok_or(RuleError::NoSuchPassword)?;
        self.passwords.remove(at);
        Ok(())
    }

    /// Whether the user can log in with this password.
    pub(super) fn accepts_password(&self, password: &[u8]) -> bool {
        let given = Hash::of(password);
        self.enabled && (self.nopass || self.passwords.iter().fold(false, |found, known| found | known.same(&given)))
    }

    /// Whether no password is needed.
    pub(crate) fn has_no_password(&self) -> bool {
        self.nopass
    }

    /// Whether the user may log in.
    pub(crate) fn is_enabled(&self) -> bool {
        self.enabled
    }

    /// Whether the root selector allows everything.
    pub(super) fn allows_all(&self) -> bool {
        self.selectors[0].allows_all()
    }

    /// Whether a selector allows the request. If not, returns the most specific reason.
    pub(crate) fn check(&self, request: &AclRequest<'_>) -> Result<(), Denied> {
        let mut worst = Denied::Command;
        for selector in &self.selectors {
            match selector.check(request) {
                Ok(()) => return Ok(()),
                Err(denied) => worst = worst.max(denied),
            }
        }
        Err(worst)
    }

    /// Whether a selector allows the request and reading every key.
    pub(crate) fn reads_all_keys(&self, request: &AclRequest<'_>) -> bool {
        self.selectors.iter().any(|selector| selector.reads_all_keys() && selector.check(request).is_ok())
    }

    /// Whether the command with this number may show a key that is none of its arguments: one selector allows both the
    /// command and reading the key.
    pub(crate) fn may_read(&self, command: usize, key: &[u8]) -> bool {
        self.selectors.iter().any(|selector| selector.may_read(command, key))
    }

    /// Whether a key pattern of any selector allows reading the key, whatever commands that selector has.
    pub(crate) fn reads_key(&self, key: &[u8]) -> bool {
        self.selectors.iter().any(|selector| selector.reads_key(key))
    }

    /// Whether the user may subscribe to this channel (or pattern).
    pub(crate) fn allows_channel(&self, name: &[u8], is_pattern: bool) -> bool {
        self.selectors.iter().any(|selector| selector.allows_channel(name, is_pattern))
    }

    /// Whether this user may use all channels that `earlier` could use, judging by the patterns.
    pub(crate) fn keeps_channels_of(&self, earlier: &Self) -> bool {
        let own_channels: Vec<_> = self.selectors.iter().map(Selector::channels).collect();
        let is_allowed =
            |pattern: &[u8]| own_channels.iter().flatten().any(|channels| channels.iter().any(|one| **one == *pattern));
        let all_allowed =
            |one: &Selector| one.channels().is_some_and(|channels| channels.iter().all(|one| is_allowed(one)));
        own_channels.contains(&None) || earlier.selectors.iter().all(all_allowed)
    }

    /// The flags for ACL GETUSER: `on`, `nopass` and so on.
    pub(crate) fn flags(&self) -> Vec<&'static str> {
        let mut flags = vec![if self.enabled { "on" } else { "off" }];
        if self.nopass {
            flags.push("nopass");
        }
        match self.sanitizes {
            None => {}
            Some(true) => flags.push("sanitize-payload"),
            Some(false) => flags.push("skip-sanitize-payload"),
        }
        flags
    }

    /// The hashes of the passwords in hexadecimal digits.
    pub(crate) fn passwords(&self) -> impl ExactSizeIterator<Item = String> + '_ {
        self.passwords.iter().map(Hash::hex)
    }

    /// The rules of the root selector and of the others, for ACL GETUSER.
    pub(crate) fn selector_rules(&self, catalog: &Catalog) -> Vec<SelectorRules> {
        let permissions = |selector: &Selector| SelectorRules {
            commands: selector.commands.describe(catalog),
            keys: selector.describe_keys(),
            channels: selector.describe_channels(),
        };
        self.selectors.iter().map(permissions).collect()
    }

    /// The rules that create this user, on one line, as Redis writes them.
    pub(super) fn describe(&self, catalog: &Catalog) -> Vec<u8> {
        self.join_rules(|selector| selector.describe(catalog))
    }

    /// Like [`User::describe`], but [`User::apply`] accepts each rule.
    pub(super) fn rules(&self, catalog: &Catalog) -> Vec<u8> {
        self.join_rules(|selector| selector.rules(catalog))
    }

    fn join_rules(&self, rules: impl Fn(&Selector) -> Vec<u8>) -> Vec<u8> {
        let mut line = self.flags().join(" ").into_bytes();
        for password in self.passwords() {
            line.extend_from_slice(format!(" #{password}").as_bytes());
        }
        for (at, selector) in self.selectors.iter().enumerate() {
            let (open, close): (&[u8], &[u8]) = if at == 0 { (b" ", b"") } else { (b" (", b")") };
            line.extend_from_slice(open);
            line.extend_from_slice(&rules(selector));
            line.extend_from_slice(close);
        }
        line
    }
}

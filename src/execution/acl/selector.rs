//! A selector: a set of commands, keys and channels. A user may run a request that one of its selectors allows.

use super::catalog::Catalog;
use super::commands::CommandSet;
use super::error::RuleError;
use super::request::AclRequest;
use crate::base::glob;
use crate::database::command::Access;
use crate::protocol::reply::before_nul;

bitflags::bitflags! {
    /// The permissions of a key pattern.
    #[derive(Debug, Clone, Copy, PartialEq, Eq)]
    struct Permission: u8 {
        const READ = 1;
        const WRITE = 2;
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
struct KeyPattern {
    pattern: Box<[u8]>,
    permission: Permission,
}

/// A set of allowed commands, keys and channels.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Selector {
    pub(super) commands: CommandSet,
    /// `None` means all.
    keys: Option<Vec<KeyPattern>>,
    /// `None` means all.
    channels: Option<Vec<Box<[u8]>>>,
}

/// Why a selector refuses a request. A greater value is closer to being allowed; Redis 7.0 reports the greatest of all
/// selectors. The numbers are positions of arguments.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Denied {
    /// The command.
    Command,
    /// A key.
    Key(usize),
    /// A channel.
    Channel(usize),
}

impl Selector {
    /// A selector that allows nothing, except all channels with `acl-pubsub-default allchannels`.
    pub(super) fn new(catalog: &Catalog, all_channels: bool) -> Self {
        let channels = if all_channels { None } else { Some(Vec::new()) };
        Self { commands: CommandSet::none(catalog), keys: Some(Vec::new()), channels }
    }

    /// Parses the rules between parentheses.
    pub(super) fn parse(catalog: &Catalog, all_channels: bool, rules: &[u8]) -> Result<Self, RuleError> {
        let mut selector = Self::new(catalog, all_channels);
        let (mut bytes, mut places) = (Vec::new(), Vec::new());
        if !crate::protocol::resp::split_quoted(rules, &mut bytes, &mut places) {
            // Redis 7.0.15 ignores all rules if a quote is not closed.
            return Ok(selector);
        }
        let has_quote = bytes.iter().any(|byte| b"\"'".contains(byte));
        if has_quote || places.iter().any(|place| bytes[place.clone()].ends_with(b")")) {
            // A file with this user would be invalid: a quote would begin a word, and `)` would end the selector.
            return Err(RuleError::Syntax);
        }
        places.into_iter().try_for_each(|place| selector.apply(catalog, &bytes[place]))?;
        Ok(selector)
    }

    /// Whether the selector allows everything.
    pub(super) fn allows_all(&self) -> bool {
        self.keys.is_none() && self.channels.is_none() && self.commands.is_all()
    }

    /// Applies one rule.
    pub(super) fn apply(&mut self, catalog: &Catalog, rule: &[u8]) -> Result<(), RuleError> {
        match &*rule.to_ascii_lowercase() {
            b"allkeys" | b"~*" => self.keys = None,
            b"resetkeys" => self.keys = Some(Vec::new()),
            b"allchannels" | b"&*" => self.channels = None,
            b"resetchannels" => self.channels = Some(Vec::new()),
            b"allcommands" => self.commands.apply(catalog, true, b"@all")?,
            b"nocommands" => self.commands.apply(catalog, false, b"@all")?,
            // Valkey's rules on databases. Each user may use all of them.
            b"alldbs" => {}
            b"resetdbs" | [b'd', b'b', b'=', ..] => return Err(RuleError::Databases),
            _ => match rule {
                [b'~' | b'%', ..] => self.add_keys(rule)?,
                [b'&', pattern @ ..] => self.add_channel(pattern)?,
                [b'+', name @ ..] => self.commands.apply(catalog, true, before_nul(name))?,
                [b'-', name @ ..] => self.commands.apply(catalog, false, before_nul(name))?,
                _ => return Err(RuleError::Syntax),
            },
        }
        Ok(())
    }

    /// `~pattern`, `%R~pattern`, `%W~pattern`, `%RW~pattern`; if `~` is missing, the pattern is empty (Redis 7.0).
    fn add_keys(&mut self, rule: &[u8]) -> Result<(), RuleError> {
        let Some(keys) = &mut self.keys else { return Err(RuleError::AllKeys) };
        let (permission, pattern) = match rule {
            [b'~', pattern @ ..] => (Permission::all(), pattern),
            rule => {
                let letters = &rule[1..];
                let end = letters.iter().position(|byte| *byte == b'~').unwrap_or(letters.len());
                (permission(&letters[..end])?, letters.get(end + 1..).unwrap_or_default())
            }
        };
        check_spaces(pattern)?;
        match keys.iter_mut().find(|known| &*known.pattern == pattern) {
            Some(known) => known.permission |= permission,
            None => keys.push(KeyPattern { pattern: pattern.into(), permission }),
        }
        Ok(())
    }

    fn add_channel(&mut self, pattern: &[u8]) -> Result<(), RuleError> {
        let Some(channels) = &mut self.channels else { return Err(RuleError::AllChannels) };
        check_spaces(pattern)?;
        if !channels.iter().any(|known| &**known == pattern) {
            channels.push(pattern.into());
        }
        Ok(())
    }

    /// Whether the request is allowed.
    pub(super) fn check(&self, request: &AclRequest<'_>) -> Result<(), Denied> {
        let named = request.needs_no_right() || self.commands.has(request.command);
        if !named && !self.commands.has_first_arg(request.command, request.argv.get(1).copied()) {
            return Err(Denied::Command);
        }
        for (at, access) in request.keys().iter().filter(|_| self.keys.is_some()) {
            if !self.allows_key(request.argv[*at], required_permission(*access)) {
                return Err(Denied::Key(*at));
            }
        }
        let channels = request.channels();
        match channels.clone().find(|at| !self.allows_channel(request.argv[*at], request.names_patterns())) {
            Some(at) => Err(Denied::Channel(at)),
            None => Ok(()),
        }
    }

    fn allows_key(&self, key: &[u8], required_permission: Permission) -> bool {
        let matches =
            |one: &KeyPattern| one.permission.contains(required_permission) && glob::matches(&one.pattern, key);
        self.keys.as_ref().is_none_or(|keys| keys.iter().any(matches))
    }

    pub(super) fn may_read(&self, command: usize, key: &[u8]) -> bool {
        self.commands.has(command) && self.reads_key(key)
    }

    pub(super) fn reads_key(&self, key: &[u8]) -> bool {
        self.allows_key(key, Permission::READ)
    }

    /// Whether every key may be read.
    pub(super) fn reads_all_keys(&self) -> bool {
        let matches = |one: &KeyPattern| one.permission.contains(Permission::READ) && &*one.pattern == b"*";
        self.keys.as_ref().is_none_or(|keys| keys.iter().any(matches))
    }

    /// Whether the channel is allowed; a pattern is allowed only if the same pattern is in the rules.
    pub(super) fn allows_channel(&self, name: &[u8], is_pattern: bool) -> bool {
        let matches = |one: &[u8]| if is_pattern { one == name } else { glob::matches(one, name) };
        self.channels.as_ref().is_none_or(|channels| channels.iter().any(|one| matches(one)))
    }

    /// The allowed patterns of channels; `None` means all.
    pub(super) fn channels(&self) -> Option<&[Box<[u8]>]> {
        self.channels.as_deref()
    }

    /// The rules about keys, without a space at the end.
    pub(super) fn describe_keys(&self) -> Vec<u8> {
        self.join_keys(b"~")
    }

    /// Like [`Selector::describe_keys`]; `star_prefix` is the prefix of the pattern `*` for reading and writing.
    fn join_keys(&self, star_prefix: &[u8]) -> Vec<u8> {
        let Some(keys) = &self.keys else { return b"~*".to_vec() };
        let rule = |one: &KeyPattern| {
            let prefix: &[u8] = match one.permission {
                Permission::READ => b"%R~",
                Permission::WRITE => b"%W~",
                _ if *one.pattern == *b"*" => star_prefix,
                _ => b"~",
            };
            [prefix, &one.pattern].concat()
        };
        keys.iter().map(rule).collect::<Vec<_>>().join(&b' ')
    }

    /// The rules about channels, without a space at the end.
    pub(super) fn describe_channels(&self) -> Vec<u8> {
        let Some(channels) = &self.channels else { return b"&*".to_vec() };
        channels.iter().map(|one| [b"&", &**one].concat()).collect::<Vec<_>>().join(&b' ')
    }

    /// All rules that create this selector from an empty one, on one line, as Redis writes them. If one of several
    /// patterns is `*`, Redis does not accept the line again.
    pub(super) fn describe(&self, catalog: &Catalog) -> Vec<u8> {
        self.join_rules(&self.describe_keys(), catalog)
    }

    /// Like [`Selector::describe`], but always valid.
    pub(super) fn rules(&self, catalog: &Catalog) -> Vec<u8> {
        self.join_rules(&self.join_keys(b"%RW~"), catalog)
    }

    fn join_rules(&self, keys: &[u8], catalog: &Catalog) -> Vec<u8> {
        let reset: &[u8] = if self.channels.is_some() { b"resetchannels" } else { b"" };
        let parts = [keys, reset, &self.describe_channels(), &self.commands.describe(catalog)];
        parts.into_iter().filter(|part| !part.is_empty()).collect::<Vec<_>>().join(&b' ')
    }
}

fn permission(letters: &[u8]) -> Result<Permission, RuleError> {
    let mut permission = Permission::empty();
    for letter in letters {
        let one = match letter {
            b'R' | b'r' => Permission::READ,
            b'W' | b'w' => Permission::WRITE,
            _ => return Err(RuleError::Syntax),
        };
        if permission.contains(one) {
            return Err(RuleError::Syntax);
        }
        permission |= one;
    }
    if permission.is_empty() { Err(RuleError::Syntax) } else { Ok(permission) }
}

/// The permissions that an access requires. A command that only checks whether a key exists requires any permission
/// (Redis 7.0).
fn required_permission(access: Access) -> Permission {
    let mut required_permission = Permission::empty();
    required_permission.set(Permission::READ, access.contains(Access::ACCESS));
    required_permission.set(Permission::WRITE, access.intersects(Access::UPDATE | Access::INSERT | Access::DELETE));
    required_permission
}

/// A rule must not contain spaces, because a file could not represent it.
fn check_spaces(pattern: &[u8]) -> Result<(), RuleError> {
    if has_spaces(pattern) { Err(RuleError::Syntax) } else { Ok(()) }
}

/// Whether `text` contains white space or a NUL byte.
pub(super) fn has_spaces(text: &[u8]) -> bool {
    text.iter().any(|byte| matches!(byte, b' ' | b'\t'..=b'\r' | 0))
}

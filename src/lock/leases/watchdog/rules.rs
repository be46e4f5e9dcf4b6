//! [`Rules`]: the option `lock-watchdog`, and the command that adds a lock to it.

use crate::base::glob;
use crate::base::secrets::shown_start;
use crate::lock::recognition::naming::name_of;

/// The sentence that goes with each offer of the option.
pub(crate) const COSTS: &str = "A matching key that is never released, such as a throttle, then stays until the \
                                maximum, and so does the lock of a crashed worker that shares its address and client \
                                name with another";

/// A key pattern, and the longest time by which its locks outlive their leases.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Rule {
    pub(crate) pattern: Box<[u8]>,
    pub(crate) maximum_ms: i64,
    /// Whether the holder is the connection that took the lock, instead of its address and client name.
    pub(crate) follows_connection: bool,
    /// Whether the only wildcard is a final `*`. Each grant is compared, and a prefix is much faster than a glob.
    is_prefix: bool,
}

/// All rules, in the order of the option. Without any, the watchdog is off.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Rules(Vec<Rule>);

impl Rule {
    fn new(pattern: &[u8], maximum_ms: i64, follows_connection: bool) -> Self {
        let is_prefix = pattern.strip_suffix(b"*").is_some_and(|it| !it.iter().any(|byte| br"*?[\".contains(byte)));
        Self { pattern: pattern.into(), maximum_ms, follows_connection, is_prefix }
    }

    #[inline]
    fn matches(&self, key: &[u8]) -> bool {
        match self.pattern.split_last() {
            Some((_, prefix)) if self.is_prefix => key.starts_with(prefix),
            _ => glob::matches(&self.pattern, key),
        }
    }

    /// The rule as the option has it.
    pub(crate) fn text(&self) -> String {
        let mut units = [("h", 3_600_000), ("m", 60_000), ("s", 1000)].into_iter();
        let (unit, unit_ms) = units.find(|(_, ms)| self.maximum_ms % ms == 0).unwrap_or(("ms", 1));
        let mut pattern = String::new();
        for chunk in self.pattern.utf8_chunks() {
            pattern += &chunk.valid().replace(|it: char| it.is_ascii_control(), "?");
            pattern += &"?".repeat(chunk.invalid().len());
        }
        let holder = if self.follows_connection { " connection" } else { "" };
        format!("{pattern} {}{unit}{holder}", self.maximum_ms / unit_ms)
    }
}

impl Rules {
    pub(crate) fn new(option: &[(Vec<u8>, i64, bool)]) -> Self {
        Self(option.iter().map(|(pattern, maximum_ms, follows)| Rule::new(pattern, *maximum_ms, *follows)).collect())
    }

    #[inline]
    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The first rule that matches.
    #[inline]
    pub(crate) fn find(&self, key: &[u8]) -> Option<&Rule> {
        self.0.iter().find(|rule| rule.matches(key))
    }

    /// The shell command that keeps these rules, and adds one for locks like `key` whose work takes `took_ms`. `None`
    /// if a rule matches already, or if no pattern would tell the key from all others.
    pub(crate) fn command_to_add(&self, key: &[u8], took_ms: i64) -> Option<String> {
        const MINUTE_MS: i64 = 60_000;
        if self.find(key).is_some() {
            return None;
        }

        // The key comes from a client, so each character that means something to a shell, a glob or a terminal
        // becomes a wildcard. So does all that may be a secret, because the log shows the command.
        let name = name_of(key);
        let shown = shown_start(&name);
        let name = if *shown == *name { name.to_vec() } else { [shown, b"*"].concat() };
        let mut pattern = String::new();
        for char in String::from_utf8_lossy(&name).chars() {
            match char {
                _ if char.is_alphanumeric() || ":_-./{}@#=*".contains(char) => pattern.push(char),
                _ => pattern.push(if char.is_ascii() { '?' } else { '*' }),
            }
        }
        // Without `connection`, because that is safe only with some libraries.
        let added = Rule::new(pattern.as_bytes(), (2 * took_ms / MINUTE_MS + 1) * MINUTE_MS, false);
        if !pattern.contains(char::is_alphabetic) || !added.matches(key) {
            return None;
        }

        let rules: Vec<_> = self.0.iter().chain([&added]).map(Rule::text).collect();
        Some(format!("redis-cli CONFIG SET lock-watchdog '{}'", rules.join(" ").replace('\'', r"'\''")))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn offered_command_keeps_the_rules_and_is_safe_in_a_shell() {
        let rules = Rules::new(&[(b"it's:*".to_vec(), 1500, true)]);
        for (key, added) in [("orders:42", "orders:* 2m"), ("a|b,c:'; rm $(x)\n[y]", "a?b?c:* 2m")] {
            let expected = format!(r"redis-cli CONFIG SET lock-watchdog 'it'\''s:* 1500ms connection {added}'");
            assert_eq!(rules.command_to_add(key.as_bytes(), 45_000), Some(expected));
        }
        assert!(rules.command_to_add(b"lock_qzjxkvbwmfhgtrplcndsqw", 1).is_some_and(|it| it.ends_with(" lock_* 1m'")));
        assert_eq!(rules.command_to_add(b"it's:1", 1), None);
        assert_eq!(rules.command_to_add(b"12345", 1), None);
    }
}

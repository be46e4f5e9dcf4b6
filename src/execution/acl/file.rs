//! Reads the text of an ACL file. Its errors are those of redis-server 7.0.15, and further sentences say where in the
//! line the mistake is.

use super::error::RuleError;
use super::selector::{Selector, has_spaces};
use super::user::User;
use super::users::{Users, merge_selectors};
use super::wrong_word::{describe_word, without_password};
use crate::protocol::reply::quoting;
use std::collections::BTreeSet;

/// The index of the first rule in a line, after `user` and the name.
const FIRST_RULE: usize = 2;
/// The errors end after so many bytes, because a wrong file has one in each line, and words of any length.
const ERROR_BYTES_MAX: usize = 16 << 10;

impl Users {
    /// Creates the users of an ACL file, which replace all of these. Spaces and tabs separate its words.
    ///
    /// # Errors
    /// The errors of the file, with the texts of redis-server 7.0.15.
    pub(crate) fn loaded(&self, path: &str, text: &[u8], all_channels: bool) -> Result<Self, Vec<u8>> {
        let mut loader = Loader { users: self.initial(), all_channels, names: BTreeSet::new(), errors: Vec::new() };
        for (line, number) in user_lines(text) {
            loader.read_line(path, number, line);
            if loader.errors.len() > ERROR_BYTES_MAX {
                loader.errors.truncate(ERROR_BYTES_MAX);
                loader.report(&[b"... More errors follow. "]);
                break;
            }
        }

        if loader.errors.is_empty() {
            return Ok(loader.users);
        }
        loader.report(&[b"WARNING: ACL errors detected, no change to the previously active ACL rules was performed"]);
        Err(loader.errors)
    }
}

/// The lines of an ACL file that are neither empty nor comments, with their numbers.
pub(crate) fn user_lines(text: &[u8]) -> impl Iterator<Item = (&[u8], usize)> {
    let lines = text.split(|byte| *byte == b'\n').map(<[u8]>::trim_ascii).zip(1..);
    lines.filter(|(line, _)| !line.is_empty() && !line.starts_with(b"#"))
}

/// What the lines so far have produced.
struct Loader<'a> {
    users: Users,
    all_channels: bool,
    names: BTreeSet<&'a [u8]>,
    errors: Vec<u8>,
}

impl<'a> Loader<'a> {
    fn read_line(&mut self, path: &str, number: usize, line: &'a [u8]) {
        let place = format!("{path}:{number}");
        let words: Vec<&[u8]> = line.split(u8::is_ascii_whitespace).filter(|word| !word.is_empty()).collect();
        let errors_before = self.errors.len();
        let wrong_word = self.read_user(place.as_bytes(), number, &words);

        if let Some(code) = find_invisible(line).filter(|_| self.errors.len() > errors_before) {
            self.report(&[format!("{place} contains the invisible character U+{code:04X}. ").as_bytes()]);
        }
        if let Some(at) = wrong_word {
            let gap = if self.errors.ends_with(b" ") { "" } else { " " };
            let word = describe_word(&words, at, self.users.catalog());
            self.report(&[format!("{gap}{place}: check {word}. ").as_bytes()]);
        }
    }

    /// Returns the index of a wrong word that the errors do not name yet.
    fn read_user(&mut self, place: &[u8], number: usize, words: &[&'a [u8]]) -> Option<usize> {
        let has_keyword = words[0].eq_ignore_ascii_case(b"user");
        let Some(&name) = words.get(1).filter(|_| has_keyword) else {
            self.report(&[place, b" should start with user keyword followed by the username. "]);
            return (!has_keyword).then_some(0);
        };

        let shown = without_password(name, words[0]);
        if has_spaces(name) {
            self.report(&[b"'", place, b"': username '", &shown, b"' contains invalid characters. "]);
            return None;
        }
        if !self.names.insert(name) {
            self.report(&[b"WARNING: Duplicate user '", &shown, format!("' found on line {number}. ").as_bytes()]);
            return None;
        }

        match merge_selectors(&words[FIRST_RULE..]) {
            Ok(rules) => self.read_rules(place, words, &rules),
            Err(opening) => {
                self.report(&[place, b": Unmatched parenthesis in selector definition."]);
                words.iter().position(|word| std::ptr::eq(*word, opening))
            }
        }
    }

    /// Like Redis, reports each unknown command, but only the first of the other errors. Returns the index of its word.
    fn read_rules(&mut self, place: &[u8], words: &[&[u8]], rules: &[Vec<u8>]) -> Option<usize> {
        let mut user = User::new(self.users.catalog(), self.all_channels);
        let mut wrong_word = None;
        let mut at = FIRST_RULE;
        for rule in rules {
            match user.apply(self.users.catalog(), self.all_channels, rule) {
                Err(error @ RuleError::Unknown) => {
                    let rule = without_password(rule, words[at - 1]);
                    self.report(&[
                        place,
                        b": Error in applying operation '",
                        &rule,
                        format!("': {error}. ").as_bytes(),
                    ]);
                }
                Err(error) if wrong_word.is_none() => {
                    self.report(&[place, format!(": {error}. ").as_bytes()]);
                    wrong_word = Some(at + self.wrong_word_of_selector(rule).unwrap_or(0));
                }
                _ => {}
            }
            at += rule.split(|byte| *byte == b' ').count();
        }

        self.users.put(words[1], user);
        wrong_word
    }

    /// `None` if the rule is no selector, or no single word of it is wrong.
    fn wrong_word_of_selector(&self, rule: &[u8]) -> Option<usize> {
        let mut words = rule.strip_prefix(b"(")?.strip_suffix(b")")?.split(|byte| *byte == b' ');
        let mut selector = Selector::new(self.users.catalog(), self.all_channels);
        words.position(|word| !word.is_empty() && selector.apply(self.users.catalog(), word).is_err())
    }

    fn report(&mut self, parts: &[&[u8]]) {
        self.errors.extend(quoting(parts));
    }
}

/// The code of the first character that looks like a space or like nothing, and does not separate words.
fn find_invisible(line: &[u8]) -> Option<u32> {
    let is_invisible = |c: &char| c.is_whitespace() || c.is_control() || matches!(c, '\u{200b}' | '\u{feff}');
    String::from_utf8_lossy(line).chars().filter(|c| !c.is_ascii_whitespace()).find(is_invisible).map(u32::from)
}

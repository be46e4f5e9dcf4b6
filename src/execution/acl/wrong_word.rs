//! What an error may quote from an ACL file or a `user` line.
//!
//! Errors reach the log, and a wrong word is often a password that lacks its `>` or contains a space. So a word is
//! quoted only if it is recognizably meant as a rule. Any other word is named by its position.

use super::catalog::Catalog;
use super::selector::Selector;

/// A password or its hash follows each of these.
const PASSWORD_MARKS: &[u8] = b"><#!";
const KEYWORDS: &str = "user on off nopass resetpass reset allkeys resetkeys allchannels resetchannels allcommands \
    nocommands alldbs resetdbs clearselectors sanitize-payload skip-sanitize-payload";
/// Shorter keywords resemble ordinary words, as `on` does `one`.
const DISTINCT_KEYWORD_BYTES_MIN: usize = 6;

/// Names the word with the index `at` in a line, as in `word 3, 'onn'`.
pub(super) fn describe_word(words: &[&[u8]], at: usize, catalog: &Catalog) -> String {
    let number = at + 1;
    let previous = words[..at].last().copied().unwrap_or_default();
    match str::from_utf8(words[at]) {
        Ok(word) if may_quote(word, previous, catalog) => format!("word {number}, '{word}'"),
        _ => format!("word {number}, which is not shown because it may be a password"),
    }
}

/// For the errors in which Redis quotes a word: replaces a password in it with `...`, as in `+@all,>secret`.
pub(super) fn without_password(word: &[u8], previous: &[u8]) -> Vec<u8> {
    let start = if is_lone_mark(previous) { Some(0) } else { word.iter().position(is_mark) };
    start.map_or_else(|| word.to_vec(), |start| [&word[..start], b"..."].concat())
}

fn is_mark(byte: &u8) -> bool {
    PASSWORD_MARKS.contains(byte)
}

/// Whether the password is in the next word, as in `> secret`.
fn is_lone_mark(word: &[u8]) -> bool {
    matches!(word, [byte] if is_mark(byte))
}

pub(super) fn may_quote(word: &str, previous: &[u8], catalog: &Catalog) -> bool {
    if is_lone_mark(previous) || word.bytes().any(|byte| is_mark(&byte) || !byte.is_ascii_graphic()) {
        return false;
    }

    let rule = word.trim_matches(['(', ')', '"', '\'', ',', ';']).to_ascii_lowercase();
    let name = rule.trim_start_matches(['+', '-']);
    let names_commands = Selector::new(catalog, false).apply(catalog, format!("+{name}").as_bytes()).is_ok();
    let keyword = KEYWORDS.split(' ').find(|keyword| resembles(&rule, keyword));

    // The word after a password may be the rest of it, so one that could be ordinary language is not enough.
    if previous.first().is_some_and(is_mark) {
        names_commands && rule.starts_with(['+', '-', '@'])
            || keyword.is_some_and(|keyword| keyword.len() >= DISTINCT_KEYWORD_BYTES_MIN)
    } else {
        names_commands || keyword.is_some() || is_pattern(&rule) || rule.starts_with("db=")
    }
}

/// Whether `rule` is this keyword with at most one typing mistake. People add digits to passwords, not to keywords.
fn resembles(rule: &str, keyword: &str) -> bool {
    rule.len().abs_diff(keyword.len()) <= 1
        && !rule.contains(|char: char| char.is_ascii_digit())
        && strsim::damerau_levenshtein(rule, keyword) <= 1
}

/// Whether `rule` is meant as a pattern of keys or channels, even if its `~` is missing.
fn is_pattern(rule: &str) -> bool {
    rule.starts_with(['~', '&']) || rule.starts_with('%') && rule.contains('~') || rule == "*" || rule.ends_with(":*")
}

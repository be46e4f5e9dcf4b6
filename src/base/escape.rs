//! Makes users' text safe for a terminal or a line of the log.

use unicode_properties::{GeneralCategoryGroup, UnicodeGeneralCategory};

/// Escapes backslashes, quotes, and characters that are invisible or that control a terminal.
///
/// Unlike [`str::escape_debug`], it keeps accents and other combining marks, without which Thai or Hindi could neither
/// be read nor searched for. A mark at the start is escaped, because it would change the preceding character.
pub(crate) fn escape(text: &str) -> String {
    let mut escaped = String::with_capacity(text.len());
    for char in text.chars() {
        if !char.is_ascii() && !escaped.is_empty() && char.general_category_group() == GeneralCategoryGroup::Mark {
            escaped.push(char);
        } else {
            escaped.extend(char.escape_debug());
        }
    }
    escaped
}

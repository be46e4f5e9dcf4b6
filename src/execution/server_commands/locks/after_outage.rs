//! The fields of LOCKS GET that say whether a lock gets time to renew after an outage, and what would change that.

use super::fields::text;
use crate::lock::recognition::judge::AfterOutage;
use crate::lock::recognition::naming::{has_own_word, name_of};
use crate::protocol::reply::Reply;

pub(super) fn fields(key: &[u8], answer: AfterOutage) -> Vec<(&'static str, Reply)> {
    let pattern = Some(name_of(key)).filter(|name| answer == AfterOutage::UnknownName && has_own_word(name));
    let hint = match answer {
        AfterOutage::Extended => return vec![("outage", text("extended"))],
        AfterOutage::UnknownName if pattern.is_some() => "Add a pattern for it to the option lock-names",
        AfterOutage::UnknownName => {
            "Its key is only an id, so a pattern would match data too. Give it a prefix with the word lock"
        }
        AfterOutage::NotTaken => {
            "No pattern helps, because it is no string that SET NX or a script has created on this server. A string \
             gets time once its holder has renewed it with its value"
        }
        AfterOutage::Excluded => "Remove the pattern that matches it from the option lock-names-exclude",
        AfterOutage::UnixTime => "No pattern helps, because its deadline was given as Unix time",
        AfterOutage::DeadlineInValue => "No pattern helps, because its library keeps the deadline in the value",
    };

    let mut fields = vec![("outage", text("expires")), ("outage-hint", text(hint))];
    fields.extend(pattern.map(|name| ("outage-pattern", Reply::Bulk(name.iter().copied().map(plain).collect()))));
    fields
}

/// Replaces a byte that would need an escape in a list of patterns, or in a shell between single quotes.
fn plain(byte: u8) -> u8 {
    if byte.is_ascii_alphanumeric() || b"*:-_./{}|=".contains(&byte) { byte } else { b'?' }
}

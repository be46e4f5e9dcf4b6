//! An entry in a reply of LOCKS, and its values as text for a terminal or as JSON.

use crate::base::escape::escape;
use crate::lock::recognition::naming::{java_serialized, readable};
use redis_protocol::resp2::types::OwnedFrame;
use serde_json::Value;

/// Names and values, alternating.
#[derive(Clone, Copy)]
pub(super) struct Entry<'a>(pub(super) &'a [OwnedFrame]);

impl<'a> Entry<'a> {
    /// `None` unless the reply is an array.
    pub(super) fn of(reply: &'a OwnedFrame) -> Option<Self> {
        if let OwnedFrame::Array(elements) = reply { Some(Self(elements)) } else { None }
    }

    pub(super) fn all(replies: &'a [OwnedFrame]) -> Vec<Self> {
        replies.iter().filter_map(Self::of).collect()
    }

    fn fields(self) -> impl Iterator<Item = (&'a [u8], &'a OwnedFrame)> {
        self.0.as_chunks().0.iter().filter_map(|[name, value]| match name {
            OwnedFrame::BulkString(name) => Some((&name[..], value)),
            _ => None,
        })
    }

    pub(super) fn field(self, name: &str) -> Option<&'a OwnedFrame> {
        self.fields().find(|(found, _)| *found == name.as_bytes()).map(|(_, value)| value)
    }

    pub(super) fn number(self, name: &str) -> Option<i64> {
        if let OwnedFrame::Integer(number) = self.field(name)? { Some(*number) } else { None }
    }

    pub(super) fn bytes(self, name: &str) -> Option<&'a [u8]> {
        if let OwnedFrame::BulkString(bytes) = self.field(name)? { Some(bytes) } else { None }
    }

    /// A string that is safe to print; `None` if it is empty.
    pub(super) fn text(self, name: &str) -> Option<String> {
        self.bytes(name).filter(|bytes| !bytes.is_empty()).map(shown)
    }

    pub(super) fn list(self, name: &str) -> Vec<Self> {
        if let Some(OwnedFrame::Array(entries)) = self.field(name) { Self::all(entries) } else { Vec::new() }
    }

    /// The owner, and the number of other holders.
    pub(super) fn owner(self) -> Option<String> {
        let owner = self.text("owner")?;
        Some(match self.number("owners") {
            Some(count @ 2..) if self.field("next-from").is_some() => format!("{owner} (+{} or more)", count - 1),
            Some(count @ 2..) => format!("{owner} (+{})", count - 1),
            _ => owner,
        })
    }

    pub(super) fn client(self) -> Option<String> {
        self.client_in("client")
    }

    /// The client whose fields begin with `prefix`.
    pub(super) fn client_in(self, prefix: &str) -> Option<String> {
        match (self.text(&format!("{prefix}-addr")), self.text(&format!("{prefix}-name"))) {
            (Some(address), Some(name)) => Some(format!("{address} ({name})")),
            (address, name) => address.or(name),
        }
    }

    pub(super) fn to_json(self) -> Value {
        self.fields().map(|(name, value)| (json_text(name), json_value(value))).collect()
    }
}

fn json_value(frame: &OwnedFrame) -> Value {
    match frame {
        OwnedFrame::BulkString(bytes) | OwnedFrame::SimpleString(bytes) => json_text(bytes).into(),
        OwnedFrame::Integer(number) => (*number).into(),
        // A list has entries, and an entry begins with the name of a field.
        OwnedFrame::Array(fields) if matches!(fields[..], [OwnedFrame::BulkString(_), ..]) => Entry(fields).to_json(),
        OwnedFrame::Array(entries) => Entry::all(entries).into_iter().map(Entry::to_json).collect(),
        OwnedFrame::Null | OwnedFrame::Error(_) => Value::Null,
    }
}

pub(super) fn json_text(bytes: &[u8]) -> String {
    decode(bytes, str::to_owned)
}

/// A text that is safe to print.
pub(super) fn shown(bytes: &[u8]) -> String {
    decode(&readable(bytes), printable)
}

/// The names for which [`shown`] may have printed `text`, and `text` itself. The most literal one comes first.
pub(super) fn meanings_of(text: &[u8]) -> Vec<Vec<u8>> {
    let unescaped = str::from_utf8(text).ok().and_then(unescape).unwrap_or_else(|| text.to_vec());
    let serialized = java_serialized(&unescaped);
    let mut names: Vec<_> = [text.to_vec(), unescaped].into_iter().chain(serialized).collect();
    names.dedup();
    names
}

/// The opposite of [`decode`] with [`printable`], and of the quoting in the log; `None` if neither writes such a text.
fn unescape(mut text: &str) -> Option<Vec<u8>> {
    let mut bytes = Vec::new();
    while let Some((plain, escape)) = text.split_once('\\') {
        bytes.extend(plain.bytes());
        let (kind, rest) = escape.split_at_checked(1)?;
        text = match kind {
            "x" => {
                bytes.push(u8::from_str_radix(rest.get(..2)?, 16).ok()?);
                &rest[2..]
            }
            "u" => {
                let (digits, rest) = rest.strip_prefix('{')?.split_once('}')?;
                bytes.extend(char::from_u32(u32::from_str_radix(digits, 16).ok()?)?.to_string().bytes());
                rest
            }
            _ => {
                bytes.push(b"\\\n\r\t\0\"'"["\\nrt0\"'".find(kind)?]);
                rest
            }
        };
    }
    Some([&bytes, text.as_bytes()].concat())
}

/// A JSON text without the characters that control a terminal or reorder its text. `serde_json` escapes only the first
/// 32, and the others occur only inside strings.
pub(super) fn printable_json(json: &str) -> String {
    let escape = |char: char| match char {
        '\u{7f}'..='\u{9f}'
        | '\u{61c}'
        | '\u{200e}'
        | '\u{200f}'
        | '\u{2028}'..='\u{202e}'
        | '\u{2066}'..='\u{2069}' => {
            format!("\\u{:04x}", u32::from(char))
        }
        _ => char.to_string(),
    };
    json.chars().map(escape).collect()
}

/// A negative time is the lease of a lock without a TTL.
pub(super) fn duration(ms: i64) -> String {
    let (seconds, minutes, hours) = (ms / 1000, ms / 60_000, ms / 3_600_000);
    match ms {
        ..0 => "never expires".to_owned(),
        0..60_000 => format!("{seconds}.{}s", ms % 1000 / 100),
        60_000..3_600_000 => format!("{minutes}m{:02}s", seconds % 60),
        3_600_000..86_400_000 => format!("{hours}h{:02}m", minutes % 60),
        _ => format!("{}d{:02}h", hours / 24, hours % 24),
    }
}

/// Like [`duration`], but exact below a second.
pub(super) fn exact_duration(ms: i64) -> String {
    if ms < 1000 { format!("{ms}ms") } else { duration(ms) }
}

/// Passes the valid UTF-8 in `bytes` through `convert`, and writes each other byte as `\xff`.
fn decode(bytes: &[u8], convert: fn(&str) -> String) -> String {
    bytes.utf8_chunks().map(|chunk| format!("{}{}", convert(chunk.valid()), chunk.invalid().escape_ascii())).collect()
}

/// Escapes backslashes, and characters that are invisible or that control a terminal.
pub(super) fn printable(text: &str) -> String {
    escape(text).replace("\\'", "'").replace("\\\"", "\"")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_name_can_control_the_terminal() {
        assert_eq!(printable("\x1b[2J\r\t\u{9b}\u{202e}\\'\""), r#"\u{1b}[2J\r\t\u{9b}\u{202e}\\'""#);
        assert_eq!(printable("ключ ล็อก ताला"), "ключ ล็อก ताला");
    }

    #[test]
    fn json_keeps_its_meaning_but_cannot_control_the_terminal() {
        let name = "订单\u{9b}2J\u{202e}\u{2066}\n";
        let json = printable_json(&Value::from(name).to_string());
        assert_eq!(json, r#""订单\u009b2J\u202e\u2066\n""#);
        assert_eq!(serde_json::from_str::<Value>(&json).expect("JSON"), name);
    }

    #[test]
    fn each_name_is_among_the_meanings_of_what_is_shown() {
        for name in [&b"App\\Jobs\\new"[..], b"a\n\0\xff'\"", "é\u{202e}".as_bytes(), b"\xac\xed\0\x05t\0\x03a\t1", b""]
        {
            assert!(meanings_of(shown(name).as_bytes()).contains(&name.to_vec()), "{}", shown(name));
        }
    }
}

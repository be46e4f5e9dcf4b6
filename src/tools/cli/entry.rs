//! An entry in a reply of LOCKS, and its values as text for a terminal or as JSON.

use crate::lock::naming::readable;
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
        self.0.chunks_exact(2).filter_map(|pair| match &pair[0] {
            OwnedFrame::BulkString(name) => Some((&name[..], &pair[1])),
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
    text.escape_debug().to_string().replace("\\'", "'").replace("\\\"", "\"")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_name_can_control_the_terminal() {
        assert_eq!(printable("\x1b[2J\r\t\u{9b}\u{202e}\\'\""), r#"\u{1b}[2J\r\t\u{9b}\u{202e}\\'""#);
        assert_eq!(printable("ключ ล็อก ताला"), "ключ ล็อก ताला");
    }
}

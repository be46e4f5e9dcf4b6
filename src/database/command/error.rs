//! The errors of commands. `Display` gives the text with its code; [`CommandError::wire_text`] gives the same text as
//! bytes.

use crate::protocol::reply;
use std::borrow::Cow;
use thiserror::Error;

/// An error of a command. Texts are those of Redis 7.0.15.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
#[allow(missing_docs, reason = "the texts explain them")]
pub(crate) enum CommandError {
    #[error("WRONGTYPE Operation against a key holding the wrong kind of value")]
    WrongType,
    #[error("ERR syntax error")]
    Syntax,
    #[error("ERR value is not an integer or out of range")]
    NotInteger,
    #[error("ERR value is not a valid float")]
    NotFloat,
    #[error("ERR value is out of range, must be positive")]
    NotPositive,
    #[error("ERR value is out of range")]
    OutOfRange,
    #[error("ERR no such key")]
    NoSuchKey,
    #[error("ERR index out of range")]
    IndexOutOfRange,
    #[error("ERR increment or decrement would overflow")]
    Overflow,
    #[error("ERR source and destination objects are the same")]
    SameObject,
    #[error("ERR wrong number of arguments for '{0}' command")]
    Arity(&'static str),
    #[error("ERR invalid expire time in '{0}' command")]
    InvalidExpire(&'static str),
    /// A text that only one command uses.
    #[error("{0}")]
    Text(&'static str),
    /// A text with a variable part.
    #[error("{0}")]
    Owned(String),
    /// A text that repeats bytes of the request. Boxed, so that the error and each `Result` are as small as a `String`.
    #[error("{}", String::from_utf8_lossy(.0))]
    Quoting(Box<[u8]>),
}

impl CommandError {
    /// A text that repeats bytes of the request, joined by [`reply::quoting`].
    pub(crate) fn quoting(parts: &[&[u8]]) -> Self {
        reply::quoting(parts).into()
    }

    /// The error for an unknown subcommand of `container`.
    pub(crate) fn unknown_subcommand(word: &[u8], container: &[u8]) -> Self {
        let container = container.to_ascii_uppercase();
        Self::quoting(&[b"ERR unknown subcommand '", clip_word(word), b"'. Try ", &container, b" HELP."])
    }

    /// The bytes to send.
    pub(crate) fn wire_text(&self) -> Cow<'_, [u8]> {
        match self {
            Self::Text(text) => Cow::Borrowed(text.as_bytes()),
            Self::Owned(text) => Cow::Borrowed(text.as_bytes()),
            Self::Quoting(text) => Cow::Borrowed(text),
            other => Cow::Owned(other.to_string().into_bytes()),
        }
    }
}

/// The part of a word that Redis 7.0 repeats in texts of limited length.
pub(crate) fn clip_word(word: &[u8]) -> &[u8] {
    &word[..word.len().min(CLIPPED_MAX)]
}

/// See [`clip_word`].
pub(crate) const CLIPPED_MAX: usize = crate::base::limits::QUOTED_WORD_BYTES_MAX;

impl From<Vec<u8>> for CommandError {
    fn from(text: Vec<u8>) -> Self {
        Self::Quoting(text.into())
    }
}

impl From<crate::database::keyspace::WrongType> for CommandError {
    fn from(_: crate::database::keyspace::WrongType) -> Self {
        Self::WrongType
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn texts_are_those_of_redis() {
        let texts = [
            (CommandError::Syntax, "ERR syntax error"),
            (CommandError::NotInteger, "ERR value is not an integer or out of range"),
            (CommandError::Arity("set"), "ERR wrong number of arguments for 'set' command"),
            (
                CommandError::unknown_subcommand(b"NOSUCH", b"script"),
                "ERR unknown subcommand 'NOSUCH'. Try SCRIPT HELP.",
            ),
            (CommandError::InvalidExpire("set"), "ERR invalid expire time in 'set' command"),
        ];
        for (error, text) in texts {
            assert_eq!(error.to_string(), text);
            assert_eq!(error.wire_text(), text.as_bytes());
        }
    }

    #[test]
    fn errors_repeat_the_bytes_of_the_request_up_to_a_nul() {
        let error = CommandError::quoting(&[b"ERR No such user '", b"\xff\x80\0no more", b"'"]);
        assert_eq!(error.wire_text(), &b"ERR No such user '\xff\x80'"[..]);
        let long = CommandError::unknown_subcommand(&[0xff; 200], b"acl");
        assert_eq!(long.wire_text(), [b"ERR unknown subcommand '", &[0xff; 128][..], b"'. Try ACL HELP."].concat());
    }

    #[test]
    fn error_is_as_small_as_a_string() {
        assert_eq!(size_of::<CommandError>(), size_of::<String>());
        assert_eq!(size_of::<Result<(), CommandError>>(), size_of::<String>());
    }
}

//! Sends commands to the server through an internal connection, and converts the replies to JSON.
//!
//! JSON has no byte strings. Each byte becomes the character with the same number, so that no byte is lost. The page
//! converts them back.

use crate::base::limits::HTTP_REPLY_BYTES_MAX;
use crate::database::command::CommandError;
use serde_json::{Map, Value};
use std::io;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader, Take};
use tokio::net::UnixStream;

/// Why a command has no reply.
#[derive(Debug)]
pub(super) enum CallError {
    /// The server replied with this error.
    Refused(String),
    /// The server closed the connection.
    Closed(io::Error),
}

impl From<io::Error> for CallError {
    fn from(error: io::Error) -> Self {
        Self::Closed(error)
    }
}

impl From<CommandError> for CallError {
    fn from(error: CommandError) -> Self {
        Self::Refused(to_text(&error.wire_text()))
    }
}

/// An internal connection that uses RESP3. It counts as closed after [`HTTP_REPLY_BYTES_MAX`].
pub(super) struct CommandClient(BufReader<Take<UnixStream>>);

/// One character for each byte.
fn to_text(bytes: &[u8]) -> String {
    bytes.iter().copied().map(char::from).collect()
}

/// The opposite of [`to_text`]. `None` if a character is no byte.
pub(super) fn to_bytes(text: &str) -> Option<Vec<u8>> {
    text.chars().map(|character| u8::try_from(character).ok()).collect()
}

impl CommandClient {
    pub(super) fn new(stream: UnixStream) -> Self {
        Self(BufReader::new(stream.take(HTTP_REPLY_BYTES_MAX)))
    }

    /// Runs one command and returns its reply.
    pub(super) async fn call(&mut self, argv: &[&[u8]]) -> Result<Value, CallError> {
        let mut request = format!("*{}\r\n", argv.len()).into_bytes();
        for arg in argv {
            request.extend_from_slice(format!("${}\r\n", arg.len()).as_bytes());
            request.extend_from_slice(arg);
            request.extend_from_slice(b"\r\n");
        }
        self.0.get_mut().get_mut().write_all(&request).await?;
        self.read().await
    }

    async fn read(&mut self) -> Result<Value, CallError> {
        let mut line = Vec::new();
        self.0.read_until(b'\n', &mut line).await?;
        let Some((&letter, head)) = line.strip_suffix(b"\r\n").and_then(<[u8]>::split_first) else {
            return Err(io::Error::from(io::ErrorKind::UnexpectedEof).into());
        };
        let head = to_text(head);
        let len = || head.parse::<usize>().map_err(|_| io::Error::other("a reply without a length"));
        Ok(match letter {
            b'-' => return Err(CallError::Refused(head)),
            b':' => head.parse::<i64>().map_or(Value::Null, Value::from),
            b'$' => {
                let mut bulk = vec![0; len()? + 2];
                self.0.read_exact(&mut bulk).await?;
                Value::String(to_text(&bulk[..bulk.len() - 2]))
            }
            b'*' => {
                let mut items = Vec::new();
                for _ in 0..len()? {
                    items.push(Box::pin(self.read()).await?);
                }
                Value::Array(items)
            }
            b'%' => {
                let mut fields = Map::new();
                for _ in 0..len()? {
                    if let Value::String(name) = Box::pin(self.read()).await? {
                        fields.insert(name, Box::pin(self.read()).await?);
                    }
                }
                Value::Object(fields)
            }
            b'_' => Value::Null,
            _ => Value::String(head),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn replies_become_json_without_losing_bytes() {
        let (ours, mut theirs) = UnixStream::pair().expect("a pair");
        let replies = b"%2\r\n$1\r\nk\r\n$2\r\n\xff\n\r\n+n\r\n*3\r\n:-7\r\n_\r\n$0\r\n\r\n-NOPERM no\r\n";
        theirs.write_all(replies).await.expect("room");
        drop(theirs.shutdown().await);
        let mut client = CommandClient::new(ours);
        let reply = client.read().await.expect("a reply");
        assert_eq!(reply, serde_json::json!({"k": "\u{ff}\n", "n": [-7, null, ""]}));
        assert_eq!(to_bytes(reply["k"].as_str().expect("text")), Some(b"\xff\n".to_vec()));
        assert!(matches!(client.read().await, Err(CallError::Refused(text)) if text == "NOPERM no"));
        assert!(matches!(client.read().await, Err(CallError::Closed(_))));
    }

    #[tokio::test]
    async fn long_reply_is_not_converted() {
        let (ours, mut theirs) = UnixStream::pair().expect("a pair");
        let reply = [b"$9000000\r\n", &vec![0; 9_000_002][..]].concat();
        tokio::spawn(async move { theirs.write_all(&reply).await });
        assert!(matches!(CommandClient::new(ours).read().await, Err(CallError::Closed(_))));
    }
}

//! Sends commands to the server through an internal connection, and converts the replies to JSON.

use super::json_bytes;
use crate::base::limits::HTTP_REPLY_BYTES_MAX;
use crate::database::command::CommandError;
use crate::protocol::reply::Sink;
use crate::protocol::resp::Encoder;
use redis_protocol::resp3::decode::complete::decode_range;
use redis_protocol::resp3::types::RangeFrame;
use serde_json::Value;
use std::collections::BTreeMap;
use std::io;
use tokio::io::{AsyncReadExt, AsyncWriteExt, Take};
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
        Self::Refused(String::from_utf8_lossy(&error.wire_text()).into_owned())
    }
}

/// An internal connection that uses RESP3. It counts as closed after [`HTTP_REPLY_BYTES_MAX`].
pub(super) struct CommandClient(Take<UnixStream>);

impl CommandClient {
    pub(super) fn new(stream: UnixStream) -> Self {
        Self(stream.take(HTTP_REPLY_BYTES_MAX))
    }

    /// Runs one command and returns its reply.
    pub(super) async fn call(&mut self, argv: &[&[u8]]) -> Result<Value, CallError> {
        let mut request = Vec::new();
        Encoder::new(&mut request, true).request(argv);
        self.0.get_mut().write_all(&request).await?;

        // The connection carries one request at a time and subscribes to nothing, so no byte follows the reply.
        let mut input = Vec::new();
        while self.0.read_buf(&mut input).await? > 0 {
            // The decoder begins again at each call, so it skips input that cannot be complete.
            if input.ends_with(b"\r\n")
                && let Some((frame, _)) = decode_range(&input).map_err(io::Error::other)?
            {
                return to_json(&frame, &input);
            }
        }
        Err(io::Error::from(io::ErrorKind::UnexpectedEof).into())
    }
}

/// Converts a frame whose ranges lie in `input`.
fn to_json(frame: &RangeFrame, input: &[u8]) -> Result<Value, CallError> {
    let text = |(start, end): (usize, usize)| String::from_utf8_lossy(&input[start..end]).into_owned();
    let range_of = |frame: &RangeFrame| match frame {
        RangeFrame::BlobString { data, .. } | RangeFrame::SimpleString { data, .. } => Some(*data),
        _ => None,
    };

    match frame {
        RangeFrame::SimpleError { data, .. } => Err(CallError::Refused(text(*data))),
        RangeFrame::Number { data, .. } => Ok((*data).into()),
        RangeFrame::Array { data, .. } => data.iter().map(|item| to_json(item, input)).collect(),
        RangeFrame::Map { data, .. } => {
            // Sorted by their ranges, the fields are in the order of the reply.
            let fields: BTreeMap<_, _> = data.iter().filter_map(|(name, it)| Some((range_of(name)?, it))).collect();
            fields.into_iter().map(|(name, value)| Ok((text(name), to_json(value, input)?))).collect()
        }
        _ => Ok(range_of(frame).map(|(start, end)| json_bytes::encode(&input[start..end])).into()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The result of a call if the server sends `reply` and closes the connection.
    async fn call(reply: &[u8]) -> Result<Value, CallError> {
        let ((ours, mut theirs), reply) = (UnixStream::pair().expect("a pair"), reply.to_vec());
        tokio::spawn(async move {
            theirs.read_exact(&mut [0; b"*1\r\n$4\r\nPING\r\n".len()]).await?;
            theirs.write_all(&reply).await
        });
        CommandClient::new(ours).call(&[b"PING"]).await
    }

    #[tokio::test]
    async fn replies_become_json_without_losing_bytes_or_order() {
        let reply = b"%3\r\n$1\r\nk\r\n$2\r\n\xff\n\r\n+n\r\n*3\r\n:-7\r\n_\r\n$0\r\n\r\n+a\r\n%0\r\n";
        let reply = call(reply).await.expect("a reply");
        assert_eq!(reply.to_string(), r#"{"k":{"base64":"/wo="},"n":[-7,null,""],"a":{}}"#);
        assert!(matches!(call("-NOPERM é\r\n".as_bytes()).await, Err(CallError::Refused(text)) if text == "NOPERM é"));
        assert!(matches!(call(b"*2\r\n:1\r\n").await, Err(CallError::Closed(_))));
    }

    #[tokio::test]
    async fn long_reply_is_not_converted() {
        let reply = [b"$9000000\r\n", &vec![0; 9_000_000][..], b"\r\n"].concat();
        assert!(matches!(call(&reply).await, Err(CallError::Closed(_))));
    }
}

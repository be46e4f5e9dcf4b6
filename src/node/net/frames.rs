//! The frames in which a leader sends output to the node that forwards a client: a length of four bytes, and that many
//! bytes. The other node interprets no reply, so it needs frames to find the end of the output. An empty frame is the
//! last one: the connection moves to another leader (`node/cluster/planned_failover/departure.rs`).

use super::stream::WriteHalf;
use parking_lot::Mutex;
use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use tokio::io::{AsyncRead, ReadBuf};

const HEAD_BYTES: usize = size_of::<u32>();
const PAYLOAD_BYTES_MAX: usize = 64 * 1024;
/// The last frame.
pub(crate) const LAST_FRAME: [u8; HEAD_BYTES] = [0; HEAD_BYTES];

/// Makes a frame of each write.
pub(crate) struct FrameWriter {
    pub(crate) socket: WriteHalf,
    /// The end of the newest frame, if the socket has not accepted it. It counts as written.
    unsent: Mutex<Vec<u8>>,
}

impl FrameWriter {
    pub(crate) fn new(socket: WriteHalf) -> Self {
        Self { socket, unsent: Mutex::default() }
    }

    pub(crate) fn try_write(&self, bytes: &[u8]) -> io::Result<usize> {
        assert!(!bytes.is_empty(), "only the last frame is empty");
        self.try_flush()?;
        let payload = &bytes[..bytes.len().min(PAYLOAD_BYTES_MAX)];
        let frame = [&(payload.len() as u32).to_le_bytes(), payload].concat();
        let written = self.socket.try_write(&frame)?;
        *self.unsent.lock() = frame[written..].to_vec();
        Ok(payload.len())
    }

    pub(crate) fn try_flush(&self) -> io::Result<()> {
        let mut unsent = self.unsent.lock();
        while !unsent.is_empty() {
            let written = self.socket.try_write(&unsent)?;
            *unsent = unsent.split_off(written);
        }
        self.socket.try_flush()
    }

    pub(crate) fn has_output(&self) -> bool {
        !self.unsent.lock().is_empty() || self.socket.has_output()
    }
}

/// Reads the payload of frames. The stream seems to end at the last frame.
pub(crate) struct FrameReader<R> {
    socket: R,
    head: [u8; HEAD_BYTES],
    head_bytes: usize,
    /// The bytes that the present frame still lacks.
    payload_bytes: usize,
    /// What was read after the last frame; `None` before that frame.
    trailer: Option<Vec<u8>>,
}

impl<R> FrameReader<R> {
    pub(crate) fn new(socket: R) -> Self {
        Self { socket, head: LAST_FRAME, head_bytes: 0, payload_bytes: 0, trailer: None }
    }

    /// The socket, and what was read from it after the last frame. `None` if that frame has not come.
    pub(crate) fn into_trailer(self) -> Option<(R, Vec<u8>)> {
        Some((self.socket, self.trailer?))
    }

    /// Moves the payload in `bytes` to their start, and returns its length.
    fn remove_heads(&mut self, bytes: &mut [u8]) -> usize {
        let (mut at, mut kept) = (0, 0);
        while at < bytes.len() && self.trailer.is_none() {
            if self.payload_bytes > 0 {
                let count = self.payload_bytes.min(bytes.len() - at);
                bytes.copy_within(at..at + count, kept);
                (at, kept, self.payload_bytes) = (at + count, kept + count, self.payload_bytes - count);
                continue;
            }
            self.head[self.head_bytes] = bytes[at];
            (at, self.head_bytes) = (at + 1, (self.head_bytes + 1) % HEAD_BYTES);
            if self.head_bytes == 0 {
                self.payload_bytes = u32::from_le_bytes(self.head) as usize;
                self.trailer = (self.head == LAST_FRAME).then(|| bytes[at..].to_vec());
            }
        }
        kept
    }
}

impl<R: AsyncRead + Unpin> AsyncRead for FrameReader<R> {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let start = buffer.filled().len();
        while self.trailer.is_none() && buffer.filled().len() == start {
            ready!(Pin::new(&mut self.socket).poll_read(cx, buffer))?;
            if buffer.filled().len() == start {
                break;
            }
            let kept = self.remove_heads(&mut buffer.filled_mut()[start..]);
            buffer.set_filled(start + kept);
        }
        Poll::Ready(Ok(()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::io::AsyncReadExt;

    #[tokio::test]
    async fn frames_may_be_split_after_any_byte() {
        let bytes = b"\x02\0\0\0ab\x05\0\0\0\0\0\0\0c\0\0\0\0rest";
        for at in 0..bytes.len() {
            let (mut reader, mut payload) = (FrameReader::new(bytes[..at].chain(&bytes[at..])), Vec::new());
            reader.read_to_end(&mut payload).await.expect("in memory");
            let (mut socket, mut trailer) = reader.into_trailer().expect("the last frame");
            socket.read_to_end(&mut trailer).await.expect("in memory");
            assert_eq!((&*payload, &*trailer), (&b"ab\0\0\0\0c"[..], &b"rest"[..]));
        }
    }
}

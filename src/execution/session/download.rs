//! Passes a file to the outbox of a connection, one piece at a time.
//!
//! A thread reads the file a few pieces ahead of the client. So a download takes little memory however slow the client
//! is, and no I/O thread waits for the disk.

use super::Session;
use crate::base::allocator::reclaim_large_blocks;
use std::fs::File;
use std::os::unix::fs::FileExt;
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::sync::{Arc, Weak};
use std::task::Waker;

/// The length of each piece but the last.
const PIECE_BYTES: usize = 128 << 10;
/// The number of pieces that the thread reads ahead.
const WAITING_PIECES_MAX: usize = 4;

/// The end of a download that is in the outbox. Dropping it ends the [`DownloadReader`].
#[derive(Debug)]
pub(crate) struct Download {
    pub(super) file_bytes: usize,
    pieces: Receiver<Vec<u8>>,
    /// The connection, if it waits for the next piece.
    pub(super) waker: Option<Waker>,
}

/// The end of a download that reads the file.
pub(crate) struct DownloadReader {
    file_bytes: usize,
    pieces: SyncSender<Vec<u8>>,
    /// Weak, because the session owns the other end.
    session: Weak<Session>,
}

impl Download {
    /// Both ends of a download of the first `file_bytes` of a file.
    pub(crate) fn new(session: &Arc<Session>, file_bytes: usize) -> (Self, DownloadReader) {
        let (sender, receiver) = sync_channel(WAITING_PIECES_MAX);
        let download = Self { file_bytes, pieces: receiver, waker: None };
        (download, DownloadReader { file_bytes, pieces: sender, session: Arc::downgrade(session) })
    }

    pub(super) fn piece_count(&self) -> usize {
        self.file_bytes.div_ceil(PIECE_BYTES)
    }

    /// `None` if the thread has not read the next piece yet.
    pub(super) fn next_piece(&mut self) -> Option<Vec<u8>> {
        self.pieces.try_recv().ok()
    }
}

impl DownloadReader {
    /// Waits for the disk and for the client, until the file is read or the connection has ended. If the file cannot be
    /// read, closes the connection, because the client would take later output for the rest of the file.
    pub(crate) fn read(self, file: &File) {
        for offset in (0..self.file_bytes).step_by(PIECE_BYTES) {
            if offset.is_multiple_of(WAITING_PIECES_MAX * PIECE_BYTES) {
                // An I/O thread has freed the earlier pieces.
                reclaim_large_blocks();
            }

            let mut piece = vec![0; PIECE_BYTES.min(self.file_bytes - offset)];
            if let Err(error) = file.read_exact_at(&mut piece, offset as u64) {
                return self.close_connection(&error);
            }
            if self.pieces.send(piece).is_err() {
                return;
            }
            self.wake_connection();
        }
    }

    fn close_connection(&self, error: &std::io::Error) {
        let Some(session) = self.session.upgrade() else { return };
        tracing::warn!(limited = true, "Closing SYNC client {}: cannot read its image: {error}", session.id);
        session.interrupt();
        self.wake_connection();
    }

    /// A flush locks the outbox from its search for a piece until it has left its waker there. So either that flush
    /// has seen what happened before this call, or this call finds the waker.
    fn wake_connection(&self) {
        let waker = self.session.upgrade().and_then(|session| session.outbox.lock().take_download_waker());
        if let Some(waker) = waker {
            waker.wake();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::agent_protocol::frame::write_message;
    use crate::base::time::Millis;
    use crate::execution::session::{ClientInfo, SessionFlags};
    use crate::storage::journal::{Position, Ticket};
    use crate::testing::transcript::Scratch;

    /// Short enough that the reader does not wait for the client.
    const FILE_BYTES: usize = 2 * PIECE_BYTES + 5;

    fn file_of(bytes: &[u8]) -> File {
        let dir = Scratch::new();
        std::fs::write(dir.path().join("file"), bytes).expect("written");
        File::open(dir.path().join("file")).expect("a file")
    }

    fn begin_download(session: &Arc<Session>, file_bytes: usize) -> DownloadReader {
        let (download, reader) = Download::new(session, file_bytes);
        session.outbox.lock().push_spooled_image(download, None);
        reader
    }

    fn receive(session: &Session, committed: Ticket) -> Vec<u8> {
        let (mut outbox, mut received) = (session.outbox.lock(), Vec::new());
        while let ready @ [_, ..] = outbox.ready(committed) {
            let count = ready.len();
            received.extend_from_slice(ready);
            outbox.advance(count);
        }
        received
    }

    #[test]
    fn later_output_follows_the_file_and_keeps_its_ticket() {
        let bytes: Vec<u8> = (0..FILE_BYTES).map(|at| (at % 251) as u8).collect();
        for has_frames in [false, true] {
            let encode = |part: &[u8]| {
                let mut framed = Vec::new();
                write_message(part, |part| framed.extend_from_slice(part));
                if has_frames { framed } else { part.to_vec() }
            };
            let session = Session::new(1, 0, Millis(0), ClientInfo::default());
            if has_frames {
                session.outbox.lock().use_frames();
            }
            let reader = begin_download(&session, FILE_BYTES);
            let ticket = Ticket { position: Position { epoch: 0, index: 1 }, read_index_id: 0 };
            session.outbox.lock().push(b"change", Some(ticket));

            assert_eq!(receive(&session, Ticket::default()), encode(format!("${FILE_BYTES}\r\n").as_bytes()));
            assert_eq!(session.outbox.lock().buffered_len(), encode(b"change").len());

            reader.read(&file_of(&bytes));
            let pieces: Vec<u8> = bytes.chunks(PIECE_BYTES).flat_map(encode).collect();
            assert!(receive(&session, Ticket::default()) == pieces);
            assert_eq!(receive(&session, ticket), encode(b"change"));
            assert!(session.outbox.lock().is_empty());
        }
    }

    #[test]
    fn file_that_cannot_be_read_closes_the_connection() {
        let session = Session::new(1, 0, Millis(0), ClientInfo::default());
        begin_download(&session, FILE_BYTES).read(&file_of(b"short"));
        assert!(session.has(SessionFlags::KILLED));
    }

    #[test]
    fn reader_ends_with_the_session() {
        let file = file_of(&vec![0; 2 * WAITING_PIECES_MAX * PIECE_BYTES]);
        let session = Session::new(1, 0, Millis(0), ClientInfo::default());
        let reader = begin_download(&session, 2 * WAITING_PIECES_MAX * PIECE_BYTES);
        let thread = std::thread::spawn(move || reader.read(&file));
        drop(session);
        assert!(thread.join().is_ok());
    }
}

//! The output of one connection that is not sent yet.
//!
//! The output is sent in order, up to the first byte whose ticket the journal has not committed.

use super::download::Download;
use crate::agent_protocol::frame::{HEADER_BYTES, write_message};
use crate::base::time::Millis;
use crate::config::OutputLimit;
use crate::storage::journal::Ticket;
use std::collections::VecDeque;
use std::task::Waker;

/// Output beyond this goes into a new buffer. One buffer would be copied each time it grows, and a message to hundreds
/// of clients that do not read would copy hundreds of long buffers at once.
const PIECE_BYTES: usize = 64 * 1024;

/// Whether the output is within the limit of the connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum OutputLevel {
    /// The output is within the limit.
    Fine,
    /// The output exceeds the limit, and the connection must be closed.
    Overrun,
}

/// A part of the output.
#[derive(Debug)]
enum Piece {
    Bytes(Vec<u8>),
    /// The rest of an image that is in a file.
    Spooled(Download),
}

impl Piece {
    fn bytes(&self) -> Option<&Vec<u8>> {
        match self {
            Self::Bytes(bytes) => Some(bytes),
            Self::Spooled(_) => None,
        }
    }
}

/// Bytes to send, and the journal positions that they depend on.
#[derive(Debug, Default)]
pub(crate) struct Outbox {
    bytes: Vec<u8>,
    /// How many of `bytes` are sent already.
    sent: usize,
    /// Output after `bytes`, in pieces that are not empty.
    later: VecDeque<Piece>,
    later_bytes: usize,
    /// The part of `later_bytes` that is in a file.
    spooled_bytes: usize,
    /// Where delayed output begins (in bytes since the connection began), each with the ticket of the output from there
    /// on. Invariant: each ticket depends on more than the one before.
    delayed: VecDeque<(u64, Ticket)>,
    /// Bytes sent since the connection began.
    total_sent: u64,
    /// Where the image for SYNC ends, in bytes since the connection began.
    image_end: u64,
    soft_since: Option<Millis>,
    /// The connection is the link of an agent.
    has_frames: bool,
    /// Whether the session is in a list of sessions that a thread will flush. A thread that adds a message puts the
    /// session into such a list unless this is set; a thread that takes the session out of the list clears it.
    pub(crate) flush_scheduled: bool,
}

impl Outbox {
    /// Adds bytes. `ticket` is what they depend on, `None` if that is committed already. On the link of an agent,
    /// they answer no request.
    #[inline]
    pub(crate) fn push(&mut self, bytes: &[u8], ticket: Option<Ticket>) {
        self.delay(ticket);
        if self.has_frames { write_message(bytes, |part| self.extend(part)) } else { self.extend(bytes) }
    }

    pub(super) fn use_frames(&mut self) {
        self.has_frames = true;
    }

    /// Like [`Outbox::push`], for bytes that have their frames already if the connection needs any.
    pub(crate) fn push_raw(&mut self, bytes: &[u8], ticket: Option<Ticket>) {
        self.delay(ticket);
        self.extend(bytes);
    }

    /// Adds all bytes of a buffer, which is empty afterwards. An empty outbox takes the buffer instead of copying it,
    /// unless most of the buffer is unused: limits count only the bytes.
    pub(crate) fn push_all(&mut self, bytes: &mut Vec<u8>, ticket: Option<Ticket>) {
        self.delay(ticket);
        if self.is_empty() && bytes.capacity() <= 2 * bytes.len() + PIECE_BYTES {
            self.bytes.clear();
            self.sent = 0;
            std::mem::swap(&mut self.bytes, bytes);
        } else {
            self.extend(bytes);
        }
        bytes.clear();
    }

    /// Adds the image for SYNC. It contains all data, so it may exceed the limit for as long as the client reads it.
    pub(crate) fn push_image(&mut self, pieces: Vec<Vec<u8>>, ticket: Option<Ticket>) {
        self.push_image_length(pieces.iter().map(Vec::len).sum(), ticket);
        for piece in pieces {
            if self.has_frames || piece.len() <= PIECE_BYTES {
                self.push(&piece, None);
            } else {
                // No command would run during a copy.
                self.later_bytes += piece.len();
                self.later.push_back(Piece::Bytes(piece));
            }
        }
        self.image_end = self.total_sent + self.len() as u64;
    }

    /// Like [`Outbox::push_image`], for an image in a file.
    pub(crate) fn push_spooled_image(&mut self, download: Download, ticket: Option<Ticket>) {
        debug_assert_eq!(self.spooled_bytes, 0, "a connection gets one image");
        self.push_image_length(download.file_bytes, ticket);

        let header_bytes = if self.has_frames { download.piece_count() * HEADER_BYTES } else { 0 };
        self.spooled_bytes = download.file_bytes + header_bytes;
        self.later_bytes += self.spooled_bytes;
        self.later.push_back(Piece::Spooled(download));
        self.image_end = self.total_sent + self.len() as u64;
    }

    /// The image waits for `ticket` too, because it follows its length. Unlike a bulk string, it has no line end.
    fn push_image_length(&mut self, bytes: usize, ticket: Option<Ticket>) {
        self.push(format!("${bytes}\r\n").as_bytes(), ticket);
    }

    #[inline]
    fn extend(&mut self, bytes: &[u8]) {
        let last = match self.later.back_mut() {
            None => Some(&mut self.bytes),
            Some(Piece::Bytes(last)) => Some(last),
            Some(Piece::Spooled(_)) => None,
        };
        if let Some(last) = last.filter(|last| last.is_empty() || last.len() + bytes.len() <= PIECE_BYTES) {
            last.extend_from_slice(bytes);
        } else if !bytes.is_empty() {
            self.later.push_back(Piece::Bytes(bytes.to_vec()));
        }
        if !self.later.is_empty() {
            self.later_bytes += bytes.len();
        }
    }

    /// Delays the bytes that are added next until `ticket` is committed. Output stays in order: bytes without a ticket
    /// also wait for earlier bytes that have one.
    #[inline]
    fn delay(&mut self, ticket: Option<Ticket>) {
        let Some(ticket) = ticket else { return };
        let last = self.delayed.back().map(|(_, last)| *last);
        if last.is_none_or(|last| !ticket.is_covered_by(last)) {
            let begin = self.total_sent + self.len() as u64;
            debug_assert!(self.delayed.back().is_none_or(|(last, _)| *last <= begin), "delayed output begins in order");
            let ticket = ticket.and(last.unwrap_or_default());
            debug_assert!(last.is_none_or(|last| last.is_covered_by(ticket)), "later output waits at least as long");
            self.delayed.push_back((begin, ticket));
        }
    }

    /// Bytes not yet sent.
    pub(crate) fn len(&self) -> usize {
        self.bytes.len() - self.sent + self.later_bytes
    }

    /// Bytes not yet sent that are in memory.
    pub(crate) fn buffered_len(&self) -> usize {
        self.len() - self.spooled_bytes
    }

    /// Whether everything is sent.
    pub(crate) fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// A copy of the bytes that are not sent yet, also of those that wait for the journal.
    pub(crate) fn to_vec(&self) -> Vec<u8> {
        debug_assert_eq!(self.spooled_bytes, 0, "a client of SYNC is not handed over");
        let mut bytes = self.bytes[self.sent..].to_vec();
        self.later.iter().filter_map(Piece::bytes).for_each(|piece| bytes.extend_from_slice(piece));
        bytes
    }

    /// The size of the buffers.
    pub(crate) fn memory_usage(&self) -> usize {
        self.bytes.capacity() + self.later.iter().filter_map(Piece::bytes).map(Vec::capacity).sum::<usize>()
    }

    /// Whether some output waits for the journal.
    pub(crate) fn has_delayed(&self) -> bool {
        !self.delayed.is_empty()
    }

    /// Bytes that can be sent when `committed` is committed; empty if there are none. There may be more after them.
    #[inline]
    pub(crate) fn ready(&mut self, committed: Ticket) -> &[u8] {
        while self.delayed.front().is_some_and(|(_, ticket)| ticket.is_covered_by(committed)) {
            self.delayed.pop_front();
        }
        if !self.later.is_empty() && self.bytes.is_empty() {
            self.take_next_piece();
        }
        let end = self.delayed.front().map_or(usize::MAX, |(begin, _)| self.sent + (begin - self.total_sent) as usize);
        &self.bytes[self.sent..end.min(self.bytes.len())]
    }

    /// Moves the beginning of `later` into `bytes`, unless it has not been read from its file yet.
    #[cold]
    fn take_next_piece(&mut self) {
        match self.later.front_mut() {
            None => {}
            Some(Piece::Bytes(bytes)) => {
                self.bytes = std::mem::take(bytes);
                self.later.pop_front();
            }
            Some(Piece::Spooled(download)) => {
                let Some(piece) = download.next_piece() else { return };
                if self.has_frames {
                    write_message(&piece, |part| self.bytes.extend_from_slice(part));
                } else {
                    self.bytes = piece;
                }
                self.spooled_bytes -= self.bytes.len();
                if self.spooled_bytes == 0 {
                    self.later.pop_front();
                }
            }
        }
        self.later_bytes -= self.bytes.len();
    }

    /// Whether some of the image for SYNC is not sent yet.
    pub(crate) fn has_image(&self) -> bool {
        self.total_sent < self.image_end
    }

    /// If the next output is in a file, returns true, and wakes `waker` when more of that file has been read.
    #[inline]
    pub(crate) fn wait_for_download(&mut self, waker: Option<&Waker>) -> bool {
        let Some(Piece::Spooled(download)) = self.later.front_mut() else { return false };
        download.waker = waker.cloned();
        true
    }

    pub(super) fn take_download_waker(&mut self) -> Option<Waker> {
        let Some(Piece::Spooled(download)) = self.later.front_mut() else { return None };
        download.waker.take()
    }

    /// Removes the first `count` bytes, which [`Outbox::ready`] has returned and which were sent.
    #[inline]
    pub(crate) fn advance(&mut self, count: usize) {
        if self.has_image() && count > 0 {
            // The soft limit only ends a download that has stalled.
            self.soft_since = None;
        }

        self.sent += count;
        self.total_sent += count as u64;
        debug_assert!(self.sent <= self.bytes.len(), "only bytes of the outbox are sent");
        if self.sent == self.bytes.len() {
            self.sent = 0;
            self.bytes.clear();
        } else if self.sent > PIECE_BYTES && self.sent > self.bytes.len() / 4 * 3 {
            // Limits count only the unsent bytes, and the client may never read them.
            self.bytes = self.bytes[std::mem::take(&mut self.sent)..].to_vec();
        }
    }

    /// Frees the buffer if it is empty and larger than `keep`.
    #[inline]
    pub(crate) fn shrink(&mut self, keep: usize) {
        if self.is_empty() && self.bytes.capacity() > keep {
            self.bytes = Vec::new();
        }
    }

    /// Discards all output, because the connection closes or the journal lost the entries that it depends on.
    pub(crate) fn drop_all(&mut self) {
        self.total_sent += self.len() as u64;
        self.bytes = Vec::new();
        self.later = VecDeque::new();
        self.sent = 0;
        self.later_bytes = 0;
        self.spooled_bytes = 0;
        self.delayed.clear();
    }

    /// Applies `limit` as Redis applies client-output-buffer-limit.
    #[inline]
    pub(crate) fn check_limit(&mut self, limit: OutputLimit, now: Millis) -> OutputLevel {
        let used = self.len() as u64;
        let image_bytes = self.image_end.saturating_sub(self.total_sent);
        if limit.hard_bytes > 0 && used - image_bytes >= limit.hard_bytes {
            return OutputLevel::Overrun;
        }
        if limit.soft_bytes == 0 || used < limit.soft_bytes {
            self.soft_since = None;
            return OutputLevel::Fine;
        }
        let since = *self.soft_since.get_or_insert(now);
        // Redis counts whole seconds, so it also allows a little more than the limit.
        const EXTRA_MS: i64 = 100;
        let limit_ms = (limit.soft_s as i64).saturating_mul(1000);
        if now.since(since) - EXTRA_MS > limit_ms { OutputLevel::Overrun } else { OutputLevel::Fine }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::storage::journal::Position;

    #[test]
    fn sent_part_of_a_long_reply_is_freed() {
        let mut outbox = Outbox::default();
        outbox.push(&[&vec![0; 1 << 20][..], b"end"].concat(), None);
        outbox.advance(1 << 20);
        assert_eq!((outbox.memory_usage(), outbox.ready(Ticket::MAX)), (3, &b"end"[..]));
    }

    #[test]
    fn longest_soft_limit_does_not_overflow() {
        let mut outbox = Outbox::default();
        outbox.push(b"reply", None);
        let limit = OutputLimit { hard_bytes: 0, soft_bytes: 1, soft_s: i64::MAX as u64 };
        assert_eq!([0, 1 << 40].map(|now| outbox.check_limit(limit, Millis(now))), [OutputLevel::Fine; 2]);
    }

    #[test]
    fn hard_limit_counts_only_the_output_after_an_image() {
        let limit = OutputLimit { hard_bytes: 10, ..OutputLimit::default() };
        let mut outbox = Outbox::default();
        outbox.push_image(vec![vec![0; 1 << 20]], None);
        outbox.push(b"123456789", None);
        assert_eq!(outbox.check_limit(limit, Millis(0)), OutputLevel::Fine);
        outbox.push(b"0", None);
        assert_eq!(outbox.check_limit(limit, Millis(0)), OutputLevel::Overrun);
    }

    #[test]
    fn soft_limit_ends_the_download_of_an_image_only_if_it_stalls() {
        let limit = OutputLimit { hard_bytes: 0, soft_bytes: 10, soft_s: 2 };
        let mut outbox = Outbox::default();
        outbox.push_image(vec![vec![0; 1 << 20]], None);
        for second in 0..=20 {
            assert!(!outbox.ready(Ticket::MAX).is_empty());
            outbox.advance(1);
            assert_eq!(outbox.check_limit(limit, Millis(second * 1000)), OutputLevel::Fine);
        }
        assert_eq!(outbox.check_limit(limit, Millis(23_000)), OutputLevel::Overrun);
    }

    fn at(index: u64) -> Ticket {
        Ticket { position: Position { epoch: 0, index }, read_index_id: 0 }
    }

    #[test]
    fn output_is_sent_up_to_the_committed_position() {
        let mut outbox = Outbox::default();
        outbox.push(b"a", None);
        outbox.push(b"b", Some(at(2)));
        outbox.push(b"c", None);
        outbox.push(b"d", Some(at(3)));
        outbox.push(b"e", Some(at(1)));
        assert_eq!(outbox.ready(at(1)), b"a");
        outbox.advance(1);
        assert_eq!(outbox.ready(at(1)), b"");
        assert_eq!(outbox.ready(at(2)), b"bc");
        outbox.advance(1);
        assert_eq!(outbox.ready(at(2)), b"c");
        assert_eq!(outbox.ready(at(3)), b"cde");
        outbox.advance(3);
        assert!(outbox.is_empty() && !outbox.has_delayed());
    }

    #[test]
    fn output_waits_for_position_and_question() {
        let ticket = |index, read_index_id| Ticket { read_index_id, ..at(index) };
        let mut outbox = Outbox::default();
        outbox.push(b"a", Some(ticket(5, 0)));
        outbox.push(b"b", Some(ticket(0, 1)));
        outbox.push(b"c", Some(ticket(5, 1)));
        outbox.push(b"d", Some(ticket(6, 0)));
        assert_eq!(outbox.ready(ticket(4, 9)), b"");
        assert_eq!(outbox.ready(ticket(9, 0)), b"a");
        assert_eq!(outbox.ready(ticket(5, 1)), b"abc");
        assert_eq!(outbox.ready(ticket(6, 1)), b"abcd");
    }

    #[test]
    fn empty_outbox_takes_the_buffer() {
        let mut outbox = Outbox::default();
        let mut bytes = b"abc".to_vec();
        outbox.push_all(&mut bytes, Some(at(1)));
        assert!(bytes.is_empty());
        bytes.extend_from_slice(b"def");
        outbox.push_all(&mut bytes, None);
        assert_eq!(outbox.ready(at(0)), b"");
        assert_eq!(outbox.ready(at(1)), b"abcdef");
        outbox.drop_all();
        assert!(outbox.is_empty());
    }

    #[test]
    fn growing_output_is_not_copied() {
        let mut outbox = Outbox::default();
        (0..101).for_each(|_| outbox.push(&[0; PIECE_BYTES], None));
        assert_eq!(outbox.memory_usage(), outbox.len(), "a buffer that was copied has spare space");
    }

    #[test]
    fn output_in_pieces_stays_in_order() {
        let (mut outbox, mut expected, mut sent) = (Outbox::default(), Vec::new(), Vec::new());
        for n in 0..500_u64 {
            let bytes = vec![n as u8; [0, 1, 1_000, PIECE_BYTES - 1, 3 * PIECE_BYTES][n as usize % 5]];
            outbox.push(&bytes, Some(at(n)));
            expected.extend(bytes);
            if n % 3 == 0 {
                let ready = outbox.ready(at(n / 2));
                let count = ready.len().min(70_000);
                sent.extend_from_slice(&ready[..count]);
                outbox.advance(count);
            }
            assert_eq!(outbox.len(), expected.len() - sent.len());
        }
        while !outbox.is_empty() {
            let ready = outbox.ready(at(500));
            assert!(!ready.is_empty());
            sent.extend_from_slice(ready);
            let count = ready.len();
            outbox.advance(count);
        }
        assert!(sent == expected && !outbox.has_delayed());
    }

    #[test]
    fn outbox_keeps_no_buffer_that_is_mostly_unused() {
        let (mut outbox, mut reply) = (Outbox::default(), Vec::with_capacity(10 << 20));
        reply.push(b'x');
        outbox.push_all(&mut reply, None);
        assert!(outbox.len() == 1 && outbox.memory_usage() < PIECE_BYTES);
    }

    #[test]
    fn soft_limit_counts_only_while_it_is_exceeded() {
        let limit = OutputLimit { hard_bytes: 10, soft_bytes: 4, soft_s: 2 };
        let mut outbox = Outbox::default();
        outbox.push(b"12345", None);
        assert_eq!(outbox.check_limit(limit, Millis(0)), OutputLevel::Fine);
        assert_eq!(outbox.check_limit(limit, Millis(2_001)), OutputLevel::Fine);
        assert_eq!(outbox.check_limit(limit, Millis(2_101)), OutputLevel::Overrun);
        outbox.advance(4);
        assert_eq!(outbox.check_limit(limit, Millis(3_000)), OutputLevel::Fine);
        outbox.push(b"123456789", None);
        assert_eq!(outbox.check_limit(limit, Millis(3_000)), OutputLevel::Overrun);
        assert_eq!(outbox.check_limit(OutputLimit::default(), Millis(9_000)), OutputLevel::Fine);
    }
}

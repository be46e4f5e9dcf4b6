//! [`Replies`]: the newest replies of one connection, as frames.

use super::Buffer;
use super::frame::Header;

/// The frames that answer the requests `after + 1` to `last`, without a gap.
#[derive(Debug, Default, PartialEq)]
pub(crate) struct Replies {
    after: u64,
    last: u64,
    frames: Buffer,
}

/// [`Replies`] that another buffer has, such as an entry of the journal.
#[derive(Clone, Copy)]
pub(crate) struct RepliesRef<'a> {
    after: u64,
    pub(crate) last: u64,
    pub(crate) frames: &'a [u8],
}

impl<'a> RepliesRef<'a> {
    /// `None` unless `frames` are whole frames, and at most `last`.
    pub(crate) fn parse(last: u64, frames: &'a [u8]) -> Option<Self> {
        let (mut after, mut rest) = (last, frames);
        while !rest.is_empty() {
            (rest, after) = (skip_frame(rest)?, after.checked_sub(1)?);
        }
        Some(Self { after, last, frames })
    }
}

impl Replies {
    /// No replies. The next one answers the request after `last`.
    pub(crate) fn after(last: u64) -> Self {
        Self { after: last, last, frames: Buffer::default() }
    }

    #[inline]
    pub(crate) fn borrowed(&self) -> RepliesRef<'_> {
        RepliesRef { after: self.after, last: self.last, frames: &self.frames }
    }

    pub(crate) fn last(&self) -> u64 {
        self.last
    }

    pub(crate) fn frames(&self) -> &[u8] {
        &self.frames
    }

    /// The frames that answer all requests after `answered`; `None` if some were dropped.
    pub(crate) fn frames_after(&self, answered: u64) -> Option<&[u8]> {
        let skipped = answered.min(self.last).checked_sub(self.after)?;
        (0..skipped).try_fold(self.frames(), |rest, _| skip_frame(rest))
    }

    /// Adds the next reply, and then applies [`Replies::limit`].
    #[inline]
    pub(crate) fn push(&mut self, frame: &[u8], bytes_max: usize) {
        self.last += 1;
        if frame.len() > bytes_max {
            return self.clear();
        }
        self.frames.push(frame);
        self.limit(bytes_max);
    }

    /// Adds newer replies. They replace these if there is a gap in between.
    #[inline]
    pub(crate) fn append(&mut self, newer: RepliesRef<'_>) {
        if self.last != newer.after {
            self.frames.clear();
            self.after = newer.after;
        }
        self.frames.push(newer.frames);
        self.last = newer.last;
    }

    /// Drops the oldest replies until the rest has at most this size.
    #[inline]
    pub(crate) fn limit(&mut self, bytes_max: usize) {
        while self.frames.len() > bytes_max {
            self.drop_oldest();
        }
    }

    /// Drops the replies to the requests up to `answered`.
    #[inline]
    pub(crate) fn drop_through(&mut self, answered: u64) {
        if answered >= self.last {
            return self.clear();
        }
        while self.after < answered {
            self.drop_oldest();
        }
    }

    #[inline]
    pub(crate) fn clear(&mut self) {
        self.frames.clear();
        self.after = self.last;
    }

    fn drop_oldest(&mut self) {
        let kept_bytes = skip_frame(&self.frames).expect("there is a frame for each request").len();
        self.frames.advance(self.frames.len() - kept_bytes);
        self.after += 1;
    }
}

fn skip_frame(frames: &[u8]) -> Option<&[u8]> {
    frames.get(Header::parse(frames.first_chunk()?)?.frame_bytes()..)
}

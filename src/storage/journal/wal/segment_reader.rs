//! [`SegmentReader`]: reads the batches of a segment in pieces, so that a restart needs little memory besides the data.
//!
//! A server may write the segment at the same time.

use super::disk::{Disk, ReadableFile};
use super::files::trim_zeros;
use super::frame::{BATCH_HEAD, Batch, SEGMENT_HEAD, announced_len, extent_of_batches};
use std::io::{self, Read, SeekFrom};

/// The size of a piece, unless a batch is longer. Tests use small pieces, so that many batches cross their ends.
const PIECE_BYTES: usize = if cfg!(test) { 1 << 10 } else { 64 << 10 };

/// The undamaged batches at the beginning of a segment, in order. Each names the checksum of the one before it.
pub(super) struct SegmentReader {
    file: Box<dyn ReadableFile>,
    /// The offset in the file after the last read.
    position: u64,
    piece: Vec<u8>,
    /// Offset of the next batch.
    pub(super) at: u64,
    /// Index of the next record.
    pub(super) next_index: u64,
    /// Checksum of the last batch.
    pub(super) before: u32,
}

/// What follows an offset, up to the end of the file.
pub(super) struct Rest {
    /// Without the zeros at the end, unless a batch may contain them.
    pub(super) bytes: Vec<u8>,
    /// The length of the file.
    pub(super) file_len: u64,
}

impl SegmentReader {
    /// Opens the segment that begins with record `first`. Also returns its head, which may be damaged.
    pub(super) fn open(disk: &dyn Disk, name: &str, first: u64) -> io::Result<(Self, Vec<u8>)> {
        let (file, at) = (disk.read(name)?, SEGMENT_HEAD as u64);
        let mut reader = Self { file, position: 0, piece: Vec::new(), at, next_index: first, before: 0 };
        reader.extend_piece(SEGMENT_HEAD)?;
        let head = std::mem::take(&mut reader.piece);
        Ok((reader, head))
    }

    /// Passes each batch to `take`, with its offset, and returns what follows the last one. The inner error is that of
    /// `take`.
    pub(super) fn read_batches<E>(
        &mut self,
        mut take: impl FnMut(&Batch<'_>, u64) -> Result<(), E>,
    ) -> io::Result<Result<Rest, E>> {
        let mut rest = None;
        loop {
            let start = self.at;
            self.read_piece()?;
            while let Some(batch) = Batch::parse(&self.piece[(self.at - start) as usize..])
                && (batch.head.first, batch.head.before) == (self.next_index, self.before)
            {
                if let Err(error) = take(&batch, self.at) {
                    return Ok(Err(error));
                }
                self.at += batch.len() as u64;
                self.next_index = batch.next_index();
                self.before = batch.sum;
            }

            // Bytes after a gap are damage only if the gap is still there after they were read. Otherwise a server has
            // written both meanwhile.
            match rest.take() {
                _ if self.at > start => {}
                Some(rest) => return Ok(Ok(rest)),
                None => match self.read_rest(start)? {
                    found if found.bytes.is_empty() => return Ok(Ok(found)),
                    found => rest = Some(found),
                },
            }
        }
    }

    /// Reads the bytes at the next batch, and all of that batch.
    fn read_piece(&mut self) -> io::Result<()> {
        self.begin_piece(self.at)?;
        let missing_bytes = announced_len(&self.piece).unwrap_or(0).saturating_sub(self.piece.len());
        self.extend_piece(missing_bytes)
    }

    /// Reads from `offset` to the end of the file. Most of a segment may be zeros, which take no memory here.
    pub(super) fn read_rest(&mut self, offset: u64) -> io::Result<Rest> {
        let mut bytes = Vec::new();
        self.begin_piece(offset)?;
        while !self.piece.is_empty() {
            let written = trim_zeros(&self.piece);
            if !written.is_empty() {
                bytes.resize((self.position - offset) as usize - self.piece.len(), 0);
                bytes.extend_from_slice(written);
            }
            self.begin_piece(self.position)?;
        }

        // The head of a batch can end with zeros, and so can its body.
        let len_max = (self.position - offset) as usize;
        if !bytes.is_empty() {
            bytes.resize((bytes.len() + BATCH_HEAD).min(len_max), 0);
            bytes.resize(extent_of_batches(&bytes).clamp(bytes.len(), len_max), 0);
        }
        Ok(Rest { bytes, file_len: self.position })
    }

    fn begin_piece(&mut self, offset: u64) -> io::Result<()> {
        if self.position != offset {
            self.position = self.file.seek(SeekFrom::Start(offset))?;
        }
        self.piece.clear();
        self.piece.reserve(PIECE_BYTES);
        self.extend_piece(PIECE_BYTES)
    }

    /// Appends the next `bytes` of the file; fewer at its end.
    fn extend_piece(&mut self, bytes: usize) -> io::Result<()> {
        self.position += (&mut self.file).take(bytes as u64).read_to_end(&mut self.piece)? as u64;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::super::disk::Directory;
    use super::super::frame::{Format, Head, RaftMeta, segment_head, was_durable};
    use super::*;
    use crate::testing::transcript::Scratch;
    use std::os::unix::fs::FileExt;

    const FILE_BYTES: usize = 100 * PIECE_BYTES;

    /// A segment of `count` batches without its zeros. Each has a body of zeros, and calls all earlier ones durable.
    fn segment(count: u64, body_bytes: usize) -> Vec<u8> {
        let (mut bytes, mut before) = (segment_head(Format::SingleServer, 1).to_vec(), 0);
        for first in 1..=count {
            let mut batch = vec![0; BATCH_HEAD + body_bytes];
            let head = Head { first, records: 1, durable: first - 1, before, meta: RaftMeta::default() };
            let (sum, sealed) = head.seal(false, &mut batch);
            bytes.extend_from_slice(sealed);
            before = sum;
        }
        bytes
    }

    fn open(dir: &Scratch, bytes: &[u8]) -> (std::fs::File, SegmentReader) {
        let file = std::fs::File::create(dir.path().join("segment")).expect("a directory");
        file.set_len(FILE_BYTES as u64).and_then(|()| file.write_all_at(bytes, 0)).expect("a file");
        let disk = Directory::open(dir.path()).expect("a directory");
        (file, SegmentReader::open(&disk, "segment", 1).expect("a file").0)
    }

    fn read(reader: &mut SegmentReader, mut on_batch: impl FnMut()) -> Rest {
        let take = |_: &Batch<'_>, _| {
            on_batch();
            Ok::<(), ()>(())
        };
        reader.read_batches(take).expect("a file").expect("no batch is refused")
    }

    #[test]
    fn reader_holds_one_piece_and_follows_a_server_that_writes_meanwhile() {
        let dir = Scratch::new();
        let (file, mut reader) = open(&dir, &segment(1, 100));
        let rest = read(&mut reader, || file.write_all_at(&segment(300, 100), 0).expect("a file"));
        assert_eq!((reader.next_index, rest.bytes.len(), rest.file_len), (301, 0, FILE_BYTES as u64));
        assert!(reader.piece.capacity() <= 2 * PIECE_BYTES);
    }

    #[test]
    fn damage_is_proved_by_a_long_batch_that_ends_with_zeros() {
        let dir = Scratch::new();
        let mut bytes = segment(2, 5 * PIECE_BYTES);
        bytes[SEGMENT_HEAD + PIECE_BYTES] = 1;
        let (_, mut reader) = open(&dir, &bytes);
        let rest = read(&mut reader, || unreachable!("the first batch is damaged"));
        assert!(was_durable(&rest.bytes, reader.at, 1) && rest.bytes.len() < bytes.len());
    }
}

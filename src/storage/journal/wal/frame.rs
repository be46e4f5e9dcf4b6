//! The bytes of a segment. All numbers are little-endian.
//!
//! ```text
//! segment  magic 8, index of the first record 8, CRC32C of these 4, zero 4; then batches, then zeros
//! batch    magic 4, CRC32C of what follows 4, bytes of the body 8, index of the first record 8,
//!          what was durable when the batch was written 8, records 4, CRC32C of the batch before it 4,
//!          in a cluster: term 8, number 8, committed number 8; then the body
//! record   bytes of the effects 8, time in milliseconds 8, effects
//! ```
//!
//! A batch is what one write adds. A *watermark* is a batch without records that only notes what is durable: the index
//! of the last durable record or, in a cluster, where batches without records matter, the offset up to which all is
//! durable.
//!
//! In a cluster a batch is one entry of the Raft log, and the last three numbers are its [`RaftMeta`]. A batch replaces
//! all earlier ones whose number is not lower. So the file itself is never truncated, and indices of records always
//! rise; they differ from node to node. A batch that changes the members of the cluster has no records: its body lists
//! the members.
//!
//! A single server writes the same bytes as the versions before there were clusters, so those can still open its log,
//! unless its snapshot has padding. Each change that they could misread needs a new version of the segment's magic.

use crate::base::time::Millis;
use crate::storage::journal::{Effects, Entry};

/// The last byte of a segment's magic is the [`Format`].
const SEGMENT_MAGIC: &[u8; 7] = b"HFLOG\x00\x00";
/// The last byte of a batch's magic says whether the batch has a [`RaftMeta`].
const BATCH_MAGIC: &[u8; 3] = b"HFb";
const WITHOUT_PLACE: u8 = 1;
const WITH_PLACE: u8 = 2;

/// Bytes of a segment's head.
pub(super) const SEGMENT_HEAD: usize = 24;
/// Bytes of a batch's head.
pub(super) const BATCH_HEAD: usize = 64;
/// Bytes of a head without a [`RaftMeta`].
const SHORT_HEAD: usize = 40;
/// Bytes of a record before its effects.
pub(super) const RECORD_HEAD: usize = 16;

/// The format of a segment.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Format {
    /// Of a single server, before there was a manifest.
    NoManifest = 1,
    /// Of a single server.
    SingleServer = 2,
    /// Of a node of a cluster. May begin with batches of a single server.
    Cluster = 3,
    /// Of a node of a cluster whose members have changed.
    ChangedMembers = 4,
}

/// The head of a segment that begins with record `first`.
pub(super) fn segment_head(format: Format, first: u64) -> [u8; SEGMENT_HEAD] {
    let mut head = [0; SEGMENT_HEAD];
    head[..7].copy_from_slice(SEGMENT_MAGIC);
    head[7] = format as u8;
    head[8..16].copy_from_slice(&first.to_le_bytes());
    let sum = crc32c::crc32c(&head[..16]);
    head[16..20].copy_from_slice(&sum.to_le_bytes());
    head
}

/// The format in the `head` of the segment that begins with record `first`; `None` if the head is damaged.
pub(super) fn segment_format(head: &[u8], first: u64) -> Option<Format> {
    let formats = [Format::NoManifest, Format::SingleServer, Format::Cluster, Format::ChangedMembers];
    formats.into_iter().find(|format| *head == segment_head(*format, first))
}

/// Whether a later version of the server has written the segment.
pub(super) fn is_of_later_version(segment: &[u8]) -> bool {
    segment.starts_with(SEGMENT_MAGIC)
        && segment.len() >= SEGMENT_HEAD
        && segment[7] > Format::ChangedMembers as u8
        && segment[16..20] == crc32c::crc32c(&segment[..16]).to_le_bytes()
}

/// Adds a record to a body.
pub(crate) fn push_record(body: &mut Vec<u8>, entry: &Entry) {
    let effects = entry.effects.as_bytes();
    body.extend_from_slice(&(effects.len() as u64).to_le_bytes());
    body.extend_from_slice(&entry.at.0.to_le_bytes());
    body.extend_from_slice(effects);
}

/// What makes a batch an entry of the Raft log. All zero in a watermark, and on a single server, which does not write
/// it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) struct RaftMeta {
    pub(crate) term: u64,
    /// Index of the Raft entry.
    pub(crate) index: u64,
    /// The number up to which entries were committed when the batch was written: at most its own.
    pub(crate) committed: u64,
}

impl RaftMeta {
    /// The format that a segment must have at least for a batch with this metadata and body.
    pub(super) fn format(self, body: &[u8]) -> Format {
        match self.index {
            0 => Format::SingleServer,
            _ if changes_members(body) => Format::ChangedMembers,
            _ => Format::Cluster,
        }
    }
}

/// The head of a batch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Head {
    /// Index of its first record.
    pub(super) first: u64,
    /// How many records it has.
    pub(super) records: u32,
    /// What was durable when it was written: the offset in the segment, or the index of a record.
    pub(super) durable: u64,
    /// Checksum of the batch before it in its segment; 0 for the first.
    pub(super) before: u32,
    pub(super) meta: RaftMeta,
}

impl Head {
    /// Writes the head into the first [`BATCH_HEAD`] bytes of `batch`; the body follows them. Returns its checksum, and
    /// the bytes to write: without a [`RaftMeta`] the head is shorter.
    pub(super) fn seal(self, has_place: bool, batch: &mut [u8]) -> (u32, &[u8]) {
        let length = (batch.len() - BATCH_HEAD) as u64;
        let (start, version) = if has_place { (0, WITH_PLACE) } else { (BATCH_HEAD - SHORT_HEAD, WITHOUT_PLACE) };
        let batch = &mut batch[start..];
        batch[..3].copy_from_slice(BATCH_MAGIC);
        batch[3] = version;
        batch[8..16].copy_from_slice(&length.to_le_bytes());
        batch[16..24].copy_from_slice(&self.first.to_le_bytes());
        batch[24..32].copy_from_slice(&self.durable.to_le_bytes());
        batch[32..36].copy_from_slice(&self.records.to_le_bytes());
        batch[36..40].copy_from_slice(&self.before.to_le_bytes());
        if has_place {
            batch[40..48].copy_from_slice(&self.meta.term.to_le_bytes());
            batch[48..56].copy_from_slice(&self.meta.index.to_le_bytes());
            batch[56..64].copy_from_slice(&self.meta.committed.to_le_bytes());
        }
        let sum = crc32c::crc32c(&batch[8..]);
        batch[4..8].copy_from_slice(&sum.to_le_bytes());
        (sum, batch)
    }
}

fn u32_at(bytes: &[u8], at: usize) -> u32 {
    u32::from_le_bytes(bytes[at..at + 4].try_into().expect("four bytes"))
}

fn u64_at(bytes: &[u8], at: usize) -> u64 {
    u64::from_le_bytes(bytes[at..at + 8].try_into().expect("eight bytes"))
}

/// The length of a record's effects, and its time.
fn record_head(head: &[u8]) -> (usize, Millis) {
    (u64_at(head, 0) as usize, Millis(u64_at(head, 8) as i64))
}

/// The entry that `bytes` begin with, and what follows it.
pub(super) fn split_record(bytes: &[u8]) -> Option<(Entry, &[u8])> {
    let (head, rest) = bytes.split_at_checked(RECORD_HEAD)?;
    let (length, at) = record_head(head);
    let (effects, rest) = rest.split_at_checked(length)?;
    Some((Entry { at, effects: Effects::from_bytes(effects.to_vec())? }, rest))
}

/// The body of a batch that lists the members of a cluster begins with this instead of the length of a record.
pub(crate) const MEMBERS_MAGIC: [u8; 8] = [0xff; 8];

/// Whether the batch with this body changes the members, so that it has no records.
pub(crate) fn changes_members(body: &[u8]) -> bool {
    body.starts_with(&MEMBERS_MAGIC)
}

/// The entries in the records of `body`; `None` if one is invalid.
pub(crate) fn entries_of_batch(body: &[u8]) -> Option<Vec<Entry>> {
    let (mut entries, mut rest) = (Vec::new(), if changes_members(body) { &[] } else { body });
    while !rest.is_empty() {
        let (entry, after) = split_record(rest)?;
        entries.push(entry);
        rest = after;
    }
    Some(entries)
}

/// The time of the first record in `body`; `None` if it has none.
pub(crate) fn time_of_batch(body: &[u8]) -> Option<Millis> {
    body.get(..RECORD_HEAD).filter(|_| !changes_members(body)).map(|head| record_head(head).1)
}

/// How many records `body` consists of; `None` if it is invalid.
pub(crate) fn count_records(mut body: &[u8]) -> Option<u32> {
    let mut count = 0;
    while !body.is_empty() && !changes_members(body) {
        let (head, rest) = body.split_at_checked(RECORD_HEAD)?;
        body = rest.get(record_head(head).0..)?;
        count += 1;
    }
    Some(count)
}

/// The head of the batch that `bytes` begin with. It may be damaged.
fn batch_head(bytes: &[u8]) -> Option<&[u8]> {
    match *bytes.strip_prefix(BATCH_MAGIC)?.first()? {
        WITH_PLACE => bytes.get(..BATCH_HEAD),
        WITHOUT_PLACE => bytes.get(..SHORT_HEAD),
        _ => None,
    }
}

/// The bytes after the records of the damaged or unfinished batch that `bytes` begin with, if its first record is
/// `first`. Skips only records that fit into the length in the head, so that one damaged length hides no later batch.
fn skip_records(bytes: &[u8], first: u64) -> &[u8] {
    let Some(head) = batch_head(bytes).filter(|head| u64_at(head, 16) == first) else { return bytes };
    let (body, mut at) = (&bytes[head.len()..], 0);
    for _ in 0..u32_at(head, 32) {
        let Some(record) = body[at..].get(..RECORD_HEAD) else { break };
        let end = (at + RECORD_HEAD).saturating_add(record_head(record).0);
        if end as u64 > u64_at(head, 8) {
            break;
        }
        at = end.min(body.len());
    }
    &body[at..]
}

/// A whole batch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Batch<'a> {
    pub(super) head: Head,
    pub(super) sum: u32,
    bytes: &'a [u8],
    head_bytes: usize,
}

impl<'a> Batch<'a> {
    /// The batch that `bytes` begin with, if there is one and it is sound.
    pub(super) fn parse(bytes: &'a [u8]) -> Option<Self> {
        let head = batch_head(bytes)?;
        let head_bytes = head.len();
        let batch = bytes.get(..announced_len(head)?)?;
        let sum = u32_at(head, 4);
        if crc32c::crc32c(&batch[8..]) != sum {
            return None;
        }
        let (first, durable) = (u64_at(head, 16), u64_at(head, 24));
        let (records, before) = (u32_at(head, 32), u32_at(head, 36));
        let meta = if head_bytes == BATCH_HEAD {
            RaftMeta { term: u64_at(head, 40), index: u64_at(head, 48), committed: u64_at(head, 56) }
        } else {
            RaftMeta::default()
        };
        let head = Head { first, records, durable, before, meta };
        Some(Self { head, sum, bytes: batch, head_bytes })
    }

    /// Index of the record after it.
    pub(super) fn next_index(&self) -> u64 {
        self.head.first + u64::from(self.head.records)
    }

    /// The records as they are written.
    pub(super) fn body(&self) -> &'a [u8] {
        &self.bytes[self.head_bytes..]
    }

    /// The batch as it is written.
    pub(super) fn bytes(&self) -> &'a [u8] {
        self.bytes
    }

    /// How many bytes it takes.
    pub(super) fn len(&self) -> usize {
        self.bytes.len()
    }

    /// Its records with their indices; `None` instead of an invalid one.
    pub(super) fn records(&self) -> impl Iterator<Item = Option<(u64, Entry)>> + use<'a> {
        let (mut body, first) = (self.body(), self.head.first);
        (0..u64::from(self.head.records)).map(move |nth| {
            let (entry, rest) = split_record(body)?;
            body = rest;
            Some((first + nth, entry))
        })
    }

    /// The time of its last record.
    pub(super) fn last_time(&self) -> Option<Millis> {
        let (mut body, mut last) = (self.body(), None);
        while let Some((head, rest)) = body.split_at_checked(RECORD_HEAD) {
            let (length, at) = record_head(head);
            last = Some(at);
            body = rest.get(length..)?;
        }
        last
    }
}

/// The length that the head of the batch at the start of `bytes` states. It may be damaged.
pub(super) fn announced_len(bytes: &[u8]) -> Option<usize> {
    let head = batch_head(bytes)?;
    usize::try_from(u64_at(head, 8)).ok()?.checked_add(head.len())
}

/// The offset up to which the batches may reach that begin anywhere in `bytes`.
pub(super) fn extent_of_batches(bytes: &[u8]) -> usize {
    let starts = memchr::memmem::find_iter(bytes, BATCH_MAGIC);
    starts.filter_map(|at| announced_len(&bytes[at..])?.checked_add(at)).max().unwrap_or(0)
}

/// Whether an undamaged batch in the `rest` of a segment after the offset `from`, wherever it begins, shows that what
/// was at `from` had been durable. That began with record `next`.
pub(super) fn was_durable(rest: &[u8], from: u64, next: u64) -> bool {
    // The value of a client can look like a batch.
    let rest = skip_records(rest, next);
    let batches = memchr::memmem::find_iter(rest, BATCH_MAGIC).filter_map(|at| Batch::parse(&rest[at..]));
    batches.into_iter().any(|batch| match batch.head_bytes {
        BATCH_HEAD => batch.head.durable > from,
        _ => batch.head.durable >= next,
    })
}

//! Writes batches to the newest segment, and begins the next one when that is full. The caller waits for the disk,
//! except in [`Log::begin_background_sync`].

mod segment;

use super::disk::{Disk, DiskFile, PreparedSegment, file_size_limit, is_full, is_gone, refuses_new_files};
use super::files::{BatchStart, NEXT, Span, Tail, remove_unfinished, segment_name, trim_zeros};
use super::frame::{BATCH_HEAD, Format, Head, RaftMeta, SEGMENT_HEAD};
use super::log_warning;
use super::manifest::Manifest;
use super::reserve::{erase_file, has_reserve, remove_at_quota};
use segment::Segment;
use std::io::{self, Read};
use std::sync::Arc;
use std::thread::{self, JoinHandle};

/// A file that replaces [`NEXT`] for a large batch.
const LARGER: &str = "holdfast.larger.part";

/// Bytes that [`Log::write_in_pieces`] writes at once. Even a slow disk needs less than 0.2 seconds for them.
pub(crate) const PIECE_BYTES: usize = 2 << 20;

/// The smallest segment that a new log begins with.
const LEAST_BYTES: u64 = 64 << 10;

/// [`Log::grow_segment`] extends no segment that exceeds this multiple of its usual length, because a start reads each
/// one into memory.
const GROWTH_FACTOR_MAX: u64 = 32;

/// The log as it is written.
pub(super) struct Log {
    disk: Arc<dyn Disk>,
    manifest: Arc<Manifest>,
    segment_bytes: u64,
    segment: Segment,
    /// Index of the next record.
    next: u64,
    /// Index of the last durable record.
    durable: u64,
    /// Whether something was written since the last sync.
    dirty: bool,
    prepared: Option<PreparedSegment>,
    /// The next segment has its name, but an error has interrupted [`Log::rotate`]. `segment` must get no more records.
    is_rotating: bool,
    background_sync: Option<BackgroundSync>,
    /// Batches in earlier segments, or of an earlier process, that [`Log::overwritten_segment`] looks for.
    earlier_batches: Vec<BatchStart>,
}

/// A sync of the newest segment on another thread.
struct BackgroundSync {
    thread: JoinHandle<io::Result<()>>,
    /// The offset and the index of the record up to which it makes the segment durable.
    at: u64,
    last: u64,
}

impl Log {
    /// Begins a segment with record `next`; all records before it are durable. On a nearly full disk the segment is
    /// smaller than `segment_bytes`.
    pub(super) fn begin(
        disk: Arc<dyn Disk>,
        manifest: Arc<Manifest>,
        segment_bytes: u64,
        next: u64,
    ) -> io::Result<Self> {
        let keeps_prepared = disk.len(NEXT).is_ok_and(|len| len >= segment_bytes / 2)
            && disk.free_bytes().is_some_and(|free| free < segment_bytes);
        let mut prepared = match keeps_prepared.then(|| open_prepared(&*disk, segment_bytes)) {
            Some(Ok(prepared)) => Some(prepared),
            _ => Some(create_first(&*disk, segment_bytes)?),
        };
        let segment = Segment::begin(&*disk, &mut prepared, segment_bytes, next, Format::SingleServer)?;
        disk.sync_directory()?;
        manifest.name_segment(next, segment.reserved, next - 1)?;
        Ok(Self::in_segment(segment, disk, manifest, segment_bytes, next))
    }

    /// Continues in the newest segment, with record `next`; all records before it are durable then. The space of the
    /// segment stays reserved, so that this works on a full disk.
    pub(super) fn resume(
        disk: Arc<dyn Disk>,
        manifest: Arc<Manifest>,
        segment_bytes: u64,
        next: u64,
        tail: &Tail,
        earlier_batches: Vec<BatchStart>,
    ) -> io::Result<Self> {
        let resume = || {
            let segment = Segment::resume(&*disk, tail)?;
            match manifest.name_segment(tail.first, segment.reserved, next - 1) {
                Err(error) if is_full(&error) && tail.is_named => Ok(segment),
                named => named.map(|()| segment),
            }
        };
        let segment = resume().or_else(|error| remove_at_quota(&*disk, error).and_then(|()| resume()))?;
        let prepared = match open_prepared(&*disk, segment_bytes) {
            Err(error) if is_gone(&error) => None,
            Err(_) => remove_unfinished(&*disk, NEXT).map(|()| None)?,
            Ok(prepared) => Some(prepared),
        };
        Ok(Self { prepared, earlier_batches, ..Self::in_segment(segment, disk, manifest, segment_bytes, next) })
    }

    fn in_segment(
        segment: Segment,
        disk: Arc<dyn Disk>,
        manifest: Arc<Manifest>,
        segment_bytes: u64,
        next: u64,
    ) -> Self {
        let (durable, prepared, background_sync, earlier_batches) = (next - 1, None, None, Vec::new());
        Self {
            disk,
            manifest,
            segment_bytes,
            segment,
            next,
            durable,
            dirty: false,
            prepared,
            is_rotating: false,
            background_sync,
            earlier_batches,
        }
    }

    /// Reserves space for a batch of `bytes` and for `spare_bytes` after it, unless the log has that space. An error
    /// changes no segment, and frees no reserved space.
    pub(super) fn reserve(&mut self, bytes: usize, spare_bytes: u64) -> io::Result<()> {
        let needed = (bytes + BATCH_HEAD) as u64;
        let file_bytes = needed + spare_bytes + SEGMENT_HEAD as u64;
        let fits_segment = needed <= self.segment.free_bytes() && needed + spare_bytes <= self.free_bytes();
        if fits_segment || file_bytes <= self.prepared_bytes() {
            return Ok(());
        }
        self.replace_prepared(self.segment_bytes.max(needed + self.segment_bytes / 2), file_bytes)
    }

    /// Like [`Log::reserve`], but lets the newest segment grow if there can be no new one.
    pub(super) fn reserve_or_grow(&mut self, bytes: usize, spare_bytes: u64) -> io::Result<()> {
        self.reserve(bytes, spare_bytes).or_else(|error| self.grow_segment(bytes, error))
    }

    /// Must be called after `error` has prevented a new segment. Makes the newest segment long enough for `bytes` and
    /// for releases after them.
    ///
    /// # Errors
    /// `error` itself, unless it only [refuses new files](refuses_new_files) or says that the directory is gone; or an
    /// error of the disk.
    pub(super) fn grow_segment(&mut self, bytes: usize, error: io::Error) -> io::Result<()> {
        let segment = &mut self.segment;
        let start = segment.reserved.max(segment.at);
        let end = start.max(segment.at + (bytes + BATCH_HEAD) as u64 + self.segment_bytes / 2);
        // In a deleted log, a waiting batch would block renewals until the engine notices the deletion.
        let can_write = refuses_new_files(&error) || is_gone(&error);
        if !can_write || self.is_rotating || start > GROWTH_FACTOR_MAX * self.segment_bytes {
            return Err(error);
        }
        // A compaction frees the space of this segment only after the next one has begun.
        let spare_bytes = if self.prepared.is_some() { 0 } else { 2 * self.segment_bytes };
        if self.disk.free_bytes().is_some_and(|free| free < end - start + spare_bytes) {
            return Err(nix::errno::Errno::ENOSPC.into());
        }
        segment.file.write_zeros(start, end)?;
        log_warning(&format!("Cannot begin a new journal file, so {} grows: {error}", segment_name(segment.first)));
        self.finish_background_sync().and_then(|()| self.segment.file.sync()).map_err(without_retry)?;
        // The log may be unable to rename the prepared file, so that file must not count as space for releases.
        (self.segment.reserved, self.prepared) = (end, None);
        self.manifest.name_segment(self.segment.first, end, self.durable)
    }

    /// Prepares a file of `wanted` bytes, or at least of `needed`. After an error the old file is still prepared.
    fn replace_prepared(&mut self, wanted: u64, needed: u64) -> io::Result<()> {
        let larger = create_largest(&*self.disk, LARGER, wanted, needed)?;
        // The prepared file stays until here, because the log may not get its space a second time.
        if let Err(error) = self.disk.rename(LARGER, NEXT) {
            // If this fails too, the next start removes the file.
            let _ = self.disk.remove(LARGER);
            return Err(error);
        }
        self.prepared = Some(larger);
        self.disk.sync_directory().map_err(without_retry)
    }

    /// Writes a batch of `records` records; its head goes into the first [`BATCH_HEAD`] bytes. After an error the
    /// caller may write the same batch again.
    pub(super) fn write(&mut self, batch: &mut [u8], records: u32, meta: RaftMeta) -> io::Result<()> {
        self.write_in_pieces(batch, records, meta, None).map(drop)
    }

    /// Like [`Log::write`]. If the batch is long, also syncs each piece of it, and calls `progress` after that. So a
    /// caller can do something at intervals that do not depend on the length. Returns where the batch is.
    pub(super) fn write_in_pieces(
        &mut self,
        batch: &mut [u8],
        records: u32,
        meta: RaftMeta,
        progress: Option<&dyn Fn()>,
    ) -> io::Result<Span> {
        // The next start would take a later entry for committed, which another leader may still replace.
        assert!(meta.committed <= meta.index, "an entry vouches only for itself and earlier ones");
        let is_watermark = records == 0 && meta.index == 0;

        // There must always be space for a watermark after it.
        let needed = (batch.len() + BATCH_HEAD) as u64;
        // A segment without records would have the name of the next one. It grows instead.
        let can_rotate = self.next > self.segment.first || self.segment.data_end == SEGMENT_HEAD as u64;
        let format = meta.format(&batch[BATCH_HEAD..]).max(self.segment.format);
        if needed > self.segment.free_bytes() && can_rotate && !is_watermark {
            match self.rotate(needed, format) {
                Err(error) if format == Format::SingleServer => self.grow_segment(batch.len(), error)?,
                rotated => rotated?,
            }
        }
        let segment = &mut self.segment;
        if format >= Format::Cluster && segment.format != format {
            // Before the batch, so that no older version takes it for an unfinished write.
            segment.change_format(format)?;
        }
        let is_cluster = segment.format >= Format::Cluster;
        let durable = if is_cluster { segment.durable } else { self.durable };
        assert!(is_cluster || meta == RaftMeta::default(), "the format has space for the term and the index");
        // The next start would take an unfinished write for damage.
        assert!(segment.durable <= segment.at && self.durable < self.next, "only what is written is durable");

        let head = Head { first: self.next, records, durable, before: segment.before, meta };
        let (sum, batch) = head.seal(is_cluster, batch);
        match progress {
            Some(progress) if batch.len() > PIECE_BYTES => {
                for (at, piece) in (segment.at..).step_by(PIECE_BYTES).zip(batch.chunks(PIECE_BYTES)) {
                    segment.file.write_at(piece, at)?;
                    segment.file.sync().map_err(without_retry)?;
                    progress();
                }
            }
            _ => segment.file.write_at(batch, segment.at)?,
        }
        segment.last_batch = BatchStart::of(segment.first, segment.at, batch);
        segment.unchecked_batch = segment.unchecked_batch.or(segment.last_batch);
        let span = Span { segment: segment.first, start: segment.at, end: segment.at + batch.len() as u64 };
        segment.at = span.end;
        segment.before = sum;
        segment.noted = segment.durable;
        if !is_watermark {
            segment.data_end = segment.at;
        }
        self.next += u64::from(records);
        self.dirty = true;
        Ok(span)
    }

    /// Makes durable what was written. After an error its state is unknown, and the caller must not sync again.
    pub(super) fn sync(&mut self) -> io::Result<()> {
        self.finish_background_sync()?;
        if self.dirty {
            self.segment.file.sync()?;
            self.dirty = false;
        }
        self.segment.durable = self.segment.at;
        self.durable = self.next - 1;
        Ok(())
    }

    /// Calls `sync` for the newest segment on another thread. The caller may write meanwhile. Fails if there is no free
    /// thread or file descriptor.
    pub(super) fn begin_background_sync(
        &mut self,
        sync: impl FnOnce(&mut dyn DiskFile) -> io::Result<()> + Send + 'static,
    ) -> io::Result<()> {
        assert!(self.background_sync.is_none(), "only one of two syncs would get an error");
        let mut file = self.segment.file.duplicate()?;
        let thread = thread::Builder::new().name("journal sync".to_owned()).spawn(move || sync(&mut *file))?;
        self.background_sync = Some(BackgroundSync { thread, at: self.segment.at, last: self.last() });
        Ok(())
    }

    /// Whether the thread of the background sync has ended; `None` without such a sync.
    pub(super) fn has_background_sync_ended(&self) -> Option<bool> {
        self.background_sync.as_ref().map(|sync| sync.thread.is_finished())
    }

    /// Waits for the background sync, if there is one. An error means the same as one of [`Log::sync`].
    pub(super) fn finish_background_sync(&mut self) -> io::Result<()> {
        let Some(BackgroundSync { thread, at, last }) = self.background_sync.take() else { return Ok(()) };
        thread.join().map_err(|_| io::Error::other("the thread of a sync panicked"))??;
        assert!(at >= self.segment.durable && last >= self.durable, "no other sync has overtaken this one");
        assert!(at <= self.segment.at, "no segment begins during a sync");
        (self.segment.durable, self.durable, self.dirty) = (at, last, at < self.segment.at);
        Ok(())
    }

    /// Bytes that are written but not durable.
    pub(super) fn unsynced_bytes(&self) -> u64 {
        self.segment.at - self.segment.durable
    }

    /// Whether something other than a watermark waits for a sync.
    pub(super) fn wants_sync(&self) -> bool {
        self.segment.durable < self.segment.data_end
    }

    /// Whether there is something to sync.
    pub(super) fn is_dirty(&self) -> bool {
        self.dirty
    }

    /// Notes what is durable. After that the log is damaged if it is missing, and not just an unfinished write.
    pub(super) fn write_watermark(&mut self) -> io::Result<()> {
        if self.wants_watermark() { self.write(&mut [0; BATCH_HEAD], 0, RaftMeta::default()) } else { Ok(()) }
    }

    /// Whether a watermark would note something new, and there is space for it.
    pub(super) fn wants_watermark(&self) -> bool {
        let segment = &self.segment;
        segment.noted < segment.data_end && !self.wants_sync() && BATCH_HEAD as u64 <= segment.free_bytes()
    }

    /// Writes zeros where the next records go. No record waits for it.
    pub(super) fn fill(&mut self) -> io::Result<()> {
        self.segment.fill()
    }

    /// Index of the last record that was written.
    pub(super) fn last(&self) -> u64 {
        self.next - 1
    }

    /// Index of the last durable record.
    pub(super) fn durable(&self) -> u64 {
        self.durable
    }

    /// Bytes that can be written without asking the disk for space.
    pub(super) fn free_bytes(&self) -> u64 {
        self.segment.free_bytes() + self.prepared_bytes()
    }

    /// The length of the file for the next segment; 0 without one.
    pub(super) fn prepared_bytes(&self) -> u64 {
        self.prepared.as_ref().map_or(0, |(_, reserved)| *reserved)
    }

    /// The index of the first record of the newest segment, and the length of that segment.
    pub(super) fn newest_segment(&self) -> (u64, u64) {
        (self.segment.first, self.segment.reserved)
    }

    /// Whether less than half a segment is left.
    pub(super) fn runs_low(&self) -> bool {
        self.free_bytes() < self.segment_bytes / 2
    }

    /// Whether a batch of `bytes` fits into the newest segment, and the log does not [run low](Log::runs_low) after it.
    pub(super) fn has_ample_space(&self, bytes: usize) -> bool {
        let needed = (bytes + BATCH_HEAD) as u64;
        needed <= self.segment.free_bytes() && needed + self.segment_bytes / 2 <= self.free_bytes()
    }

    /// Reserves space for the next segment, if little is left. On a nearly full disk half a segment is enough.
    ///
    /// # Errors
    /// There is no space, or the disk fails. The space that is already reserved can still be written.
    pub(super) fn prepare(&mut self) -> io::Result<()> {
        if self.runs_low() {
            let needed = self.segment_bytes / 2;
            // The reserve has space for one snapshot, and a compaction needs space for two.
            let is_nearly_full = self.disk.free_bytes().is_some_and(|free| free < self.segment_bytes / 4 * 5);
            let wanted = if is_nearly_full { needed } else { self.segment_bytes };
            if self.prepared.is_some() {
                return self.replace_prepared(wanted, needed);
            }
            self.create_prepared(wanted, needed)?;
        }
        Ok(())
    }

    /// Forgets the prepared file if someone has emptied, deleted or replaced it. It must not count as space, and a
    /// start would take an emptied one for a damaged segment.
    pub(super) fn forget_damaged_prepared_file(&mut self) {
        let Some((file, bytes)) = &self.prepared else { return };
        // If the whole log is deleted, the engine must still admit renewals: the newest segment then grows instead.
        let is_deleted = self.disk.has(NEXT, &**file).is_ok_and(|has| !has) && self.deleted_segment().is_none();
        if is_deleted || self.disk.len(NEXT).is_ok_and(|len| len < *bytes) {
            self.prepared = None;
        }
    }

    /// Makes the file for the next segment, of `wanted` bytes or at least of `needed`. There must be none so far.
    pub(super) fn create_prepared(&mut self, wanted: u64, needed: u64) -> io::Result<()> {
        self.prepared = Some(create_largest(&*self.disk, NEXT, wanted, needed)?);
        Ok(())
    }

    /// Takes a file of zeros, whose name is [`NEXT`], for the next segment.
    pub(super) fn set_prepared(&mut self, prepared: PreparedSegment) {
        self.prepared = Some(prepared);
    }

    /// Whether there is a file for the next segment.
    pub(super) fn has_prepared(&self) -> bool {
        self.prepared.is_some()
    }

    /// Whether an error has interrupted the change to the next segment.
    pub(super) fn is_rotating(&self) -> bool {
        self.is_rotating
    }

    /// Begins the next segment, once the present one is durable: only the newest segment may end with an unfinished
    /// write.
    fn rotate(&mut self, needed: u64, format: Format) -> io::Result<()> {
        self.sync().map_err(without_retry)?;
        let needed = needed + SEGMENT_HEAD as u64;
        self.forget_damaged_prepared_file();
        if self.prepared_bytes() < needed {
            self.prepared = None;
            if format >= Format::Cluster && !has_reserve(&*self.disk, self.segment_bytes) {
                // A follower cannot refuse writes. Without space for a snapshot, it could never free the disk again.
                return Err(io::ErrorKind::StorageFull.into());
            }
            self.prepared = Some(create_largest(&*self.disk, NEXT, self.segment_bytes, needed)?);
        }
        let segment = Segment::begin(&*self.disk, &mut self.prepared, self.segment_bytes, self.next, format)?;
        self.is_rotating = true;
        self.disk.sync_directory()?;
        self.manifest.name_segment(self.next, segment.reserved, self.next - 1)?;
        self.is_rotating = false;
        let old = std::mem::replace(&mut self.segment, segment);
        if old.first < self.next {
            self.earlier_batches.extend(old.sample_batches());
        }
        Ok(())
    }

    /// Reserves the space that [`Log::continue_after_snapshot`] needs. After an error the log can continue as before.
    pub(super) fn prepare_continuation(&mut self) -> io::Result<()> {
        self.forget_damaged_prepared_file();
        if self.prepared.is_none() {
            self.prepared = Some(create_first(&*self.disk, self.segment_bytes)?);
        }
        Ok(())
    }

    /// Continues with record `next` in a new segment. A snapshot replaces all earlier records; the caller notes that in
    /// the manifest. Must be called directly after [`Log::prepare_continuation`]. Returns the length of the segment.
    pub(super) fn continue_after_snapshot(&mut self, next: u64) -> io::Result<u64> {
        assert!(next > self.next, "the index of a record is never used again");
        assert!(self.background_sync.is_none(), "no segment begins during a sync");
        let format = self.segment.format.max(Format::Cluster);
        self.segment = Segment::begin(&*self.disk, &mut self.prepared, self.segment_bytes, next, format)?;
        self.disk.sync_directory()?;
        (self.next, self.durable, self.dirty) = (next, next - 1, false);
        self.earlier_batches.clear();
        Ok(self.segment.reserved)
    }

    /// The name of a file that a restart needs, and that someone has deleted, replaced or overwritten.
    pub(super) fn deleted_file(&mut self) -> Option<String> {
        self.manifest.deleted_file().or_else(|| self.deleted_segment()).or_else(|| self.overwritten_segment())
    }

    /// The name of a segment that lacks its last batch, the last one before the previous call, or the first one after
    /// that call. The last batch is not enough: the log may have written it after someone restored a backup.
    fn overwritten_segment(&mut self) -> Option<String> {
        let segment = &mut self.segment;
        self.earlier_batches.retain(|batch| self.manifest.needs_segment(batch.segment));
        for batch in self.earlier_batches.iter().copied().chain(segment.sample_batches()) {
            let name = segment_name(batch.segment);
            if self.disk.read_at(&name, batch.at, batch.bytes.len()).ok()? != batch.bytes {
                return Some(name);
            }
        }
        (segment.checked_batch, segment.unchecked_batch) = (segment.last_batch, None);
        None
    }

    /// The name of the newest segment if someone has deleted or replaced it. Faster than [`Log::deleted_file`].
    pub(super) fn deleted_segment(&self) -> Option<String> {
        let name = segment_name(self.segment.first);
        (!self.disk.has(&name, &*self.segment.file).ok()?).then_some(name)
    }

    /// Whether the engine could load the log now: it has all its files, and the process can open them.
    pub(super) fn can_be_loaded(&mut self) -> bool {
        let opened = self.disk.list().and_then(|_| self.disk.open(&segment_name(self.segment.first)));
        !opened.is_err_and(|error| refuses_new_files(&error)) && self.deleted_file().is_none()
    }

    pub(super) fn disk(&self) -> &dyn Disk {
        &*self.disk
    }

    pub(super) fn manifest(&self) -> &Manifest {
        &self.manifest
    }

    pub(super) fn shared_disk(&self) -> Arc<dyn Disk> {
        Arc::clone(&self.disk)
    }

    /// Notes in the manifest where the log ends. The caller writes nothing after that.
    pub(super) fn end(&mut self) -> io::Result<()> {
        self.manifest.update(|parts| parts.last = self.last())
    }

    /// See [`Manifest::mark_if_moved`].
    pub(super) fn mark_if_moved(&self) -> io::Result<()> {
        self.manifest.mark_if_moved()
    }
}

/// The file that an earlier process has prepared, or has begun to erase. On a full disk the log may not get its space a
/// second time. After a power loss during its renaming, a file with data can be a segment under a second name.
fn open_prepared(disk: &dyn Disk, segment_bytes: u64) -> io::Result<PreparedSegment> {
    let (mut file, mut piece) = (disk.read(NEXT)?.take(segment_bytes + 1), vec![0; 64 << 10]);
    let (mut len, mut has_data) = (0, false);
    while let count @ 1.. = file.read(&mut piece)? {
        len += count as u64;
        has_data |= !trim_zeros(&piece[..count]).is_empty();
    }
    drop(file);
    let needs_erasing = has_data || len > segment_bytes;
    if len < segment_bytes / 16 || needs_erasing && !(disk.has_one_name(NEXT) && disk.overwrites_in_place()) {
        return Err(io::ErrorKind::InvalidData.into());
    }
    if needs_erasing {
        return erase_file(disk, NEXT, segment_bytes);
    }
    let mut file = disk.open(NEXT)?;
    file.allocate(0)?;
    file.sync().map(|()| (file, len.min(file_size_limit())))
}

/// The error of a sync that must not be repeated, even if the disk was only full.
fn without_retry(error: io::Error) -> io::Error {
    io::Error::new(io::ErrorKind::BrokenPipe, error)
}

/// Makes the file for the first segment of a log, or for the first one after a snapshot of the leader.
fn create_first(disk: &dyn Disk, segment_bytes: u64) -> io::Result<PreparedSegment> {
    create_largest(disk, NEXT, segment_bytes, LEAST_BYTES.min(segment_bytes))
}

/// Makes a file with `wanted` reserved bytes; if the disk has less space, with half of that and so on, down to
/// `needed`.
fn create_largest(disk: &dyn Disk, name: &str, wanted: u64, needed: u64) -> io::Result<PreparedSegment> {
    // An old file is not used again: it can be a segment under a second name, and the log may be unable to rename it.
    disk.remove(name).or_else(|error| if is_gone(&error) { Ok(()) } else { Err(error) })?;
    let mut reserved = wanted.max(needed);
    loop {
        match disk.create(name, reserved) {
            Err(error) if is_full(&error) && reserved > needed => reserved = (reserved / 2).max(needed),
            created => return Ok((created?, reserved)),
        }
    }
}

#[cfg(test)]
mod tests;

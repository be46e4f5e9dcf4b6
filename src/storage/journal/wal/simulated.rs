//! A disk in memory that loses power: what was not synced is kept or lost sector by sector, whatever the order in which
//! it was written, and names that were not synced are kept up to some point. It can also run out of room, and fail.

use super::disk::{Disk, DiskFile, ReadableFile, Volume};
use super::files::Files;
use super::opening::ClosedLog;
use super::{Wal, WalError, WalOptions};
use crate::storage::journal::{Entry, Journal};
use parking_lot::Mutex;
use rand::RngExt;
use rand::rngs::SmallRng;
use std::collections::BTreeMap;
use std::io::{self, Cursor};
use std::sync::Arc;

const SECTOR: usize = 512;

#[derive(Default, Clone)]
struct Content {
    now: Vec<u8>,
    safe: Vec<u8>,
    /// Not synced: where, and what.
    writes: Vec<(usize, Vec<u8>)>,
}

#[derive(Clone)]
enum Renaming {
    Put(String, usize),
    Take(String),
    Exchange(String, String),
}

#[derive(Default)]
struct Inner {
    names: BTreeMap<String, usize>,
    safe_names: BTreeMap<String, usize>,
    renamings: Vec<Renaming>,
    contents: Vec<Content>,
    /// Operations until the power fails.
    left: Option<u64>,
    /// Operations until the disk is full.
    left_until_full: Option<u64>,
    sync_fails: bool,
    /// No file can be opened, except by [`Disk::read`].
    lacks_descriptors: bool,
    /// The disk does not report its capacity.
    has_quota: bool,
    /// The process may not open, create, rename or remove files.
    denies_access: bool,
    /// The process may not create, rename or remove files.
    is_read_only: bool,
    /// A sync does not begin while this is locked.
    sync_lock: Arc<Mutex<()>>,
    capacity: Option<usize>,
    /// Files cannot get any more space, not even after others have freed some.
    stays_full: bool,
    /// Runs before each [`Disk::read`].
    before_read: Option<Box<dyn FnMut() + Send>>,
}

/// Clones are the same disk.
#[derive(Default, Clone)]
pub(crate) struct Simulated(Arc<Mutex<Inner>>);

struct Opened {
    disk: Simulated,
    content: usize,
}

fn dark() -> io::Error {
    io::Error::other("the power has failed")
}

fn full() -> io::Error {
    io::Error::from_raw_os_error(28)
}

impl Inner {
    fn operate(&mut self) -> io::Result<()> {
        if self.left == Some(0) {
            return Err(dark());
        }
        if self.left_until_full == Some(0) {
            return Err(full());
        }
        for left in [&mut self.left, &mut self.left_until_full].into_iter().flatten() {
            *left -= 1;
        }
        Ok(())
    }

    fn check_access(&self) -> io::Result<()> {
        if self.denies_access { Err(io::ErrorKind::PermissionDenied.into()) } else { Ok(()) }
    }

    fn check_writable(&self) -> io::Result<()> {
        if self.is_read_only { Err(io::ErrorKind::PermissionDenied.into()) } else { self.check_access() }
    }

    fn check_descriptors(&self) -> io::Result<()> {
        self.check_access()?;
        if self.lacks_descriptors { Err(nix::errno::Errno::EMFILE.into()) } else { Ok(()) }
    }

    fn rename(&mut self, renaming: Renaming) {
        renaming.clone().apply(&mut self.names);
        self.renamings.push(renaming);
    }

    fn used(&self) -> usize {
        self.names.values().map(|content| self.contents[*content].now.len()).sum()
    }

    fn capacity(&self) -> Option<usize> {
        if self.stays_full { Some(self.used()) } else { self.capacity }
    }

    fn content(&self, name: &str) -> io::Result<usize> {
        self.names.get(name).copied().ok_or_else(|| io::ErrorKind::NotFound.into())
    }
}

impl Renaming {
    fn apply(self, names: &mut BTreeMap<String, usize>) {
        match self {
            Self::Put(name, content) => {
                names.insert(name, content);
            }
            Self::Take(name) => {
                names.remove(&name);
            }
            Self::Exchange(first, second) => {
                let (first_content, second_content) = (names[&first], names[&second]);
                names.extend([(first, second_content), (second, first_content)]);
            }
        }
    }
}

impl Simulated {
    /// A disk with the log of a single server.
    pub(crate) fn with_log(entries: &[Entry]) -> Self {
        let disk = Self::default();
        let mut wal = Wal::on_disk(Arc::new(disk.clone()), &WalOptions::default(), 0).expect("an empty disk");
        entries.iter().for_each(|entry| _ = wal.append(entry));
        disk
    }

    /// The log of a Raft node on this disk.
    pub(crate) fn log_of_node(&self, options: &WalOptions) -> Result<ClosedLog, WalError> {
        ClosedLog::on_disk(Arc::new(self.clone()), options, true)
    }

    /// Removes all files before the newest snapshot, as the log does on a full disk.
    pub(crate) fn remove_spare_files(&self) {
        super::files::keep_snapshots(self, 1, &|name| self.remove(name)).expect("a sound disk");
    }

    /// The last records of the snapshots, newest first.
    pub(crate) fn snapshots(&self) -> Vec<u64> {
        Files::list(self).expect("a directory").snapshots
    }

    /// The first records of the segments, oldest first.
    pub(crate) fn segments(&self) -> Vec<u64> {
        Files::list(self).expect("a directory").segments
    }

    /// Opens the log of a single server on this disk.
    pub(crate) fn open_log(&self, segment_bytes: u64) -> Result<Wal, WalError> {
        Wal::on_disk(Arc::new(self.clone()), &WalOptions { segment_bytes, ..WalOptions::default() }, 0)
    }

    /// The power fails after so many operations.
    pub(crate) fn fail_after(&self, operations: u64) {
        self.0.lock().left = Some(operations);
    }

    pub(crate) fn has_failed(&self) -> bool {
        self.0.lock().left == Some(0)
    }

    /// The disk is full after so many operations, and stays so until this is called again.
    pub(crate) fn full_after(&self, operations: Option<u64>) {
        self.0.lock().left_until_full = operations;
    }

    /// Runs `action` before each file is read, as another thread could. The action may use the disk itself.
    pub(crate) fn before_read(&self, action: impl FnMut() + Send + 'static) {
        self.0.lock().before_read = Some(Box::new(action));
    }

    pub(super) fn set_lacks_descriptors(&self, lacks: bool) {
        self.0.lock().lacks_descriptors = lacks;
    }

    pub(super) fn set_denies_access(&self, denies: bool) {
        self.0.lock().denies_access = denies;
    }

    pub(super) fn set_read_only(&self, is_read_only: bool) {
        self.0.lock().is_read_only = is_read_only;
    }

    pub(super) fn set_sync_fails(&self, fails: bool) {
        self.0.lock().sync_fails = fails;
    }

    /// No sync begins until the result is dropped.
    pub(super) fn delay_syncs(&self) -> impl Drop + use<> {
        let lock = Arc::clone(&self.0.lock().sync_lock);
        lock.lock_arc()
    }

    /// Room for so many bytes in all.
    pub(crate) fn set_capacity(&self, bytes: Option<usize>) {
        self.0.lock().capacity = bytes;
    }

    pub(super) fn set_stays_full(&self, stays_full: bool) {
        self.0.lock().stays_full = stays_full;
    }

    /// Like [`Simulated::set_capacity`], but the disk reports no limit.
    pub(super) fn set_quota(&self, bytes: usize) {
        self.set_capacity(Some(bytes));
        self.0.lock().has_quota = true;
    }

    /// What is there when the power is back: of what was not synced each sector is kept with a chance of `kept`.
    pub(crate) fn after_power_failure(&self, random: &mut SmallRng, kept: f64) -> Self {
        let inner = self.0.lock();
        let mut names = inner.safe_names.clone();
        let survivors = random.random_range(0..=inner.renamings.len());
        inner.renamings[..survivors].iter().cloned().for_each(|renaming| renaming.apply(&mut names));
        let mut contents = inner.contents.clone();
        for content in &mut contents {
            for (at, bytes) in std::mem::take(&mut content.writes) {
                let mut from = at;
                while from < at + bytes.len() {
                    let to = ((from / SECTOR + 1) * SECTOR).min(at + bytes.len());
                    if random.random_bool(kept) {
                        if content.safe.len() < to {
                            content.safe.resize(to, 0);
                        }
                        content.safe[from..to].copy_from_slice(&bytes[from - at..to - at]);
                    }
                    from = to;
                }
            }
            content.now.clone_from(&content.safe);
        }
        let safe_names = names.clone();
        Self(Arc::new(Mutex::new(Inner { names, safe_names, contents, ..Inner::default() })))
    }

    /// A disk of its own with the same files.
    pub(crate) fn copy(&self) -> Self {
        let inner = self.0.lock();
        let contents = inner.contents.iter().map(|content| Content {
            now: content.now.clone(),
            safe: content.now.clone(),
            writes: Vec::new(),
        });
        let contents = contents.collect();
        let (names, safe_names) = (inner.names.clone(), inner.names.clone());
        Self(Arc::new(Mutex::new(Inner { names, safe_names, contents, ..Inner::default() })))
    }

    /// Bytes that all files take.
    pub(crate) fn used(&self) -> usize {
        self.0.lock().used()
    }

    /// 0 if the file is missing.
    pub(super) fn file_len(&self, name: &str) -> usize {
        self.len(name).unwrap_or(0) as usize
    }

    pub(super) fn flip(&self, name: &str, byte: usize, bit: u8) {
        let mut inner = self.0.lock();
        let content = inner.content(name).expect("there is such a file");
        inner.contents[content].now[byte] ^= 1 << bit;
        inner.contents[content].safe[byte] ^= 1 << bit;
    }
}

impl Disk for Simulated {
    fn list(&self) -> io::Result<Vec<String>> {
        Ok(self.0.lock().names.keys().cloned().collect())
    }

    fn create(&self, name: &str, len: u64) -> io::Result<Box<dyn DiskFile>> {
        let mut inner = self.0.lock();
        inner.check_descriptors()?;
        inner.check_writable()?;
        inner.operate()?;
        let used = inner.used() - inner.content(name).map_or(0, |old| inner.contents[old].now.len());
        if inner.capacity().is_some_and(|capacity| used + len as usize > capacity) {
            // Like the real disk.
            inner.rename(Renaming::Take(name.to_owned()));
            return Err(full());
        }
        let zeros = vec![0; len as usize];
        inner.contents.push(Content { now: zeros.clone(), safe: zeros, writes: Vec::new() });
        let content = inner.contents.len() - 1;
        inner.rename(Renaming::Put(name.to_owned(), content));
        Ok(Box::new(Opened { disk: self.clone(), content }))
    }

    fn open(&self, name: &str) -> io::Result<Box<dyn DiskFile>> {
        self.0.lock().check_descriptors()?;
        let content = self.0.lock().content(name)?;
        Ok(Box::new(Opened { disk: self.clone(), content }))
    }

    fn len(&self, name: &str) -> io::Result<u64> {
        let inner = self.0.lock();
        Ok(inner.contents[inner.content(name)?].now.len() as u64)
    }

    fn has(&self, name: &str, file: &dyn DiskFile) -> io::Result<bool> {
        let found = self.0.lock().content(name).ok();
        Ok(found.map(|content| (0, content as u64)) == Some(file.id()?))
    }

    fn read(&self, name: &str) -> io::Result<Box<dyn ReadableFile>> {
        let action = self.0.lock().before_read.take();
        if let Some(mut action) = action {
            action();
            self.0.lock().before_read = Some(action);
        }
        let inner = self.0.lock();
        let content = inner.content(name)?;
        Ok(Box::new(Cursor::new(inner.contents[content].now.clone())))
    }

    fn drop_cache(&self, name: &str) -> io::Result<()> {
        self.open(name)?.sync()?;
        let mut inner = self.0.lock();
        let content = inner.content(name)?;
        let content = &mut inner.contents[content];
        content.now.clone_from(&content.safe);
        Ok(())
    }

    fn read_at(&self, name: &str, offset: u64, length: usize) -> io::Result<Vec<u8>> {
        let inner = self.0.lock();
        inner.check_descriptors()?;
        let bytes = &inner.contents[inner.content(name)?].now;
        let start = bytes.len().min(offset as usize);
        Ok(bytes[start..bytes.len().min(start + length)].to_vec())
    }

    fn truncate(&self, name: &str, len: u64) -> io::Result<()> {
        let mut inner = self.0.lock();
        inner.operate()?;
        let content = inner.content(name)?;
        let content = &mut inner.contents[content];
        content.now.truncate(len as usize);
        content.safe.clone_from(&content.now);
        content.writes.clear();
        Ok(())
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        let mut inner = self.0.lock();
        inner.check_writable()?;
        inner.operate()?;
        let content = inner.content(from)?;
        // A power failure between these two leaves both names, as on a file system without a journal.
        inner.rename(Renaming::Put(to.to_owned(), content));
        inner.rename(Renaming::Take(from.to_owned()));
        Ok(())
    }

    fn exchange(&self, first: &str, second: &str) -> io::Result<()> {
        let mut inner = self.0.lock();
        inner.check_writable()?;
        inner.content(first).and(inner.content(second))?;
        inner.operate()?;
        inner.rename(Renaming::Exchange(first.to_owned(), second.to_owned()));
        Ok(())
    }

    fn has_one_name(&self, name: &str) -> bool {
        let inner = self.0.lock();
        inner.content(name).is_ok_and(|content| inner.names.values().filter(|it| **it == content).count() == 1)
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        let mut inner = self.0.lock();
        inner.operate()?;
        inner.content(name)?;
        inner.check_writable()?;
        inner.rename(Renaming::Take(name.to_owned()));
        Ok(())
    }

    fn sync_directory(&self) -> io::Result<()> {
        let mut inner = self.0.lock();
        inner.operate()?;
        inner.safe_names = inner.names.clone();
        inner.renamings.clear();
        Ok(())
    }
}

impl Volume for Simulated {
    fn free_bytes(&self) -> Option<u64> {
        let inner = self.0.lock();
        inner.capacity().filter(|_| !inner.has_quota).map(|capacity| capacity.saturating_sub(inner.used()) as u64)
    }
}

impl DiskFile for Opened {
    fn write_at(&mut self, bytes: &[u8], offset: u64) -> io::Result<()> {
        let mut inner = self.disk.0.lock();
        let dark = inner.operate().err();
        let at = offset as usize;
        // A write that the power failure interrupts may have done some of its work, but it never tears a sector.
        let is_one_sector = at / SECTOR == (at + bytes.len()).saturating_sub(1) / SECTOR;
        let written = match dark {
            None => bytes.len(),
            Some(_) if is_one_sector => 0,
            Some(_) => bytes.len() / 2,
        };
        let more = (at + written).saturating_sub(inner.contents[self.content].now.len());
        if inner.capacity().is_some_and(|capacity| inner.used() + more > capacity) {
            return Err(full());
        }
        let content = &mut inner.contents[self.content];
        if content.now.len() < at + written {
            content.now.resize(at + written, 0);
        }
        content.now[at..at + written].copy_from_slice(&bytes[..written]);
        content.writes.push((at, bytes[..written].to_vec()));
        dark.map_or(Ok(()), Err)
    }

    fn punch_hole(&mut self, offset: u64, len: u64) -> io::Result<()> {
        self.write_at(&vec![0; len as usize], offset)
    }

    fn allocate(&mut self, len_min: u64) -> io::Result<()> {
        let len = self.disk.0.lock().contents[self.content].now.len() as u64;
        if len < len_min { self.write_at(&vec![0; (len_min - len) as usize], len) } else { Ok(()) }
    }

    fn sync(&mut self) -> io::Result<()> {
        drop(self.disk.delay_syncs());
        let mut inner = self.disk.0.lock();
        inner.operate()?;
        let fails = inner.sync_fails;
        let Content { safe, writes, .. } = &mut inner.contents[self.content];
        let writes = std::mem::take(writes);
        if fails {
            // As Linux does it, the next sync does not try these writes again.
            return Err(io::Error::other("Input/output error"));
        }
        for (at, bytes) in writes {
            safe.resize(safe.len().max(at + bytes.len()), 0);
            safe[at..at + bytes.len()].copy_from_slice(&bytes);
        }
        Ok(())
    }

    fn duplicate(&self) -> io::Result<Box<dyn DiskFile>> {
        Ok(Box::new(Self { disk: self.disk.clone(), content: self.content }))
    }

    fn id(&self) -> io::Result<(u64, u64)> {
        Ok((0, self.content as u64))
    }
}

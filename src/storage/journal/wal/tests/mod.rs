//! The log on a disk that loses power, fails, and flips bits.

mod background_sync;
mod changed_files;
mod loans;

use super::contents::Contents;
use super::disk::Disk;
use super::files::{Files, keep_snapshots, read_log, segment_name, snapshot_name};
use super::frame::{BATCH_HEAD, Batch, RaftMeta, push_record};
use super::log::{Log, PIECE_BYTES};
use super::manifest::{Manifest, Parts};
use super::simulated::Simulated;
use super::writer::{Next, Task};
use super::{FsyncPolicy, Wal, WalError, WalOptions};
use crate::base::time::{Clock, LoggedTime, Machine, Millis};
use crate::storage::journal::{Entry, Journal, Position, Progress, WriteClass};
use crate::testing::size::seeds;
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};
use std::cell::Cell;
use std::io::{self, Read};
use std::sync::Arc;
use std::time::Duration;

pub(super) const SEGMENT: u64 = 4096;

pub(crate) fn options() -> WalOptions {
    WalOptions { segment_bytes: SEGMENT, ..WalOptions::default() }
}

pub(crate) fn entry(index: u64) -> Entry {
    let mut entry = Entry { at: Millis(1000 + index as i64), ..Entry::default() };
    let value = vec![index as u8; (index * 37 % 150) as usize];
    entry.effects.push(0, &[b"SET", index.to_string().as_bytes(), &value]);
    entry
}

pub(crate) fn open(disk: &Simulated) -> Result<Wal, WalError> {
    Wal::on_disk(Arc::new(disk.clone()), &options(), 0)
}

pub(crate) fn recovered(wal: &mut Wal) -> Vec<Entry> {
    let mut entries = Vec::new();
    let keep = &mut |entry| {
        entries.push(entry);
        Ok(())
    };
    wal.recover(keep).expect("what was opened can be read");
    entries
}

pub(crate) fn entries(range: std::ops::RangeInclusive<u64>) -> Vec<Entry> {
    range.map(entry).collect()
}

/// Writes entries `from..=to` and waits until they are safe.
pub(crate) fn write(wal: &mut Wal, from: u64, to: u64) {
    for index in from..=to {
        assert_eq!(wal.append(&entry(index)).index, index);
        wal.shared.wait_until_durable(wal.last()).expect("the disk is sound");
    }
}

/// A snapshot that takes hardly any space.
pub(super) fn take_small_snapshot(wal: &mut Wal) {
    let mut taking = wal.begin_snapshot().expect("none is under way");
    taking.push(&entry(1)).expect("room");
    taking.finish().expect("room");
}

/// A snapshot that stands for entries up to the last one, by holding them.
pub(crate) fn take_snapshot(wal: &mut Wal) {
    try_snapshot(wal).expect("the disk is sound");
}

pub(crate) fn try_snapshot(wal: &mut Wal) -> io::Result<()> {
    let last = wal.last().index;
    let mut taking = wal.begin_snapshot().ok_or(io::ErrorKind::Other)?;
    assert!(wal.begin_snapshot().is_none(), "one at a time");
    (1..=last).try_for_each(|index| taking.push(&entry(index)))?;
    taking.finish()
}

#[test]
fn what_was_written_comes_back_over_many_segments_and_starts() {
    let disk = Simulated::default();
    for start in 0..5 {
        let mut wal = open(&disk).expect("a sound log");
        assert!(recovered(&mut wal) == entries(1..=start * 60));
        write(&mut wal, start * 60 + 1, start * 60 + 60);
    }
    assert!(Files::list(&disk).expect("a directory").segments.len() > 10);
    assert_eq!(open(&disk).expect("a sound log").logged_time().last, Some(Millis(1300)));
}

/// Otherwise a server that restarts often never compacts its log.
#[test]
fn restart_keeps_the_size_of_the_log() {
    let disk = Simulated::default();
    let mut wal = open(&disk).expect("an empty directory");
    write(&mut wal, 1, 30);
    take_snapshot(&mut wal);
    write(&mut wal, 31, 130);
    let bytes = wal.shared.status().log_bytes;
    drop(wal);
    assert_eq!(open(&disk).expect("a sound log").shared.status().log_bytes, bytes);
}

#[test]
fn two_snapshots_are_kept_and_the_log_behind_the_older_one() {
    let disk = Simulated::default();
    let mut wal = open(&disk).expect("an empty directory");
    for round in 0..4 {
        write(&mut wal, round * 30 + 1, round * 30 + 30);
        take_snapshot(&mut wal);
    }
    write(&mut wal, 121, 130);
    assert!(recovered(&mut wal) == entries(1..=130));
    drop(wal);
    let files = Files::list(&disk).expect("a directory");
    assert_eq!(files.snapshots, [120, 90]);
    assert!(files.segments[0] > 60 && files.segments[0] <= 91, "{:?}", files.segments);
    assert!(recovered(&mut open(&disk).expect("sound")) == entries(1..=130));
    // The newer one is damaged: the older one and more of the log do as well.
    disk.flip(&snapshot_name(120), 100, 3);
    assert!(recovered(&mut open(&disk).expect("sound enough")) == entries(1..=130));
    disk.flip(&snapshot_name(90), 100, 3);
    assert!(matches!(open(&disk), Err(WalError::Corrupt { .. })));
}

/// Random batches, syncs, new segments; the power fails somewhere. Whatever was synced is there afterwards, what was
/// not is there up to some record and not beyond; and so again when the power fails while the log is opened or soon
/// after.
#[test]
fn no_power_failure_loses_what_was_synced_or_leaves_half_of_it() {
    for seed in seeds(1_500) {
        let random = &mut SmallRng::seed_from_u64(seed);
        let disk = Simulated::default();
        disk.fail_after(random.random_range(0..120));
        let every = random.random_range(1..4);
        let (mut written, mut safe) = (0, 0);
        let shared: Arc<dyn Disk> = Arc::new(disk.clone());
        let manifest = Manifest::open(Arc::clone(&shared), Parts::default()).ok();
        let begun = manifest.and_then(|manifest| Log::begin(shared, Arc::new(manifest), SEGMENT, 1).ok());
        if let Some(mut log) = begun {
            loop {
                let records = random.random_range(1..5);
                let mut batch = vec![0; BATCH_HEAD];
                (1..=records).for_each(|nth| push_record(&mut batch, &entry(written + nth)));
                written += records;
                if log.write(&mut batch, records as u32, RaftMeta::default()).is_err() || log.prepare().is_err() {
                    break;
                }
                if random.random_ratio(1, every) {
                    if log.sync().is_err() {
                        break;
                    }
                    safe = log.durable();
                    if log.fill().is_err() || random.random() && log.write_watermark().is_err() {
                        break;
                    }
                }
            }
        }
        let kept = random.random_range(0.0..=1.0);
        let mut disk = disk.after_power_failure(random, kept);
        for _ in 0..3 {
            let mut wal = match open(&disk) {
                Ok(wal) => wal,
                Err(error) => panic!("seed {seed}: {error}"),
            };
            let last = wal.last().index;
            assert!((safe..=written).contains(&last), "seed {seed}: {safe} were safe, {last} are there");
            assert!(recovered(&mut wal) == entries(1..=last), "seed {seed}");
            safe = last;
            drop(wal);
            let again = disk.copy();
            again.fail_after(random.random_range(0..12));
            if let Ok(mut wal) = open(&again) {
                for index in last + 1..=last + 4 {
                    wal.append(&entry(index));
                    if wal.shared.wait_until_durable(wal.last()).is_ok() {
                        safe = index;
                    }
                }
            }
            written = written.max(last + 4);
            disk = again.after_power_failure(random, 0.5);
        }
    }
}

#[test]
fn a_flipped_bit_is_never_taken_for_data() {
    let disk = Simulated::default();
    let mut wal = open(&disk).expect("an empty directory");
    write(&mut wal, 1, 12);
    take_snapshot(&mut wal);
    write(&mut wal, 13, 30);
    take_snapshot(&mut wal);
    write(&mut wal, 31, 45);
    drop(wal);
    let random = &mut SmallRng::seed_from_u64(7);
    let (mut refused, mut harmless) = (0, 0);
    for name in disk.list().expect("a directory") {
        // All of a head, and some of what follows it.
        for byte in (0..disk.file_len(&name)).filter(|byte| *byte < 80 || byte % 7 == 0) {
            let changed = disk.copy();
            changed.flip(&name, byte, random.random_range(0..8));
            match open(&changed) {
                Err(WalError::Corrupt { .. }) => refused += 1,
                Err(error) => panic!("{name} {byte}: {error}"),
                Ok(mut wal) => {
                    assert!(recovered(&mut wal) == entries(1..=45), "{name} {byte}");
                    harmless += 1;
                }
            }
        }
    }
    assert!(refused > 300 && harmless > 100, "{refused} refused, {harmless} made no difference");
}

#[test]
fn repair_keeps_what_lies_before_the_damage() {
    let disk = Simulated::default();
    let mut wal = open(&disk).expect("an empty directory");
    write(&mut wal, 1, 60);
    drop(wal);
    let second = Files::list(&disk).expect("a directory").segments[1];
    disk.flip(&segment_name(second), 70, 0);
    let Err(WalError::Corrupt { file, offset, .. }) = open(&disk) else { panic!("damage is refused") };
    assert_eq!((file, offset), (segment_name(second), 24));
    let repair = WalOptions { repair: true, ..options() };
    let mut wal = Wal::on_disk(Arc::new(disk.clone()), &repair, 0).expect("repaired");
    assert!(recovered(&mut wal) == entries(1..=second - 1));
    write(&mut wal, second, second + 3);
    drop(wal);
    assert!(recovered(&mut open(&disk).expect("sound again")) == entries(1..=second + 3));
    assert!(disk.list().expect("a directory").iter().any(|name| name.ends_with(".lost")));
}

/// A log of three records that could not sync the fourth one.
fn with_failed_sync() -> (Simulated, Wal) {
    let disk = Simulated::default();
    let mut wal = open(&disk).expect("an empty directory");
    write(&mut wal, 1, 3);
    disk.set_sync_fails(true);
    wal.append(&entry(4));
    wal.shared.wait_until_durable(wal.last()).expect_err("it never is");
    (disk, wal)
}

#[test]
fn a_failing_sync_is_the_end_and_nothing_is_committed() {
    let (_, wal) = with_failed_sync();
    assert_eq!(wal.failure().as_deref(), Some("Input/output error"));
    assert_eq!(
        wal.check_space(WriteClass::Release).expect_err("no more writes").to_string(),
        "MISCONF Errors writing to the AOF file: Input/output error"
    );
    let third = Position { epoch: 0, index: 3 };
    assert_eq!(wal.progress(), Progress::Good { committed: third, durable: third });
}

#[test]
fn a_start_after_a_failing_sync_reads_what_is_on_the_disk() {
    let (disk, wal) = with_failed_sync();
    drop(wal);
    disk.set_sync_fails(false);
    let mut wal = open(&disk).expect("the disk works again");
    assert!(recovered(&mut wal) == entries(1..=3));
    write(&mut wal, 4, 6);
    let disk = disk.after_power_failure(&mut SmallRng::seed_from_u64(0), 0.0);
    assert!(recovered(&mut open(&disk).expect("sound")) == entries(1..=6));
}

#[test]
fn record_is_committed_without_a_sync_but_not_without_a_write() {
    for fsync in [FsyncPolicy::EverySecond, FsyncPolicy::Never] {
        let (disk, options) = (Simulated::default(), WalOptions { fsync, ..options() });
        let opened = Wal::without_thread(Arc::new(disk.clone()), &options, 3, Clock::manual(Millis(0)));
        let (mut wal, mut writer) = opened.expect("an empty directory");
        let durable = wal.last();
        let first = wal.append(&entry(1));
        assert_eq!(first, Position { epoch: 3, index: 1 });
        wal.shared.flush();
        assert_eq!(wal.progress(), Progress::Good { committed: durable, durable });
        let Next::Perform(task) = writer.next() else { panic!("there is a record") };
        assert!(writer.perform(task));
        assert_eq!(wal.progress(), Progress::Good { committed: first, durable });
        assert!(recovered(&mut open(&disk.copy()).expect("sound")) == entries(1..=1), "it survives SIGKILL");
        let second = wal.append(&entry(2));
        wal.set_fsync(FsyncPolicy::Always);
        assert_eq!(wal.progress(), Progress::Good { committed: first, durable }, "a new policy changes nothing");
        wal.shared.flush();
        let Next::Perform(task) = writer.next() else { panic!("there is a record") };
        assert!(writer.perform(task));
        assert_eq!(wal.progress(), Progress::Good { committed: second, durable: second });
    }
}

#[test]
fn a_writer_works_by_the_clock_that_it_is_given() {
    let disk = Simulated::default();
    let machine = Machine::manual(Millis(1_000_000));
    let clock = Clock::resume(machine.clone(), LoggedTime::default());
    let (mut wal, mut writer) =
        Wal::without_thread(Arc::new(disk.clone()), &options(), 0, clock).expect("an empty directory");
    wal.append(&entry(1));
    assert_eq!(writer.next(), Next::Wait(None), "more may come");
    wal.shared.flush();
    let Next::Perform(task) = writer.next() else { panic!("there is a record") };
    assert_eq!(wal.shared.durable(), 0);
    assert!(writer.perform(task));
    assert_eq!(wal.shared.durable(), 1);
    assert_eq!(writer.next(), Next::Wait(Some(Duration::from_millis(5))));
    machine.advance_us(5_000);
    assert_eq!(writer.next(), Next::Perform(Task::Watermark));
    assert!(writer.perform(Task::Watermark));
    assert_eq!(writer.next(), Next::Wait(None));
    disk.full_after(Some(0));
    wal.append(&entry(2));
    wal.shared.flush();
    let Next::Perform(task) = writer.next() else { panic!("there is a record") };
    assert!(writer.perform(task));
    assert_eq!(writer.next(), Next::Wait(Some(Duration::from_millis(50))));
    disk.full_after(None);
    machine.advance_us(50_000);
    assert_eq!(writer.next(), Next::Perform(Task::Write { sync: true }));
    assert!(writer.perform(Task::Write { sync: true }));
    assert_eq!(wal.shared.durable(), 2);
}

/// Versions from before there were clusters can read the log of a single server. No version repairs what a later one
/// has written.
#[test]
fn another_version_reads_the_log_or_refuses_it() {
    let disk = Simulated::default();
    let mut wal = open(&disk).expect("an empty directory");
    write(&mut wal, 1, 3);
    drop(wal);
    let file = segment_name(1);
    let mut bytes = Vec::new();
    disk.read(&file).expect("a file").read_to_end(&mut bytes).expect("readable");
    assert_eq!((&bytes[..8], &bytes[24..28]), (&b"HFLOG\0\0\x02"[..], &b"HFb\x01"[..]));

    bytes[7] = 9;
    let sum = crc32c::crc32c(&bytes[..16]);
    bytes[16..20].copy_from_slice(&sum.to_le_bytes());
    disk.open(&file).expect("a file").write_at(&bytes, 0).expect("written");
    for repair in [false, true] {
        let opened = Wal::on_disk(Arc::new(disk.clone()), &WalOptions { repair, ..options() }, 0);
        assert!(matches!(opened, Err(WalError::LaterVersion { .. })));
    }
}

#[test]
fn an_undamaged_record_that_cannot_be_applied_is_not_called_damaged() {
    let mut wal = open(&Simulated::default()).expect("an empty directory");
    write(&mut wal, 1, 3);
    for _ in 0..2 {
        let error =
            wal.recover(&mut |_| Err("unknown effect 'NEW'".to_owned())).expect_err("it is refused").to_string();
        assert!(error.contains("unknown effect 'NEW'") && error.contains("not damaged"), "{error}");
        take_snapshot(&mut wal);
    }
}

/// Batches of a Raft log, some of which replace earlier ones, and power failures: what is left is what a list in memory
/// holds, and recovery returns only its committed part.
#[test]
fn a_batch_replaces_all_with_its_number_and_later_ones() {
    for seed in seeds(100) {
        let random = &mut SmallRng::seed_from_u64(seed);
        let mut disk = Simulated::default();
        let (mut batches, mut committed, mut term) = (Vec::<(u64, Vec<Entry>)>::new(), 0, 1);
        for _ in 0..4 {
            let shared: Arc<dyn Disk> = Arc::new(disk.clone());
            let opened = Wal::without_thread(shared, &options(), 0, Clock::manual(Millis(0)));
            let (_wal, mut writer) = opened.expect("sound");
            let log = writer.log_mut();
            for _ in 0..random.random_range(1..30) {
                if random.random_ratio(1, 5) {
                    term += 1;
                    batches.truncate(random.random_range(committed..=batches.len()));
                }
                let number = batches.len() as u64 + 1;
                let records = random.random_range(0..4);
                let mut batch = vec![0; BATCH_HEAD];
                let entries: Vec<_> = (0..records).map(|_| entry(random.random_range(0..1000))).collect();
                entries.iter().for_each(|entry| push_record(&mut batch, entry));
                log.write(&mut batch, records, RaftMeta { term, index: number, committed: committed as u64 })
                    .expect("sound");
                batches.push((term, entries));
                log.sync().expect("a sound disk");
                committed = random.random_range(committed..=batches.len());
            }
            disk = disk.after_power_failure(random, 0.5);
            let contents = Contents::find(&disk, None).expect("sound");
            let mut found = Vec::new();
            let mut keep = |entry| {
                found.push(entry);
                Ok(())
            };
            // The log may know more.
            let known = random.random_range(0..=committed);
            contents.read(&disk, Some(known as u64), &mut keep).expect("sound");
            let expected: Vec<_> = batches[..known].iter().flat_map(|(_, entries)| entries.clone()).collect();
            assert!(found == expected, "seed {seed}");
        }
    }
}

/// A new leader begins with such an entry. It can be the last one in a segment, right after the end of a snapshot.
#[test]
fn entries_without_records_stay_until_a_snapshot_contains_them() {
    let disk = Simulated::default();
    let shared: Arc<dyn Disk> = Arc::new(disk.clone());
    let opened = Wal::without_thread(shared, &options(), 0, Clock::manual(Millis(0)));
    let (_wal, mut writer) = opened.expect("an empty disk");
    // Every second entry has a record.
    for number in 1..300 {
        let (mut batch, records) = (vec![0; BATCH_HEAD], number % 2);
        (0..records).for_each(|_| push_record(&mut batch, &entry(number)));
        let meta = RaftMeta { term: 1, index: number, committed: 0 };
        writer.log_mut().write(&mut batch, records as u32, meta).expect("there is room");
    }
    writer.log_mut().sync().expect("a sound disk");
    let segments = Files::list(&disk).expect("a directory").segments;
    assert!(segments.len() > 4);
    for first in &segments[1..] {
        let last = first - 1;
        disk.create(&snapshot_name(last), 0).expect("there is room");
        keep_snapshots(&disk, 1, &|name| disk.remove(name)).expect("a sound disk");
        read_log(&disk, &segments, None, last, &mut |_, _| Ok(())).expect("a reader needs no removed file of its list");
        let mut numbers = Vec::new();
        let mut take = |batch: &Batch<'_>, _| {
            numbers.push(batch.head.meta.index);
            Ok(())
        };
        read_log(&disk, &Files::list(&disk).expect("a directory").segments, None, last, &mut take).expect("sound");
        // Record `last` is in this entry.
        numbers.retain(|number| *number > 2 * last - 1);
        assert_eq!(numbers, (2 * last..300).collect::<Vec<_>>());
    }
}

/// A follower cannot refuse entries. When they have filled the disk, it must still be able to compact the log.
#[test]
fn entries_leave_space_for_a_snapshot() {
    let disk = Simulated::default();
    let shared: Arc<dyn Disk> = Arc::new(disk.clone());
    let opened = Wal::without_thread(shared, &options(), 0, Clock::manual(Millis(0)));
    let (_wal, mut writer) = opened.expect("an empty disk");
    // There was no space for it for some time.
    disk.remove("holdfast.reserve").expect("it is there");
    disk.set_capacity(Some(disk.used() + 3 * SEGMENT as usize));
    let is_written = |number| {
        let mut batch = vec![0; BATCH_HEAD];
        push_record(&mut batch, &entry(number));
        writer.prepare().expect("a sound disk");
        writer.log_mut().write(&mut batch, 1, RaftMeta { term: 1, index: number, committed: 0 }).is_ok()
    };
    let written = (1..).map(is_written).take_while(|is_written| *is_written).count();
    assert!(written > 10, "the disk holds some entries");
    assert!(disk.file_len("holdfast.reserve") > 0);
}

/// In between, a node tells the others that it is alive.
#[test]
fn long_batch_is_written_and_synced_in_pieces() {
    let disk = Simulated::default();
    let shared: Arc<dyn Disk> = Arc::new(disk.clone());
    let opened = Wal::without_thread(shared, &options(), 0, Clock::manual(Millis(0)));
    let (_wal, mut writer) = opened.expect("an empty disk");
    let mut entry = entry(1);
    entry.effects.push(0, &[b"SET", b"long", &vec![7; 2 * PIECE_BYTES]]);
    let mut batch = vec![0; BATCH_HEAD];
    push_record(&mut batch, &entry);
    let (meta, pieces) = (RaftMeta { term: 1, index: 1, committed: 0 }, Cell::new(0));
    let progress = || pieces.set(pieces.get() + 1);
    writer.log_mut().write_in_pieces(&mut batch, 1, meta, Some(&progress)).expect("a sound disk");
    assert_eq!(pieces.get(), 3);
    let disk = disk.after_power_failure(&mut SmallRng::seed_from_u64(1), 0.0);
    let mut found = Vec::new();
    let mut keep = |entry| {
        found.push(entry);
        Ok(())
    };
    Contents::find(&disk, None).expect("sound").read(&disk, Some(1), &mut keep).expect("sound");
    assert!(found == [entry]);
}

//! Files that someone changes while the log is open, and values that look like a part of the log.

use super::*;
use crate::storage::journal::wal::frame::{Format, Head, segment_head};
use crate::storage::journal::wal::manifest::MANIFEST;
use crate::storage::journal::wal::reserve::tests::full_disk::{LARGE, entry_of, open_with_prepared_segment};

#[test]
fn open_log_notices_a_replaced_truncated_or_deleted_segment() {
    let changes: [fn(&Simulated, &str) -> io::Result<()>; 4] = [
        |disk, name| {
            let bytes = disk.read_at(name, 0, SEGMENT as usize)?;
            disk.create(name, 0)?.write_at(&bytes, 0)
        },
        |disk, name| disk.truncate(name, 0),
        |disk, name| disk.truncate(name, SEGMENT - 1),
        |disk, name| disk.remove(name),
    ];
    for (change, age) in changes.into_iter().zip([0, 0, 0, 1]) {
        let disk = Simulated::default();
        write(&mut open(&disk).expect("an empty directory"), 1, 100);
        let opened = Wal::without_thread(Arc::new(disk.clone()), &options(), 0, Clock::manual(Millis(0)));
        let (wal, mut writer) = opened.expect("a sound log");
        writer.perform(Task::Check);
        assert_eq!(wal.deleted_file(), None);
        let segments = Files::list(&disk).expect("a directory").segments;
        let name = segment_name(segments[segments.len() - 1 - age]);
        change(&disk, &name).expect("a sound disk");
        writer.perform(Task::Check);
        assert_eq!(wal.deleted_file(), Some(name));
    }
}

#[test]
fn value_that_looks_like_a_batch_does_not_turn_an_unfinished_write_into_damage() {
    let disk = Simulated::default();
    let mut wal = open(&disk).expect("an empty directory");
    write(&mut wal, 1, 3);
    let head = Head { first: 5, records: 0, durable: 4, before: 0, meta: RaftMeta::default() };
    let value = [head.seal(false, &mut [0; BATCH_HEAD]).1, &[7; 2000]].concat();
    let mut forged = entry(4);
    forged.effects.push(0, &[b"SET", b"key", &value]);
    wal.append(&forged);
    wal.shared.wait_until_durable(wal.last()).expect("a sound disk");
    let torn = disk.copy();
    torn.open(&segment_name(1)).and_then(|mut file| file.write_at(&[0; 2048], 2048)).expect("a file");
    assert!(recovered(&mut open(&torn).expect("no damage")) == entries(1..=3));
}

#[test]
fn open_log_notices_that_a_backup_has_overwritten_its_segment() {
    for checks_before in [true, false] {
        let (disk, name) = (Simulated::default(), segment_name(1));
        let mut wal = open(&disk).expect("an empty directory");
        let backup = disk.read_at(&name, 0, SEGMENT as usize).expect("a segment");
        write(&mut wal, 1, 2);
        if checks_before {
            wal.check_files();
        }
        disk.open(&name).and_then(|mut file| file.write_at(&backup, 0)).expect("a segment");
        write(&mut wal, 3, 4);
        wal.check_files();
        assert_eq!(wal.deleted_file(), Some(name));
    }
}

#[test]
fn open_log_notices_that_a_recent_backup_lacks_the_last_batch() {
    let (disk, name) = (Simulated::default(), segment_name(1));
    let mut wal = open(&disk).expect("an empty directory");
    write(&mut wal, 1, 1);
    let backup = disk.read_at(&name, 0, SEGMENT as usize).expect("a segment");
    // So that no watermark follows the last batch.
    wal.set_fsync(FsyncPolicy::Never);
    write(&mut wal, 2, 2);
    disk.open(&name).and_then(|mut file| file.write_at(&backup, 0)).expect("a segment");
    wal.check_files();
    assert_eq!(wal.deleted_file(), Some(name));
}

#[test]
fn log_that_opens_without_its_newest_snapshot_misses_only_older_files() {
    for is_removed in [true, false] {
        let (disk, name) = (Simulated::default(), snapshot_name(100));
        let mut wal = open(&disk).expect("an empty directory");
        write(&mut wal, 1, 100);
        take_snapshot(&mut wal);
        drop(wal);
        if is_removed { disk.remove(&name) } else { disk.truncate(&name, 60) }.expect("a snapshot");
        let wal = open(&disk).expect("the segments have all records");
        assert_eq!(wal.manifest.deleted_file(), None);
        disk.remove(&segment_name(1)).expect("a segment");
        assert_eq!(wal.manifest.deleted_file(), Some(segment_name(1)));
    }
}

#[test]
fn open_log_notices_each_truncated_file_that_a_restart_needs() {
    for nth in 0..3 {
        let disk = Simulated::default();
        let mut wal = open(&disk).expect("an empty directory");
        write(&mut wal, 1, 5);
        take_snapshot(&mut wal);
        take_small_snapshot(&mut wal);
        write(&mut wal, 6, 100);
        assert_eq!(wal.manifest.deleted_file(), None);
        let (name, length) = &[(snapshot_name(5), 60), (segment_name(1), 0), (MANIFEST.to_owned(), 0)][nth];
        disk.truncate(name, *length).expect("a file");
        assert_eq!(wal.manifest.deleted_file().as_ref(), Some(name));
    }
}

#[test]
fn segment_that_is_truncated_after_a_crash_is_damage() {
    let disk = Simulated::default();
    let mut wal = open(&disk).expect("an empty directory");
    write(&mut wal, 1, 3);
    let copy = disk.copy();
    copy.truncate(&segment_name(1), 24).expect("a segment");
    assert!(open(&copy).is_err_and(|error| error.to_string().contains("is too short")));
    assert!(Wal::on_disk(Arc::new(copy), &WalOptions { repair: true, ..options() }, 0).is_ok());
}

#[test]
fn start_names_a_snapshot_that_a_crash_left_unnamed() {
    let disk = Simulated::default();
    let mut wal = open(&disk).expect("an empty directory");
    write(&mut wal, 1, 100);
    take_snapshot(&mut wal);
    wal.manifest.update(|parts| parts.snapshot = None).expect("a sound disk");
    drop(wal);
    let wal = open(&disk).expect("a sound log");
    crate::storage::journal::wal::files::keep_snapshots(&disk, 1, &|name| disk.remove(name)).expect("a sound disk");
    assert_eq!(wal.manifest.deleted_file(), None);
}

#[test]
fn compaction_after_a_repair_keeps_its_own_snapshot() {
    let disk = Simulated::default();
    let mut wal = open(&disk).expect("an empty directory");
    for (first, last) in [(1, 6), (7, 8)] {
        write(&mut wal, first, last);
        take_snapshot(&mut wal);
    }
    drop(wal);
    [snapshot_name(6), snapshot_name(8), segment_name(1)].iter().for_each(|name| disk.flip(name, 70, 0));
    let repair = WalOptions { repair: true, ..options() };
    let mut wal = Wal::on_disk(Arc::new(disk.clone()), &repair, 0).expect("it is repaired");
    write(&mut wal, 1, 2);
    take_snapshot(&mut wal);
    wal.check_files();
    assert_eq!(wal.deleted_file(), None);
    drop(wal);
    assert!(recovered(&mut open(&disk).expect("it is sound")) == entries(1..=2));
}

#[test]
fn open_log_notices_an_older_copy_of_an_earlier_segment() {
    for restarts in [false, true] {
        let (disk, name) = (Simulated::default(), segment_name(1));
        let mut wal = open(&disk).expect("an empty directory");
        write(&mut wal, 1, 1);
        let backup = disk.read_at(&name, 0, SEGMENT as usize).expect("a segment");
        write(&mut wal, 2, 100);
        if restarts {
            drop(wal);
            wal = open(&disk).expect("a sound log");
        }
        wal.check_files();
        assert_eq!(wal.deleted_file(), None);
        disk.open(&name).and_then(|mut file| file.write_at(&backup, 0)).expect("a segment");
        wal.check_files();
        assert_eq!(wal.deleted_file(), Some(name));
    }
}

#[test]
fn open_log_notices_a_backup_that_lacks_only_batches_between_two_checks() {
    let (disk, name) = (Simulated::default(), segment_name(1));
    let mut wal = open(&disk).expect("an empty directory");
    wal.set_fsync(FsyncPolicy::Never);
    write(&mut wal, 1, 1);
    wal.check_files();
    let backup = disk.read_at(&name, 0, SEGMENT as usize).expect("a segment");
    write(&mut wal, 2, 2);
    disk.open(&name).and_then(|mut file| file.write_at(&backup, 0)).expect("a segment");
    write(&mut wal, 3, 3);
    wal.check_files();
    assert_eq!(wal.deleted_file(), Some(name));
}

#[test]
fn open_log_notices_the_manifest_of_a_longer_log() {
    let (disk, other) = (Simulated::default(), Simulated::default());
    write(&mut open(&other).expect("an empty directory"), 1, 100);
    let wal = open(&disk).expect("an empty directory");
    let manifest = other.read_at(MANIFEST, 0, 1 << 20).expect("a manifest");
    disk.open(MANIFEST).and_then(|mut file| file.write_at(&manifest, 0)).expect("a manifest");
    assert_eq!(wal.manifest.deleted_file().as_deref(), Some(MANIFEST));
}

/// The disk fails after each operation in turn.
#[test]
fn first_manifest_after_a_deletion_says_that_records_are_missing() {
    let replacing = WalOptions { other_data: true, replaces_deleted: true, ..options() };
    for operations in 0.. {
        let disk = Simulated::default();
        disk.fail_after(operations);
        let is_open = Wal::on_disk(Arc::new(disk.clone()), &replacing, 1).is_ok();
        let lacks_records = Parts::read(&disk.copy()).expect("a sound manifest").map(|parts| parts.lacks_records);
        assert_ne!(lacks_records, Some(false), "{operations} operations");
        if is_open {
            assert!(operations > 0 && lacks_records.is_some(), "the disk has failed, and at last there is a manifest");
            break;
        }
    }
}

#[test]
fn log_with_other_data_uses_the_space_of_the_prepared_file() {
    let disk = Simulated::default();
    drop(open_with_prepared_segment(&disk));
    disk.set_capacity(Some(disk.used()));
    let options = WalOptions { other_data: true, segment_bytes: LARGE, ..options() };
    super::take_small_snapshot(&mut Wal::on_disk(Arc::new(disk), &options, 1).expect("there is space"));
}

#[test]
fn renewals_continue_after_a_large_write_to_a_deleted_directory() {
    let dir = crate::testing::transcript::Scratch::new();
    let path = dir.path().join("log");
    let mut wal = Wal::open(&path, &options(), 0).expect("a directory");
    std::fs::remove_dir_all(&path).expect("a directory");
    wal.append(&entry_of(2 * SEGMENT));
    assert!(wal.wait_until_durable());
    wal.shared.wait_until_idle();
    assert_eq!(wal.check_space(crate::storage::journal::WriteClass::Release), Ok(()));
}

#[test]
fn log_without_its_manifest_and_its_segment_opens_only_with_a_repair() {
    let disk = Simulated::default();
    write(&mut open(&disk).expect("an empty directory"), 1, 3);
    disk.remove(MANIFEST).and_then(|()| disk.remove(&segment_name(1))).expect("two files");
    assert!(matches!(open(&disk), Err(WalError::Missing { file, .. }) if file == MANIFEST));
    let options = WalOptions { repair: true, ..options() };
    assert!(Wal::without_thread(Arc::new(disk.clone()), &options, 0, Clock::manual(Millis(0))).is_ok());
    assert!(open(&disk).is_ok());
}

/// On a full disk, a log of the first format gets a reserve but no manifest.
#[test]
fn log_of_the_first_format_opens_after_a_crash_at_the_start_of_a_segment() {
    let disk = Simulated::default();
    write(&mut open(&disk).expect("an empty directory"), 1, 3);
    disk.remove(MANIFEST).and_then(|()| disk.create(&segment_name(4), 1000)).expect("a sound disk");
    for (first, format) in [(1, Format::NoManifest), (4, Format::SingleServer)] {
        let head = segment_head(format, first);
        disk.open(&segment_name(first)).and_then(|mut file| file.write_at(&head, 0)).expect("a segment");
    }
    assert_eq!(recovered(&mut open(&disk).expect("a complete log")), entries(1..=3));
}

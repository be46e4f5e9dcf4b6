//! The space that the log keeps for its next snapshot.

use super::full_disk::{LARGE, entry_of, open_large, open_on_full_disk, wait_until};
use crate::storage::journal::wal::Wal;
use crate::storage::journal::wal::disk::Disk;
use crate::storage::journal::wal::files::{Files, NEXT, RESERVE, snapshot_name};
use crate::storage::journal::wal::manifest::Parts;
use crate::storage::journal::wal::simulated::Simulated;
use crate::storage::journal::wal::tests::{SEGMENT, entries, recovered, take_small_snapshot, write};
use crate::storage::journal::{Journal, WriteClass};
use std::sync::Arc;

fn write_snapshot(wal: &mut Wal, bytes: u64) -> std::io::Result<()> {
    let mut snapshot = wal.begin_snapshot().expect("none is running");
    snapshot.push(&entry_of(bytes))?;
    snapshot.finish()
}

/// Writes an entry of `bytes`, and waits until the writer has reserved space for the next one.
fn write_and_wait(wal: &mut Wal, bytes: u64) {
    wal.append(&entry_of(bytes));
    wal.wait_until_durable();
    wal.shared.wait_until_idle();
}

/// Fills several segments with writes of this class, and writes a snapshot whenever the log wants one.
fn write_and_compact(wal: &mut Wal, class: WriteClass, snapshot_bytes: u64) {
    for _ in 0..600 {
        if wal.status().expect("a log").wants_snapshot {
            write_snapshot(wal, snapshot_bytes).expect("there is space");
        }
        wait_until(|| wal.check_space(class).is_ok());
        write_and_wait(wal, LARGE / 256);
    }
}

#[test]
fn failed_snapshot_keeps_its_reserve_and_no_more() {
    let disk = Simulated::default();
    let mut wal = open_on_full_disk(&disk, 3 << 20);
    // The log now knows the size of the disk, and creates its other files.
    wal.check_files();
    let (reserve, used) = (disk.open(RESERVE).expect("a file"), disk.used());
    let mut snapshot = wal.begin_snapshot().expect("none is running");
    while snapshot.push(&entry_of(1 << 20)).is_ok() {}
    drop(snapshot);
    assert!(disk.has(RESERVE, &*reserve).expect("a directory"), "another program could take its space");
    assert_eq!(disk.used(), used);
    take_small_snapshot(&mut wal);
    assert_eq!(recovered(&mut wal), entries(1..=1));
}

#[test]
fn emptied_reserve_is_restored_on_a_small_disk() {
    let disk = Simulated::default();
    disk.set_capacity(Some(4 * LARGE as usize));
    let mut wal = open_large(&disk).expect("an empty directory");
    write_snapshot(&mut wal, LARGE / 2).expect("there is space");
    wal.check_files();
    disk.truncate(RESERVE, 0).expect("a file");
    wal.check_files();
    assert!(disk.file_len(RESERVE) as u64 > LARGE / 2);
}

#[test]
fn segments_never_take_the_space_for_a_snapshot_like_the_last() {
    for (bytes, extra) in [5, 8, 30].into_iter().flat_map(|eighths| (0..8).map(move |n| (eighths * SEGMENT, n))) {
        let disk = Simulated::default();
        disk.set_capacity(Some((2 * LARGE + 3 * bytes + extra * SEGMENT) as usize));
        let mut wal = open_large(&disk).expect("an empty directory");
        for round in 0..6 {
            if round % 2 == 1 {
                // As after a crash during a compaction.
                drop(wal);
                disk.remove(RESERVE).expect("a file");
                wal = open_large(&disk).expect("a sound log");
            }
            assert!(write_snapshot(&mut wal, bytes).is_ok(), "{bytes} {extra}");
            wait_until(|| !wal.shared.space.refuses_writes());
            while !wal.shared.space.refuses_writes() {
                write_and_wait(&mut wal, SEGMENT / 2);
            }
        }
    }
}

#[test]
fn missing_reserve_is_complete_before_the_next_segment() {
    let disk = Simulated::default();
    let mut wal = open_large(&disk).expect("an empty directory");
    write_snapshot(&mut wal, 2 * LARGE).expect("there is space");
    disk.remove(RESERVE).expect("a file");
    (1..=200).for_each(|index| write(&mut wal, index, index));
    drop(wal);
    assert!(disk.file_len(RESERVE) as u64 > 2 * LARGE);
}

#[test]
fn small_disk_keeps_the_reserve_instead_of_the_older_snapshot() {
    for (segments, snapshots) in [(9, 1), (20, 2)] {
        let disk = Simulated::default();
        disk.set_capacity(Some(segments * LARGE as usize));
        let mut wal = open_large(&disk).expect("an empty directory");
        for index in 1..=3 {
            write(&mut wal, index, index);
            write_snapshot(&mut wal, 2 * LARGE).expect("there is space");
        }
        assert_eq!(Files::list(&disk).expect("a directory").snapshots.len(), snapshots);
        assert!(disk.file_len(RESERVE) as u64 > 2 * LARGE);
    }
}

#[test]
fn reserve_stays_while_no_file_descriptor_is_free() {
    let disk = Simulated::default();
    let mut wal = open_large(&disk).expect("an empty directory");
    write_snapshot(&mut wal, 2 * LARGE).expect("there is space");
    let snapshot = wal.begin_snapshot().expect("none is running");
    disk.set_lacks_descriptors(true);
    drop(snapshot);
    (1..=200).for_each(|index| write(&mut wal, index, index));
    assert!(disk.file_len(RESERVE) as u64 > 2 * LARGE);
}

/// After such a crash, the manifest does not say whether the snapshot lacks expired keys.
#[test]
fn older_files_do_not_replace_a_snapshot_that_a_crash_has_interrupted() {
    let mut unnamed = 0;
    for operations in 0..20 {
        let disk = Simulated::default();
        let mut wal = open_large(&disk).expect("an empty directory");
        write(&mut wal, 1, 3);
        let mut snapshot = wal.begin_snapshot().expect("none is running");
        assert!(snapshot.try_omit_expired_keys());
        disk.fail_after(operations);
        drop((snapshot.finish(), wal));
        let disk = disk.copy();
        if disk.len(&snapshot_name(3)).is_ok() {
            unnamed += usize::from(Parts::read(&disk).expect("a manifest").is_some_and(|it| it.snapshot.is_none()));
            drop(open_large(&disk).expect("a sound log"));
            disk.flip(&snapshot_name(3), 9, 0);
            assert!(open_large(&disk).is_err(), "{operations}");
        }
    }
    assert!(unnamed > 0);
}

#[test]
fn reserve_stays_if_it_cannot_be_enlarged() {
    let disk = Simulated::default();
    let wal = open_large(&disk).expect("an empty directory");
    wal.shared.wait_until_idle();
    let reserve = disk.open(RESERVE).expect("a file");
    wal.shared.space.data_size.set_snapshot(0, 2 * LARGE, Default::default());
    // As with a quota, the disk reports no limit.
    disk.full_after(Some(0));
    wal.shared.space.file.lock(&disk).restore();
    assert!(disk.has(RESERVE, &*reserve).expect("a directory"));
    disk.full_after(None);
    wal.shared.space.file.lock(&disk).restore();
    assert!(disk.file_len(RESERVE) as u64 > 2 * LARGE);
}

#[test]
fn updates_continue_if_another_program_lowers_the_limit_below_the_records() {
    let disk = Simulated::default();
    let mut wal = open_large(&disk).expect("an empty directory");
    write_and_wait(&mut wal, 2 * LARGE);
    disk.set_capacity(Some(disk.used()));
    wal.check_files();
    assert!(wal.check_space(WriteClass::Growth).is_err());
    assert!(wal.growth_bytes_max() > 0);
}

/// Otherwise the log would refuse new locks until the engine tries a compaction by itself, ten seconds later.
#[test]
fn log_wants_a_compaction_whenever_that_ends_its_refusal() {
    for snapshot_bytes in [0, LARGE / 32 * 5] {
        let disk = Simulated::default();
        // Two segments and the manifest.
        disk.set_capacity(Some(2 * LARGE as usize + 8192));
        let mut wal = open_large(&disk).expect("an empty directory");
        write_snapshot(&mut wal, snapshot_bytes).expect("there is space");
        write_and_compact(&mut wal, WriteClass::Growth, snapshot_bytes);
    }
}

#[test]
fn large_entry_that_is_refused_because_of_old_records_causes_a_compaction() {
    let disk = Simulated::default();
    disk.set_capacity(Some(27 * LARGE as usize / 4));
    let mut wal = open_large(&disk).expect("an empty directory");
    wal.append(&entry_of(LARGE / 2));
    let wants_snapshot = |wal: &Wal| wal.status().expect("a log").wants_snapshot;
    assert!(wal.check_growth(3 * LARGE as usize / 2).is_err() && !wants_snapshot(&wal));
    assert!(wal.check_growth(LARGE as usize).is_err() && wants_snapshot(&wal));
    take_small_snapshot(&mut wal);
    assert!(wal.check_growth(LARGE as usize).is_ok() && !wants_snapshot(&wal));
}

#[test]
fn updates_continue_if_another_program_lowers_the_limit_below_the_data() {
    let disk = Simulated::default();
    let mut wal = open_large(&disk).expect("an empty directory");
    write_snapshot(&mut wal, 2 * LARGE).expect("there is space");
    disk.set_capacity(Some(disk.used()));
    wal.check_files();
    assert!(wal.check_space(WriteClass::Growth).is_err());
    assert!(wal.growth_bytes_max() > 0);
    // But the data do not grow further with each compaction.
    disk.set_capacity(Some(disk.used() + LARGE as usize / 4));
    write_snapshot(&mut wal, 2 * LARGE + LARGE / 3).expect("there is space");
    wal.check_files();
    assert_eq!(wal.growth_bytes_max(), 0);
    assert_eq!(wal.check_space(WriteClass::Update), Ok(()));
}

#[test]
fn restart_does_not_renew_the_margin_for_updates() {
    let disk = Simulated::default();
    disk.set_capacity(Some(4 * LARGE as usize));
    let mut wal = open_large(&disk).expect("an empty directory");
    let bytes = wal.growth_bytes_max();
    write_snapshot(&mut wal, bytes as u64).expect("there is space");
    drop(wal);
    assert_eq!(open_large(&disk).expect("a sound log").growth_bytes_max(), 0);
}

#[test]
fn releases_continue_on_a_disk_without_space_for_half_a_second_segment() {
    let disk = Simulated::default();
    let mut wal = open_on_full_disk(&disk, LARGE / 3);
    write_and_compact(&mut wal, WriteClass::Release, 0);
}

#[test]
fn log_keeps_a_second_segment_while_another_program_fills_the_disk() {
    let disk = Simulated::default();
    let mut wal = open_on_full_disk(&disk, 2 * LARGE);
    take_small_snapshot(&mut wal);
    wal.check_files();
    disk.set_capacity(Some(disk.used() + LARGE as usize / 32));
    write_and_compact(&mut wal, WriteClass::Growth, 0);
}

#[test]
fn second_segment_leaves_space_for_two_small_snapshots() {
    let disk = Simulated::default();
    let mut wal = open_on_full_disk(&disk, LARGE + LARGE / 16);
    (0..5).for_each(|_| _ = wal.append(&entry_of(LARGE / 8)));
    wal.wait_until_durable();
    wal.shared.wait_until_idle();
    write_and_compact(&mut wal, WriteClass::Release, LARGE / 5);
}

#[test]
fn third_segment_does_not_take_the_space_that_a_compaction_has_just_freed() {
    let disk = Simulated::default();
    let mut wal = open_on_full_disk(&disk, LARGE / 8 * 7);
    wal.shared.wait_until_idle();
    let shared = Arc::clone(&wal.shared);
    // As the thread of a snapshot does before it restores the reserve.
    let reserve = shared.space.file.lock(&disk);
    disk.remove(RESERVE).expect("a file");
    while !shared.space.refuses_writes() {
        write_and_wait(&mut wal, LARGE / 32);
    }
    reserve.restore();
    assert_eq!(disk.file_len(RESERVE) as u64, LARGE / 4);
}

#[test]
fn second_segment_does_not_take_the_space_that_a_compaction_has_just_freed() {
    let disk = Simulated::default();
    let mut wal = open_large(&disk).expect("an empty directory");
    write_snapshot(&mut wal, LARGE / 2).expect("there is space");
    disk.set_capacity(Some(disk.used()));
    let shared = Arc::clone(&wal.shared);
    let reserve = shared.space.file.lock(&disk);
    disk.remove(RESERVE).expect("a file");
    (0..17).for_each(|_| write_and_wait(&mut wal, LARGE / 32));
    reserve.restore();
    assert!(disk.file_len(RESERVE) as u64 > LARGE / 2);
}

#[test]
fn log_opens_after_someone_has_emptied_the_prepared_segment() {
    let disk = Simulated::default();
    let mut wal = open_large(&disk).expect("an empty directory");
    write_and_wait(&mut wal, LARGE / 4 * 3);
    disk.truncate(NEXT, 0).expect("a file");
    write_and_wait(&mut wal, LARGE / 4);
    assert!(open_large(&disk.copy()).is_ok());
}

#[test]
fn updates_alone_outlast_the_only_segment_on_a_full_disk() {
    for free_bytes in [0, LARGE / 8, LARGE / 8 * 3] {
        let disk = Simulated::default();
        let mut wal = open_on_full_disk(&disk, free_bytes);
        write_and_compact(&mut wal, WriteClass::Update, 100);
    }
}

#[test]
fn short_reserve_is_created_if_the_disk_gives_less_than_it_reports() {
    let disk = Simulated::default();
    let wal = open_large(&disk).expect("an empty directory");
    let reserve = wal.shared.space.file.lock(&disk);
    disk.remove(RESERVE).expect("a file");
    disk.set_quota(disk.used() + LARGE as usize / 4 - 1);
    reserve.restore();
    assert!(disk.file_len(RESERVE) as u64 > LARGE / 5);
}

#[test]
fn reserve_keeps_its_size_on_a_full_disk_with_one_segment() {
    let disk = Simulated::default();
    let mut wal = open_large(&disk).expect("an empty directory");
    write_snapshot(&mut wal, LARGE / 2).expect("there is space");
    disk.set_capacity(Some(disk.used()));
    write_and_compact(&mut wal, WriteClass::Release, LARGE / 2);
}

#[test]
fn reserve_for_grown_data_leaves_space_for_a_large_entry() {
    let disk = Simulated::default();
    disk.set_capacity(Some(5 * LARGE as usize));
    let mut wal = open_large(&disk).expect("an empty directory");
    wal.note_used_memory(LARGE);
    for _ in 0..20 {
        write_and_wait(&mut wal, LARGE / 32);
        assert_eq!(wal.check_size(LARGE as usize / 3), Ok(()));
    }
}

#[test]
fn reserve_for_grown_data_shrinks_under_a_quota() {
    let disk = Simulated::default();
    disk.set_quota(3 * LARGE as usize);
    let mut wal = open_large(&disk).expect("an empty directory");
    wal.note_used_memory(LARGE);
    for _ in 0..40 {
        write_and_wait(&mut wal, LARGE / 32);
        assert_eq!(wal.check_space(WriteClass::Growth), Ok(()));
    }
}

#[test]
fn updates_have_a_margin_on_a_full_disk_with_half_a_segment() {
    let disk = Simulated::default();
    disk.set_capacity(Some(1_000_000));
    assert!(disk.open_log(1 << 20).expect("an empty directory").growth_bytes_max() >= 1 << 15);
}

#[test]
fn reserve_grows_only_with_the_memory_and_shrinks_at_a_quota() {
    let disk = Simulated::default();
    let mut wal = open_large(&disk).expect("an empty directory");
    disk.set_quota(5 * LARGE as usize);
    wal.count_unlogged(100 * LARGE as usize);
    let lengths = [0, LARGE / 2, 10 * LARGE].map(|memory_bytes| {
        wal.note_used_memory(memory_bytes);
        wal.check_files();
        disk.file_len(RESERVE) as u64 / LARGE
    });
    assert_eq!(lengths, [0, 2, 0]);
}

#[test]
fn peak_of_the_memory_adds_at_most_four_segments_to_the_reserve() {
    let disk = Simulated::default();
    let mut wal = open_large(&disk).expect("an empty directory");
    wal.count_unlogged(100 * LARGE as usize);
    wal.note_used_memory(100 * LARGE);
    wal.check_files();
    assert_eq!(disk.file_len(RESERVE) as u64 / LARGE, 4);
}

#[test]
fn idle_log_on_a_tiny_disk_wants_no_compaction() {
    let disk = Simulated::default();
    disk.set_capacity(Some(LARGE as usize + 8192));
    assert!(!open_large(&disk).expect("an empty directory").status().expect("a log").wants_snapshot);
}

#[test]
fn second_segment_is_prepared_while_a_slow_compaction_frees_space() {
    let disk = Simulated::default();
    disk.set_capacity(Some(5 * LARGE as usize / 2));
    let mut wal = open_large(&disk).expect("an empty directory");
    wal.note_used_memory(0);
    wal.shared.space.file.lock(&disk).begin_freeing();
    (0..20).for_each(|_| write_and_wait(&mut wal, LARGE / 32));
    wait_until(|| disk.len(NEXT).is_ok());
}

//! The space that the log keeps for its next snapshot.

use super::full_disk::{LARGE, entry_of, open_large, open_on_full_disk, wait_for_room};
use super::{SEGMENT, entries, recovered, take_small_snapshot, write};
use crate::journal::wal::Wal;
use crate::journal::wal::disk::Disk;
use crate::journal::wal::files::Files;
use crate::journal::wal::reserve::RESERVE;
use crate::journal::wal::simulated::Simulated;
use crate::journal::{Journal, WriteClass};

fn write_snapshot(wal: &mut Wal, bytes: u64) -> std::io::Result<()> {
    let mut snapshot = wal.begin_snapshot().expect("none is running");
    snapshot.push(&entry_of(bytes))?;
    snapshot.finish()
}

#[test]
fn failed_snapshot_keeps_its_reserve_and_no_more() {
    let disk = Simulated::default();
    let mut wal = open_on_full_disk(&disk, 3 << 20);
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
            wait_for_room(&wal);
            while wal.check_space(WriteClass::Growth).is_ok() {
                wal.append(&entry_of(SEGMENT / 2));
                wal.wait_until_durable();
                wal.shared.wait_until_idle();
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
    assert!(disk.len(RESERVE) as u64 > 2 * LARGE);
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
        assert!(disk.len(RESERVE) as u64 > 2 * LARGE);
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
    assert!(disk.len(RESERVE) as u64 > 2 * LARGE);
}

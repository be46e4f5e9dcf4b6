//! A single server on a disk that never gives freed space back.

use super::full_disk::{LARGE, open_large};
use super::{entries, entry, recovered, take_snapshot, try_snapshot, write};
use crate::journal::wal::Wal;
use crate::journal::wal::disk::Disk;
use crate::journal::wal::files::{Files, snapshot_name};
use crate::journal::wal::reuse::SECOND_RESERVE;
use crate::journal::wal::simulated::Simulated;
use crate::journal::{Entry, Journal, WriteClass};
use rand::SeedableRng;
use rand::rngs::SmallRng;

/// A log with the entries 1 to 3 on a large disk, which has become full.
fn open_and_fill(disk: &Simulated) -> Wal {
    disk.set_capacity(Some(100 * LARGE as usize));
    let mut wal = open_large(disk).expect("an empty directory");
    write(&mut wal, 1, 3);
    disk.set_stays_full(true);
    wal
}

/// Writes an entry, and compacts the log if it asks for that. A snapshot contains only the newest entry.
fn renew(wal: &mut Wal) -> std::io::Result<()> {
    let newest = entry(wal.last().index + 1);
    wal.append(&newest);
    wal.shared.wait_until_durable(wal.last())?;
    wal.shared.wait_until_idle();
    // The second snapshot has the name of the first.
    for _ in 0..if wal.shared.status().wants_snapshot { 2 } else { 0 } {
        let mut snapshot = wal.begin_snapshot().expect("none is running");
        snapshot.push(&newest).and_then(|()| snapshot.finish())?;
    }
    Ok(())
}

#[test]
fn power_failure_while_files_are_reused_loses_no_entry() {
    let (mut disk, random) = (Simulated::default(), &mut SmallRng::seed_from_u64(0));
    let mut wal = open_and_fill(&disk);
    for operations in (0..1000).map(|round| round % 97) {
        disk.fail_after(operations);
        while wal.check_space(WriteClass::Release).is_ok() && renew(&mut wal).is_ok() {}
        let durable = wal.shared.durable();
        drop(wal);
        disk = disk.after_power_failure(random, 0.5);
        // The start replaces a file that has got two names, which needs space.
        disk.set_capacity(Some(100 * LARGE as usize));
        wal = open_large(&disk).expect("a sound log");
        let (found, last): (Vec<Entry>, _) = (recovered(&mut wal), wal.last().index);
        assert!(last >= durable && found == entries(last + 1 - found.len() as u64..=last), "record {last}");
        disk.set_stays_full(true);
    }
}

#[test]
fn snapshot_has_padding_only_while_the_disk_is_nearly_full() {
    let disk = Simulated::default();
    let mut wal = open_and_fill(&disk);
    let has_padding = |wal: &Wal| disk.file_len(&snapshot_name(3)) as u64 > wal.shared.status().snapshot_bytes;
    (0..4).for_each(|_| take_snapshot(&mut wal));
    wal.check_files();
    assert!(has_padding(&wal) && wal.deleted_file().is_none());
    disk.set_stays_full(false);
    take_snapshot(&mut wal);
    assert!(!has_padding(&wal) && disk.len(SECOND_RESERVE).is_ok());
}

#[test]
fn snapshot_that_does_not_fit_gets_the_space_of_the_padding() {
    let disk = Simulated::default();
    let mut wal = open_and_fill(&disk);
    take_snapshot(&mut wal);
    disk.set_stays_full(false);
    disk.set_capacity(Some(disk.used()));
    write(&mut wal, 4, 200);
    assert!(try_snapshot(&mut wal).is_ok() && wal.shared.status().snapshot_bytes > LARGE / 8 * 5);
    assert_eq!(Files::list(&disk).expect("a directory").snapshots, [200]);
}

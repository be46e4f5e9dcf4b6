//! The log when the process has no free file descriptor, or lacks permissions for the directory.

use super::full_disk::{LARGE, entry_of, open_large, open_on_full_disk, open_with_prepared_segment};
use crate::storage::journal::wal::disk::Disk;
use crate::storage::journal::wal::files::{Files, PART, snapshot_name};
use crate::storage::journal::wal::simulated::Simulated;
use crate::storage::journal::wal::tests::{recovered, take_small_snapshot, write};
use crate::storage::journal::{Journal, WriteClass};
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};

#[test]
fn entry_that_does_not_fit_is_lost_only_once_the_log_can_be_opened() {
    for set_fault in [Simulated::set_lacks_descriptors, Simulated::set_denies_access] {
        let disk = Simulated::default();
        let mut wal = open_on_full_disk(&disk, 0);
        set_fault(&disk, true);
        wal.append(&entry_of(2 * LARGE));
        wal.shared.flush();
        wal.shared.wait_until_idle();
        assert!(!wal.is_lost());
        set_fault(&disk, false);
        wal.shared.wait_until_durable(wal.last()).expect_err("it is discarded");
        assert!(wal.is_lost());
    }
}

#[test]
fn segment_grows_without_new_files_and_survives_a_power_failure() {
    let mut longest = 0;
    for seed in 0..100 {
        let (random, disk) = (&mut SmallRng::seed_from_u64(seed), Simulated::default());
        let mut wal = open_large(&disk).expect("an empty directory");
        disk.set_lacks_descriptors(seed % 3 == 0);
        disk.fail_after(seed);
        let mut appended = Vec::new();
        while !disk.has_failed() {
            assert!(wal.wait_until_durable() && !wal.shared.space.refuses_writes() || disk.has_failed(), "seed {seed}");
            disk.set_denies_access(random.random());
            appended.push(entry_of(random.random_range(0..LARGE)));
            wal.append(&appended[appended.len() - 1]);
        }
        let committed = wal.shared.durable() as usize;
        drop(wal);
        let found = recovered(&mut open_large(&disk.after_power_failure(random, 0.5)).expect("a sound log"));
        assert!(found.len() >= committed && appended.starts_with(&found), "seed {seed}");
        longest = longest.max(committed);
    }
    assert!(longest > 10, "{longest}");
}

#[test]
fn snapshot_without_a_file_descriptor_keeps_the_space_for_the_next_one() {
    let disk = Simulated::default();
    let mut wal = open_on_full_disk(&disk, 0);
    disk.set_lacks_descriptors(true);
    wal.begin_snapshot().expect("none is running").finish().expect_err("it cannot open its file");
    disk.set_lacks_descriptors(false);
    write(&mut wal, 4, 4);
    take_small_snapshot(&mut wal);
}

#[test]
fn log_starts_with_unfinished_files_that_it_may_not_remove() {
    let disk = Simulated::default();
    let (mut wal, last) = open_with_prepared_segment(&disk);
    disk.create(&(snapshot_name(last) + PART), 10).expect("there is space");
    disk.set_read_only(true);
    for (is_read_only, bytes) in [(true, LARGE / 2), (true, 2 * LARGE), (false, 3 * LARGE)] {
        disk.set_read_only(is_read_only);
        wal.append(&entry_of(bytes));
        assert_eq!(wal.close(), Ok(()));
        wal = open_large(&disk).expect("a sound log");
    }
    assert_eq!(recovered(&mut wal).len() as u64, last + 3);
    assert_eq!(Files::list(&disk).expect("a directory").segments.len(), 2);
    take_small_snapshot(&mut wal);
    assert!(disk.open("holdfast.reserve").is_ok());
}

#[test]
fn prepared_file_lets_a_segment_grow_on_a_nearly_full_disk() {
    let disk = Simulated::default();
    let (mut wal, last) = open_with_prepared_segment(&disk);
    disk.set_capacity(Some(disk.used() + LARGE as usize));
    disk.set_denies_access(true);
    wal.append(&entry_of(LARGE / 2));
    wal.shared.flush();
    wal.shared.wait_until_idle();
    assert_eq!(wal.shared.durable(), last + 1);
    assert_eq!(wal.check_space(WriteClass::Release), Ok(()));
}

#[test]
fn renewals_do_not_wait_for_an_entry_that_the_longest_segment_cannot_take() {
    let disk = Simulated::default();
    let mut wal = open_large(&disk).expect("an empty directory");
    disk.set_read_only(true);
    for (bytes, is_lost) in [(32 * LARGE, false), (2 * LARGE, true)] {
        wal.append(&entry_of(bytes));
        wal.shared.flush();
        wal.shared.wait_until_idle();
        assert_eq!(wal.is_lost(), is_lost);
    }
    assert_eq!(recovered(&mut wal).len(), 1);
    assert_eq!(wal.check_space(WriteClass::Release), Ok(()));
}

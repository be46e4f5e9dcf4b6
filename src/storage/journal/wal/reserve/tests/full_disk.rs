//! The log on a disk that is full or slow.

use crate::base::limits::JOURNAL_QUEUE_BYTES_MAX;
use crate::base::time::{Clock, LoggedTime, Machine, Millis};
use crate::storage::journal::wal::disk::Disk;
use crate::storage::journal::wal::files::{Files, NEXT, snapshot_name};
use crate::storage::journal::wal::simulated::Simulated;
use crate::storage::journal::wal::tests::{
    SEGMENT, entries, entry, open, options, recovered, take_small_snapshot, write,
};
use crate::storage::journal::wal::writer::{Next, Task};
use crate::storage::journal::wal::{Wal, WalError, WalOptions};
use crate::storage::journal::{Entry, Journal, Position, Progress, WriteClass};
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};
use std::sync::Arc;
use std::time::Duration;

/// Segments whose smallest reserve holds some entries.
pub(in crate::storage::journal::wal) const LARGE: u64 = 8 * SEGMENT;

pub(super) fn open_large(disk: &Simulated) -> Result<Wal, WalError> {
    disk.open_log(LARGE)
}

/// Writes safe entries from `from` on for as long as the log has room for those of this class; returns the last one.
fn write_while_room(wal: &mut Wal, from: u64, class: WriteClass) -> u64 {
    let mut last = from - 1;
    while wal.check_space(class).is_ok() {
        last += 1;
        assert!(last < from + 1000, "the disk never fills");
        write(wal, last, last);
        // The thread looks for space right after it has reported that an entry is durable.
        wal.shared.wait_until_idle();
    }
    last
}

pub(super) fn wait_for_room(wal: &Wal) {
    wal.check_files();
    wait_until(|| wal.check_space(WriteClass::Growth).is_ok());
}

pub(super) fn wait_until(has_recovered: impl Fn() -> bool) {
    for _ in 0..4000 {
        if has_recovered() {
            return;
        }
        std::thread::sleep(Duration::from_millis(5));
    }
    panic!("it does not recover");
}

#[test]
fn a_full_disk_refuses_new_data_first_then_expiries_then_releases() {
    let disk = Simulated::default();
    let mut wal = open_large(&disk).expect("an empty directory");
    disk.set_capacity(Some(LARGE as usize * 3));
    let full = write_while_room(&mut wal, 1, WriteClass::Growth);
    assert_eq!(
        wal.check_space(WriteClass::Growth).expect_err("full").to_string(),
        "MISCONF Errors writing to the AOF file: No space left on device"
    );
    let unexpired = write_while_room(&mut wal, full + 1, WriteClass::Expiry);
    let last = write_while_room(&mut wal, unexpired + 1, WriteClass::Release);
    assert!(full > 50 && unexpired > full && last > unexpired, "{full} {unexpired} {last}");
    disk.set_capacity(None);
    wait_for_room(&wal);
    write(&mut wal, last + 1, last + 50);
    drop(wal);
    assert!(recovered(&mut open_large(&disk).expect("sound")) == entries(1..=last + 50));
}

pub(in crate::storage::journal::wal) fn entry_of(bytes: u64) -> Entry {
    let mut large = entry(1);
    large.effects.push(0, &[b"SET", b"large", &vec![7; bytes as usize]]);
    large
}

/// A log with the entries 1 to 3, on a disk that has `free` bytes left.
pub(super) fn open_on_full_disk(disk: &Simulated, free: u64) -> Wal {
    let mut wal = open_large(disk).expect("an empty directory");
    write(&mut wal, 1, 3);
    disk.set_capacity(Some(disk.used() + free as usize));
    wal
}

#[test]
fn entry_that_does_not_fit_is_lost_and_releases_continue() {
    // In the second case it would fit, but leave no space for releases.
    for free in [0, 2 * LARGE + LARGE / 16] {
        let disk = Simulated::default();
        let mut wal = open_on_full_disk(&disk, free);
        let read_committed = wal.read_committed().expect("replies wait");
        wal.append(&entry_of(2 * LARGE));
        wal.append(&entry(8));
        wal.wait_until_durable();
        let lost = wal.append(&entry(9));
        assert_eq!(wal.progress(), Progress::Lost { after: Position { epoch: 0, index: 3 } });
        assert!(wal.is_lost());
        assert_eq!(recovered(&mut wal), entries(1..=3));
        assert!(!wal.is_lost());
        write(&mut wal, 4, 5);
        assert!(wal.last() > lost && read_committed().position == wal.last());
        assert_eq!(wal.check_space(WriteClass::Release), Ok(()));
        assert_eq!(wal.close(), Ok(()));
        assert_eq!(recovered(&mut open_large(&disk).expect("a sound log")), entries(1..=5));
    }
}

#[test]
fn entry_that_would_take_the_whole_reserve_is_lost() {
    let mut wal = open_on_full_disk(&Simulated::default(), 0);
    wal.append(&entry_of(LARGE - LARGE / 16));
    wal.wait_until_durable();
    assert!(wal.is_lost());
}

#[test]
fn entry_that_was_admitted_just_before_the_refusal_leaves_the_reserve() {
    let disk = Simulated::default();
    let options = WalOptions { segment_bytes: LARGE, ..options() };
    let opened = Wal::without_thread(Arc::new(disk.clone()), &options, 0, Clock::manual(Millis(0)));
    let (mut wal, mut writer) = opened.expect("an empty directory");
    disk.set_capacity(Some(disk.used()));
    wal.append(&entry_of(LARGE / 16 * 9));
    wal.shared.flush();
    let Next::Perform(first) = writer.next() else { panic!("there is a record") };
    wal.append(&entry_of(LARGE / 16 * 6));
    wal.shared.flush();
    assert!(writer.perform(first) && wal.check_space(WriteClass::Growth).is_err());
    let Next::Perform(second) = writer.next() else { panic!("there is a record") };
    assert!(writer.perform(second));
    assert_eq!(wal.progress(), Progress::Lost { after: Position { epoch: 0, index: 1 } });
}

#[test]
fn large_entries_are_refused_for_a_minute_after_a_loss() {
    let (disk, machine) = (Simulated::default(), Machine::manual(Millis(0)));
    let clock = Clock::resume(machine.clone(), LoggedTime::default());
    let opened = Wal::without_thread(Arc::new(disk.clone()), &options(), 0, clock);
    let (mut wal, mut writer) = opened.expect("an empty directory");
    disk.set_capacity(Some(disk.used()));
    wal.append(&entry_of(LARGE));
    wal.shared.flush();
    while let Next::Perform(task) = writer.next() {
        assert!(writer.perform(task));
    }
    assert_eq!(recovered(&mut wal), []);
    // As with a quota, the disk reports space.
    disk.set_capacity(None);
    for is_admitted in [false, true] {
        machine.advance_us(31_000_000);
        writer.perform(Task::Check);
        assert_eq!(wal.check_size(LARGE as usize).is_ok(), is_admitted);
        assert_eq!(wal.check_space(WriteClass::Growth), Ok(()));
    }
}

#[test]
fn log_whose_files_were_deleted_recovers_no_empty_state() {
    let delete_all = |disk: &Simulated| {
        disk.list().and_then(|names| names.iter().try_for_each(|name| disk.remove(name))).expect("a sound disk");
        disk.set_capacity(Some(0));
    };
    let (before, after) = (Simulated::default(), Simulated::default());
    let mut wal = open_on_full_disk(&before, 0);
    delete_all(&before);
    wal.append(&entry_of(2 * LARGE));
    wal.shared.flush();
    wal.shared.wait_until_idle();
    assert!(!wal.is_lost(), "the engine has the only copy of the data");
    let mut wal = open_on_full_disk(&after, 0);
    wal.append(&entry_of(2 * LARGE));
    wal.wait_until_durable();
    delete_all(&after);
    wal.recover(&mut |_| Ok(())).expect_err("committed entries are missing");
}

#[test]
fn snapshot_with_a_lost_entry_fails_even_if_its_index_is_used_again() {
    for recovers_first in [false, true] {
        let disk = Simulated::default();
        let mut wal = open_on_full_disk(&disk, 0);
        wal.append(&entry_of(2 * LARGE));
        let snapshot = wal.begin_snapshot().expect("none is under way");
        wal.wait_until_durable();
        if recovers_first {
            recovered(&mut wal);
            write(&mut wal, 4, 5);
        }
        snapshot.finish().expect_err("it contains a lost change");
        assert!(Files::list(&disk).expect("a directory").snapshots.is_empty());
    }
}

#[test]
fn losses_and_a_power_failure_keep_exactly_the_committed_entries() {
    let mut losses = 0;
    for seed in 0..200 {
        let (random, disk) = (&mut SmallRng::seed_from_u64(seed), Simulated::default());
        let mut wal = open_large(&disk).expect("an empty directory");
        let (mut appended, mut committed) = (Vec::new(), 0);
        disk.fail_after(random.random_range(20..300));
        for _ in 0..30 {
            wal.shared.wait_until_idle();
            disk.set_capacity(Some(disk.used() + random.random_range(0..2 * LARGE as usize)));
            if wal.check_space(WriteClass::Release).is_err() {
                continue;
            }
            for _ in 0..random.random_range(1..4) {
                let limit = if random.random_ratio(1, 4) { 2 * LARGE } else { 200 };
                appended.push(entry_of(random.random_range(0..limit)));
                wal.append(&appended[appended.len() - 1]);
            }
            let _ = wal.shared.wait_until_durable(wal.last());
            committed = wal.shared.durable() as usize;
            if disk.has_failed() {
                break;
            }
            if wal.is_lost() {
                losses += 1;
                appended.truncate(committed);
                if wal.recover(&mut |_| Ok(())).is_err() {
                    break;
                }
            }
        }
        drop(wal);
        let found = recovered(&mut open_large(&disk.after_power_failure(random, 0.5)).expect("a sound log"));
        assert!(found.len() >= committed && appended.starts_with(&found), "seed {seed}");
    }
    assert!(losses > 100, "{losses}");
}

/// Otherwise the server would send the replies that wait for the entry.
#[test]
fn log_with_a_lost_entry_fails_to_close() {
    let mut wal = open_on_full_disk(&Simulated::default(), 0);
    wal.append(&entry_of(2 * LARGE));
    assert!(wal.close().is_err());
}

/// A loss would not help then. And an entry that the server appends by itself would cause one loss after the other.
#[test]
fn entry_waits_for_space_if_the_reserve_is_used_up() {
    let disk = Simulated::default();
    let mut wal = open_on_full_disk(&disk, 0);
    let last = write_while_room(&mut wal, 4, WriteClass::Deletion);
    wal.append(&entry_of(LARGE));
    wal.shared.flush();
    wal.shared.wait_until_idle();
    assert!(!wal.wait_until_durable(), "the engine does not wait for space");
    assert_eq!(wal.shared.durable(), last);
    disk.set_capacity(None);
    wal.shared.wait_until_durable(wal.last()).expect("there is space again");
    assert_eq!(recovered(&mut wal).last(), Some(&entry_of(LARGE)));
}

/// While a log is being started, replies do not wait for it.
#[test]
fn log_fails_if_a_committed_entry_does_not_fit() {
    for has_first_snapshot in [false, true] {
        let (disk, options) = (Simulated::default(), WalOptions { other_data: true, ..options() });
        let mut wal = Wal::on_disk(Arc::new(disk.clone()), &options, 1).expect("an empty directory");
        disk.set_capacity(Some(disk.used()));
        wal.shared.wait_until_idle();
        wal.append(&entry_of(LARGE));
        if has_first_snapshot {
            wal.shared.begin_use_at_restart().expect_err("it cannot write the entry");
        }
        wal.wait_until_durable();
        assert!(!wal.is_lost() && wal.failure().is_some());
    }
}

#[test]
fn a_start_on_a_full_disk_keeps_the_reserve() {
    let disk = Simulated::default();
    let mut wal = open_large(&disk).expect("an empty directory");
    disk.set_capacity(Some(disk.used()));
    let mut last = write_while_room(&mut wal, 1, WriteClass::Growth);
    drop(wal);
    for _ in 0..3 {
        // Another program takes what a start frees.
        disk.set_capacity(Some(disk.used()));
        let mut wal = open_large(&disk).expect("a sound log");
        assert!(recovered(&mut wal) == entries(1..=last));
        assert!(wal.check_space(WriteClass::Growth).is_err());
        assert_eq!(wal.check_space(WriteClass::Release), Ok(()));
        last += 1;
        write(&mut wal, last, last);
    }
    // All of it is used up: what was written can still be read.
    let mut wal = open_large(&disk).expect("a sound log");
    last = write_while_room(&mut wal, last + 1, WriteClass::Release);
    drop(wal);
    disk.set_capacity(Some(disk.used()));
    let mut wal = open_large(&disk).expect("a sound log");
    assert!(recovered(&mut wal) == entries(1..=last));
    assert!(wal.check_space(WriteClass::Release).is_err());
}

/// Also returns the index of the last entry.
pub(in crate::storage::journal::wal) fn open_with_prepared_segment(disk: &Simulated) -> (Wal, u64) {
    let (mut wal, mut last) = (open_large(disk).expect("an empty directory"), 0);
    while Files::list(disk).expect("a directory").parts.is_empty() {
        last += 1;
        write(&mut wal, last, last);
        wal.shared.wait_until_idle();
    }
    (wal, last)
}

#[test]
fn a_start_on_a_full_disk_keeps_the_prepared_segment() {
    let disk = Simulated::default();
    let (wal, mut last) = open_with_prepared_segment(&disk);
    drop(wal);
    let prepared = disk.open(NEXT).expect("a file");
    disk.set_capacity(Some(disk.used()));
    let mut wal = open_large(&disk).expect("a sound log");
    assert!(disk.has(NEXT, &*prepared).expect("a directory"), "another program could take its space");
    last = write_while_room(&mut wal, last + 1, WriteClass::Growth);
    drop(wal);
    assert!(recovered(&mut open_large(&disk).expect("a sound log")) == entries(1..=last));
}

#[test]
fn entry_that_does_not_fit_leaves_the_prepared_segment() {
    let disk = Simulated::default();
    let (mut wal, _) = open_with_prepared_segment(&disk);
    let prepared = disk.open(NEXT).expect("a file");
    // With the space of the prepared file it would fit.
    disk.set_capacity(Some(disk.used() + 2 * LARGE as usize));
    wal.append(&entry_of(2 * LARGE));
    wal.wait_until_durable();
    assert!(wal.is_lost() && disk.has(NEXT, &*prepared).expect("a directory"));
}

#[test]
fn prepared_segment_is_used_after_it_could_not_be_begun() {
    let disk = Simulated::default();
    drop(open_with_prepared_segment(&disk));
    // After a start the writer has nothing left to sync.
    let mut wal = open_large(&disk).expect("a sound log");
    disk.set_capacity(Some(disk.used()));
    disk.full_after(Some(0));
    wal.append(&entry_of(LARGE / 2));
    wal.shared.flush();
    wal.shared.wait_until_idle();
    assert!(wal.shared.durable() < wal.last().index);
    disk.full_after(None);
    wal.shared.wait_until_durable(wal.last()).expect("it fits");
}

#[test]
fn segment_for_a_large_entry_has_the_whole_reserve() {
    let disk = Simulated::default();
    let mut wal = open_on_full_disk(&disk, 2 * LARGE + LARGE / 2 + LARGE / 16);
    wal.append(&entry_of(2 * LARGE));
    wal.wait_until_durable();
    wal.shared.wait_until_idle();
    assert_eq!(wal.check_space(WriteClass::Update), Ok(()));
}

#[test]
fn a_log_begins_on_a_disk_without_space_for_a_whole_segment() {
    let disk = Simulated::default();
    disk.set_capacity(Some(300 << 10));
    let large = WalOptions { segment_bytes: 32 << 20, ..WalOptions::default() };
    let mut wal = Wal::on_disk(Arc::new(disk.clone()), &large, 0).expect("some space");
    write(&mut wal, 1, 3);
    assert!(wal.check_space(WriteClass::Growth).is_err());
    disk.set_capacity(None);
    wait_for_room(&wal);
    write(&mut wal, 4, 5);
    assert!(recovered(&mut wal) == entries(1..=5));
    disk.set_capacity(Some(0));
    let nowhere = Simulated::default();
    nowhere.set_capacity(Some(1000));
    assert!(matches!(open(&nowhere), Err(WalError::Io { .. })));
}

#[test]
fn a_log_is_compacted_on_a_disk_that_other_programs_have_filled() {
    let disk = Simulated::default();
    let mut wal = open(&disk).expect("an empty directory");
    write(&mut wal, 1, 100);
    disk.set_capacity(Some(disk.used()));
    let last = write_while_room(&mut wal, 101, WriteClass::Growth);
    assert!(wal.status().expect("a log").wants_snapshot);
    take_small_snapshot(&mut wal);
    wait_for_room(&wal);
    write(&mut wal, last + 1, last + 1);
    assert_eq!(recovered(&mut wal), [entry(1), entry(last + 1)]);
}

#[test]
fn a_snapshot_frees_a_full_disk_and_leaves_the_reserve_alone() {
    let disk = Simulated::default();
    let mut wal = open(&disk).expect("an empty directory");
    write(&mut wal, 1, 60);
    take_small_snapshot(&mut wal);
    write(&mut wal, 61, 120);
    assert!(!wal.status().expect("a log").wants_snapshot);
    disk.set_capacity(Some(disk.used()));
    let last = write_while_room(&mut wal, 121, WriteClass::Growth);
    assert!(wal.status().expect("a log").wants_snapshot);
    take_small_snapshot(&mut wal);
    assert_eq!(Files::list(&disk).expect("a directory").snapshots, [last]);
    wait_for_room(&wal);
    assert!(!wal.status().expect("a log").wants_snapshot);
}

#[test]
fn an_entry_that_does_not_fit_is_refused_before_it_runs() {
    let disk = Simulated::default();
    let mut wal = open_large(&disk).expect("an empty directory");
    disk.set_capacity(Some(disk.used() + 5 * LARGE as usize));
    assert_eq!(wal.check_size(3 * LARGE as usize), Ok(()));
    wal.append(&entry_of(3 * LARGE));
    wal.shared.wait_until_durable(wal.last()).expect("it fits");
    wal.shared.wait_until_idle();
    wal.check_size(3 * LARGE as usize).expect_err("no space for another one");
    assert_eq!(wal.check_size(100), Ok(()));
    assert_eq!(wal.check_space(WriteClass::Release), Ok(()));
}

#[test]
fn log_that_gets_no_space_refuses_a_large_entry_whatever_the_disk_reports() {
    let wal = open_large(&Simulated::default()).expect("an empty directory");
    wal.shared.wait_until_idle();
    wal.shared.refuse_writes("Disk quota exceeded".to_owned(), LARGE / 2);
    wal.check_size(LARGE as usize).expect_err("it does not fit into the reserve");
}

#[test]
fn locks_are_renewed_and_released_while_the_disk_is_slow() {
    let disk = Arc::new(Simulated::default());
    let opened = Wal::without_thread(disk, &options(), 0, Clock::manual(Millis(0)));
    let (mut wal, mut writer) = opened.expect("an empty directory");
    let large = entry_of(JOURNAL_QUEUE_BYTES_MAX as u64);
    for _ in 0..3 {
        wal.append(&large);
        for _ in 0..10 {
            assert!(wal.check_space(WriteClass::Growth).is_err());
            assert_eq!(wal.check_space(WriteClass::Release), Ok(()));
            wal.append(&entry(1));
        }
        while let Next::Perform(task) = writer.next() {
            assert!(writer.perform(task));
        }
        assert_eq!(wal.check_space(WriteClass::Growth), Ok(()));
    }
}

#[test]
fn slow_disk_does_not_count_as_full_while_a_compaction_removes_files() {
    let disk = Simulated::default();
    let opened = Wal::without_thread(Arc::new(disk.clone()), &options(), 0, Clock::manual(Millis(0)));
    let (mut wal, mut writer) = opened.expect("an empty directory");
    wal.append(&entry_of(JOURNAL_QUEUE_BYTES_MAX as u64));
    let _reserve = wal.shared.space.file.lock(&disk);
    writer.prepare().expect("a sound disk");
    assert_eq!(wal.check_space(WriteClass::Release), Ok(()));
}

#[test]
fn a_snapshot_on_a_full_disk_keeps_space_for_the_next_one() {
    let disk = Simulated::default();
    let mut wal = open(&disk).expect("an empty directory");
    for index in 1..=2 {
        write(&mut wal, index, index);
        // Another program takes all free space.
        disk.set_capacity(Some(disk.used()));
        take_small_snapshot(&mut wal);
    }
}

#[test]
fn a_running_server_starts_no_log_without_a_reserve() {
    let (disk, options) = (Simulated::default(), WalOptions { other_data: true, ..WalOptions::default() });
    disk.set_capacity(Some(900_000));
    assert!(Wal::on_disk(Arc::new(disk), &options, 1).is_err_and(|error| error.to_string().contains("No space")));
}

/// Otherwise CONFIG SET appendonly yes gets no reply.
#[test]
fn a_log_that_is_being_started_fails_on_a_full_disk() {
    let (disk, options) = (Simulated::default(), WalOptions { other_data: true, ..options() });
    let opened = Wal::without_thread(Arc::new(disk.clone()), &options, 1, Clock::manual(Millis(0)));
    let (mut wal, mut writer) = opened.expect("an empty directory");
    disk.full_after(Some(0));
    wal.append(&entry(1));
    wal.shared.flush();
    let Next::Perform(task) = writer.next() else { panic!("there is a record") };
    assert!(!writer.perform(task) && wal.failure().is_some());
}

#[test]
fn writes_during_a_slow_sync_leave_the_reserve() {
    let disk = Simulated::default();
    let mut wal = open_large(&disk).expect("an empty directory");
    disk.set_capacity(Some(disk.used() + 2 * LARGE as usize));
    let slow = disk.delay_syncs();
    let mut last = 0;
    while last < 5000 && [WriteClass::Update, WriteClass::Expiry].iter().any(|class| wal.check_space(*class).is_ok()) {
        last = wal.append(&entry(last + 1)).index;
        wal.shared.flush();
    }
    drop(slow);
    assert!((100..1000).contains(&last), "{last}");
    wal.shared.wait_until_durable(wal.last()).expect("they fit");
    wal.shared.wait_until_idle();
    assert_eq!(wal.check_space(WriteClass::Release), Ok(()));
}

#[test]
fn locks_are_renewed_while_a_large_entry_is_written() {
    let disk = Simulated::default();
    let mut wal = open_on_full_disk(&disk, 4 * LARGE + LARGE / 2);
    assert_eq!(wal.check_size(3 * LARGE as usize), Ok(()));
    let (slow, used) = (disk.delay_syncs(), disk.used());
    wal.append(&entry_of(3 * LARGE));
    wal.shared.flush();
    while disk.used() == used {
        std::thread::yield_now();
    }
    let renewal = wal.check_space(WriteClass::Release);
    drop(slow);
    assert_eq!(renewal, Ok(()));
}

#[test]
fn releases_during_a_slow_sync_fit_into_the_log() {
    let disk = Simulated::default();
    let mut wal = open_large(&disk).expect("an empty directory");
    disk.set_capacity(Some(disk.used()));
    let slow = disk.delay_syncs();
    let mut last = 0;
    while last < 5000 && wal.check_space(WriteClass::Release).is_ok() {
        last = wal.append(&entry(last + 1)).index;
        wal.shared.flush();
    }
    drop(slow);
    assert!(last < 5000);
    wal.shared.wait_until_durable(wal.last()).expect("they fit");
}

#[test]
fn older_files_do_not_replace_a_snapshot_without_the_expired_keys() {
    for omits in [false, true] {
        let disk = Simulated::default();
        let mut wal = open_large(&disk).expect("an empty directory");
        write(&mut wal, 1, 3);
        let mut snapshot = wal.begin_snapshot().expect("none is running");
        assert!(!omits || snapshot.try_omit_expired_keys());
        snapshot.finish().expect("there is space");
        drop(wal);
        disk.flip(&snapshot_name(3), 9, 0);
        assert_eq!(open_large(&disk).is_err(), omits);
    }
}

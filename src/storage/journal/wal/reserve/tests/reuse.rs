//! A single server on a disk that never gives freed space back.

use super::full_disk::{LARGE, entry_of, open_large, wait_until};
use crate::storage::journal::wal::disk::{Directory, Disk};
use crate::storage::journal::wal::files::{Files, NEXT, RESERVE, read_log, segment_name, snapshot_name};
use crate::storage::journal::wal::frame::{Format, segment_head};
use crate::storage::journal::wal::manifest::Parts;
use crate::storage::journal::wal::reserve::reuse::{REUSED_SEGMENT, SECOND_RESERVE};
use crate::storage::journal::wal::simulated::Simulated;
use crate::storage::journal::wal::tests::{entries, entry, options, recovered, take_snapshot, try_snapshot, write};
use crate::storage::journal::wal::{Wal, WalError, WalOptions};
use crate::storage::journal::{Journal, WriteClass};
use crate::testing::size::seeds;
use rand::SeedableRng;
use rand::rngs::SmallRng;
use std::io::Write;
use std::sync::Arc;

/// A log with the entries 1 to 3 on a large disk, which has become full.
fn open_and_fill(disk: &Simulated) -> Wal {
    disk.set_capacity(Some(100 * LARGE as usize));
    let mut wal = open_large(disk).expect("an empty directory");
    write(&mut wal, 1, 3);
    wal.shared.wait_until_idle();
    // A real file system makes new files durable within seconds.
    disk.sync_directory().expect("a sound disk");
    disk.set_stays_full(true);
    wal
}

/// Writes an entry, and compacts the log if it asks for that. A snapshot contains only the newest entry.
fn renew(wal: &mut Wal) -> std::io::Result<()> {
    let newest = entry(wal.last().index + 1);
    wal.append(&newest);
    assert!(wal.shared.wait_unless_full(wal.last()), "the entry waits for space");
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
    for round in 0..1000 {
        disk.fail_after(round % 97);
        while renew(&mut wal).is_ok() {
            assert!(wal.check_space(WriteClass::Release).is_ok() || disk.has_failed(), "round {round}");
        }
        let durable = wal.shared.durable();
        drop(wal);
        disk = disk.after_power_failure(random, 0.5);
        disk.set_stays_full(true);
        wal = open_large(&disk).expect("a sound log");
        let (found, last) = (recovered(&mut wal), wal.last().index);
        assert!(last >= durable && found == entries(last + 1 - found.len().max(1) as u64..=last), "round {round}");
    }
    assert!(wal.last().index > 5000, "it has filled many segments");
}

#[test]
fn both_reserves_are_never_the_same_file_after_a_power_failure() {
    let disk = Simulated::default();
    drop(open_and_fill(&disk));
    disk.rename(SECOND_RESERVE, RESERVE).expect("a sound disk");
    for seed in seeds(20) {
        let disk = disk.after_power_failure(&mut SmallRng::seed_from_u64(seed), 1.0);
        drop(open_large(&disk).expect("a sound log"));
        assert!(disk.has_one_name(RESERVE));
    }
}

#[test]
fn log_with_other_data_reuses_the_files_of_the_old_one() {
    let disk = Simulated::default();
    drop(open_and_fill(&disk));
    // As if the old log had ended before it took this file.
    disk.rename(NEXT, REUSED_SEGMENT).expect("a file");
    let mut wal = open_with_other_data(&disk).expect("it has a prepared segment");
    take_snapshot(&mut wal);
    assert_renewals_continue(&mut wal);
}

#[test]
fn crash_during_the_start_with_other_data_keeps_the_reused_files() {
    for (operations, has_padding) in (0..40).flat_map(|operations| [(operations, false), (operations, true)]) {
        let disk = Simulated::default();
        let mut wal = open_and_fill(&disk);
        if has_padding {
            take_snapshot(&mut wal);
        }
        drop(wal);
        disk.fail_after(operations);
        let _ = open_with_other_data(&disk).map(|mut wal| try_snapshot(&mut wal));
        let copy_full_disk = || {
            let disk = disk.copy();
            disk.set_stays_full(true);
            disk
        };
        let mut wal = open_large(&copy_full_disk()).expect("a sound log");
        assert!(recovered(&mut wal).starts_with(&entries(1..=3)), "{operations} operations");
        assert_renewals_continue(&mut wal);
        // If the start has not finished, the operator may repeat it instead.
        if Parts::read(&disk.copy()).expect("a manifest").is_some_and(|parts| parts.ends.is_some()) {
            let mut wal = open_with_other_data(&copy_full_disk()).expect("the files of the first attempt");
            take_snapshot(&mut wal);
            assert_renewals_continue(&mut wal);
        }
    }
}

#[test]
fn start_with_other_data_succeeds_after_a_cancelled_one() {
    let disk = Simulated::default();
    drop(open_and_fill(&disk));
    drop(open_with_other_data(&disk).expect("it has a prepared segment"));
    let mut wal = open_with_other_data(&disk).expect("the segment of the cancelled start");
    take_snapshot(&mut wal);
    assert_renewals_continue(&mut wal);
}

#[test]
fn start_with_other_data_is_refused_after_a_failed_one_has_freed_the_second_reserve() {
    let disk = Simulated::default();
    drop(open_and_fill(&disk));
    let mut wal = open_with_other_data(&disk).expect("a prepared segment");
    let mut snapshot = wal.begin_snapshot().expect("none is running");
    assert!(snapshot.push(&entry_of(10 * LARGE)).and_then(|()| snapshot.finish()).is_err());
    drop(wal);
    assert!(disk.len(SECOND_RESERVE).is_err());
    let refusal = open_with_other_data(&disk).err();
    assert!(matches!(refusal, Some(WalError::Directory(_))), "the log would soon refuse renewals: {refusal:?}");
}

fn open_with_other_data(disk: &Simulated) -> Result<Wal, WalError> {
    Wal::on_disk(Arc::new(disk.clone()), &WalOptions { segment_bytes: LARGE, other_data: true, ..options() }, 0)
}

fn assert_renewals_continue(wal: &mut Wal) {
    for _ in 0..1000 {
        assert!(wal.check_space(WriteClass::Release).is_ok() && renew(wal).is_ok());
    }
}

#[test]
fn deleted_or_emptied_reserves_are_restored_while_the_disk_has_space() {
    for (name, is_deleted) in [NEXT, RESERVE, SECOND_RESERVE].into_iter().flat_map(|it| [(it, true), (it, false)]) {
        let disk = Simulated::default();
        let mut wal = open_and_fill(&disk);
        disk.set_stays_full(false);
        if is_deleted { disk.remove(name) } else { disk.truncate(name, 0) }.expect("a file");
        wal.check_files();
        assert!(disk.file_len(name) > 0, "{name}");
        disk.set_stays_full(true);
        assert_renewals_continue(&mut wal);
    }
}

#[test]
fn disk_that_was_full_for_a_moment_does_not_count_as_a_quota() {
    let disk = Simulated::default();
    let wal = open_and_fill(&disk);
    disk.set_stays_full(false);
    disk.remove(SECOND_RESERVE).expect("a file");
    for operations in [Some(0), None] {
        disk.full_after(operations);
        wal.shared.space.file.lock(&disk).restore_or_grow();
    }
    assert!(disk.len(SECOND_RESERVE).is_ok());
}

#[test]
fn batch_that_waits_for_space_gets_the_reused_segment() {
    let disk = Simulated::default();
    let mut wal = open_and_fill(&disk);
    let append = |wal: &mut Wal| {
        let position = wal.append(&entry_of(0));
        wal.shared.wait_unless_full(position)
    };
    while disk.len(NEXT).is_ok() {
        assert!(append(&mut wal));
    }
    let snapshot = wal.begin_snapshot().expect("none is running");
    while append(&mut wal) {}
    snapshot.finish().expect("the reserve has space");
    wait_until(|| wal.shared.durable() == wal.last().index);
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

/// Otherwise `export-aof` would take the zeros for the end of the log.
#[test]
fn reader_notices_that_its_segment_is_being_erased() {
    let dir = crate::testing::transcript::Scratch::new();
    let (disk, path) = (Directory::open(dir.path()).expect("a directory"), dir.path().join(segment_name(1)));
    // The reader of a pipe waits until this test closes it.
    nix::unistd::mkfifo(&path, nix::sys::stat::Mode::S_IRWXU).expect("a directory");
    let reader = std::thread::spawn(move || read_log(&disk, &[1], None, 0, &mut |_, _| Ok(())));
    let mut pipe = std::fs::File::create(&path).expect("a pipe");
    pipe.write_all(&segment_head(Format::SingleServer, 1)).expect("a pipe");
    std::fs::rename(&path, dir.path().join(NEXT)).expect("a directory");
    drop(pipe);
    assert!(reader.join().expect("no panic").is_err());
}

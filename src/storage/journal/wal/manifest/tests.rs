//! A log with a missing, empty or outdated file is refused, unless it is complete all the same; and no crash leaves one
//! that is refused.

use super::{MANIFEST, Manifest, Parts, StoredHardState};
use crate::base::time::ClockAnchor;
use crate::storage::journal::wal::disk::Disk;
use crate::storage::journal::wal::files::{Files, segment_name, snapshot_name};
use crate::storage::journal::wal::frame::{BATCH_HEAD, RaftMeta, push_record};
use crate::storage::journal::wal::log::Log;
use crate::storage::journal::wal::simulated::Simulated;
use crate::storage::journal::wal::tests::{
    entries, entry, open, options, recovered, take_snapshot, try_snapshot, write,
};
use crate::storage::journal::wal::{Wal, WalError, WalOptions};
use crate::storage::journal::{Journal, Position, Progress};
use crate::testing::size::{cases, seeds};
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};
use std::io::Read;
use std::sync::Arc;

fn bytes(disk: &Simulated, name: &str) -> Option<Vec<u8>> {
    let mut bytes = Vec::new();
    disk.read(name).ok()?.read_to_end(&mut bytes).expect("a file in memory");
    Some(bytes)
}

/// A copy of `disk` with other contents of the file `name`; without the file if there are none.
fn with(disk: &Simulated, name: &str, contents: Option<&[u8]>) -> Simulated {
    let changed = disk.copy();
    match contents {
        None => changed.remove(name).expect("it is there"),
        Some(bytes) => {
            changed.create(name, 0).and_then(|mut file| file.write_at(bytes, 0)).expect("there is room");
        }
    }
    changed
}

/// Opens a damaged log: it has all entries up to `last`, or the error names a file and a repair makes it sound.
/// Answers whether it was refused.
fn is_refused(disk: &Simulated, last: u64, what: &str) -> bool {
    let error = match open(disk) {
        Ok(mut wal) => {
            assert!(recovered(&mut wal) == entries(1..=last), "{what}: some records are missing, and nothing says so");
            return false;
        }
        Err(error) => error,
    };
    assert!(matches!(error, WalError::Missing { .. } | WalError::Corrupt { .. }), "{what}: {error}");
    let repair = WalOptions { repair: true, ..options() };
    let mut wal = Wal::on_disk(Arc::new(disk.clone()), &repair, 0).unwrap_or_else(|error| panic!("{what}: {error}"));
    let left = wal.last().index;
    assert!(recovered(&mut wal) == entries(1..=left), "{what}: {left} are left");
    write(&mut wal, left + 1, left + 3);
    drop(wal);
    let mut wal = open(disk).unwrap_or_else(|error| panic!("{what}, repaired: {error}"));
    assert!(recovered(&mut wal) == entries(1..=left + 3), "{what}, repaired");
    true
}

/// Logs of all shapes, each with the copies of it that were made before.
fn for_each_log(mut check: impl FnMut(&Simulated, &[Simulated], u64)) {
    let disk = Simulated::default();
    let mut copies = Vec::new();
    for (step, snapshots) in [(1, 0), (2, 0), (3, 0), (4, 1), (5, 0), (6, 1), (7, 1), (8, 0)] {
        let mut wal = open(&disk).expect("a sound log");
        recovered(&mut wal);
        write(&mut wal, step * 20 - 19, step * 20 - 10);
        (0..snapshots).for_each(|_| take_snapshot(&mut wal));
        write(&mut wal, step * 20 - 9, step * 20);
        check(&disk.copy(), &[], step * 20);
        drop(wal);
        check(&disk.copy(), &copies, step * 20);
        copies.push(disk.copy());
    }
}

#[test]
fn a_missing_empty_or_outdated_file_is_noticed() {
    let (mut refused, mut complete) = (0, 0);
    for_each_log(|disk, copies, last| {
        for name in disk.list().expect("a directory") {
            let now = bytes(disk, &name);
            let mut changes = vec![("missing", None), ("empty", Some(Vec::new()))];
            changes.extend(copies.iter().filter_map(|copy| Some(("old", Some(bytes(copy, &name)?)))));
            for (kind, contents) in changes.iter().filter(|(_, contents)| *contents != now) {
                let changed = with(disk, &name, contents.as_deref());
                let noticed = is_refused(&changed, last, &format!("{name} is {kind}, {last} records"));
                *(if noticed { &mut refused } else { &mut complete }) += 1;
            }
        }
    });
    assert!(refused > 100 && complete > 10, "{refused} refused, {complete} complete");
}

#[test]
fn an_interrupted_copy_of_a_log_is_noticed() {
    let mut refused = 0;
    for_each_log(|disk, _, last| {
        let names = disk.list().expect("a directory");
        for count in 1..names.len() {
            let part = disk.copy();
            names[count..].iter().for_each(|name| part.remove(name).expect("it is there"));
            refused += u32::from(is_refused(&part, last, &format!("{:?} of {last} records", &names[..count])));
        }
    });
    assert!(refused > 50, "{refused} refused");
}

#[test]
fn the_error_names_the_missing_file() {
    let disk = Simulated::default();
    let mut wal = open(&disk).expect("an empty directory");
    recovered(&mut wal);
    write(&mut wal, 1, 60);
    let is_reported = |disk: &Simulated, name: &str| {
        let error = open(&with(disk, name, None)).map(drop).expect_err("it is missing").to_string();
        assert!(error.starts_with(&format!("{name} is missing")), "{error}");
    };
    let segments = Files::list(&disk).expect("a directory").segments;
    is_reported(&disk, MANIFEST);
    segments.iter().for_each(|first| is_reported(&disk, &segment_name(*first)));
    // One snapshot is not needed as long as the log goes back to the first record.
    take_snapshot(&mut wal);
    assert!(open(&with(&disk, &snapshot_name(60), None)).is_ok());
    write(&mut wal, 61, 120);
    take_snapshot(&mut wal);
    let without_older = with(&disk, &snapshot_name(60), None);
    is_reported(&without_older, &snapshot_name(120));
}

#[test]
fn a_repaired_log_still_knows_how_server_time_runs() {
    let disk = Simulated::default();
    let mut wal = open(&disk).expect("an empty directory");
    let anchor = ClockAnchor { boot: Some(1 << 100 | 7), ahead_us: -5 };
    wal.keep_anchor(anchor);
    write(&mut wal, 1, 60);
    drop(wal);
    let newest = *Files::list(&disk).expect("a directory").segments.last().expect("some");
    let damaged = with(&disk, &segment_name(newest), None);
    let repair = WalOptions { repair: true, ..options() };
    let wal = Wal::on_disk(Arc::new(damaged), &repair, 0).expect("it is repaired");
    assert_eq!(wal.logged_time().anchor, Some(anchor));
}

/// Otherwise the node could vote twice in one term, and would lack records that it has confirmed.
#[test]
fn single_server_does_not_repair_the_log_of_a_node() {
    let disk = Simulated::default();
    let mut wal = open(&disk).expect("an empty directory");
    write(&mut wal, 1, 60);
    wal.manifest.set_hard_state(StoredHardState { node: 1, term: 2, vote: 3, committed: 60 }).expect("there is space");
    drop(wal);
    let newest = *Files::list(&disk).expect("a directory").segments.last().expect("some");
    let damaged = with(&disk, &segment_name(newest), None);
    let repaired = Wal::on_disk(Arc::new(damaged.clone()), &WalOptions { repair: true, ..options() }, 0);
    assert!(matches!(repaired, Err(WalError::Membership(_))));
    assert_eq!(bytes(&damaged, MANIFEST), bytes(&disk, MANIFEST));
}

/// Data that came from elsewhere, before the first record, are in a snapshot only.
#[test]
fn a_log_does_not_begin_without_the_data_it_began_with() {
    let disk = Simulated::default();
    let mut wal = open(&disk).expect("an empty directory");
    take_snapshot(&mut wal);
    write(&mut wal, 1, 3);
    drop(wal);
    assert!(recovered(&mut open(&disk).expect("sound")) == entries(1..=3));
    assert!(open(&with(&disk, &snapshot_name(0), None)).is_err());
    assert!(open(&with(&disk, &snapshot_name(0), Some(b"damaged"))).is_err());
}

/// The disk becomes full at any operation of a change of segments, that of the manifest included, and has space later.
#[test]
fn a_full_disk_interrupts_a_change_of_segments_without_harm() {
    let mut interrupted = 0;
    for operations in 0..15 {
        let disk = Simulated::default();
        let shared: Arc<dyn Disk> = Arc::new(disk.clone());
        let manifest = Arc::new(Manifest::open(Arc::clone(&shared), Parts::default()).expect("there is none"));
        let mut log = Log::begin(shared, manifest, options().segment_bytes, 1).expect("there is room");
        let mut last = 0;
        while disk.list().expect("a directory").len() < 4 {
            last += 1;
            let mut batch = vec![0; BATCH_HEAD];
            push_record(&mut batch, &entry(last));
            disk.full_after(Some(operations));
            if let Err(error) = log.write(&mut batch, 1, RaftMeta::default()) {
                assert_eq!(error.kind(), std::io::ErrorKind::StorageFull);
                assert!(recovered(&mut open(&disk.copy()).expect("sound")) == entries(1..=last - 1));
                interrupted += 1;
                disk.full_after(None);
                log.write(&mut batch, 1, RaftMeta::default()).expect("there is room again");
            }
            disk.full_after(None);
            log.sync().expect("a sound disk");
        }
        assert!(recovered(&mut open(&disk).expect("sound")) == entries(1..=last), "{operations}");
    }
    assert!(interrupted > 10, "{interrupted}");
}

/// Writes, snapshots, and ends of the server, until the power fails: at the next start all is there that was safe, and
/// nothing counts as missing.
#[test]
fn no_power_failure_looks_like_a_missing_file() {
    for seed in seeds(400) {
        let random = &mut SmallRng::seed_from_u64(seed);
        let mut disk = Simulated::default();
        let mut safe = 0;
        for _ in 0..4 {
            disk.fail_after(random.random_range(0..150));
            let mut last = safe;
            while let Ok(mut wal) = open(&disk) {
                assert!(recovered(&mut wal) == entries(1..=last), "seed {seed}");
                let mut has_power = true;
                while has_power && !random.random_ratio(1, 40) {
                    last += 1;
                    wal.append(&entry(last));
                    has_power = wal.shared.wait_until_durable(wal.last()).is_ok();
                    safe = if has_power { last } else { safe };
                    if random.random_ratio(1, 15) {
                        has_power &= try_snapshot(&mut wal).is_ok();
                    }
                }
                drop(wal);
                if !has_power {
                    break;
                }
            }
            let kept = random.random_range(0.0..=1.0);
            disk = disk.after_power_failure(random, kept);
            let mut wal = open(&disk.copy()).unwrap_or_else(|error| panic!("seed {seed}: {error}"));
            let found = wal.last().index;
            assert!((safe..=last).contains(&found), "seed {seed}: {safe} were safe, {found} are there");
            assert!(recovered(&mut wal) == entries(1..=found), "seed {seed}");
            safe = found;
        }
    }
}

/// Starts the log for a server whose data are entries 100 to 109, and appends more meanwhile. Returns the last one if
/// the log counts then.
fn start_with_other_data(disk: &Simulated, random: &mut SmallRng) -> Option<u64> {
    let other_data = WalOptions { other_data: true, ..options() };
    let mut wal = Wal::on_disk(Arc::new(disk.clone()), &other_data, 1).ok()?;
    let (mut taking, mut last) = (wal.begin_snapshot()?, 109);
    for index in 100..=109 {
        taking.push(&entry(index)).ok()?;
        for _ in 0..random.random_range(0..8) {
            last += 1;
            let at = wal.append(&entry(last));
            assert!(wal.progress() == Progress::Good { committed: at, durable: Position::default() });
            wal.sync_soon();
        }
    }
    taking.finish().ok()?;
    Some(last)
}

/// The power fails somewhere. A restart finds what the log had before, or the other data, and never a mixture.
#[test]
fn a_start_with_other_data_replaces_the_log_as_a_whole() {
    let (mut kept, mut replaced) = (0, 0);
    for seed in seeds(1000) {
        let random = &mut SmallRng::seed_from_u64(seed);
        let disk = Simulated::default();
        let older = random.random_range(0..60);
        let mut wal = open(&disk).expect("an empty directory");
        write(&mut wal, 1, older);
        if random.random() {
            take_snapshot(&mut wal);
        }
        drop(wal);
        disk.fail_after(random.random_range(0..120));
        let started = start_with_other_data(&disk, random);
        let share = random.random_range(0.0..=1.0);
        let disk = disk.after_power_failure(random, share);
        for _ in 0..2 {
            let mut wal = open(&disk).unwrap_or_else(|error| panic!("seed {seed}: {error}"));
            let found = recovered(&mut wal);
            if found == entries(1..=older) {
                assert_eq!(started, None, "seed {seed}");
                kept += 1;
            } else {
                let last = 99 + found.len() as u64;
                assert!(found == entries(100..=last), "seed {seed}: a mixture");
                assert!(last >= started.unwrap_or(109), "seed {seed}: {last} of {started:?}");
                replaced += 1;
            }
        }
    }
    assert!(kept > cases(300) && replaced > cases(300), "{kept} logs were kept, {replaced} replaced");
}

/// The log of an idle server consists of a snapshot and a segment without records.
#[test]
fn unfinished_start_with_other_data_keeps_a_log_without_records() {
    let disk = Simulated::default();
    let other_data = WalOptions { other_data: true, ..options() };
    let start = || Wal::on_disk(Arc::new(disk.clone()), &other_data, 1).expect("the log is sound");
    let mut wal = start();
    let mut taking = wal.begin_snapshot().expect("no other is being taken");
    entries(1..=3).iter().for_each(|entry| taking.push(entry).expect("there is room"));
    taking.finish().expect("there is room");
    drop(wal);
    let segments = Files::list(&disk).expect("a directory").segments;
    for _ in 0..2 {
        drop(start());
    }
    assert!(recovered(&mut open(&disk).expect("nothing is missing")) == entries(1..=3));
    // Earlier versions removed the segment, and then refused the log.
    segments.into_iter().for_each(|first| disk.remove(&segment_name(first)).expect("it is there"));
    let manifest = Manifest::open(Arc::new(disk.clone()), Parts::default()).expect("it is sound");
    manifest.update(|parts| parts.newest = 0).expect("there is room");
    assert!(recovered(&mut open(&disk).expect("nothing is missing")) == entries(1..=3));
}

#[test]
fn damaged_slot_does_not_undo_a_start_with_other_data() {
    for offset in [100, 4196] {
        let disk = Simulated::default();
        let other_data = WalOptions { other_data: true, ..options() };
        let mut wal = Wal::on_disk(Arc::new(disk.clone()), &other_data, 1).expect("an empty directory");
        let mut snapshot = wal.begin_snapshot().expect("the first one");
        snapshot.push(&entry(1)).and_then(|()| snapshot.finish()).expect("a sound disk");
        let damaged = disk.copy();
        damaged.open(MANIFEST).and_then(|mut file| file.write_at(&[1], offset)).expect("a manifest");
        assert!(recovered(&mut open(&damaged).expect("one sound slot")) == entries(1..=1), "{offset}");
    }
}

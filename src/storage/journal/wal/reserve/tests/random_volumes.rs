//! Random writes on volumes of random sizes, with crashes, and with another program that fills the disk. The log must
//! admit a renewal at any time.

use super::full_disk::{LARGE, entry_of, wait_until};
use crate::base::time::{Clock, LoggedTime, Machine, Millis};
use crate::storage::journal::wal::disk::{Disk, Volume};
use crate::storage::journal::wal::files::RESERVE;
use crate::storage::journal::wal::simulated::Simulated;
use crate::storage::journal::wal::tests::options;
use crate::storage::journal::wal::writer::{Next, Task, Writer};
use crate::storage::journal::wal::{Wal, WalOptions};
use crate::storage::journal::{Journal, WriteClass};
use crate::testing::size::seeds;
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};
use std::sync::Arc;

/// What a megabyte is for a log with the usual segments.
const MB: u64 = LARGE / 32;
const WRITE_BYTES: u64 = MB / 8;

/// A log, and what the engine does with it.
struct Server {
    wal: Wal,
    writer: Writer,
    machine: Machine,
    data_bytes: u64,
}

impl Server {
    fn start(disk: &Simulated, data_bytes: u64) -> Self {
        let (options, machine) = (WalOptions { segment_bytes: LARGE, ..options() }, Machine::manual(Millis(0)));
        let clock = Clock::resume(machine.clone(), LoggedTime::default());
        let (mut wal, writer) = Wal::without_thread(Arc::new(disk.clone()), &options, 0, clock).expect("a log");
        let status = wal.status().expect("a log");
        wal.count_unlogged(data_bytes.saturating_sub(status.snapshot_bytes + status.log_bytes) as usize);
        wal.note_used_memory(data_bytes / 2);
        let mut server = Self { wal, writer, machine, data_bytes };
        server.writer.perform(Task::Check);
        server
    }

    fn write(&mut self, bytes: u64) {
        let mut entry = entry_of(0);
        entry.effects.clear();
        entry.effects.push(0, &[&vec![7; bytes as usize]]);
        self.wal.append(&entry);
        self.wal.shared.flush();
        self.machine.advance_us(50_000);
        while let Next::Perform(task) = self.writer.next() {
            assert!(self.writer.perform(task));
        }
    }

    /// Adds data if the log admits them.
    fn add(&mut self, class: WriteClass, bytes: u64, unlogged_bytes: u64) {
        let is_admitted = self.wal.check_space(class).is_ok()
            && self.wal.check_growth((bytes + unlogged_bytes) as usize).is_ok()
            && (bytes < MB || self.wal.check_size(bytes as usize).is_ok());
        if is_admitted {
            self.data_bytes += bytes + unlogged_bytes;
            self.wal.count_unlogged(unlogged_bytes as usize);
            self.wal.note_used_memory(self.data_bytes / 2);
            self.write(bytes);
        }
    }

    fn is_compaction_due(&self) -> bool {
        let status = self.wal.status().expect("a log");
        status.wants_snapshot || status.log_bytes >= status.snapshot_bytes.max(64 * MB)
    }

    /// The disk after a crash that ends a compaction after this number of `operations`.
    fn crash_in_compaction(mut self, disk: &Simulated, operations: u64) -> Simulated {
        let capacity = disk.free_bytes().map(|free| free as usize + disk.used());
        let mut snapshot = self.wal.begin_snapshot().expect("none is running");
        disk.fail_after(operations);
        let _ = snapshot.push(&entry_of(self.data_bytes)).and_then(|()| snapshot.finish());
        let copy = disk.copy();
        copy.set_capacity(capacity);
        copy
    }

    fn compact(&mut self) -> std::io::Result<()> {
        let mut snapshot = self.wal.begin_snapshot().expect("none is running");
        snapshot.push(&entry_of(self.data_bytes))?;
        self.write(WRITE_BYTES);
        snapshot.finish()
    }
}

/// With `stays_full`, the other program also takes all space that the log frees.
fn run(seed: u64, stays_full: bool) {
    let (mut random, mut disk) = (SmallRng::seed_from_u64(seed), Simulated::default());
    let volume_mb = if stays_full { 6000 } else { 64 } + random.random_range(0..=1000) / random.random_range(1..=5);
    // The manifest has 8 kB, whatever the size of a segment is.
    disk.set_capacity(Some((volume_mb * MB) as usize + 8192));
    let (fill_step, growth_chance) = (random.random_range(0..600), random.random_range(0.0..1.0));
    let class = [WriteClass::Growth, WriteClass::Update][random.random_range(0..2)];
    let unlogged_bytes = [0, 0, WRITE_BYTES, 8 * WRITE_BYTES][random.random_range(0..4)];
    let mut server = Server::start(&disk, 0);
    for step in 0..fill_step + 800 {
        if step == fill_step {
            // In these cases, the reserve has no space for the data that are newer than the snapshot.
            let lacks_reserve = volume_mb * MB < 250 * MB + 6 * server.data_bytes
                || server.data_bytes > server.wal.shared.space.data_size.snapshot_bytes() + 50 * MB;
            if lacks_reserve {
                server.compact().expect("the disk has space");
            }
            disk.set_capacity(Some(disk.used() + random.random_range(0..=1) * random.random_range(0..LARGE as usize)));
            disk.set_stays_full(stays_full);
            if lacks_reserve {
                server.writer.perform(Task::Check);
            }
        }
        match random.random_range(0..1000) {
            0..2 => server = Server::start(&disk, server.data_bytes),
            2..4 => {
                // The reserve has no space for a large write that comes before the next check.
                server.writer.perform(Task::Check);
                server.add(class, random.random_range(MB..60 * MB), 0);
            }
            4..50 => assert!(server.writer.perform(Task::Check)),
            _ if random.random_bool(growth_chance) => server.add(class, WRITE_BYTES, unlogged_bytes),
            _ => {}
        }
        let place = format!("seed {seed}, step {step}, {volume_mb} MB, filled at step {fill_step}");
        assert!(server.wal.check_space(WriteClass::Release).is_ok() && !server.wal.is_lost(), "{place}");
        if server.wal.check_space(WriteClass::Update).is_err() {
            // Some clients renew only with updates. The engine compacts a full log after some seconds.
            server.compact().expect(&place);
            (0..2).for_each(|_| server.write(0));
            assert!(server.wal.check_space(WriteClass::Update).is_ok(), "{place}");
        }
        server.write(WRITE_BYTES);
        if server.is_compaction_due() && random.random_bool(0.5) {
            let data_bytes = server.data_bytes;
            disk = server.crash_in_compaction(&disk, random.random_range(0..24));
            disk.set_stays_full(stays_full && step >= fill_step);
            server = Server::start(&disk, data_bytes);
        }
        if server.is_compaction_due() {
            server.compact().expect(&place);
        }
    }
}

#[test]
fn second_segment_does_not_take_the_space_that_a_snapshot_has_not_used() {
    let disk = Simulated::default();
    let mut server = Server::start(&disk, 0);
    (0..14).for_each(|_| server.add(WriteClass::Growth, MB, 0));
    disk.truncate(RESERVE, 36 * MB).expect("a file");
    let capacity = disk.used();
    disk.set_capacity(Some(capacity));
    // The snapshot waits for this entry after it has shortened its file.
    server.wal.append(&entry_of(3 * MB));
    let mut snapshot = server.wal.begin_snapshot().expect("none is running");
    snapshot.push(&entry_of(14 * MB)).expect("there is space");
    let thread = std::thread::spawn(|| snapshot.finish());
    wait_until(|| disk.used() < capacity);
    server.writer.perform(Task::Check);
    server.wal.shared.flush();
    assert!(matches!(server.writer.next(), Next::Perform(Task::Write { .. })));
    server.writer.perform(Task::Write { sync: false });
    server.writer.perform(Task::Sync);
    thread.join().expect("no panic").expect("there is space");
    assert!(disk.file_len(RESERVE) as u64 > 14 * MB);
}

#[test]
fn crash_during_a_compaction_keeps_the_reserve_for_grown_data() {
    for operations in 0..12 {
        let disk = Simulated::default();
        let mut server = Server::start(&disk, 0);
        (0..15).for_each(|_| server.add(WriteClass::Growth, MB, 2 * MB));
        disk.set_capacity(Some(disk.used()));
        server.write(2 * MB);
        let mut server = Server::start(&server.crash_in_compaction(&disk, operations), 45 * MB);
        for _ in 0..3 {
            assert!(server.compact().is_ok(), "after {operations} operations");
        }
    }
}

#[test]
fn volume_of_the_documented_size_takes_all_data() {
    for volume_mb in (150..1000).step_by(61) {
        let disk = Simulated::default();
        disk.set_capacity(Some((volume_mb * MB) as usize + 8192));
        let mut server = Server::start(&disk, 0);
        for _ in 0..volume_mb {
            server.add(WriteClass::Growth, MB / 4, MB / 4);
            if server.is_compaction_due() {
                server.compact().expect("the disk has space");
            }
        }
        assert!(90 + 3 * server.data_bytes / MB >= volume_mb, "{volume_mb} MB");
    }
}

#[test]
fn renewals_continue_on_random_volumes() {
    seeds(80).for_each(|seed| run(seed, false));
}

#[test]
fn renewals_continue_on_random_volumes_that_stay_full() {
    seeds(40).for_each(|seed| run(seed, true));
}

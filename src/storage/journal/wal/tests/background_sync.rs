//! With `appendfsync everysec`, a second thread syncs while the writer continues.

use super::super::writer::Writer;
use super::*;

/// Appends a record, and has the writer do all that is due. Returns false if the log has failed.
fn append(wal: &mut Wal, writer: &mut Writer, index: u64) -> bool {
    wal.append(&entry(index));
    wal.shared.flush();
    while let Next::Perform(task) = writer.next() {
        if !writer.perform(task) {
            return false;
        }
    }
    true
}

/// A log whose first record was written a second ago.
fn log_with_a_due_sync(disk: &Simulated) -> (Wal, Writer) {
    let options = WalOptions { fsync: FsyncPolicy::EverySecond, ..options() };
    let machine = Machine::manual(Millis(0));
    let clock = Clock::resume(machine.clone(), LoggedTime::default());
    let opened = Wal::without_thread(Arc::new(disk.clone()), &options, 0, clock);
    let (mut wal, mut writer) = opened.expect("an empty directory");
    assert!(append(&mut wal, &mut writer, 1));
    machine.advance_us(1_000_000);
    assert_eq!(writer.next(), Next::Perform(Task::BeginBackgroundSync));
    (wal, writer)
}

#[test]
fn record_that_is_written_during_a_sync_is_committed_but_not_durable() {
    let disk = Simulated::default();
    let (mut wal, mut writer) = log_with_a_due_sync(&disk);
    let (first, delay) = (wal.last(), disk.delay_syncs());
    assert!(append(&mut wal, &mut writer, 2));
    assert_eq!(wal.progress(), Progress::Good { committed: wal.last(), durable: Position::default() });
    drop(delay);
    assert!(writer.perform(Task::FinishBackgroundSync));
    assert_eq!(wal.progress(), Progress::Good { committed: wal.last(), durable: first });
    assert!(writer.log_mut().is_dirty());
    let disk = disk.after_power_failure(&mut SmallRng::seed_from_u64(0), 0.0);
    assert!(recovered(&mut open(&disk).expect("sound")).starts_with(&entries(1..=1)));
}

#[test]
fn failed_background_sync_ends_the_log_even_if_the_next_sync_succeeds() {
    for next in [Task::FinishBackgroundSync, Task::Sync, Task::End] {
        let disk = Simulated::default();
        let (wal, mut writer) = log_with_a_due_sync(&disk);
        disk.set_sync_fails(true);
        assert!(writer.perform(Task::BeginBackgroundSync));
        while writer.next() != Next::Perform(Task::FinishBackgroundSync) {
            std::thread::yield_now();
        }
        disk.set_sync_fails(false);
        assert!(!writer.perform(next));
        assert!(wal.failure().is_some());
        assert_eq!(wal.shared.durable(), 0);
    }
}

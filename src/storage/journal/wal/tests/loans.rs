//! A thread that flushes a small batch borrows the writer, and the log's thread watches it.

use super::*;
use crate::storage::journal::Callback;
use std::sync::mpsc::channel;

/// A log with its thread. Its clock stands still, so the disk is fast and the writer stays on offer.
fn lending_log(disk: &Simulated) -> (Wal, Machine) {
    let machine = Machine::manual(Millis(0));
    let clock = Clock::resume(machine.clone(), LoggedTime::default());
    let options = WalOptions { segment_bytes: 1 << 20, ..options() };
    let (wal, writer) = Wal::without_thread(Arc::new(disk.clone()), &options, 0, clock).expect("an empty directory");
    let mut wal = wal.with_thread(writer).expect("a thread");
    write(&mut wal, 1, 1);
    (wal, machine)
}

/// Appends the next `count` entries. Returns whether the calling thread has written them.
fn borrow(wal: &mut Wal, count: u64, on_hang: &Callback) -> bool {
    wal.shared.wait_until_idle();
    let first = wal.last().index + 1;
    (first..first + count).for_each(|index| _ = wal.append(&entry(index)));
    wal.loan.write(&wal.shared, on_hang)
}

fn no_hang() -> Callback {
    Arc::new(|| panic!("the disk does not hang"))
}

#[test]
fn small_batch_is_durable_when_its_borrower_returns() {
    let disk = Simulated::default();
    let (mut wal, _machine) = lending_log(&disk);
    assert!(borrow(&mut wal, 3, &no_hang()));
    assert_eq!(wal.progress(), Progress::Good { committed: wal.last(), durable: wal.last() });

    let disk = disk.after_power_failure(&mut SmallRng::seed_from_u64(0), 0.0);
    assert!(recovered(&mut open(&disk).expect("sound")) == entries(1..=4));
}

#[test]
fn large_batches_and_all_work_for_space_stay_with_the_thread() {
    let disk = Simulated::default();
    let (mut wal, _machine) = lending_log(&disk);
    assert!(!borrow(&mut wal, 200, &no_hang()));

    let (mut borrowed, files) = (0, || (disk.list().expect("a directory"), disk.used()));
    while disk.segments().len() < 3 {
        wal.shared.wait_until_durable(wal.last()).expect("the disk is sound");
        wal.shared.wait_until_idle();
        let before = files();
        if borrow(&mut wal, 50, &no_hang()) {
            assert_eq!(files(), before, "a borrower neither creates nor extends a file");
            borrowed += 1;
        }
    }
    assert!(borrowed > 100, "only {borrowed} batches were borrowed");
}

#[test]
fn hanging_loan_is_reported_once_and_the_next_batch_stays_with_the_thread() {
    let disk = Simulated::default();
    let (mut wal, machine) = lending_log(&disk);
    let (hung, hangs) = channel();
    let on_hang: Callback = Arc::new(move || hung.send(()).expect("the test waits"));

    let (delay, shared, loan) = (disk.delay_syncs(), Arc::clone(&wal.shared), Arc::clone(&wal.loan));
    std::thread::scope(|scope| {
        let borrower = scope.spawn(|| borrow(&mut wal, 1, &on_hang));
        while !loan.is_taken() {
            std::thread::yield_now();
        }
        // The sync may not have begun at the first step.
        for _ in 0..10 {
            machine.advance_us(20_000);
            std::thread::sleep(Duration::from_millis(20));
        }
        hangs.recv().expect("the thread reports the loan");
        assert_eq!(shared.durable(), 1);
        drop(delay);
        assert!(borrower.join().expect("no panic"));
    });

    assert_eq!(wal.shared.durable(), 2);
    assert!(!borrow(&mut wal, 1, &on_hang) && hangs.try_recv().is_err());
    wal.close().expect("the disk is sound");
    assert!(recovered(&mut open(&disk).expect("sound")) == entries(1..=3));
}

#[test]
fn failed_sync_of_a_borrower_ends_the_log_and_its_thread() {
    let disk = Simulated::default();
    let (mut wal, _machine) = lending_log(&disk);
    wal.shared.wait_until_idle();
    disk.set_sync_fails(true);
    assert!(borrow(&mut wal, 1, &no_hang()));

    disk.set_sync_fails(false);
    assert!(wal.close().is_err());
    assert_eq!(wal.shared.durable(), 1);
}
